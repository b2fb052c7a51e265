/*
 * Deletes a directory of a writable dataset, depth first. The current path is the only state.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/tree/backend.h"
#include "cache-node/tree/change.h"
#include "cache-node/write/volume.h"
#include "common/manifest/key.h"

struct removal {
	struct file_tree *tree;
	bool (*proceeds)(void *ctx);
	void *ctx;
	char path[VFS_PATH_MAX + 1];
	uint64_t directory; /* its inode */
};

static int remove_name(const struct removal *m, uint64_t directory, const char *path, bool is_directory)
{
	const char *slash = strrchr(path, '/');
	int r = m->proceeds(m->ctx) ? volume_remove(m->tree->volume, NULL,
						    (struct volume_name){directory, slash ? slash + 1 : path},
						    is_directory)
				    : -ECANCELED;

	return r == -ENOENT ? 0 : r;
}

static int remove_or_enter(void *removal, const struct tree_attr *a)
{
	struct removal *m = removal;

	if (a->e.type != VFS_DIR)
		return remove_name(m, m->directory, a->e.path, false);
	return snprintf(m->path, sizeof m->path, "%s", a->e.path) < (int)sizeof m->path ? TREE_DESCEND
											: -ENAMETOOLONG;
}

/* Deletes files up to the first subdirectory, and moves into that. Without one it deletes the directory, and moves up. */
static int step(struct removal *m, struct err *err)
{
	struct tree_entry here = {0}, parent = {0};
	int r = tree_stat(m->tree, m->path, &here, err);

	m->directory = here.a.inode;
	if (!r)
		r = here.a.e.type == VFS_DIR ? tree_list(m->tree, &here.a, "", remove_or_enter, m, err)
					     : -ENOTDIR;
	if (!r || r == -ENOENT) {
		char *slash = strrchr(m->path, '/');
		*(slash ? slash : m->path) = '\0';
	}
	if (!r && (r = tree_stat(m->tree, m->path, &parent, err)) == 0)
		r = remove_name(m, parent.a.inode, here.a.e.path, true);
	tree_entry_done(&here);
	tree_entry_done(&parent);
	return r == -ENOENT ? 0 : MIN(r, 0);
}

int tree_remove_directory(struct file_tree *t, const char *path, bool (*proceeds)(void *ctx), void *ctx,
			  struct err *err)
{
	struct removal m = {.tree = t, .proceeds = proceeds, .ctx = ctx};
	size_t len = strlen(path);

	if (!t->volume || !len || len > VFS_PATH_MAX || !manifest_path_valid(path, len))
		return err_set(err, -EINVAL, "\"%.200s\" is not a directory of a writable Dataset", path);
	memcpy(m.path, path, len + 1);
	while (strlen(m.path) >= len) {
		struct err why = {0};
		int r = proceeds(ctx) ? step(&m, &why) : -ECANCELED;
		if (r)
			return err_set(err, r, "cannot delete %.200s: %s", path, err_words(&why, r));
	}
	return 0;
}

int tree_empty_directory(struct file_tree *t, const char *path, bool (*proceeds)(void *ctx), void *ctx,
			 struct err *err)
{
	for (;;) {
		struct removal m = {.tree = t, .proceeds = proceeds, .ctx = ctx};
		struct tree_entry top = {0};
		struct err why = {0};
		int r = t->volume ? tree_stat(t, path, &top, &why) : -EROFS;

		m.directory = top.a.inode;
		if (!r)
			r = tree_list(t, &top.a, "", remove_or_enter, &m, &why);
		tree_entry_done(&top);
		if (r <= 0)
			return r ? err_set(err, r, "cannot empty /%.200s: %s", path, err_words(&why, r)) : 0;
		r = tree_remove_directory(t, m.path, proceeds, ctx, err);
		if (r)
			return r;
	}
}
