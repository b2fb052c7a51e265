/*
 * The origin of an undelete: the versions that were current in the bucket at a time. A listing turns them into an index.
 */
#include <search.h>
#include <stdio.h>
#include <unistd.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/job/copy_origin.h"
#include "cache-node/job/history.h"
#include "cache-node/job/snapshot_store.h"
#include "common/base/clock.h"
#include "common/base/json.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/cache_options.h"
#include "common/dataset/assign.h"
#include "common/manifest/name.h"
#include "common/namespace/messages.h"
#include "common/source/kind.h"
#include "common/source/stream.h"
#include "common/source/web/response.h"

#define INCOMPLETE_MAX 10000u
#define PRIVATE_MODE   0700u

#define SHARED \
	(-1) /* in place of a uid: a file is not known to be one user's, or a directory has files of several */

struct directory_owner {
	const char *path; /* not NUL-terminated */
	size_t len;
	int64_t owner;
};

struct undelete_origin {
	struct index_origin index;
	struct history history;
	struct file_tree *tree;         /* not NULL: the files return to their own paths */
	struct dataset_list incomplete; /* directories that had a marker */
	uint64_t unchanged;             /* files that still have that version */
	bool lacks_modes;               /* the store may have lost the mode of a directory in the index */
	uint32_t default_owner;         /* spec.access.uid */
	pthread_mutex_t lock;           /* guards the next */
	void *owners;                   /* a tsearch tree of struct directory_owner */
	struct err *err;

	/* While the versions are listed */
	char key[SOURCE_KEY_MAX + 1];          /* that was last seen, */
	bool has_version;                      /* and whether its version has been found */
	char directory[MANIFEST_PATH_MAX + 1]; /* the last that is in the index, */
	bool has_top;                          /* if there is any */
	struct validator marker;               /* the version that add_ancestors() has found */
};

static struct undelete_origin *origin_of(struct index_origin *o)
{
	return CONTAINER_OF(o, struct undelete_origin, index);
}

static const Larder__V1__CopySpec *spec_of(const struct undelete_origin *o)
{
	return o->index.queue->request.spec->copy;
}

/* ---- selecting ---- */

/* False if the path would be too long. */
static bool path_of(const struct undelete_origin *o, const char *key, size_t len,
		    char ret[2 * (MANIFEST_PATH_MAX + 1)])
{
	size_t at = (size_t)snprintf(ret, MANIFEST_PATH_MAX + 1, "%s%s", o->history.mount_path,
				     *o->history.mount_path ? "/" : "");

	return at <= MANIFEST_PATH_MAX && name_of_key(key, len, false, ret + at, &len) == 0 &&
	       at + len <= MANIFEST_PATH_MAX;
}

static int add_directory(struct undelete_origin *o, const char *path, size_t len)
{
	(void)snprintf(o->directory, sizeof o->directory, "%.*s", (int)len, path);
	o->has_top = o->lacks_modes = true;
	return index_file_add(o->index.entries,
			      &(struct snapshot_entry){.path = o->directory, .mode = S_IFDIR}, NULL, o->err);
}

/* The keys below a directory follow each other, so a parent is in the index if the last directory lies within it. */
static int add_parents(struct undelete_origin *o, const char *path)
{
	size_t top_len = strlen(spec_of(o)->from);
	int r = o->has_top || !path[top_len] ? 0 : add_directory(o, path, top_len);

	for (const char *slash = path + top_len; !r && *slash && (slash = strchr(slash + 1, '/'));) {
		size_t len = (size_t)(slash - path);

		if (strncmp(o->directory, path, len) != 0 || (o->directory[len] && o->directory[len] != '/'))
			r = add_directory(o, path, len);
	}
	return r;
}

/* Returns 1 if the dataset still shows the latest version, 0 if not, or -errno. */
static int is_unchanged(struct undelete_origin *o, const char *path)
{
	struct tree_entry found = {0};
	struct err why = {0};
	int r = tree_stat(o->tree, path, &found, &why);
	bool is_same = !r && (found.a.e.type != VFS_FILE || !found.a.is_staged);

	tree_entry_done(&found);
	return r && r != -ENOENT ? err_copy(o->err, r, &why) : is_same;
}

