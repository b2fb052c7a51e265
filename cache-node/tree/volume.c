/*
 * The tree of a writable dataset, as it is now. A directory is the key "name/" if it was created explicitly or is empty.
 */
#include "cache-node/write/volume.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/tree/backend.h"
#include "cache-node/write/flat_listing.h"
#include "cache-node/write/walk.h"
#include "cache-node/write/walks.h"
#include "common/base/fd.h"

#define FIRST_PAGE 32 /* entries; a recursive scan leaves a directory at its first subdirectory */

static_assert(NS_PATH_MAX == VFS_PATH_MAX, "the same limit for paths");
/* NOLINTNEXTLINE(misc-redundant-expression): they are defined apart */
static_assert(VOLUME_IO_MAX == VFS_READ_MAX, "the same limit for reads");

/* ---- attributes ---- */

int volume_attr_of(const struct file_tree *t, const NsInode *n, const char *path, char key[VFS_PATH_MAX + 1],
		   struct tree_attr *ret)
{
	struct manifest_found object;

	int r = walk_object_entry(path, n, &object);
	if (r)
		return r;
	memcpy(key, object.key, object.e.key_len + 1);
	enum vfs_type type = S_ISDIR(n->mode) ? VFS_DIR : S_ISLNK(n->mode) ? VFS_SYMLINK : VFS_FILE;
	*ret = (struct tree_attr){.e = {.type = type,
					.mode = n->mode & 07777,
					.size = n->size,
					.mtime_ns = n->mtime,
					.validator = object.e.validator,
					.config = t->config,
					.path = path,
					.path_len = strlen(path),
					.key = key,
					.key_len = object.e.key_len,
					.target = n->target,
					.target_len = n->target ? strlen(n->target) : 0},
				  .inode = n->id,
				  .stored_size = S_ISREG(n->mode) ? object.e.size : 0,
				  .has_own_mode = !(n->defaults & NS_ATTR(MODE)),
				  .is_special = type == VFS_FILE && !S_ISREG(n->mode),
				  .is_staged = walk_is_staged(n),
				  .created_ns = n->atime,
				  .headers = n->headers,
				  .record = n};
	return 0;
}

int volume_entry_set(const struct file_tree *t, NsReply **reply, const char *path, struct tree_entry *entry)
{
	char key[VFS_PATH_MAX + 1];
	struct tree_attr a;

	entry->reply = TAKE(*reply);
	int r = volume_attr_of(t, entry->reply->inode, path, key, &a);
	return r ? r : tree_entry_set(entry, &a);
}

bool volume_lacks_path(int error)
{
	return error == -ENOENT || error == -ENOTDIR || error == -EISDIR || error == -EINVAL ||
	       error == -ENAMETOOLONG;
}

/* ---- by path ---- */

static int volume_stat(struct file_tree *t, const char *path, struct tree_entry *ret, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	(void)err;
	int r = volume_lookup(t->volume, NS_ROOT, path, &found);
	return volume_lacks_path(r) ? -ENOENT : r ? r : volume_entry_set(t, &found, path, ret);
}

/* The entries of a large directory are listed without one. */
static int inode_of(struct file_tree *t, const struct tree_attr *a, uint64_t *ret)
{
	*ret = a->inode;
	return a->inode ? 0 : volume_entry_id(t->volume, a->record, ret);
}

struct visitor {
	struct file_tree *tree;
	tree_visit_fn *visit;
	void *ctx;
};

static int visit_inode(void *ctx, const char *path, const NsInode *n)
{
	const struct visitor *v = ctx;
	char key[VFS_PATH_MAX + 1];
	struct tree_attr a;

	int r = volume_attr_of(v->tree, n, path, key, &a);
	return r ? r : v->visit(v->ctx, &a);
}

static int visit_child(struct visitor *v, const char *dir, const NsInode *n)
{
	char path[VFS_PATH_MAX + 1];

	if (snprintf(path, sizeof path, "%s%s%s", dir, *dir ? "/" : "", n->name) >= (int)sizeof path)
		return -ENAMETOOLONG;
	return visit_inode(v, path, n);
}

