/*
 * The origin of an undelete: the versions that were current in the bucket at a time. A listing turns them into an index.
 *
 * In that index, a file without a key is one whose version is lost, and a directory without a key has no marker
 * in the store. A record may tell its rights.
 */
#include <stdio.h>
#include <unistd.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/job/copy_origin.h"
#include "cache-node/job/history.h"
#include "cache-node/job/lost_rights.h"
#include "cache-node/tree/entry_xattrs.h"
#include "common/base/json.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/cache_options.h"
#include "common/dataset/assign.h"
#include "common/message.h"
#include "common/namespace/messages.h"
#include "common/source/link_object.h"
#include "common/source/stream.h"
#include "common/source/write/description.h"

#define INCOMPLETE_MAX 10000u
#define FIELDS_SHIFT   16

struct undelete_origin {
	struct index_origin index;
	struct history history;
	struct past_check check; /* has the time */
	bool is_file;
	struct dataset_list incomplete;  /* directories that had a marker */
	bool was_marked;                 /* the selection, or a directory above it */
	bool has_unmarked;               /* directories */
	struct path_map recorded;        /* the rights of those that have a record; see note_record() */
	struct path_map recorded_times;  /* of those that have one */
	struct path_map recorded_xattrs; /* the indexes in `xattrs` of those that have any */
	struct dataset_list xattrs;
	uint32_t default_owner; /* spec.access.uid */
	pthread_mutex_t lock;   /* guards the next while the owners are looked up */
	struct lost_rights rights;
	struct err *err;

	/* While the versions are listed */
	char directory[MANIFEST_PATH_MAX + 1]; /* the last that is in the index, */
	bool has_top;                          /* if `from` is there */
};

/* What describing a version adds to its entry. */
struct version_details {
	struct source_description description;
	char target[LINK_TARGET_MAX + 1];
	struct entry_xattrs xattrs;
};

static struct undelete_origin *origin_of(struct index_origin *o)
{
	return CONTAINER_OF(o, struct undelete_origin, index);
}

/* Gives @e the mode, owner and time in the metadata of its version, but not its type. */
static void take_rights(const struct posix_metadata *m, struct snapshot_entry *e)
{
	e->mode = (e->mode & S_IFMT) | (m->mode & (S_ISDIR(e->mode) ? 07777 : 0777));
	e->uid = m->uid;
	e->gid = m->gid;
	if (m->fields & POSIX_MTIME)
		e->atime_ns = e->mtime_ns = m->mtime_ns;
	e->fields |=
		(m->fields & POSIX_MODE ? SNAPSHOT_MODE : 0u) | (m->fields & POSIX_UID ? SNAPSHOT_UID : 0u) |
		(m->fields & POSIX_GID ? SNAPSHOT_GID : 0u) | (m->fields & POSIX_MTIME ? SNAPSHOT_TIMES : 0u);
}

/* ---- selecting ---- */

/* @v is NULL for a directory without a marker. */
static int add_entry(struct undelete_origin *o, const char *path, uint32_t type,
		     const struct source_version *v, bool is_lost)
{
	CLEANUP(free_str) char *key = v && !is_lost ? mem_strndup(v->key, v->key_len) : NULL;
	struct snapshot_entry e = {.path = path, .mode = type, .key = key, .is_version = key != NULL};

	if (v && !is_lost && !key)
		return -ENOMEM;
	if (v) {
		e.fields = S_ISREG(type) ? SNAPSHOT_TIMES : 0;
		e.atime_ns = e.mtime_ns = v->mtime_ns;
		e.size = v->size;
	}
	if (key) {
		e.validator = v->changed_ns && v->is_latest ? v->etag : v->validator;
		e.original = v->etag;
		take_rights(&v->posix, &e);
	}
	if (S_ISDIR(type))
		(void)snprintf(o->directory, sizeof o->directory, "%s", path);
	o->has_unmarked |= !v;
	o->has_top |= strcmp(path, o->index.base.from) == 0;
	return index_file_add(o->index.entries, &e, NULL, o->err);
}

/* The keys below a directory follow each other, so a parent is in the index if the last directory lies within it. */
static int add_parents(struct undelete_origin *o, const char *path)
{
	size_t top_len = strlen(o->index.base.from);
	int r = o->has_top || !path[top_len] ? 0 : add_entry(o, o->index.base.from, S_IFDIR, NULL, false);

	for (const char *slash = path + top_len; !r && *slash && (slash = strchr(slash + 1, '/'));) {
		size_t len = (size_t)(slash - path);

		if (strncmp(o->directory, path, len) == 0 && (!o->directory[len] || o->directory[len] == '/'))
			continue;
		CLEANUP(free_str) char *parent = mem_strndup(path, len);
		r = parent ? add_entry(o, parent, S_IFDIR, NULL, false) : -ENOMEM;
	}
	return r;
}

