#include "cache-node/vfs/discover.h"

#include <errno.h>
#include <string.h>

#include "cache-node/sync/filter.h"
#include "cache-node/sync/query.h"
#include "cache-node/sync/scope.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/dataset/stores.h"
#include "common/manifest/key.h"
#include "common/manifest/name.h"

/* One source while it is asked. */
struct asking {
	const struct discovery *how;
	struct directory *found;
	struct sync_filter filter;
	struct query_request request;
	uint16_t index;
	char path[2 *
		  (VFS_PATH_MAX + 1)]; /* starts with the mount path and, unless that is the root, a slash */
	size_t mount_len;
	char key[VFS_PATH_MAX + 2];
	size_t key_len;
};

static bool is_shown(struct asking *a, const struct vfs_attr *e)
{
	const struct dataset_source *s = a->filter.source;

	if (e->type == VFS_DIR)
		return !sync_filter_skips_directory(&a->filter, e->key, e->key_len);
	return dataset_source_takes(s, e->key, e->key_len) &&
	       (e->type != VFS_SYMLINK || s->file.symlinks == SOURCE_SYMLINKS_KEEP);
}

static int add_entry(void *ctx, const struct source_entry *from)
{
	static const enum vfs_type types[] = {[SOURCE_TYPE_FILE] = VFS_FILE,
					      [SOURCE_TYPE_DIR] = VFS_DIR,
					      [SOURCE_TYPE_SYMLINK] = VFS_SYMLINK};
	struct asking *a = ctx;
	struct vfs_attr e = {.type = types[from->type],
			     .mode = (uint16_t)(from->mode & 07777),
			     .source = a->index,
			     .mtime_ns = from->mtime_ns,
			     .path = a->path,
			     .key = from->key,
			     .key_len = from->key_len,
			     .target = from->target,
			     .target_len = from->target_len};

	if (e.type == VFS_FILE) {
		e.size = from->size;
		e.validator = from->validator;
		e.etag = from->etag;
	}
	if (dataset_store_of(a->filter.source->kind)
		    ->flat) /* HEAD has whole seconds, a listing may have more */
		e.mtime_ns -= e.mtime_ns % NS_PER_S;
	if (MAX(e.key_len, e.target_len) > VFS_PATH_MAX || !is_shown(a, &e) ||
	    name_of_key(e.key, e.key_len, false, a->path + a->mount_len, &e.path_len) != 0)
		return 0;
	e.path_len += a->mount_len;
	if (a->how->entries_max && a->found->count >= a->how->entries_max)
		return -EOVERFLOW;
	return e.path_len > VFS_PATH_MAX ? 0 : directory_add(a->found, &e);
}

static int add_directory(struct asking *a, const char *key, size_t len)
{
	return add_entry(a, &(struct source_entry){.type = SOURCE_TYPE_DIR, .key = key, .key_len = len});
}

static int add_child(void *ctx, const struct source_entry *e)
{
	struct asking *a = ctx;

	if (e->key_len < a->key_len) /* the directory's own marker */
		return 0;
	const char *slash = memchr(e->key + a->key_len, '/', e->key_len - a->key_len);
	return slash ? add_directory(a, e->key, (size_t)(slash - e->key)) : add_entry(a, e);
}

static struct query *start(struct asking *a, enum query_kind kind,
			   int (*entry)(void *, const struct source_entry *))
{
	a->request.kind = kind;
	a->request.entry = entry;
	return query_start(&a->request);
}

static void make_prefix(struct asking *a)
{
	a->key[a->key_len++] = '/';
	a->key[a->key_len] = '\0';
}

/* In a flat store, and for the root of any, -ENOENT means that the source itself is gone. */
static int list_source(struct asking *a, bool is_root, struct err *err)
{
	if (!is_root && sync_filter_skips_directory(&a->filter, a->key, a->key_len))
		return 0;
	if (!is_root)
		make_prefix(a);
	int r = query_finish(start(a, QUERY_LEVEL, add_child), a->how->stop, err);
	bool absent = (r == -ENOENT || r == -ENOTDIR) && !is_root &&
		      !dataset_store_of(a->filter.source->kind)->flat;
	return absent ? 0 : MIN(r, 0);
}

