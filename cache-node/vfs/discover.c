#include "cache-node/vfs/discover.h"

#include <errno.h>
#include <string.h>

#include "cache-node/sync/filter.h"
#include "cache-node/sync/incomplete.h"
#include "cache-node/sync/query.h"
#include "cache-node/sync/scope.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/dataset/stores.h"
#include "common/manifest/key.h"
#include "common/manifest/name.h"
#include "common/namespace/messages.h"
#include "common/source/link_object.h"
#include "common/source/successor.h"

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
	bool keeps_keys;  /* entries get their keys as paths */
	bool finds_links; /* a writable dataset does that at the lookup, with the mode */
	struct link_candidates links;
	bool hides_marked; /* directories that are being uploaded; a writable dataset keeps those as hidden entries */
	bool hides_copies;          /* of replaced directories; a writable dataset has to list those */
	struct changed_keys marked; /* their keys, until hide_marked() */
};

static bool is_shown(struct asking *a, const struct vfs_attr *e)
{
	const struct dataset_source *s = a->filter.source;

	if (a->hides_copies && incomplete_is_in_copy(e->key, e->key_len, e->type == VFS_DIR))
		return false;
	if (e->type == VFS_DIR)
		return !sync_filter_skips_directory(&a->filter, e->key, e->key_len);
	return dataset_source_takes(s, e->key, e->key_len) &&
	       (e->type != VFS_SYMLINK || s->file.symlinks == SOURCE_SYMLINKS_KEEP);
}

static int add_resolved(void *ctx, const struct source_entry *from)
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
		e.posix = a->how->keeps_posix_metadata ? from->posix : e.posix;
	}
	if (dataset_store_of(a->filter.source->kind)
		    ->flat) /* HEAD has whole seconds, a listing may have more */
		e.mtime_ns -= e.mode ? 0 : e.mtime_ns % NS_PER_S; /* a stored time comes with a mode */
	if (MAX(e.key_len, e.target_len) > VFS_PATH_MAX || !is_shown(a, &e))
		return 0;
	if (a->keeps_keys) {
		e.path = e.key;
		e.path_len = e.key_len;
	} else if (name_of_key(e.key, e.key_len, false, a->path + a->mount_len, &e.path_len) != 0) {
		return 0;
	}
	e.path_len += a->mount_len;
	if (a->how->entries_max && a->found->count >= a->how->entries_max)
		return -EOVERFLOW;
	return e.path_len > VFS_PATH_MAX ? 0 : directory_add(a->found, &e);
}

static int note_marker(void *ctx, const struct source_entry *e)
{
	struct asking *a = ctx;

	if (a->hides_marked && !a->keeps_keys && e->type == SOURCE_TYPE_FILE)
		incomplete_add_marked(&a->marked, e->key, e->key_len);
	return a->marked.all ? -ENOMEM : 0;
}

static bool is_unmarked(void *ctx, const struct vfs_record *record)
{
	const struct asking *a = ctx;
	const struct vfs_attr e = vfs_record_attr(record);

	return e.type != VFS_DIR || e.source != a->index || !e.key_len ||
	       !changed_keys_cover(&a->marked, e.key, e.key_len, true);
}

static void hide_marked(struct asking *a)
{
	changed_keys_sort(&a->marked);
	if (a->marked.count)
		directory_filter(a->found, is_unmarked, a);
	changed_keys_done(&a->marked);
}

static int add_entry(void *ctx, const struct source_entry *from)
{
	struct asking *a = ctx;

	if (note_marker(a, from) != 0)
		return -ENOMEM;
	int r = a->finds_links ? link_candidates_offer(&a->links, a->request.source, from) : 0;

	return r ? MIN(r, 0) : add_resolved(a, from);
}

static struct source_writer writer_of(const struct asking *a)
{
	return (struct source_writer){.source = a->request.source,
				      .cancel = a->how->cancel ? &a->how->cancel->is_cancelled : NULL,
				      .timeout_ns = a->request.timeout_ns,
				      .awaits_credentials = a->how->caller && a->how->caller->until_ns};
}