static int note_marker(struct undelete_origin *o, char *path, char *name)
{
	memmove(name, name + strlen(NS_MARKER_PREFIX), strlen(name + strlen(NS_MARKER_PREFIX)) + 1);
	int r = dataset_list_add(&o->incomplete, path, INCOMPLETE_MAX);

	o->index.base.queue->counts.skipped_directories += !r;
	return r == -E2BIG
		       ? err_set(o->err, r, "over %u directories were incomplete then; choose a smaller one",
				 INCOMPLETE_MAX)
		       : r;
}

static int note_xattrs(struct undelete_origin *o, const char *path, const char *text)
{
	struct path_slot *slot = path_map_add(&o->recorded_xattrs, path, strlen(path));

	if (!slot)
		return -ENOMEM;
	slot->value = o->xattrs.count;
	return dataset_list_add(&o->xattrs, text, SIZE_MAX);
}

static int note_record(struct undelete_origin *o, const char *path, const struct source_version *v)
{
	const struct posix_metadata *m = &v->posix;
	struct path_slot *slot = path_map_add(&o->recorded, path, strlen(path));
	struct path_slot *time =
		m->fields & POSIX_MTIME ? path_map_add(&o->recorded_times, path, strlen(path)) : NULL;

	if (!slot || (!time && m->fields & POSIX_MTIME))
		return -ENOMEM;
	if (time)
		time->value = (uint64_t)m->mtime_ns;
	slot->value = (uint64_t)m->uid << 32 | m->gid;
	slot->flags = (m->fields & (POSIX_MODE | POSIX_UID | POSIX_GID | POSIX_MTIME)) << FIELDS_SHIFT |
		      (m->mode & ALLPERMS);
	return v->xattrs ? note_xattrs(o, path, v->xattrs) : 0;
}

static bool take_recorded_rights(const struct undelete_origin *o, struct snapshot_entry *e)
{
	const struct path_slot *slot = path_map_find(&o->recorded, e->path, strlen(e->path));
	const struct path_slot *time = path_map_find(&o->recorded_times, e->path, strlen(e->path));

	if (slot)
		take_rights(&(struct posix_metadata){.fields = slot->flags >> FIELDS_SHIFT,
						     .mode = slot->flags & ALLPERMS,
						     .uid = (uint32_t)(slot->value >> 32),
						     .gid = (uint32_t)slot->value,
						     .mtime_ns = time ? (int64_t)time->value : 0},
			    e);
	return slot != NULL;
}

static int add_recorded_directory(struct undelete_origin *o, const char *path, const struct source_version *v)
{
	CLEANUP(free_str) char *inside = mem_printf("%s/", path);
	int r = inside ? note_record(o, path, v) : -ENOMEM;

	return r ? r : add_parents(o, inside);
}

/* A marker that is lost tells nothing: stores that keep no versions of markers have only such ones. */
static int add_version(void *origin, const struct source_version *v, bool is_lost)
{
	struct undelete_origin *o = origin;
	bool is_directory = v->key[v->key_len - 1] == '/' && !v->size;
	size_t key_len = v->key_len - is_directory;
	char path[2 * (MANIFEST_PATH_MAX + 1)];

	if (!history_path_of(&o->history, v->key, key_len, path) ||
	    !path_is_within(path, o->index.base.from) || (is_directory && is_lost) ||
	    ns_is_in_previous_copy(path))
		return 0;
	if (v->is_record)
		return add_recorded_directory(o, path, v);
	char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
	if (!is_directory && ns_is_marker(name))
		return is_lost || v->was_deleted ? 0 : note_marker(o, path, name);
	if (!is_directory && !dataset_source_takes(o->history.source, v->key, key_len))
		return 0;
	o->index.base.queue->counts.deletions_undated |= v->was_deleted;
	int r = add_parents(o, path);
	return r ? r : add_entry(o, path, is_directory ? S_IFDIR : S_IFREG, v, is_lost);
}

static int filter_version(void *filter, const struct source_version *v)
{
	struct undelete_origin *o = ((struct version_filter *)filter)->ctx;
	int r = file_queue_poll(o->index.base.queue, o->err);

	return r ? r : version_filter_add(filter, v);
}

static int visit_key(struct undelete_origin *o, const char *key, version_at_fn *visit)
{
	return key ? history_each_of_key(&o->history, key, filter_version,
					 &(struct version_filter){&o->check, visit, o, ""}, o->err)
		   : -ENOMEM;
}