static int stat_source(struct asking *a, struct err *err)
{
	bool flat = dataset_store_of(a->filter.source->kind)->flat;
	size_t len = a->key_len;

	if (sync_filter_skips_directory(&a->filter, a->key, len) &&
	    !dataset_source_takes(a->filter.source, a->key, len))
		return 0;
	struct query *stat = start(a, QUERY_STAT, add_entry);
	struct err why = {0};
	make_prefix(a);
	int below = flat ? query_finish(start(a, QUERY_ANY, NULL), a->how->stop, &why) : 0;
	int r = query_finish(stat, a->how->stop, err);
	if (below > 0)
		return add_directory(a, a->key, len);
	/* Azure's hierarchical namespace rejects a prefix that leads through a file. */
	if (below < 0 && !(r > 0 && (below == -ERR_CORRUPT || below == -ENOENT)))
		return err_set(err, below, "%s", why.text);
	return r == -ENOENT || r == -ENOTDIR ? 0 : MIN(r, 0);
}

static int ask_source(struct asking *a, const char *path, size_t len, bool children, struct err *err)
{
	const struct dataset_source *s = a->filter.source;
	const char *mount = s->mount_path + 1;
	size_t at = 0;
	bool beside = false;

	if (*mount && name_of_key(mount, strlen(mount), false, a->path, &at) != 0)
		return 0;
	if (at && scope_is_below(a->path, at, path, len, !children)) { /* on the way to the mount path */
		size_t end = children ? len + 1 + strcspn(a->path + len + 1, "/") : len;
		return directory_add(a->found,
				     &(struct vfs_attr){.type = VFS_DIR, .path = a->path, .path_len = end});
	}
	if (at && !scope_is_below(path, len, a->path, at, true))
		return 0;
	a->path[at] = '/';
	a->mount_len = at ? at + 1 : 0;
	if (len > at &&
	    (name_to_key(path + a->mount_len, len - a->mount_len, a->key, &a->key_len, &beside) != 0 ||
	     beside || (!dataset_store_of(s->kind)->flat && !manifest_path_valid(a->key, a->key_len))))
		return 0;
	a->request = (struct query_request){
		.key = a->key, .timeout_ns = s->timeout_ns - a->how->waited_ns, .ctx = a};
	if (a->request.timeout_ns <= 0)
		return err_set(err, -ETIMEDOUT, "timed out behind other requests for names");
	int r = node_dataset_source(a->how->dataset, a->how->config, a->index, &a->request.source, err);
	if (r)
		return r;
	return children ? list_source(a, len == at, err) : stat_source(a, err);
}

static int ask_all(const struct discovery *how, const char *path, size_t len, bool children,
		   struct directory *ret, struct err *err)
{
	const struct dataset *spec = node_dataset_spec_of(how->dataset, how->config);
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct asking));
	struct asking *a = memory;
	int r = a ? 0 : -ENOMEM;

	if (!spec)
		return err_set(err, -EIO, "the sources of this version are not known");
	for (size_t i = 0; !r && i < spec->source_count; i++) {
		*a = (struct asking){
			.how = how, .found = ret, .filter.source = &spec->sources[i], .index = (uint16_t)i};
		r = ask_source(a, path, len, children, err);
	}
	return r ? r : directory_merge(ret);
}

int discover_children(const struct discovery *how, const char *path, struct directory *ret, struct err *err)
{
	size_t len = strlen(path);
	/* The pieces of a long name are no directories in the store. */
	int r = ask_all(how, path, name_is_piece(path, len) ? scope_parent(path, len) : len, true, ret, err);

	return r ? r : directory_narrow(ret, path, len);
}

int discover_entry(const struct discovery *how, const char *path, struct directory *ret, struct err *err)
{
	return ask_all(how, path, strlen(path), false, ret, err);
}
