#include "cache-node/tree/tree.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/channel.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/tree/backend.h"
#include "common/dataset/stores.h"
#include "cache-node/datasets/sync_mode.h"
#include "cache-node/write/flat_listing.h"
#include "cache-node/write/holders.h"
#include "cache-node/write/volume.h"
#include "common/base/mem.h"

/* ---- trees ---- */

static int open_writable(struct file_tree *t, struct volumes *volumes, uint64_t version, struct err *err)
{
	t->ops = &volume_tree_ops;
	(void)node_dataset_current_spec(t->dataset, &t->config);
	return version ? err_set(err, -ENOENT, "A writable Dataset has no versions.")
		       : volumes_get(volumes, t->dataset, &t->volume, err);
}

static int open_read_only(struct file_tree *t, uint64_t version, struct err *err)
{
	struct node_dataset *d = t->dataset;
	struct catalog_head head = {0};

	int r = version ? node_dataset_version(d, version, &head, err) : node_dataset_head(d, &head, err);
	if (!r && version)
		r = node_dataset_need_listing(d, head.config, err);
	if (r)
		return r;
	enum sync_mode mode = version ? SYNC_SNAPSHOT : node_dataset_sync_mode(d, head.config);
	t->ops = mode == SYNC_SNAPSHOT || (mode == SYNC_LOOKUP && t->flags & TREE_LISTED) ? &listed_tree_ops
											  : &live_tree_ops;
	t->config = head.config;
	t->live.fs = vfs_dataset_init(&t->backend, d);
	t->live.dataset = d;
	return tree_version_acquire(t, &(struct vfs_version){head.version, head.root, head.config}, err);
}

int tree_open(struct volumes *volumes, struct node_dataset *d, uint64_t version, unsigned flags,
	      struct file_tree **ret, struct err *err)
{
	CLEANUP(tree_close) struct file_tree *t = mem_calloc(1, sizeof *t);

	if (!t)
		return err_set(err, -ENOMEM, "out of memory");
	t->dataset = d;
	t->flags = flags;
	t->opened_ns = clock_mono_ns();
	int r = node_dataset_channel(d) ? open_writable(t, volumes, version, err)
					: open_read_only(t, version, err);
	if (!r)
		*ret = TAKE(t);
	return r;
}

struct file_tree *tree_close(struct file_tree *t)
{
	if (!t)
		return NULL;
	(void)flat_listing_free(t->flat);
	(void)volume_unref(t->volume);
	tree_version_release(t);
	return mem_free(t);
}

uint64_t tree_version(const struct file_tree *t)
{
	return t->keys ? t->keys->tree->version.number : 0;
}

bool tree_is_immutable(const struct file_tree *t)
{
	return t->ops == &listed_tree_ops;
}

void trees_trim(void)
{
	vfs_live_trim();
}

/* ---- entries ---- */

static const char *keep(char **at, const char *text, size_t len)
{
	char *copy = *at;

	if (len)
		memcpy(copy, text, len);
	copy[len] = '\0';
	*at += len + 1;
	return copy;
}

int tree_entry_set(struct tree_entry *entry, const struct tree_attr *a)
{
	char *at = entry->strings = mem_alloc(a->e.path_len + a->e.key_len + a->e.target_len + 3);

	if (!at)
		return -ENOMEM;
	entry->a = *a;
	entry->a.e.path = keep(&at, a->e.path, a->e.path_len);
	entry->a.e.key = keep(&at, a->e.key, a->e.key_len);
	entry->a.e.target = keep(&at, a->e.target, a->e.target_len);
	return 0;
}

void tree_entry_done(struct tree_entry *entry)
{
	(void)mem_free(entry->strings);
	(void)ns_reply_free(entry->reply);
	*entry = (struct tree_entry){0};
}

int64_t tree_mtime(struct file_tree *t, const struct tree_attr *a)
{
	return t->keys ? vfs_mtime(t->keys->tree, &a->e) : a->e.mtime_ns;
}

void tree_describe_object(const struct tree_attr *a, struct manifest_found *ret)
{
	vfs_describe_object(&a->e, ret);
	ret->e.size = a->stored_size;
}

/* ---- by path ---- */

/* Stores would interpret names that the kernel never passes to a mount. */
static bool is_valid_path(const char *path)
{
	if (strlen(path) > VFS_PATH_MAX)
		return false;
	for (bool more = *path != 0; more;) {
		size_t len = strcspn(path, "/");
		if (len > VFS_NAME_MAX || (len <= 2 && strspn(path, ".") == len))
			return false;
		more = path[len] != 0;
		path += len + 1;
	}
	return true;
}

int tree_name_cause(const struct file_tree *t, int r, struct err *err)
{
	if (r == -EIO && t->volume && err && !err->code)
		volume_name_cause(t->volume, err);
	return r;
}

int tree_explain(const struct file_tree *t, const char *path, int r, const struct err *cause, struct err *err)
{
	if (r >= 0)
		return r;
	struct err why = *cause;
	(void)tree_name_cause(t, r, &why);
	return err_set(err, r, "%s:/%.200s: %s%s", node_dataset_name(t->dataset), path, err_words(&why, r),
		       r == -EIO && !why.code ? "; see the node's log" : "");
}