static int note_marker(struct undelete_origin *o, char *path, char *name)
{
	memmove(name, name + strlen(NS_MARKER_PREFIX), strlen(name + strlen(NS_MARKER_PREFIX)) + 1);
	int r = dataset_list_add(&o->incomplete, path, INCOMPLETE_MAX);

	o->index.queue->counts.skipped_directories += !r;
	return r == -E2BIG
		       ? err_set(o->err, r, "over %u directories were incomplete then; choose a smaller one",
				 INCOMPLETE_MAX)
		       : r;
}

static int add_version(struct undelete_origin *o, const struct source_version *v)
{
	bool is_directory = v->key[v->key_len - 1] == '/' && !v->size;
	size_t key_len = v->key_len - is_directory;
	char path[2 * (MANIFEST_PATH_MAX + 1)];

	if (!path_of(o, v->key, key_len, path) || source_is_hidden(v->key, key_len) ||
	    !path_is_within(path, spec_of(o)->from))
		return 0; /* no mount shows it */
	char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
	if (!is_directory && text_after(name, NS_MARKER_PREFIX) && name[strlen(NS_MARKER_PREFIX)])
		return note_marker(o, path, name);
	if (text_after(name, ".larder-") ||
	    (!is_directory && !dataset_source_takes(o->history.source, v->key, key_len)))
		return 0;
	int r = v->is_latest && o->tree ? is_unchanged(o, path) : 0;
	o->unchanged += r > 0;
	if (r || (r = add_parents(o, path)) != 0)
		return MIN(r, 0);
	if (is_directory) {
		memcpy(o->directory, path, strlen(path) + 1);
		o->has_top = true;
	}
	return index_file_add(
		o->index.entries,
		&(struct snapshot_entry){.path = path,
					 .key = o->key,
					 .mode = is_directory ? S_IFDIR : S_IFREG,
					 .fields = is_directory ? 0 : SNAPSHOT_TIMES,
					 .mtime_ns = v->mtime_ns,
					 .atime_ns = v->mtime_ns,
					 .size = v->size,
					 .validator = s3_any_version_validator(v->id, v->id_len),
					 .is_version = true},
		NULL, o->err);
}

/* Returns whether @v was the current version of its key at the time, and is no delete marker. */
static bool was_current(struct undelete_origin *o, const struct source_version *v)
{
	if (strlen(o->key) != v->key_len || memcmp(o->key, v->key, v->key_len) != 0) {
		(void)snprintf(o->key, sizeof o->key, "%.*s", (int)v->key_len, v->key);
		o->has_version = false;
	}
	if (o->has_version || v->mtime_ns > spec_of(o)->at_ns)
		return false;
	o->has_version = true;
	return !v->is_deletion;
}

static int select_version(void *origin, const struct source_version *v)
{
	struct undelete_origin *o = origin;
	int r = file_queue_poll(o->index.queue, o->err);

	return r || !was_current(o, v) ? r : add_version(o, v);
}

static int refuse_marker(void *origin, const struct source_version *v)
{
	struct undelete_origin *o = origin;

	return was_current(o, v)
		       ? err_set(o->err, -ENOENT,
				 "the upload of that checkpoint had not ended at that time (%.200s); choose another time",
				 o->key)
		       : 0;
}

/* The markers of the directory itself and of its parents lie outside it. */
static int check_parents(struct undelete_origin *o)
{
	const char *key = o->history.key;
	int r = 0;

	for (size_t at = 0, len; !r && key[at]; at += len + (key[at + len] != 0)) {
		len = strcspn(key + at, "/");
		CLEANUP(free_str)
		char *marker = mem_printf("%.*s" NS_MARKER_PREFIX "%.*s", (int)at, key, (int)len, key + at);
		r = marker ? history_each_of_key(&o->history, marker, refuse_marker, o, o->err) : -ENOMEM;
	}
	return r;
}

static int select_all(struct undelete_origin *o)
{
	char *key = o->history.key;
	size_t len = strlen(key);
	int r = check_parents(o);

	if (!r && len)
		r = history_each_of_key(&o->history, key, select_version, o, o->err);
	if (r || o->index.entries->size) /* it was a file */
		return r;
	if (len)
		memcpy(key + len, "/", 2);
	return source_each_version(&o->history.writer, key, select_version, o, o->err);
}

static int find_marker(void *origin, const struct source_version *v)
{
	struct undelete_origin *o = origin;

	if (was_current(o, v) && !v->size)
		o->marker = s3_any_version_validator(v->id, v->id_len);
	return 0;
}