/* As query_finish(), for a query that adds entries. */
static int finish(struct asking *a, struct query *q, struct err *err)
{
	const struct source_writer writer = writer_of(a);
	int r = query_finish(q, a->how->cancel, err);
	int resolved = r < 0 || a->how->omits_links
			       ? MIN(r, 0)
			       : link_candidates_resolve(&a->links, &writer, add_resolved, a, err);

	link_candidates_done(&a->links);
	if (r == -E2BIG)
		return err_set(err, r, TOO_MANY_MODES);
	return resolved ? resolved : r;
}

static int add_directory(struct asking *a, const char *key, size_t len)
{
	return add_entry(a, &(struct source_entry){.type = SOURCE_TYPE_DIR, .key = key, .key_len = len});
}

/* Adds the directory that was looked up, which no query is left to do. */
static int add_found_directory(struct asking *a, size_t len, struct err *err)
{
	const struct source_writer writer = writer_of(a);
	int r = add_directory(a, a->key, len);

	if (!r)
		r = link_candidates_resolve(&a->links, &writer, add_resolved, a, err);
	link_candidates_done(&a->links);
	return r;
}

/* The same for a lookup, which hides a directory that has a marker. A store that refuses to tell has none. */
static int add_unless_marked(struct asking *a, size_t len, struct err *err)
{
	CLEANUP(free_str) char *marker = a->hides_marked ? incomplete_marker_of(a->key, len) : NULL;
	const struct query_request q = {.kind = QUERY_STAT,
					.source = a->request.source,
					.key = marker,
					.timeout_ns = a->request.timeout_ns,
					.caller = a->request.caller};
	struct err why = {0};
	int r = marker ? query_finish(query_start(&q), a->how->cancel, &why) : a->hides_marked ? -ENOMEM : 0;

	if (r > 0)
		return 0;
	if (r && r != -ENOENT && r != -EACCES && r != -EINVAL && r != -ENAMETOOLONG && r != -ERR_CORRUPT)
		return err_set(err, r, "%s", err_words(&why, r));
	return add_found_directory(a, len, err);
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
	int r = finish(a, start(a, QUERY_LEVEL, add_child), err);
	hide_marked(a);
	bool absent = (r == -ENOENT || r == -ENOTDIR) && !is_root &&
		      !dataset_store_of(a->filter.source->kind)->flat;
	return absent ? 0 : MIN(r, 0);
}

/* Ceph answers 403 for a missing key if the permission to list is limited to a prefix. source_head() can tell the two apart. */
static int finish_stat(struct asking *a, struct query *stat, size_t key_len, struct err *err)
{
	const struct source_writer writer = writer_of(a);
	struct source_object object;

	int r = finish(a, stat, err);
	if (r != -EACCES || a->filter.source->kind != SOURCE_S3)
		return r;
	CLEANUP(free_str) char *key = mem_strndup(a->key, key_len);
	return key && source_head(&writer, key, &object, NULL) == -ENOENT ? -ENOENT : r;
}

/* 1 if it is a directory, else 0 or -errno. */
static int find_directory_first(struct asking *a, struct err *err)
{
	size_t len = a->key_len;

	make_prefix(a);
	int below = query_finish(start(a, QUERY_ANY, NULL), a->how->cancel, err);
	a->key[a->key_len = len] = '\0';
	if (below <= 0)
		return below;
	int r = add_unless_marked(a, len, err);
	return r ? r : 1;
}

static int stat_source(struct asking *a, struct err *err)
{
	bool flat = dataset_store_of(a->filter.source->kind)->flat;
	size_t len = a->key_len;

	if (sync_filter_skips_directory(&a->filter, a->key, len) &&
	    !dataset_source_takes(a->filter.source, a->key, len))
		return 0;
	bool lists_first = a->how->expects_directory && dataset_store_of(a->filter.source->kind)->seekable;
	int found = lists_first ? find_directory_first(a, err) : 0;
	if (found)
		return MIN(found, 0);
	struct query *stat = start(a, QUERY_STAT, add_entry);
	struct err why = {0};
	make_prefix(a);
	int below = flat && !lists_first ? query_finish(start(a, QUERY_ANY, NULL), a->how->cancel, &why) : 0;
	int r = below ? finish(a, stat, err) : finish_stat(a, stat, len, err);
	changed_keys_done(&a->marked); /* a marker itself was looked up */
	if (below > 0)
		return add_unless_marked(a, len, err);
	/* Azure's hierarchical namespace rejects a prefix that leads through a file. */
	if (below < 0 && !(r > 0 && (below == -ERR_CORRUPT || below == -ENOENT)))
		return err_set(err, below, "%s", why.text);
	return r == -ENOENT || r == -ENOTDIR ? 0 : MIN(r, 0);
}

