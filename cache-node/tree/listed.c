/*
 * The tree of one version, which is a manifest. Also the files and headers of all read-only trees.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/tree/backend.h"
#include "common/dataset/freshness.h"

/* ---- objects ---- */

struct tree_attr tree_attr_of(const struct vfs_attr *e)
{
	return (struct tree_attr){.e = *e, .stored_size = e->type == VFS_FILE ? e->size : 0};
}

int object_stored_headers(struct file_tree *t, const struct tree_attr *a, enum headers_effort effort,
			  NsHeaders **ret, struct err *err)
{
	if (a->e.type != VFS_FILE)
		return 0;
	int64_t ns = tree_is_immutable(t)
			     ? INT64_MAX
			     : freshness_of(&node_dataset_current_spec(t->dataset, NULL)->freshness,
					    LIFETIME_ATTRIBUTES, a->e.path, a->e.path_len);
	return vfs_headers_get(&(struct headers_request){t->dataset, &a->e, effort,
							 ns == LIFETIME_UNSET ? LIVE_TTL_NS : ns, true},
			       ret, err);
}

static int object_read(struct tree_file *f, uint64_t offset, uint8_t *buffer, uint32_t *len, struct err *err)
{
	*len = (uint32_t)MIN((uint64_t)*len, f->size - MIN(offset, f->size));
	return *len ? vfs_read(f->object, (uintptr_t)f, offset, buffer, *len, err) : 0;
}

static int object_descriptor(struct tree_file *f)
{
	return f->size < CACHE_PASSTHROUGH_MIN ? -EAGAIN : cache_object_file(f->object);
}

static void object_close(struct tree_file *f)
{
	if (f->object)
		cache_close(f->object);
	(void)cache_put(f->object);
}

int object_file_open(struct file_tree *t, const struct tree_attr *a, struct tree_file *ret, struct err *err)
{
	static const struct tree_file_ops ops = {object_read, object_descriptor, object_close};

	if (a->e.size && vfs_dataset_open(t->dataset, &a->e, VFS_READ, &ret->object, err) != 0)
		return -EIO;
	ret->ops = &ops;
	if (!ret->object)
		return 0;
	if (a->e.size < CACHE_PASSTHROUGH_MIN)
		cache_share_files(ret->object);
	cache_open(ret->object);
	return 0;
}

/* ---- by path ---- */

static int set_entry(struct tree_entry *ret, const struct vfs_attr *e)
{
	const struct tree_attr a = tree_attr_of(e);

	return tree_entry_set(ret, &a);
}

static int listed_stat(struct file_tree *t, const char *path, struct tree_entry *ret, struct err *err)
{
	struct vfs_entry found;

	(void)err;
	int r = vfs_resolve(t->keys->tree, path, strlen(path), &found);
	return r ? r : set_entry(ret, &found.e);
}

/* In the order of a manifest, a directory's name ends in a slash. */
static bool sorts_after(const struct vfs_attr *e, const char *after)
{
	const char *slash = strrchr(e->path, '/'), *name = slash ? slash + 1 : e->path;
	size_t len = strlen(name);
	int order = strncmp(name, after, len);

	return order ? order > 0 : e->type == VFS_DIR && (unsigned char)after[len] < '/';
}

/* A sync may have removed @after. */
static int listed_list(struct file_tree *t, const struct tree_attr *dir, const char *after,
		       tree_visit_fn *visit, void *ctx, struct err *err)
{
	struct vfs_entry child;

	(void)err;
	int r = *after ? vfs_lookup(t->keys->tree, dir->e.ref, after, strcspn(after, "/"), &child) : 0;
	bool is_gone = r == -ENOENT;
	if (r && !is_gone)
		return r;
	uint64_t from = *after && !is_gone ? child.e.end : dir->e.ref + 1;
	memset(&child, 0, sizeof child);
	for (; (r = vfs_readdir(t->keys->tree, dir->e.ref, from, &child)) == 0; from = child.e.end) {
		const struct tree_attr a = tree_attr_of(&child.e);
		r = !is_gone || sorts_after(&child.e, after) ? visit(ctx, &a) : 0;
		if (r)
			return r;
	}
	return r == -ENOENT ? 0 : r;
}

struct walk {
	tree_visit_fn *visit;
	void *ctx;
	uint64_t from; /* the reference after a directory that is skipped */
};

static int walk_entry(void *ctx, const struct vfs_attr *e)
{
	struct walk *w = ctx;
	const struct tree_attr a = tree_attr_of(e);

	int r = w->visit(w->ctx, &a);
	w->from = e->end;
	return r ? MIN(r, 0) : e->end > e->ref + 1;
}

static int listed_walk(struct file_tree *t, const struct tree_attr *dir, tree_visit_fn *visit, void *ctx,
		       struct err *err)
{
	struct walk w = {visit, ctx, dir->e.ref + 1};
	int r = 1;

	while (r > 0)
		r = w.from < dir->e.end ? vfs_walk(t->keys->tree, w.from, dir->e.end, walk_entry, &w) : 0;
	return tree_explain(t, dir->e.path, r, &(struct err){0}, err);
}

/* ---- by key ---- */

static int listed_find_object(struct file_tree *t, const char *key, unsigned flags, struct tree_entry *ret,
			      struct err *err)
{
	struct vfs_entry found;

	(void)flags, (void)err;
	int r = vfs_keys_find(t->keys, key, &found);
	return r ? r : set_entry(ret, &found.e);
}

static int scan_key(void *ctx, const char *key, const struct vfs_attr *e)
{
	const struct tree_scan *scan = ctx;
	const struct tree_attr a = tree_attr_of(e);

	return scan->visit(scan->ctx, key, &a);
}

static int listed_scan(struct file_tree *t, const struct tree_scan *scan, struct err *err)
{
	struct tree_scan copy = *scan;

	(void)err;
	return vfs_keys_scan(t->keys, scan->from, scan_key, &copy);
}

const struct file_tree_ops listed_tree_ops = {
	.stat = listed_stat,
	.list = listed_list,
	.walk = listed_walk,
	.find_object = listed_find_object,
	.scan = listed_scan,
	.stored_headers = object_stored_headers,
	.file_open = object_file_open,
};