static int refuse_marker(void *origin, const struct source_version *v, bool is_lost)
{
	struct undelete_origin *o = origin;

	if (is_lost || v->was_deleted)
		return 0;
	o->was_marked = true;
	return err_set(o->err, -ENOENT,
		       "the upload of that directory had not ended at that time (%.*s); choose another time",
		       (int)MIN(v->key_len, (size_t)200), v->key);
}

static int check_marker(void *origin, const char *key)
{
	return visit_key(origin, key, refuse_marker);
}

/* Fails if the directory itself or one of its parents had a marker. */
static int check_parents(struct undelete_origin *o)
{
	int r = history_each_marker_key(&o->history, check_marker, o);
	int64_t before_ns = o->check.at_ns;
	char time[JSON_TIME_MAX];

	if (!o->was_marked || !o->err ||
	    history_unmarked_time(&o->history, &before_ns, &(struct err){0}) != 0)
		return r;
	const struct err why = *o->err;
	*o->err = (struct err){0};
	return err_set(o->err, r, "%s, such as %s, just before the upload began", why.text,
		       json_time_format(before_ns, true, time));
}

static int add_marked_ancestor(void *origin, const struct source_version *v, bool is_lost)
{
	struct undelete_origin *o = origin;
	char path[2 * (MANIFEST_PATH_MAX + 1)];

	if (is_lost || v->size || v->key[v->key_len - 1] != '/' ||
	    !history_path_of(&o->history, v->key, v->key_len - 1, path))
		return 0;
	return v->is_record ? note_record(o, path, v) : add_entry(o, path, S_IFDIR, v, false);
}

static int add_unmarked_ancestor(struct undelete_origin *o, const char *path, const char *marker)
{
	CLEANUP(free_str) char *records = mem_printf("%s" MARKER_RECORD_PREFIX, marker);
	int r = records ? add_entry(o, path, S_IFDIR, NULL, false) : -ENOMEM;

	return r || !o->history.bucket.loses_markers
		       ? r
		       : source_each_version(&o->history.writer, records, filter_version,
					     &(struct version_filter){&o->check, add_marked_ancestor, o, ""},
					     o->err);
}

/* Adds the directories above the selection, from the top, so that those that are missing return with their modes. */
static int add_ancestors(struct undelete_origin *o)
{
	const char *key = o->history.key;
	char path[2 * (MANIFEST_PATH_MAX + 1)];
	int r = 0;

	for (const char *slash = key; !r && (slash = strchr(slash, '/')); slash++) {
		CLEANUP(free_str) char *marker = mem_strndup(key, (size_t)(slash + 1 - key));
		uint64_t size = o->index.entries->size;

		r = visit_key(o, marker, add_marked_ancestor);
		if (!r && o->index.entries->size == size &&
		    history_path_of(&o->history, key, (size_t)(slash - key), path))
			r = add_unmarked_ancestor(o, path, marker);
	}
	return r;
}

static int select_all(struct undelete_origin *o, bool with_ancestors)
{
	const char *key = o->history.key;
	int r = check_parents(o);

	if (!r && with_ancestors)
		r = add_ancestors(o);
	o->check = (struct past_check){
		.past = o->check.past, .at_ns = o->check.at_ns, .now_ns = o->check.now_ns};
	if (!r && *key)
		r = visit_key(o, key, add_version);
	o->is_file = o->has_top;
	if (r || o->is_file)
		return r;
	CLEANUP(free_str) char *prefix = mem_printf("%s%s", key, *key ? "/" : "");
	return prefix ? source_each_version(&o->history.writer, prefix, filter_version,
					    &(struct version_filter){&o->check, add_version, o, ""}, o->err)
		      : -ENOMEM;
}

static bool was_incomplete(struct index_origin *index, const char *path)
{
	const struct dataset_list *all = &origin_of(index)->incomplete;

	for (size_t i = 0; i < all->count; i++)
		if (path_is_within(path, all->items[i]))
			return true;
	return false;
}

/* ---- entries ---- */

static int prepare(struct index_source *s, struct err *err)
{
	struct undelete_origin *o = origin_of(s->origin);
	struct snapshot_entry *e = &s->base.entry;

	if (!e->key && !S_ISDIR(e->mode))
		return err_set(
			err, -ENODATA,
			"it was changed or deleted later, in place or while versioning was suspended or off, "
			"so the bucket no longer has what it was at that time");
	if (!e->key && take_recorded_rights(o, e))
		return 0;
	if (!e->key) {
		s->base.has_guessed_rights = lost_rights_choose(&o->rights, e);
		if (e->uid && e->uid == o->default_owner) /* which follows the spec */
			e->fields &= ~(unsigned)SNAPSHOT_UID;
		return 0;
	}
	if (!e->validator.kind)
		return err_set(err, -EOPNOTSUPP, "the store's version ids are too long, or not printable");
	s->source = o->history.writer.source;
	s->base.object = s->content = (struct source_original){
		.key = e->key, .size = e->size, .validator = e->validator, .is_version = true};
	return 0;
}

