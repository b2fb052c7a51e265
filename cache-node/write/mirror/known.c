/*
 * Iterates over the entries that the namespace has.
 */
#include <errno.h>

#include "cache-node/write/mirror/private.h"
#include "common/base/mem.h"

#define SIBLINGS_MAX 10000u

int each_known_entry(struct volume *v, uint64_t dir, int (*visit)(void *ctx, const NsInode *n), void *ctx)
{
	char from[NS_NAME_MAX + 3] = "";
	int r = 0;

	for (bool more = true; more;) {
		CLEANUP(ns_reply_free) NsReply *page = NULL;

		r = volume_send(v, NULL,
				(NsRequest){NS_REQUEST(LIST), .inode = dir, .path = from, .importing = true,
					    .ignores_delegations = true},
				&page);
		for (size_t i = 0; !r && i < page->n_entries; i++) {
			volume_list_after(page->entries[i], from);
			r = visit(ctx, page->entries[i]);
		}
		more = !r && page->more;
	}
	return r;
}

struct file_walk {
	known_file_fn *visit; /* NULL: each directory is imported instead */
	void *ctx;
	struct volume *importer; /* only for each_imported_file() */
	const char *prefix;      /* of the directory that is being listed */
	struct unlisted {
		uint64_t id;
		char *prefix; /* owned */
	} *stack;             /* owned */
	size_t count;
};

/* Takes @prefix, where NULL is -ENOMEM. */
static int push(struct file_walk *w, uint64_t id, char *prefix)
{
	struct unlisted *stack = prefix ? mem_resize(w->stack, w->count + 1, sizeof *stack) : NULL;

	if (!stack) {
		(void)mem_free(prefix);
		return -ENOMEM;
	}
	w->stack = stack;
	stack[w->count++] = (struct unlisted){id, prefix};
	return 0;
}

static int push_directory(struct file_walk *w, const NsInode *dir)
{
	if (w->importer && dir->listed_ns && !dir->cached_ns)
		return 0;
	int r = w->importer && !dir->listed_ns ? volume_import(w->importer, dir->id, true) : 0;

	if (r)
		return r == -ENOENT || r == -ESTALE ? 0 : r;
	return push(w, dir->id, mem_printf("%s%s/", w->prefix, dir->name));
}

static int visit_entry(void *walk, const NsInode *n)
{
	struct file_walk *w = walk;

	if (S_ISDIR(n->mode))
		return push_directory(w, n);
	return S_ISREG(n->mode) && w->visit ? w->visit(w->ctx, w->prefix, n) : 0;
}

static int walk_stack(struct volume *v, struct file_walk *w)
{
	int r = 0;

	while (w->count) {
		const struct unlisted next = w->stack[--w->count];

		w->prefix = next.prefix;
		r = r || w->visit ? r : volume_import(v, next.id, false);
		r = r ? r : each_known_entry(v, next.id, visit_entry, w);
		if (r == -ENOENT || r == -ESTALE) /* it was removed meanwhile */
			r = 0;
		(void)mem_free(next.prefix);
	}
	(void)mem_free(w->stack);
	return r;
}

int mirror_each_file(struct volume *v, uint64_t dir, known_file_fn *visit, void *ctx)
{
	struct file_walk w = {.visit = visit, .ctx = ctx};
	int r = push(&w, dir, mem_strdup(""));

	return r ? r : walk_stack(v, &w);
}

int each_imported_file(struct volume *v, const NsInode *dir, known_file_fn *visit, void *ctx)
{
	struct file_walk w = {.visit = visit, .ctx = ctx, .importer = v, .prefix = ""};
	int r = push_directory(&w, dir);

	return r ? r : walk_stack(v, &w);
}

int mirror_import_tree(struct volume *v, const char *path)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	int r = volume_call(v, NULL, (NsRequest){NS_REQUEST(LOOKUP), .inode = NS_ROOT, .path = ns_text(path)},
			    &found);
	if (r || !S_ISDIR(found->inode->mode))
		return r == -ENOENT || r == -ENOTDIR ? 0 : r;
	/* The parent shows where the files went. It may be too large to list. */
	(void)!volume_import_small(v, found->inode->parent, false, SIBLINGS_MAX);
	return mirror_each_file(v, found->inode->id, NULL, NULL);
}

int mirror_import_path(struct volume *v, const char *path)
{
	const char *slash = strrchr(path, '/');
	CLEANUP(free_str) char *parent = mem_strndup(path, slash ? (size_t)(slash - path) : 0);
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	int r = parent ? volume_call(v, NULL,
				     (NsRequest){NS_REQUEST(LOOKUP), .inode = NS_ROOT, .path = parent},
				     &found)
		       : -ENOMEM;
	if (!r)
		r = volume_import_removed(v, found->inode->id, slash ? slash + 1 : path);
	return r == -ENOENT || r == -ENOTDIR ? 0 : MIN(r, 0);
}