int tree_stat(struct file_tree *t, const char *path, struct tree_entry *ret, struct err *err)
{
	struct err cause = {0};
	int r = is_valid_path(path) ? t->ops->stat(t, path, ret, &cause) : -ENOENT;

	if (r == -ENOENT || r == -ENOTDIR)
		return err_set(err, -ENOENT, "there is no \"%.200s\" in %s", path,
			       node_dataset_name(t->dataset));
	return tree_explain(t, path, r, &cause, err);
}

int tree_list(struct file_tree *t, const struct tree_attr *dir, const char *after, tree_visit_fn *visit,
	      void *ctx, struct err *err)
{
	size_t len = strcspn(after, "/");
	struct err cause = {0};

	CHECK(dir->e.type == VFS_DIR);
	int r = len > VFS_NAME_MAX || (after[len] && after[len + 1])
			? -ENOENT
			: t->ops->list(t, dir, after, visit, ctx, &cause);
	return tree_explain(t, dir->e.path, r, &cause, err);
}

int tree_walk(struct file_tree *t, const char *path, tree_visit_fn *visit, void *ctx, struct err *err)
{
	struct tree_entry top = {0};

	int r = tree_stat(t, path, &top, err);
	if (!r) {
		r = visit(ctx, &top.a);
		r = r == TREE_DESCEND && top.a.e.type == VFS_DIR
			    ? t->ops->walk(t, &top.a, visit, ctx, err)
			    : tree_explain(t, path, MIN(r, 0), &(struct err){0}, err);
	}
	tree_entry_done(&top);
	return r;
}

struct object_visitor {
	int (*visit)(void *ctx, const struct manifest_found *object);
	void *ctx;
	const char *prefix; /* of the paths that are wanted */
};

static int visit_object(void *ctx, const struct tree_attr *a)
{
	const struct object_visitor *v = ctx;
	struct manifest_found object;

	tree_describe_object(a, &object);
	int r = v->visit(v->ctx, a->stored_size && !a->is_staged ? &object : NULL);
	return r < 0 ? r : TREE_DESCEND;
}

int tree_each_holder(struct volumes *volumes, struct node_dataset *d, uint64_t inode,
		     int (*visit)(void *ctx, const char *node, uint64_t bytes), void *ctx, struct err *err)
{
	CLEANUP(volume_unref) struct volume *v = NULL;
	int r = volumes_get(volumes, d, &v, err);

	return r ? r : volume_each_holder(v, inode, visit, ctx);
}

int tree_walk_objects(void *volumes, struct node_dataset *d, const char *path,
		      int (*visit)(void *ctx, const struct manifest_found *object), void *ctx)
{
	CLEANUP(tree_close) struct file_tree *t = NULL;
	struct err err = {0};

	int r = tree_open(volumes, d, 0, 0, &t, &err);
	return r ? r : tree_walk(t, path, visit_object, &(struct object_visitor){visit, ctx, ""}, &err);
}

static int visit_with_prefix(void *ctx, const struct tree_attr *a)
{
	const struct object_visitor *v = ctx;
	int order = strncmp(a->e.path, v->prefix, strlen(v->prefix));

	return order ? order > 0 : MIN(visit_object(ctx, a), 0);
}

/* Lists the directory in which @prefix lies, from there on where the tree can seek. */
static int list_from(void *volumes, struct node_dataset *d, const char *prefix, tree_visit_fn *visit,
		     void *ctx)
{
	const char *slash = strrchr(prefix, '/');
	CLEANUP(free_str) char *path = mem_strndup(prefix, slash ? (size_t)(slash - prefix) : 0);
	CLEANUP(tree_close) struct file_tree *t = NULL;
	struct tree_entry dir = {0};
	struct err err = {0};

	int r = path ? tree_open(volumes, d, 0, 0, &t, &err) : -ENOMEM;
	if (!r)
		r = tree_stat(t, path, &dir, &err);
	if (!r && dir.a.e.type == VFS_DIR) /* a manifest seeks only to names that it has */
		r = tree_list(t, &dir.a,
			      tree_is_immutable(t) ? ""
			      : slash              ? slash + 1
						   : prefix,
			      visit, ctx, &err);
	tree_entry_done(&dir);
	return MIN(r, 0);
}

int tree_list_objects(void *volumes, struct node_dataset *d, const char *prefix,
		      int (*visit)(void *ctx, const struct manifest_found *object), void *ctx)
{
	return list_from(volumes, d, prefix, visit_with_prefix, &(struct object_visitor){visit, ctx, prefix});
}

struct directory_visitor {
	int (*visit)(void *ctx, const char *path);
	void *ctx;
};

static int visit_directory(void *ctx, const struct tree_attr *a)
{
	const struct directory_visitor *v = ctx;

	return a->e.type == VFS_DIR ? v->visit(v->ctx, a->e.path) : 0;
}