static int visit_pages(struct visitor *v, struct flat_listing *flat, uint64_t dir, const char *path,
		       const char *from)
{
	char next[VOLUME_CURSOR_BYTES];

	for (uint32_t count = FIRST_PAGE;; count = 0, from = next) {
		CLEANUP(ns_reply_free) NsReply *page = NULL;
		int r = volume_list_flat(v->tree->volume, flat, dir, from, count, &page);
		if (!r)
			r = volume_list_require_whole(v->tree->volume, page);
		for (size_t i = 0; !r && i < page->n_entries; i++)
			r = visit_child(v, path, page->entries[i]);
		if (r || !volume_list_next(page, next))
			return r;
	}
}

int volume_visit(struct file_tree *t, uint64_t dir, const char *path, const char *from, tree_visit_fn *visit,
		 void *ctx)
{
	return visit_pages(&(struct visitor){t, visit, ctx}, NULL, dir, path, from);
}

static int volume_children(struct file_tree *t, const struct tree_attr *dir, const char *after,
			   tree_visit_fn *visit, void *ctx, struct err *err)
{
	char from[NS_NAME_MAX + 3];
	uint64_t id;

	(void)err;
	(void)snprintf(from, sizeof from, "%s%s", after, *after ? "\1" : "");
	int r = inode_of(t, dir, &id);
	return r ? r : volume_visit(t, id, dir->e.path, from, visit, ctx);
}

struct walk {
	struct visitor visitor;
	bool entered;
};

static int walk_inode(void *ctx, const char *path, const NsInode *n)
{
	struct walk *w = ctx;
	int r = w->entered ? visit_inode(&w->visitor, path, n) : TREE_DESCEND;

	w->entered = true;
	return r == TREE_DESCEND ? WALK_DESCEND : MIN(r, 0);
}

static int volume_walk_below(struct file_tree *t, const struct tree_attr *dir, tree_visit_fn *visit,
			     void *ctx, struct err *err)
{
	const ProtobufCBinaryData path = {dir->e.path_len, (uint8_t *)ns_text(dir->e.path)};

	return volume_walk(t->volume, path, t->flags & TREE_WITH_MODES, walk_inode,
			   &(struct walk){{t, visit, ctx}, false}, err);
}

/* ---- by key ---- */

bool volume_path_of_key(const char *key, char ret[TREE_KEY_BYTES])
{
	size_t len = strnlen(key, TREE_KEY_BYTES - 1);
	bool marker = len > 1 && key[len - 1] == '/';

	*(char *)mempcpy(ret, key, len - marker) = 0;
	return marker;
}

/* Finds the file or link, or the directory if @key ends in a slash. With @tells_empty, is_marker() may be asked about that. */
static int find_inode(struct file_tree *t, struct flat_listing *flat, const char *key, bool tells_empty,
		      struct tree_entry *ret)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	char path[TREE_KEY_BYTES];
	uint32_t type = volume_path_of_key(key, path) ? S_IFDIR : S_IFREG;

	int r = volume_lookup_flat(t->volume, flat, NS_ROOT, path, &found);
	if (volume_lacks_path(r) ||
	    (!r && (S_ISLNK(found->inode->mode) ? S_IFREG : found->inode->mode & S_IFMT) != type))
		return -ENOENT;
	if (!r && type == S_IFDIR && tells_empty && (!found->inode->listed_ns || flat_listing_merges(flat))) {
		uint64_t id = found->inode->id;
		found = ns_reply_free(found);
		r = volume_list_flat(t->volume, flat, id, "", 1, &found);
	}
	return r ? r : volume_entry_set(t, &found, path, ret);
}

/* After a merged listing, the namespace may have entries that the store has lost, or never have had a directory's entries. */
static bool is_marker(const struct flat_listing *flat, const struct tree_entry *dir)
{
	const NsInode *n = dir->a.record;

	if (!n->implicit || dir->reply->n_entries)
		return !n->implicit;
	if (!flat_listing_merges(flat))
		return !n->entries;
	return (n->listed_ns && !n->entries) || flat_listing_has_marker(flat, dir->a.e.path);
}

static int volume_find_object(struct file_tree *t, const char *key, unsigned flags, struct tree_entry *ret,
			      struct err *err)
{
	(void)err;
	int r = flags & TREE_NOWAIT ? -EWOULDBLOCK : find_inode(t, NULL, key, true, ret);
	return r || ret->a.e.type != VFS_DIR || is_marker(NULL, ret) ? r : -ENOENT;
}

struct scanner {
	const struct tree_scan *scan;
	struct flat_listing *flat; /* may be NULL */
};

