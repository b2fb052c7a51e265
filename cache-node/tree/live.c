/*
 * The tree of the sync modes Lookup and OnDemand. If the dataset is one bucket that can be listed from any key, requests by key
 * go to the store as they are. Otherwise they are put together from names and directories.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/tree/backend.h"
#include "common/base/mem.h"
#include "common/dataset/stores.h"

enum { FOUND = 1 };

static struct live_request request_of(const struct file_tree *t, const char *path)
{
	return (struct live_request){.version = t->keys->tree->version,
				     .path = path,
				     .asked_ns = t->opened_ns,
				     .rechecks_misses = true};
}

/* A NULL @record gives -ENOENT. */
static int set_entry(const struct file_tree *t, const struct vfs_record *record, struct tree_entry *ret)
{
	if (!record)
		return -ENOENT;
	struct vfs_attr e = vfs_record_attr(record);
	e.version = tree_version(t);
	e.config = t->config;
	const struct tree_attr a = tree_attr_of(&e);
	return tree_entry_set(ret, &a);
}

/* ---- by path ---- */

static int find_path(struct file_tree *t, const char *path, unsigned flags, struct tree_entry *ret,
		     struct err *err)
{
	CLEANUP(vfs_record_free) struct vfs_record *record = NULL;
	struct live_request q = request_of(t, path);
	int64_t expires_ns;

	tree_entry_done(ret);
	q.tree = t->keys->tree;
	int r = vfs_live_lookup(&t->live, &q, &record, &expires_ns, err);
	q.tree = NULL;
	if (r == -EWOULDBLOCK && !(flags & TREE_NOWAIT))
		r = vfs_live_lookup(&t->live, &q, &record, &expires_ns, err);
	if (r)
		return r == -ENOENT ? -EIO : r;
	return set_entry(t, record, ret);
}

static bool may_have_links(const struct file_tree *t)
{
	const struct dataset *spec = node_dataset_spec_of(t->dataset, t->config);

	return !spec || spec->source_count != 1 || !dataset_store_of(spec->sources->kind)->flat;
}

/* A file system would follow a link in the middle of a path, so it is asked one name at a time. */
static int live_stat(struct file_tree *t, const char *path, struct tree_entry *ret, struct err *err)
{
	char parent[VFS_PATH_MAX + 1];

	for (const char *end = may_have_links(t) ? strchr(path, '/') : NULL; end;
	     end = strchr(end + 1, '/')) {
		(void)snprintf(parent, sizeof parent, "%.*s", (int)(end - path), path);
		int r = find_path(t, parent, 0, ret, err);
		if (r || ret->a.e.type != VFS_DIR)
			return r ? r : -ENOTDIR;
	}
	return find_path(t, path, 0, ret, err);
}

struct visitor {
	struct file_tree *tree;
	tree_visit_fn *visit;
	void *ctx;
};

static int visit_record(void *ctx, const char *name, const struct vfs_record *record)
{
	const struct visitor *v = ctx;
	struct tree_entry entry = {0};

	(void)name;
	int r = set_entry(v->tree, record, &entry);
	if (!r)
		r = v->visit(v->ctx, &entry.a);
	tree_entry_done(&entry);
	return r;
}

static int list_after(struct visitor *v, const char *dir, const char *after, bool resumes, struct err *err)
{
	struct live_request q = request_of(v->tree, dir);
	size_t len = strcspn(after, "/");
	char from[VFS_NAME_MAX + 3] = "";

	if (len) {
		size_t decoded = vfs_key_component(after, len, from);
		(void)snprintf(from + decoded, sizeof from - decoded, "%s\1", after[len] ? "/" : "");
	}
	q.resumes = resumes;
	return vfs_live_list(&v->tree->live, &q, from, visit_record, v, err);
}

static int live_list(struct file_tree *t, const struct tree_attr *dir, const char *after,
		     tree_visit_fn *visit, void *ctx, struct err *err)
{
	return list_after(&(struct visitor){t, visit, ctx}, dir->e.path, after,
			  *after && t->flags & TREE_RESUMES, err);
}

static int stop_listing(UNUSED void *ctx, UNUSED const struct tree_attr *a)
{
	return FOUND;
}