int tree_list_directories(void *volumes, struct node_dataset *d, const char *prefix,
			  int (*visit)(void *ctx, const char *path), void *ctx)
{
	return list_from(volumes, d, prefix, visit_directory, &(struct directory_visitor){visit, ctx});
}

void tree_prefetch_names(void *volumes, struct node_dataset *d, const char *prefix)
{
	CLEANUP(free_str) char *path = mem_strndup(prefix, strlen(prefix) - (*prefix != '\0'));
	CLEANUP(tree_close) struct file_tree *t = NULL;

	if (path && tree_open(volumes, d, 0, 0, &t, &(struct err){0}) == 0 && t->ops->prefetch_names)
		t->ops->prefetch_names(t, path);
}

/* ---- by key ---- */

static bool is_link_without_key(const struct file_tree *t, const struct tree_attr *a)
{
	if (a->e.type != VFS_SYMLINK)
		return false;
	const struct dataset *spec = node_dataset_spec_of(t->dataset, t->config);

	return !spec || a->e.source >= spec->source_count ||
	       !dataset_store_of(spec->sources[a->e.source].kind)->flat;
}

int tree_find_object(struct file_tree *t, const char *key, unsigned flags, struct tree_entry *ret,
		     struct err *err)
{
	int r = *key ? t->ops->find_object(t, key, flags, ret, err) : -ENOENT;

	return !r && is_link_without_key(t, &ret->a) ? -ENOENT : r;
}

struct key_filter {
	const struct file_tree *tree;
	const struct tree_scan *scan;
};

static int visit_key(void *ctx, const char *key, const struct tree_attr *a)
{
	const struct key_filter *f = ctx;

	return a && is_link_without_key(f->tree, a) ? 0 : f->scan->visit(f->scan->ctx, key, a);
}

int tree_scan(struct file_tree *t, const struct tree_scan *scan, struct err *err)
{
	struct key_filter filter = {t, scan};
	struct tree_scan filtered = *scan;

	filtered.visit = visit_key;
	filtered.ctx = &filter;
	return tree_name_cause(t, t->ops->scan(t, &filtered, err), err);
}

/* Lists the rest of the directory in which the position lies, and then moves on to what follows that directory. */
int tree_scan_directories(struct file_tree *t, directory_scanner *scanner, const struct tree_scan *scan,
			  struct err *err)
{
	char at[TREE_KEY_BYTES], dir[TREE_KEY_BYTES];

	(void)snprintf(at, sizeof at, "%s", scan->from);
	while (strncmp(at, scan->prefix, strlen(scan->prefix)) == 0) {
		const char *slash = strrchr(at, '/');
		size_t len = slash ? (size_t)(slash - at) + 1 : 0;
		*(char *)mempcpy(dir, at, len) = '\0';
		int r = scanner(t, dir, at + len, scan, err);
		if (r || !len)
			return r;
		at[len - 1]++;
		at[len] = '\0';
	}
	return 0;
}

int tree_stored_headers(struct file_tree *t, const struct tree_attr *a, enum headers_effort effort,
			NsHeaders **ret, struct err *err)
{
	*ret = NULL;
	return t->ops->stored_headers(t, a, effort, ret, err);
}

void tree_invalidate(struct file_tree *t, const struct tree_attr *a)
{
	if (t->ops->invalidate)
		t->ops->invalidate(t, a);
}

/* ---- content ---- */

static int link_read(struct tree_file *f, uint64_t offset, uint8_t *buffer, uint32_t *len,
		     UNUSED struct err *err)
{
	offset = MIN(offset, f->size);
	*len = (uint32_t)MIN((uint64_t)*len, f->size - offset);
	memcpy(buffer, f->target + offset, *len);
	return 0;
}

static int link_descriptor(UNUSED struct tree_file *f)
{
	return -EAGAIN;
}

int tree_file_open(struct file_tree *t, const struct tree_attr *a, unsigned flags, struct tree_file *ret,
		   struct err *err)
{
	static const struct tree_file_ops link_ops = {link_read, link_descriptor, NULL};

	if (a->e.type == VFS_SYMLINK && flags & TREE_LINK_TEXT) {
		*ret = (struct tree_file){.ops = &link_ops, .size = a->e.target_len, .target = a->e.target};
		return 0;
	}
	if (a->e.type != VFS_FILE || a->is_special)
		return err_set(err, -EISDIR, "\"%.200s\" is not a file", a->e.path);
	ret->size = a->e.size;
	ret->exact = flags & TREE_EXACT;
	return t->ops->file_open(t, a, ret, err);
}

int tree_file_read(struct tree_file *f, uint64_t offset, uint8_t *buffer, uint32_t *len, struct err *err)
{
	return f->ops->read(f, offset, buffer, len, err);
}

int tree_file_descriptor(struct tree_file *f)
{
	return f->ops->descriptor(f);
}

void tree_file_close(struct tree_file *f)
{
	if (f->ops && f->ops->close)
		f->ops->close(f);
	*f = (struct tree_file){0};
}