static int read_target(struct index_source *s, char ret[LINK_TARGET_MAX + 1], struct err *err)
{
	CLEANUP(source_stream_free) struct source_stream *stream = NULL;
	int r = source_stream_open(s->source, &s->content, s->content.size,
				   s->origin->base.queue->request.cancel, &stream);

	ret[s->content.size] = '\0';
	return r ? r : source_stream_read(stream, ret, s->content.size, err);
}

static int explain(int r, struct err *err)
{
	return r == -ENOENT || r == -ESTALE ? err_set(err, -ENODATA, "the bucket no longer has that version")
					    : r;
}

static int describe(struct entry_source *base, struct err *err)
{
	struct index_source *s = index_source_of(base);
	const struct undelete_origin *o = origin_of(s->origin);
	const struct history *h = &o->history;
	struct snapshot_entry *e = &base->entry;
	const struct path_slot *recorded = path_map_find(&o->recorded_xattrs, e->path, strlen(e->path));
	struct source_writer w = h->writer;
	struct posix_metadata m = {0};

	if (!e->key && !recorded)
		return 0;
	w.lacks_tags = S_ISDIR(e->mode) ? NULL : &e->lacks_tags;
	struct version_details *d = s->memory = s->memory ? s->memory : mem_alloc(sizeof *d);
	if (d && !e->key) {
		entry_take_xattrs(e, o->xattrs.items[recorded->value], &d->xattrs);
		return 0;
	}
	int r = d ? source_describe_version(&w, e->key, &e->validator, &d->description, err) : -ENOMEM;
	if (r)
		return explain(r, err);
	e->object = d->description.attributes;
	e->store = h->source->kind;
	for (size_t i = 0; i < e->object.metadata_count; i++)
		posix_metadata_add(&m, e->object.metadata[i].name, e->object.metadata[i].value);
	take_rights(&m, e);
	entry_take_xattrs(e, attributes_metadata(&e->object, POSIX_XATTRS_NAME), &d->xattrs);
	if (!base->may_be_link || !S_ISLNK(m.mode) || (r = read_target(s, d->target, err)) != 0 ||
	    strlen(d->target) != e->size)
		return explain(r, err);
	e->mode = S_IFLNK | ACCESSPERMS;
	e->target = d->target;
	e->size = 0;
	return 0;
}

static int read_version(struct entry_source *base, tree_chunk_fn *consume, void *ctx, struct err *err)
{
	const struct index_source *s = index_source_of(base);

	return explain(origin_download(s->origin->base.queue, s->source, &s->content, consume, ctx,
				       &(uint32_t){0}, err),
		       err);
}

/* ---- directories whose modes are lost ---- */

struct owner_lookup {
	struct undelete_origin *origin;
	uint64_t position;
};

/* An object without a mode is from another client. Without access.uid, an entry that has no owner belongs to whoever looks. */
static int note_owner(struct undelete_origin *o, struct snapshot_entry e)
{
	/* The mounts of an instance that runs without root admit only its user. */
	bool has_one_user = o->default_owner == geteuid() && geteuid() != RUN_AS_DEFAULT;

	if (e.fields & SNAPSHOT_UID ? has_one_user : e.fields & SNAPSHOT_MODE && o->default_owner) {
		e.uid = o->default_owner;
		e.fields |= SNAPSHOT_UID;
	}
	LOCK_GUARD(&o->lock);
	return lost_rights_add(&o->rights, &e);
}

/* The restore of a version that is gone reports that. */
static int look_up_owner(void *lookup, struct err *err)
{
	CLEANUP(mem_free) void *own = lookup;
	struct undelete_origin *o = ((struct owner_lookup *)lookup)->origin;
	CLEANUP(entry_source_free) struct entry_source *s = NULL;
	struct err why = {0};
	int r = o->index.base.open(&o->index.base, "", ((struct owner_lookup *)lookup)->position, &s, &why);

	if (r || (r = entry_source_describe(s, &why)) != 0)
		return r == -ENODATA || r == -EOPNOTSUPP ? 0 : err_copy(err, r, &why);
	return note_owner(o, s->entry);
}