static void live_prefetch_names(struct file_tree *t, const char *path)
{
	const struct live_request q = request_of(t, path);

	if (vfs_live_listing_lasts(&t->live, &q))
		(void)list_after(&(struct visitor){t, stop_listing, NULL}, path, "", false, &(struct err){0});
}

/* The path is the only state, so a deep tree holds no listings but the current one. */
struct walk {
	tree_visit_fn *visit;
	void *ctx;
	char entered[VFS_PATH_MAX + 1];
};

static int walk_entry(void *ctx, const struct tree_attr *a)
{
	struct walk *w = ctx;

	int r = w->visit(w->ctx, a);
	if (r != TREE_DESCEND || a->e.type != VFS_DIR)
		return MIN(r, 0);
	memcpy(w->entered, a->e.path, a->e.path_len + 1);
	return FOUND;
}

static int live_walk(struct file_tree *t, const struct tree_attr *top, tree_visit_fn *visit, void *ctx,
		     struct err *err)
{
	char dir[VFS_PATH_MAX + 1], after[VFS_NAME_MAX + 2] = "";
	struct walk w = {.visit = visit, .ctx = ctx};

	(void)snprintf(dir, sizeof dir, "%s", top->e.path);
	for (;;) {
		struct err cause = {0};
		int r = list_after(&(struct visitor){t, walk_entry, &w}, dir, after, false, &cause);
		if (r == FOUND) {
			memcpy(dir, w.entered, sizeof dir);
			after[0] = '\0';
			continue;
		}
		if (r || strlen(dir) == top->e.path_len)
			return tree_explain(t, dir, r, &cause, err);
		char *slash = strrchr(dir, '/');
		(void)snprintf(after, sizeof after, "%.255s/", slash ? slash + 1 : dir);
		*(slash ? slash : dir) = '\0';
	}
}

/* ---- keys from names and directories ---- */

static int stop_at_first(void *ctx, const char *name, const struct vfs_record *record)
{
	(void)ctx, (void)name, (void)record;
	return FOUND;
}

/* Only an empty directory is a key. */
static int find_by_path(struct file_tree *t, const char *key, unsigned flags, struct tree_entry *ret,
			struct err *err)
{
	size_t len = strlen(key);
	bool marker = key[len - 1] == '/';
	char path[TREE_KEY_BYTES];

	if (marker && flags & TREE_NOWAIT)
		return -EWOULDBLOCK;
	int r = vfs_key_to_path(key, len - marker, false, path) ? -ENOENT
								: find_path(t, path, flags, ret, err);
	if (!r && !marker && ret->a.e.type == VFS_DIR)
		r = vfs_key_to_path(key, len, true, path) ? -ENOENT : find_path(t, path, flags, ret, err);
	if (!r && (ret->a.e.type == VFS_DIR) != marker)
		return -ENOENT;
	if (r || !marker)
		return r;
	const struct live_request q = request_of(t, path);
	r = vfs_live_list(&t->live, &q, "", stop_at_first, NULL, err);
	return r == FOUND ? -ENOENT : r;
}

struct scanner {
	struct file_tree *tree;
	const struct tree_scan *scan;
	const char *dir;
	bool has_children;
};

static int offer(const struct scanner *s, const char *key, const struct vfs_record *record)
{
	const struct vfs_attr e = vfs_record_attr(record);
	const struct tree_attr a = tree_attr_of(&e);

	return s->scan->visit(s->scan->ctx, key, &a);
}

static int scan_child(void *ctx, const char *name, const struct vfs_record *record)
{
	struct scanner *s = ctx;
	char key[TREE_KEY_BYTES];

	s->has_children = true;
	if (snprintf(key, sizeof key, "%s%s", s->dir, name) >= (int)sizeof key)
		return -ENAMETOOLONG;
	return record->type == VFS_DIR ? s->scan->visit(s->scan->ctx, key, NULL) : offer(s, key, record);
}