static int offer(const struct scanner *s, const char *key, const struct tree_attr *a)
{
	int r = s->scan->visit(s->scan->ctx, key, a);

	return r || !flat_listing_ends_at(s->flat, key) ? r : s->scan->visit(s->scan->ctx, NULL, NULL);
}

static int scan_child(void *ctx, const struct tree_attr *a)
{
	const struct scanner *s = ctx;
	char key[TREE_KEY_BYTES];

	if (a->e.type != VFS_DIR)
		return a->is_special ? 0 : offer(s, a->e.path, a);
	(void)snprintf(key, sizeof key, "%s/", a->e.path);
	return s->scan->visit(s->scan->ctx, key, NULL);
}

static int scan_directory(struct file_tree *t, const char *dir, const char *from,
			  const struct tree_scan *scan, struct err *err)
{
	struct tree_entry found = {0};
	struct scanner s = {scan, scan->by_level ? NULL : t->flat};

	(void)err;
	int r = *dir ? find_inode(t, s.flat, dir, !*from, &found) : 0;
	if (!r && found.reply && !*from && is_marker(s.flat, &found))
		r = offer(&s, dir, &found.a);
	if (!r)
		r = visit_pages(&(struct visitor){t, scan_child, &s}, s.flat, *dir ? found.a.inode : NS_ROOT,
				*dir ? found.a.e.path : "", from);
	tree_entry_done(&found);
	return r == -ENOENT ? 0 : r;
}

static int volume_scan(struct file_tree *t, const struct tree_scan *scan, struct err *err)
{
	struct tree_scan rest = *scan;
	char next[TREE_KEY_BYTES];

	/* The key that the caller has seen would take the place of a new one in the store's page. */
	if (*scan->after && strcmp(scan->from, scan->after) == 0 &&
	    snprintf(next, sizeof next, "%s\1", scan->after) < (int)sizeof next)
		rest.from = next;
	int r = scan->by_level ? 0 : flat_listing_prepare(&t->flat, t->volume, scan->prefix);
	return r ? r : tree_scan_directories(t, scan_directory, scan->by_level ? scan : &rest, err);
}

static int volume_headers(struct file_tree *t, const struct tree_attr *a, enum headers_effort effort,
			  NsHeaders **ret, struct err *err)
{
	return effort == HEADERS_CACHED
		       ? -EWOULDBLOCK
		       : volume_stored_headers(t->volume, a->record, effort == HEADERS_BEST_EFFORT, ret, err);
}

/* ---- content ---- */

static bool has_changed(struct tree_file *f)
{
	return f->exact && volume_file_version(f->written) != f->version;
}

static int written_read(struct tree_file *f, uint64_t offset, uint8_t *buffer, uint32_t *len, struct err *err)
{
	(void)err;
	int r = volume_read(f->written, (uintptr_t)f, offset, buffer, len);
	return r || !has_changed(f) ? r : -ESTALE;
}

static int written_descriptor(struct tree_file *f)
{
	uint64_t version = 0, size;
	int fd = f->size <= VOLUME_IO_MAX ? -EAGAIN : volume_cache_file(f->written, &version, &size);

	if (fd < 0 || version == f->version)
		return fd;
	(void)fd_close(fd);
	return -ESTALE;
}

static void written_close(struct tree_file *f)
{
	volume_close(f->written, false);
}

static int volume_file_open(struct file_tree *t, const struct tree_attr *a, struct tree_file *ret,
			    struct err *err)
{
	static const struct tree_file_ops ops = {written_read, written_descriptor, written_close};
	uint64_t id;

	(void)err;
	int r = inode_of(t, a, &id);
	if (!r)
		r = volume_open(t->volume, id, false, &ret->written);
	if (r)
		return r;
	ret->ops = &ops;
	ret->version = a->record->version;
	return has_changed(ret) ? -ESTALE : 0;
}

static void prefetch_names(struct file_tree *t, const char *path)
{
	volume_prefetch_names(t->volume, path);
}

const struct file_tree_ops volume_tree_ops = {
	.stat = volume_stat,
	.list = volume_children,
	.walk = volume_walk_below,
	.find_object = volume_find_object,
	.scan = volume_scan,
	.stored_headers = volume_headers,
	.prefetch_names = prefetch_names,
	.file_open = volume_file_open,
};