static int start_owner_lookup(void *origin, const struct snapshot_entry *e, uint64_t position)
{
	struct undelete_origin *o = origin;

	if (S_ISDIR(e->mode) || e->fields & SNAPSHOT_MODE) /* the listing had the metadata */
		return S_ISDIR(e->mode) ? 0 : note_owner(o, *e);
	struct owner_lookup *lookup = mem_dup(&(struct owner_lookup){o, position}, sizeof *lookup);
	int r = lookup ? file_queue_start(o->index.base.queue, e->path, look_up_owner, lookup, o->err)
		       : -ENOMEM;
	if (r)
		(void)mem_free(lookup);
	return r;
}

/* ---- the origin ---- */

static void free_origin(struct copy_origin *base)
{
	struct undelete_origin *o = CONTAINER_OF(base, struct undelete_origin, index.base);

	index_origin_done(&o->index);
	dataset_list_done(&o->incomplete);
	lost_rights_done(&o->rights);
	path_map_done(&o->recorded);
	path_map_done(&o->recorded_times);
	path_map_done(&o->recorded_xattrs);
	dataset_list_done(&o->xattrs);
	(void)pthread_mutex_destroy(&o->lock);
	(void)mem_free(o);
}

/* A file that was deleted before that time would come back among the others, such as an old write-ahead log. */
static int refuse_undated(const struct undelete_origin *o, const struct origin_request *request)
{
	const Larder__V1__CopySpec *copy = request->queue->request.spec->copy;

	return request->is_for_copy && !copy->merge && o->index.base.is_directory &&
			       request->queue->counts.deletions_undated
		       ? err_set(o->err, -ERR_UNSUPPORTED,
				 "the store does not record when files were deleted, so some of those below /%.200s may have "
				 "been gone at that time; name a single file, or add --merge to restore all of them",
				 request->from)
		       : 0;
}

/* In most stores, a directory that had no marker had no mode either. In the others, its mode may have been all that kept other
 * users from its files. */
static int open_versions(struct undelete_origin *o, const struct origin_request *request)
{
	struct file_queue *q = request->queue;
	struct history *h = &o->history;
	char time[JSON_TIME_MAX];
	int r = history_open(q->request.dataset, request->from, q->request.cancel, h, o->err);

	if (r || (r = versions_check_time(request->at_ns, o->err)) != 0 ||
	    (r = select_all(o, request->is_for_copy)) != 0 ||
	    (r = source_confirm_past(&h->writer, &o->check, h->key, o->is_file, request->force, o->err)) != 0)
		return r;
	q->counts.note = message_text(o->check.note ? o->check.note : "");
	o->index.passes_through_node = h->source->kind == SOURCE_AZURE;
	q->counts.expiry_unknown = h->bucket.is_expiry_unknown;
	o->default_owner = node_dataset_current_spec(q->request.dataset, NULL)->access.uid;
	if (request->is_for_copy && o->has_unmarked && h->bucket.loses_markers)
		r = file_queue_drain(q, index_file_each(o->index.entries, start_owner_lookup, o, o->err),
				     o->err);
	if (r || (r = index_origin_prepare(&o->index, o->err)) != -ENOENT)
		return r ? r : refuse_undated(o, request);
	if (o->check.note)
		return err_set(o->err, r, "the bucket has no version of /%.150s from %s; %s", request->from,
			       json_time_format(request->at_ns, false, time), o->check.note);
	return err_set(
		o->err, r,
		"the bucket had nothing at /%.150s at %s%s; larder versions tells when files were deleted%s%s",
		request->from, json_time_format(request->at_ns, false, time),
		h->bucket.loses_markers ? ", or a later file of that name hides the directory" : "",
		*h->bucket.recovery ? "; " : "", h->bucket.recovery);
}

int undelete_origin_open(const struct origin_request *q, struct copy_origin **ret, struct err *err)
{
	static const struct entry_source_ops ops = {describe, read_version, NULL, index_source_free};
	struct undelete_origin *o = mem_calloc(1, sizeof *o);

	if (!o)
		return err_set(err, -ENOMEM, "out of memory");
	o->index = (struct index_origin){.base.free = free_origin,
					 .source_ops = &ops,
					 .prepare = prepare,
					 .skips = was_incomplete,
					 .needs_describing = true};
	o->check =
		(struct past_check){.past = &o->history.bucket, .at_ns = q->at_ns, .now_ns = clock_wall_ns()};
	o->err = err;
	(void)pthread_mutex_init(&o->lock, NULL);
	*ret = &o->index.base;
	int r = index_origin_init(&o->index, q, err);
	return r ? r : open_versions(o, q);
}