static int scan_directory(struct file_tree *t, const char *dir, const char *from,
			  const struct tree_scan *scan, struct err *err)
{
	struct scanner s = {t, scan, dir, false};
	struct tree_entry marker = {0};
	char path[TREE_KEY_BYTES] = "";
	struct live_request q = request_of(t, path);

	if (*dir && vfs_key_to_path(dir, strlen(dir) - 1, false, path))
		return 0;
	q.resumes = *from && t->flags & TREE_RESUMES;
	int r = vfs_live_list(&t->live, &q, from, scan_child, &s, err);
	if (r || s.has_children || !*dir || *from)
		return r;
	r = find_by_path(t, dir, 0, &marker, err);
	if (!r)
		r = scan->visit(scan->ctx, dir, &marker.a);
	tree_entry_done(&marker);
	return r == -ENOENT ? 0 : r;
}

/* ---- keys from the store ---- */

/* -ENOENT unless the manifest has @key and may answer for it. */
static int find_listed(struct file_tree *t, const char *key, struct vfs_entry *ret)
{
	int r = vfs_keys_find(t->keys, key, ret);

	return r || vfs_live_trusts_manifest(t->dataset, &ret->e) ? r : -ENOENT;
}

/* An object gets the attributes that a GET of it would show. */
static int scan_stored(void *ctx, const char *key, const struct vfs_record *record)
{
	struct scanner *s = ctx;
	struct vfs_entry listed;

	if (!key || (record->type == VFS_DIR && s->scan->by_level && strcmp(key, s->scan->prefix) != 0))
		return s->scan->visit(s->scan->ctx, key, NULL);
	s->has_children = true;
	if (find_listed(s->tree, key, &listed) != 0)
		return offer(s, key, record);
	const struct tree_attr a = tree_attr_of(&listed.e);
	return s->scan->visit(s->scan->ctx, key, &a);
}

static bool may_fall_back(struct file_tree *t, const struct tree_scan *scan)
{
	const char *slash = strrchr(scan->prefix, '/');
	CLEANUP(free_str) char *dir = mem_strndup(scan->prefix, slash ? (size_t)(slash - scan->prefix) : 0);
	struct vfs_entry listed;

	return dir && node_dataset_sync_mode(t->dataset, t->config) == SYNC_LOOKUP &&
	       vfs_live_may_fall_back(t->dataset, dir) &&
	       vfs_resolve(t->keys->tree, dir, strlen(dir), &listed) == 0;
}

static int live_scan(struct file_tree *t, const struct tree_scan *scan, struct err *err)
{
	const struct discover_range range = {scan->prefix,
					     strcmp(scan->after, scan->prefix) < 0 ? "" : scan->after,
					     scan->by_level, MAX(scan->count, (size_t)1)};
	const struct live_request q = request_of(t, scan->prefix);
	struct scanner s = {.tree = t, .scan = scan};

	if (!discover_can_seek(t->dataset, t->config))
		return tree_scan_directories(t, scan_directory, scan, err);
	int r = vfs_live_scan(&t->live, &q, &range, scan->from, scan_stored, &s, err);
	return r < 0 && !s.has_children && may_fall_back(t, scan) ? listed_tree_ops.scan(t, scan, err) : r;
}

static int live_find_object(struct file_tree *t, const char *key, unsigned flags, struct tree_entry *ret,
			    struct err *err)
{
	CLEANUP(vfs_record_free) struct vfs_record *record = NULL;
	struct live_request q = request_of(t, key);
	struct vfs_entry listed;

	int r = find_listed(t, key, &listed);
	if (!r) {
		const struct tree_attr a = tree_attr_of(&listed.e);
		return tree_entry_set(ret, &a);
	}
	if (r != -ENOENT || !discover_can_seek(t->dataset, t->config))
		return r == -ENOENT ? find_by_path(t, key, flags, ret, err) : r;
	q.tree = flags & TREE_NOWAIT ? t->keys->tree : NULL;
	r = vfs_live_find_object(&t->live, &q, &record, err);
	return r ? r : set_entry(t, record, ret);
}

static void live_invalidate(struct file_tree *t, const struct tree_attr *a)
{
	vfs_live_invalidate(&t->live, a->e.path);
}

const struct file_tree_ops live_tree_ops = {
	.stat = live_stat,
	.list = live_list,
	.walk = live_walk,
	.find_object = live_find_object,
	.scan = live_scan,
	.stored_headers = object_stored_headers,
	.prefetch_names = live_prefetch_names,
	.invalidate = live_invalidate,
	.file_open = object_file_open,
};