/* Adds the directories above the selection, from the top, so that those that are missing return with their modes. */
static int add_ancestors(struct undelete_origin *o)
{
	const char *key = o->history.key;
	char path[2 * (MANIFEST_PATH_MAX + 1)];
	int r = 0;

	for (const char *slash = key; !r && (slash = strchr(slash, '/')) && slash[1]; slash++) {
		CLEANUP(free_str) char *marker = mem_strndup(key, (size_t)(slash + 1 - key));
		struct snapshot_entry e = {.path = path, .mode = S_IFDIR};

		o->marker = (struct validator){0};
		*o->key = '\0';
		r = marker ? history_each_of_key(&o->history, marker, find_marker, o, o->err) : -ENOMEM;
		if (r || !path_of(o, key, (size_t)(slash - key), path))
			continue;
		e.validator = o->marker;
		e.is_version = o->marker.kind != VALIDATOR_NONE;
		e.key = e.is_version ? marker : NULL;
		o->lacks_modes |= !e.is_version;
		r = index_file_add(o->index.entries, &e, NULL, o->err);
	}
	return r;
}

static bool was_incomplete(struct index_origin *index, const char *path)
{
	const struct dataset_list *all = &origin_of(index)->incomplete;

	for (size_t i = 0; i < all->count; i++)
		if (path_is_within(path, all->items[i]))
			return true;
	return false;
}

/* ---- restoring ---- */

struct download {
	struct undelete_origin *origin;
	const struct source_original *version;
};

static int fill(void *download, struct tree_draft *draft, struct err *err)
{
	const struct download *d = download;

	return snapshot_download(d->origin->index.queue, d->origin->history.writer.source, d->version, draft,
				 &(uint32_t){0}, err);
}

static int checksum_version(void *download, uint32_t *ret, struct err *err)
{
	const struct download *d = download;

	return snapshot_download(d->origin->index.queue, d->origin->history.writer.source, d->version, NULL,
				 ret, err);
}

static int read_target(const struct undelete_origin *o, const struct source_original *version,
		       char ret[VFS_PATH_MAX + 1], struct err *err)
{
	CLEANUP(source_stream_free) struct source_stream *stream = NULL;
	int r = source_stream_open(o->history.writer.source, version, version->size,
				   o->index.queue->request.cancel, &stream);

	ret[version->size] = '\0';
	return r ? r : source_stream_read(stream, ret, version->size, err);
}

/* Gives @e the mode, owner and time that the metadata of its version has. */
static void take_metadata(const struct source_description *d, struct snapshot_entry *e)
{
	struct posix_metadata m = {0};

	for (size_t i = 0; i < d->attributes.metadata_count; i++)
		posix_metadata_add(&m, d->attributes.metadata[i].name, d->attributes.metadata[i].value);
	bool is_link = S_ISREG(e->mode) && S_ISLNK(m.mode) && e->size && e->size <= VFS_PATH_MAX;
	e->mode = (is_link ? S_IFLNK : e->mode & S_IFMT) | (m.mode & (S_ISDIR(e->mode) ? 07777 : 0777));
	e->uid = m.uid;
	e->gid = m.gid;
	e->mtime_ns = m.fields & POSIX_MTIME ? m.mtime_ns : e->mtime_ns;
	e->fields |= (m.fields & POSIX_MODE ? SNAPSHOT_MODE : 0) | (m.fields & POSIX_UID ? SNAPSHOT_UID : 0) |
		     (m.fields & POSIX_GID ? SNAPSHOT_GID : 0);
}

/* ---- directories whose modes are lost ---- */

struct owner_lookup {
	struct undelete_origin *origin;
	uint64_t position;
};

static int compare_directories(const void *first, const void *second)
{
	const struct directory_owner *a = first, *b = second;

	return a->len != b->len ? (a->len > b->len) - (a->len < b->len) : memcmp(a->path, b->path, a->len);
}

/* NULL if no file is below the directory. */
static struct directory_owner *find_directory(struct undelete_origin *o, const char *path, size_t len)
{
	struct directory_owner *const *found = (struct directory_owner *const *)tfind(
		&(struct directory_owner){path, len, 0}, &o->owners, compare_directories);

	return found ? *found : NULL;
}

