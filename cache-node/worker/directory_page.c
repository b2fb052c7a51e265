#include "cache-node/worker/directory_page.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/placement.h"
#include "common/base/mem.h"

struct pager {
	struct directory_page *page;
	size_t count;
};

static const char *type_of(const struct tree_attr *a)
{
	static const char *const types[] = {
		[VFS_FILE] = "file", [VFS_DIR] = "directory", [VFS_SYMLINK] = "symlink"};

	return a->is_special ? "special" : types[a->e.type];
}

static int add_entry(void *ctx, const struct tree_attr *a)
{
	struct pager *p = ctx;
	const char *slash = strrchr(a->e.path, '/');
	struct manifest_found object;
	struct hash256 id;
	bool shared;

	p->page->more = p->count++ == PAGE_ENTRIES;
	if (p->page->more)
		return 1;
	tree_describe_object(a, &object);
	bool has_id = a->stored_size && !a->is_staged &&
		      node_dataset_file_id(p->page->dataset, a->e.config, &object, &id, &shared) == 0;
	p->page->add(p->page->ctx, &(struct page_entry){.name = slash ? slash + 1 : a->e.path,
							.type = type_of(a),
							.size = a->e.size,
							.mtime_ns = a->e.mtime_ns,
							.id = has_id ? &id : NULL,
							.inode = a->inode,
							.staged = a->e.size && a->is_staged});
	return 0;
}

/* A directory sorts as "name/". A name that is gone or unknown counts as a file, which may repeat entries but skips none. */
static bool follows_directory(struct file_tree *t, const struct directory_page *page)
{
	CLEANUP(free_str) char *path = mem_printf("%s%s%s", page->path, *page->path ? "/" : "", page->after);
	struct tree_entry last = {0};

	bool is_directory =
		path && *page->after && tree_stat(t, path, &last, NULL) == 0 && last.a.e.type == VFS_DIR;
	tree_entry_done(&last);
	return is_directory;
}

static int list_children(struct file_tree *t, const struct tree_attr *dir, struct pager *p, struct err *err)
{
	char after[VFS_NAME_MAX + 2];

	if (strlen(p->page->after) > VFS_NAME_MAX || strchr(p->page->after, '/'))
		return -ENOENT;
	(void)snprintf(after, sizeof after, "%.255s%s", p->page->after,
		       follows_directory(t, p->page) ? "/" : "");
	return tree_list(t, dir, after, add_entry, p, err);
}

int directory_page_list(struct volumes *volumes, struct directory_page *page, struct err *err)
{
	CLEANUP(tree_close) struct file_tree *t = NULL;
	struct pager p = {.page = page};
	struct tree_entry found = {0};

	int r = tree_open(volumes, page->dataset, 0, TREE_RESUMES, &t, err);
	if (r)
		return r;
	page->version = tree_version(t);
	r = tree_stat(t, page->path, &found, err);
	if (!r)
		r = found.a.e.type == VFS_DIR ? list_children(t, &found.a, &p, err) : add_entry(&p, &found.a);
	tree_entry_done(&found);
	return r == -EACCES ? -EIO : MIN(r, 0); /* the store refused Larder, not the user */
}