static int prepare_request(struct asking *a, struct err *err)
{
	a->request = (struct query_request){.key = a->key,
					    .timeout_ns = a->filter.source->timeout_ns - a->how->waited_ns,
					    .caller = a->how->caller,
					    .wants_metadata = a->how->keeps_posix_metadata,
					    .ctx = a};
	const struct dataset *spec = node_dataset_spec_of(a->how->dataset, a->how->config);
	a->finds_links = !spec->write.enabled && !spec->access.skips_links;
	a->hides_marked = !spec->write.enabled && dataset_store_of(a->filter.source->kind)->flat;
	a->hides_copies = !spec->write.enabled;
	a->links.wants_modes = dataset_store_of(a->filter.source->kind)->flat && spec->access.stored_modes;
	if (a->request.timeout_ns <= 0)
		return err_set(err, -ETIMEDOUT, "timed out behind other requests for names");
	int r = node_dataset_source(a->how->dataset, a->how->config, a->index, &a->request.source, err);
	if (!r)
		a->request.source = source_or_replacement(a->request.source);
	return r;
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
	int r = prepare_request(a, err);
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

/* ---- ranges of one flat store ---- */

#define KEY_BYTES (SOURCE_KEY_MAX + 2)

struct ranging {
	struct asking asking;
	struct discover_range range;
	size_t count;
	bool unordered, truncated;
	char key[KEY_BYTES];       /* of the current entry or its group, with the slash of a directory */
	char last[KEY_BYTES];      /* the greatest of those */
	char last_file[KEY_BYTES]; /* groups come in a list of their own, so only files tell the order */
};

bool discover_can_seek(struct node_dataset *d, uint64_t config)
{
	const struct dataset *spec = node_dataset_spec_of(d, config);

	return spec && spec->source_count == 1 && dataset_store_of(spec->sources->kind)->seekable &&
	       strcmp(spec->sources->mount_path, "/") == 0;
}

/* The caller frees *ret, also after a failure. */
static int ranging_new(const struct discovery *how, const char *key, struct directory *found, void **ret,
		       struct err *err)
{
	struct ranging *g = *ret = mem_calloc(1, sizeof *g);

	if (!g)
		return -ENOMEM;
	struct asking *a = &g->asking;
	a->how = how;
	a->found = found;
	a->filter.source = node_dataset_spec_of(how->dataset, how->config)->sources;
	a->key_len = strlen(key);
	if (a->key_len > VFS_PATH_MAX)
		return -ENAMETOOLONG;
	memcpy(a->key, key, a->key_len + 1);
	return prepare_request(a, err);
}

/* Sets g->key for @e, and returns its length; 0 if it is outside the prefix. *ret_grouped: it is that of a group. */
static size_t set_key(struct ranging *g, const struct source_entry *e, bool *ret_grouped)
{
	size_t skip = g->asking.key_len, len = e->key_len + (e->type == SOURCE_TYPE_DIR);

	if (e->key_len > VFS_PATH_MAX || len < skip)
		return 0;
	*(char *)mempcpy(g->key, e->key, e->key_len) = '/';
	const char *slash = g->range.by_level ? memchr(g->key + skip, '/', len - skip) : NULL;
	len = slash ? (size_t)(slash - g->key) + 1 : len;
	g->key[len] = '\0';
	*ret_grouped = slash != NULL;
	return memcmp(g->key, g->asking.key, skip) == 0 ? len : 0;
}

/* A store may ignore the delimiter or the start, so both are applied here too. */
static int add_in_range(void *ctx, const struct source_entry *e)
{
	struct ranging *g = CONTAINER_OF(ctx, struct ranging, asking);
	bool is_grouped = false;
	size_t skip = g->asking.key_len, len = set_key(g, e, &is_grouped);

	if (!len)
		return 0;
	if (!is_grouped) {
		g->unordered |= strcmp(g->key, g->last_file) < 0;
		memcpy(g->last_file, g->key, len + 1);
	}
	int order = strcmp(g->key, g->last);
	if (!order || strcmp(g->key, g->range.after) <= 0)
		return 0;
	if (order > 0)
		memcpy(g->last, g->key, len + 1);
	g->count++;
	if (len == skip && !g->asking.keeps_keys) /* the directory's own marker */
		return 0;
	return is_grouped ? add_directory(&g->asking, g->key, len - 1) : add_entry(&g->asking, e);
}

/* Only a listing in key order can be continued from a key. */
static bool has_enough(void *ctx)
{
	struct ranging *g = CONTAINER_OF(ctx, struct ranging, asking);

	g->truncated = !g->unordered && g->count >= g->range.enough;
	return g->truncated;
}

static int list_range(struct ranging *g, const struct discover_range *range, struct err *err)
{
	struct asking *a = &g->asking;

	g->range = *range;
	a->request.start_after =
		strcmp(range->after, range->prefix) >= 0 && *range->after ? range->after : NULL;
	a->request.has_enough = has_enough;
	int r = finish(a, start(a, range->by_level ? QUERY_LEVEL : QUERY_BELOW, add_in_range), err);
	return MIN(r, 0);
}

static int copy_last(const struct ranging *g, size_t skip, char **ret)
{
	*ret = g->truncated ? mem_strdup(g->last + skip) : NULL;
	return g->truncated && !*ret ? -ENOMEM : 0;
}

int discover_keys(const struct discovery *how, const struct discover_range *range, struct directory *ret,
		  char **ret_last, struct err *err)
{
	CLEANUP(mem_free) void *memory = NULL;

	int r = ranging_new(how, range->prefix, ret, &memory, err);
	if (r)
		return r == -ENAMETOOLONG ? 0 : r;
	struct ranging *g = memory;
	g->asking.keeps_keys = true;
	r = list_range(g, range, err);
	directory_sort(ret);
	return r ? r : copy_last(g, 0, ret_last);
}

static struct source_entry entry_of(const struct directory *keys, size_t i)
{
	const struct vfs_attr e = vfs_record_attr(keys->items[i].record);

	return (struct source_entry){.type = e.type == VFS_DIR ? SOURCE_TYPE_DIR : SOURCE_TYPE_FILE,
				     .key = e.key,
				     .key_len = e.key_len,
				     .size = e.size,
				     .mode = e.mode,
				     .mtime_ns = e.mtime_ns,
				     .posix = e.posix,
				     .validator = e.validator,
				     .etag = e.etag};
}

/* A walk asks this of a whole page for each directory in it, so it does not decode the record. */
static bool key_has_prefix(const struct vfs_record *r, const char *prefix, size_t len)
{
	return (r->key_len ? r->key_len : r->path_len) >= len &&
	       memcmp(r->text + (r->key_len ? r->path_len : 0), prefix, len) == 0;
}

int discover_children_in(const struct discovery *how, const struct directory *keys, const char *prefix,
			 struct directory *ret, struct err *err)
{
	CLEANUP(mem_free) void *memory = NULL;
	size_t len = strlen(prefix);

	int r = ranging_new(how, prefix, ret, &memory, err);
	for (size_t i = 0; !r && i < keys->count; i++) {
		if (!key_has_prefix(keys->items[i].record, prefix, len))
			continue;
		const struct source_entry e = entry_of(keys, i);
		r = add_child(memory, &e);
	}
	return r ? r : directory_merge(ret);
}

int discover_object(const struct discovery *how, const char *key, struct directory *ret, struct err *err)
{
	CLEANUP(mem_free) void *memory = NULL;

	int r = ranging_new(how, key, ret, &memory, err);
	if (r)
		return r == -ENAMETOOLONG ? 0 : r;
	struct asking *a = memory;
	a->keeps_keys = true;
	r = finish_stat(a, start(a, QUERY_STAT, add_entry), a->key_len, err);
	return r == -ENOENT ? 0 : MIN(r, 0);
}

static bool is_other_directory(void *path, const struct vfs_record *r)
{
	return r->type != VFS_DIR || strlen(path) != r->path_len || memcmp(path, r->text, r->path_len) != 0;
}

/* The file "a" is renamed if there is a directory "a/", which may lie in the next window: "a-1" sorts between them. */
static int rename_before_directory(struct ranging *g, size_t len, struct err *err)
{
	struct asking *a = &g->asking;
	size_t path_len;

	if (name_of_key(g->last, len, false, a->path, &path_len) != 0 ||
	    !directory_find(a->found, a->path, path_len))
		return 0;
	memcpy(a->key, g->last, len);
	a->key_len = len;
	make_prefix(a);
	a->request.start_after = NULL;
	a->request.has_enough = NULL;
	int r = query_finish(start(a, QUERY_ANY, NULL), a->how->cancel, err);
	if (r <= 0)
		return r;
	r = add_found_directory(a, len, err);
	if (!r)
		r = directory_merge(a->found);
	directory_filter(a->found, is_other_directory, a->path);
	return r;
}

/* A long name is shown as a directory with its first piece, which the previous window has if it ended in such a name. */
static void drop_repeated_piece(struct ranging *g, const char *path)
{
	char *before = g->asking.path;
	size_t len = strlen(g->range.after), skip = *path ? strlen(path) + 1 : 0;

	if (!len ||
	    name_of_key(g->range.after, len - (g->range.after[len - 1] == '/'), false, before, &len) != 0 ||
	    len <= skip)
		return;
	len = skip + strcspn(before + skip, "/");
	before[len] = '\0';
	if (name_is_piece(before, len))
		directory_filter(g->asking.found, is_other_directory, before);
}

/* Where the keys of a window come from. */
struct window_source {
	size_t enough;                /* keys to ask the store for */
	const struct directory *keys; /* in place of a request; may be NULL */
	const char *last;             /* of `keys`; NULL: no more follow */
};

/* As list_range() by level, but from keys that are at hand, and only up to the first group. */
static int replay_range(struct ranging *g, const struct discover_range *range,
			const struct window_source *from)
{
	char end[KEY_BYTES] = "";
	bool is_grouped = false;
	int r = 0;

	g->range = *range;
	if (from->last &&
	    set_key(g,
		    &(struct source_entry){
			    .type = SOURCE_TYPE_FILE, .key = from->last, .key_len = strlen(from->last)},
		    &is_grouped))
		memcpy(end, g->key, strlen(g->key) + 1);
	for (size_t i = 0; i < from->keys->count; i++) {
		const struct source_entry e = entry_of(from->keys, i);
		size_t len = set_key(g, &e, &is_grouped);
		if (len && is_grouped && strcmp(g->key, range->after) > 0 &&
		    (!*end || strcmp(g->key, end) < 0))
			memcpy(end, g->key, len + 1);
	}
	for (size_t i = 0; !r && i < from->keys->count; i++) {
		const struct source_entry e = entry_of(from->keys, i);
		if (set_key(g, &e, &is_grouped) && (!*end || strcmp(g->key, end) <= 0))
			r = add_in_range(&g->asking, &e);
	}
	g->truncated = *end != '\0';
	memcpy(g->last, end, strlen(end) + 1);
	return r;
}

unsigned discover_evidence(const struct directory *keys, const char *key, size_t len)
{
	unsigned found = 0;

	for (size_t i = 0; i < keys->count; i++) {
		const struct source_entry e = entry_of(keys, i);
		int order = memcmp(e.key, key, MIN(e.key_len, len));
		if (!order && e.key_len == len)
			found |= e.type == SOURCE_TYPE_DIR ? KEYS_HAVE_DIRECTORY : KEYS_HAVE_FILE;
		else if (!order && e.key_len > len && e.key[len] == '/')
			found |= KEYS_HAVE_DIRECTORY;
		else if (order > 0 || (!order && e.key_len > len && (uint8_t)e.key[len] > '/'))
			found |= KEYS_REACH_BEYOND;
	}
	return found;
}

/* Whether @keys, which may be NULL, show that no directory has the first @len bytes of @key as its name. */
static bool rules_out_directory(const struct directory *keys, const char *key, size_t len)
{
	return keys &&
	       (discover_evidence(keys, key, len) | KEYS_HAVE_FILE) == (KEYS_REACH_BEYOND | KEYS_HAVE_FILE);
}

/* Asks for the markers whose keys begin with @prefix, which it frees. Credentials for one directory may not list beside it. */
static int list_markers(struct asking *a, char *prefix, struct err *err)
{
	CLEANUP(free_str) char *key = prefix;
	const struct query_request q = {.kind = QUERY_BELOW,
					.source = a->request.source,
					.key = key,
					.timeout_ns = a->request.timeout_ns,
					.caller = a->request.caller,
					.entry = note_marker,
					.ctx = a};
	struct err why = {0};
	int r = key ? query_finish(query_start(&q), a->how->cancel, &why) : -ENOMEM;

	return r >= 0 || r == -EACCES || r == -ENOENT ? 0 : err_set(err, r, "%s", err_words(&why, r));
}

static bool has_directory(const struct directory *d)
{
	for (size_t i = 0; i < d->count; i++)
		if (d->items[i].record->type == VFS_DIR)
			return true;
	return false;
}

static int fill_window(const struct discovery *how, const char *path, const char *after,
		       const struct window_source *from, struct directory *ret, char **ret_last,
		       struct err *err)
{
	CLEANUP(mem_free) void *memory = NULL;
	char prefix[KEY_BYTES] = "";
	size_t skip = 0;
	bool beside = false;

	if (*path && (name_to_key(path, strlen(path), prefix, &skip, &beside) != 0 || beside))
		return discover_children(how, path, ret, err);
	if (*path)
		memcpy(prefix + skip++, "/", 2);
	CLEANUP(free_str) char *start_after = mem_printf("%s%s", *after ? prefix : "", after);
	int r = start_after ? ranging_new(how, prefix, ret, &memory, err) : -ENOMEM;
	struct ranging *g = memory;
	if (r || (skip && sync_filter_skips_directory(&g->asking.filter, prefix, skip - 1)))
		return r == -ENAMETOOLONG ? 0 : r;
	const struct discover_range range = {prefix, start_after, true, from->enough};
	r = from->keys ? replay_range(g, &range, from) : list_range(g, &range, err);
	if (!r && g->asking.hides_marked && (*after || g->truncated) &&
	    has_directory(ret)) /* they may be in another window */
		r = list_markers(&g->asking, mem_printf("%s" NS_MARKER_PREFIX, prefix), err);
	hide_marked(&g->asking);
	if (!r)
		r = directory_merge(ret);
	for (size_t len = skip + 1, end = g->truncated ? strlen(g->last) : 0; !r && len <= end; len++)
		if ((uint8_t)g->last[len] < '/' && g->last[len - 1] != '/' &&
		    !rules_out_directory(from->keys, g->last, len))
			r = rename_before_directory(g, len, err);
	if (!r)
		r = directory_narrow(ret, path, strlen(path));
	drop_repeated_piece(g, path);
	return r ? r : copy_last(g, skip, ret_last);
}

int discover_window(const struct discovery *how, const char *path, const char *after, size_t enough,
		    struct directory *ret, char **ret_last, struct err *err)
{
	return fill_window(how, path, after, &(struct window_source){.enough = enough}, ret, ret_last, err);
}

int discover_window_in(const struct discovery *how, const struct directory *keys, const char *last,
		       const char *path, const char *after, struct directory *ret, char **ret_last,
		       struct err *err)
{
	return fill_window(how, path, after, &(struct window_source){.keys = keys, .last = last}, ret,
			   ret_last, err);
}