/* Root can create files in anybody's private directory, so those do not make it shared. */
static int add_owner(struct undelete_origin *o, const char *path, size_t len, int64_t owner)
{
	LOCK_GUARD(&o->lock);
	struct directory_owner *d = find_directory(o, path, len);

	if (d) {
		d->owner = !d->owner ? owner : !owner || owner == d->owner ? d->owner : SHARED;
		return 0;
	}
	if (!(d = mem_alloc(sizeof *d + len)))
		return -ENOMEM;
	*d = (struct directory_owner){memcpy(d + 1, path, len), len, owner};
	if (tsearch(d, &o->owners, compare_directories))
		return 0;
	(void)mem_free(d);
	return -ENOMEM;
}

/* An object without a mode is from another client. Without access.uid, an entry that has no owner belongs to whoever looks. */
static int64_t owner_of(const struct undelete_origin *o, const struct snapshot_entry *e)
{
	if (!(e->fields & SNAPSHOT_UID))
		return e->fields & SNAPSHOT_MODE && o->default_owner ? (int64_t)o->default_owner : SHARED;
	/* The mounts of an instance that runs without root admit only its user. */
	return o->default_owner == geteuid() && geteuid() != RUN_AS_DEFAULT ? o->default_owner : e->uid;
}

static int note_file(struct undelete_origin *o, struct snapshot_entry *e, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct source_description));
	struct err why = {0};
	int r = memory ? source_describe_version(&o->history.writer, e->key, &e->validator, memory, &why)
		       : -ENOMEM;

	if (r) /* the restore of a version that is gone reports that */
		return r == -ENOENT || r == -ESTALE ? 0 : err_copy(err, r, &why);
	take_metadata(memory, e);
	r = add_owner(o, e->path, 0, owner_of(o, e));
	for (const char *slash = e->path; !r && (slash = strchr(slash, '/')); slash++)
		r = add_owner(o, e->path, (size_t)(slash - e->path), owner_of(o, e));
	return r;
}

static int note_owner(void *lookup, struct err *err)
{
	CLEANUP(mem_free) void *own = lookup;
	struct undelete_origin *o = ((struct owner_lookup *)lookup)->origin;
	struct snapshot_entry e;
	int r = index_file_get(o->index.entries, ((struct owner_lookup *)lookup)->position, &e, err);

	if (!r && e.validator.kind)
		r = note_file(o, &e, err);
	snapshot_entry_done(&e);
	return r;
}

static int start_owner_lookup(void *origin, const struct snapshot_entry *e, uint64_t position)
{
	struct undelete_origin *o = origin;

	if (S_ISDIR(e->mode))
		return 0;
	struct owner_lookup *lookup = mem_dup(&(struct owner_lookup){o, position}, sizeof *lookup);
	int r = lookup ? file_queue_start(o->index.queue, e->path, note_owner, lookup, o->err) : -ENOMEM;
	if (r)
		(void)mem_free(lookup);
	return r;
}

static int find_owners(struct undelete_origin *o)
{
	o->default_owner = node_dataset_current_spec(o->index.queue->request.dataset, NULL)->access.uid;
	return file_queue_drain(o->index.queue,
				index_file_each(o->index.entries, start_owner_lookup, o, o->err), o->err);
}

/* In most stores, a directory that had no marker had no mode either. In the others, it may have been all that kept other users from
 * the files of one owner, so it returns private to that owner. Only the job's thread restores directories. */
static int restore_unmarked_directory(struct undelete_origin *o, const struct entry_restore *q,
				      enum copy_method *ret, struct err *err)
{
	Larder__V1__CopyCounts *counts = &o->index.queue->counts;
	struct snapshot_entry e = *q->entry;
	struct entry_restore private = *q;
	const struct directory_owner *d = find_directory(o, e.path, strlen(e.path));

	if (!o->lacks_modes || !d || d->owner == SHARED)
		return tree_restore_entry(q, ret, err);
	e.mode = S_IFDIR | PRIVATE_MODE;
	e.fields |= SNAPSHOT_MODE;
	e.uid = counts->private_owner = (uint32_t)d->owner;
	if (!o->index.is_in_store || !e.uid || e.uid != o->default_owner)
		e.fields |= SNAPSHOT_UID;
	private.entry = &e;
	int r = tree_restore_entry(&private, ret, err);
	counts->private_directories += !r && *ret != COPY_EXISTED;
	return r;
}

/* ---- the origin ---- */

static int restore(struct index_origin *index, struct entry_restore *q, enum copy_method *ret,
		   struct err *err)
{
	struct undelete_origin *o = origin_of(index);
	struct snapshot_entry e = *q->entry;
	const struct source_original version = {.key = e.key, .size = e.size, .validator = e.validator};
	CLEANUP(mem_free) void *memory = NULL;
	char target[VFS_PATH_MAX + 1];

	if (!e.key)
		return restore_unmarked_directory(o, q, ret, err);
	if (!e.validator.kind)
		return err_set(err, -EOPNOTSUPP, "the store's version ids are too long, or not printable");
	struct source_description *d = memory = mem_alloc(sizeof *d);
	int r = d ? source_describe_version(&o->history.writer, e.key, &e.validator, d, err) : -ENOMEM;
	if (r)
		return r;
	take_metadata(d, &e);
	if (S_ISREG(e.mode) && index->is_in_store) {
		r = tree_restore_version(q->tree, q->path, &version, &o->history.writer, d, ret, err);
		if (r != -EOPNOTSUPP)
			return r;
		*err = (struct err){0};
	}
	if (S_ISLNK(e.mode) && (r = read_target(o, &version, target, err)) != 0)
		return r;
	e.target = S_ISLNK(e.mode) ? target : NULL;
	struct entry_restore described = *q;
	described.entry = &e;
	described.fill = fill;
	described.checksum = checksum_version;
	described.cancel = index->queue->request.cancel;
	described.ctx = &(struct download){o, &version};
	return tree_restore_entry(&described, ret, err);
}

static void free_directory(void *directory)
{
	(void)mem_free(directory);
}

static void free_origin(struct copy_origin *base)
{
	struct undelete_origin *o = CONTAINER_OF(base, struct undelete_origin, index.base);

	index_origin_done(&o->index);
	dataset_list_done(&o->incomplete);
	(void)tree_close(o->tree);
	tdestroy(o->owners, free_directory);
	(void)pthread_mutex_destroy(&o->lock);
	(void)mem_free(o);
}

static int open_versions(struct undelete_origin *o)
{
	const struct job_request *q = &o->index.queue->request;
	const Larder__V1__CopySpec *spec = spec_of(o);
	char time[JSON_TIME_MAX];

	(void)json_time_format(spec->at_ns, false, time);
	if (spec->at_ns > clock_wall_ns() + NS_PER_S)
		return err_set(o->err, -EINVAL, "%s is in the future", time);
	int r = history_open(q->dataset, spec->from, q->cancel, &o->history, o->err);
	if (!r && !*spec->to_dataset)
		r = tree_open(q->volumes, q->dataset, 0, 0, &o->tree, o->err);
	if (r || (r = index_file_new(q->temp_dir_fd, &o->index.entries, o->err)) != 0 ||
	    (r = select_all(o)) != 0)
		return r;
	if (o->tree && o->index.entries->size && (r = add_ancestors(o)) != 0)
		return r;
	if (o->lacks_modes &&
	    (r = source_loses_marker_versions(&o->history.writer, &o->lacks_modes, o->err)) != 0)
		return r;
	if (o->lacks_modes && (r = find_owners(o)) != 0)
		return r;
	r = index_origin_prepare(&o->index, o->err);
	if (r == -ENOENT && !o->unchanged)
		return err_set(
			o->err, r,
			"the bucket had nothing at /%.200s at %s; see larder versions for a file's times",
			spec->from, time);
	return r == -ENOENT ? 0 : r;
}

int undelete_origin_open(struct file_queue *q, struct copy_origin **ret, struct err *err)
{
	const Larder__V1__JobSpec *spec = q->request.spec;
	struct undelete_origin *o = mem_calloc(1, sizeof *o);

	if (!o)
		return err_set(err, -ENOMEM, "out of memory");
	o->index = (struct index_origin){.base.free = free_origin,
					 .queue = q,
					 .restore = restore,
					 .skips = was_incomplete,
					 .is_in_store =
						 !*spec->copy->to_dataset ||
						 (strcmp(spec->copy->to_dataset, spec->dataset) == 0 &&
						  strcmp(spec->copy->to_namespace, spec->namespace_) == 0)};
	o->err = err;
	(void)pthread_mutex_init(&o->lock, NULL);
	*ret = &o->index.base;
	return open_versions(o);
}
