/*
 * Keeps modes, owners, times and symbolic links in the metadata of objects, as s3fs does: `mode`, `uid`, `gid` and `mtime`
 * in decimal, and a link as an object with its target. Where listings lack metadata, a mount asks for it at the first lookup
 * of a name from the store. With write.readPosixMetadata: false it does so only for directories, and files stay rights_unknown.
 */
#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/vfs/discover.h"
#include "cache-node/vfs/vfs.h"
#include "cache-node/write/flat_listing.h"
#include "cache-node/write/mirror/private.h"
#include "common/base/mem.h"
#include "common/source/write/description.h"

#define BATCH_MAX 128u
#define FOLLOWING_MAX \
	16u /* entries that are asked for with a name, unless its directory is being gone through */
#define SCANNED_MAX     1024u
#define SMALL_ENTRIES   256u
#define BURST_MIN       3u /* lookups within BURST_NS that show that */
#define BURST_NS        NS_PER_S
#define ROOT_TIMEOUT_NS NS_PER_S
#define MTIME_NAME      "mtime"

/* Borrows @name and @value. */
static void set_metadata(struct send_attributes *a, const char *name, const char *value)
{
	size_t at = 0;

	while (at < a->attributes.metadata_count && strcmp(a->metadata[at].name, name) != 0)
		at++;
	if (at == SOURCE_METADATA_MAX) {
		attributes_note_dropped(&a->attributes, name);
		return;
	}
	a->metadata[at] = (struct source_metadata){name, value};
	a->attributes.metadata_count += at == a->attributes.metadata_count;
}

/* An S3 client may have given the file nearly as much metadata as the store takes. */
static bool has_room_for(const struct send_attributes *a, const char *value)
{
	size_t bytes = strlen(value);

	for (size_t i = 0; i < a->attributes.metadata_count; i++)
		if (strcmp(a->metadata[i].name, POSIX_XATTRS_NAME) != 0)
			bytes += strlen(a->metadata[i].name) + strlen(a->metadata[i].value);
	return bytes <= SOURCE_MERGED_BYTES;
}

/* Sets the mode and owner of @n that @m has, and returns their bits. */
static uint32_t take_rights(const struct posix_metadata *m, NsInode *n)
{
	n->mode = m->fields & POSIX_MODE ? m->mode : n->mode;
	n->uid = m->fields & POSIX_UID ? m->uid : n->uid;
	n->gid = m->fields & POSIX_GID ? m->gid : n->gid;
	return (m->fields & POSIX_MODE ? NS_ATTR(MODE) : 0) | (m->fields & POSIX_UID ? NS_ATTR(UID) : 0) |
	       (m->fields & POSIX_GID ? NS_ATTR(GID) : 0);
}

/* Sets the mode and owner of @n that the metadata in @h names, and returns their bits. */
static uint32_t parse_headers(const NsHeaders *h, NsInode *n)
{
	struct posix_metadata m = {0};

	for (size_t k = 0; h && k + 1 < h->n_metadata; k += 2)
		posix_metadata_add(&m, h->metadata[k], h->metadata[k + 1]);
	uint32_t mask = take_rights(&m, n);
	if (S_ISLNK(n->mode))
		mask &= ~(uint32_t)NS_ATTR(MODE);
	n->mode = S_IFREG | (n->mode & 0777); /* never setuid or setgid */
	return mask;
}

uint32_t rights_from_headers(struct volume *v, const NsHeaders *h, NsInode *n)
{
	return volume_spec(v)->write.skips_posix_metadata ? 0 : parse_headers(h, n);
}

/* The bits of the mode and owner of @n that its S3 client gave as metadata. That text goes to the store unchanged. */
static uint32_t given_by_client(const NsInode *n)
{
	NsInode given = {NS_INIT(inode)};
	uint32_t mask = n->headers && *n->headers->etag ? parse_headers(n->headers, &given) : 0;

	return mask & ((given.mode == n->mode ? NS_ATTR(MODE) : 0) |
		       (given.uid == n->uid ? NS_ATTR(UID) : 0) | (given.gid == n->gid ? NS_ATTR(GID) : 0));
}

void rights_to_attributes(const NsInode *n, struct send_attributes *a)
{
	const uint32_t values[] = {S_ISLNK(n->mode) ? S_IFLNK | 0777 : n->mode, n->uid, n->gid};
	uint32_t unset =
		(n->defaults & ~(S_ISLNK(n->mode) ? (uint32_t)NS_ATTR(MODE) : 0)) | given_by_client(n);
	char *mtime = a->rights[NS_RIGHTS];

	a->attributes.adds_metadata = !a->attributes.metadata_count;
	for (size_t i = 0; i < NS_RIGHTS; i++) {
		if (unset & ns_right_bits[i])
			continue;
		(void)snprintf(a->rights[i], sizeof a->rights[i], "%u", values[i]);
		set_metadata(a, ns_right_names[i], a->rights[i]);
	}
	bool has_xattrs = n->stores_xattrs && stored_xattrs_encode(n, a->xattrs);

	if (has_xattrs && has_room_for(a, a->xattrs))
		set_metadata(a, POSIX_XATTRS_NAME, a->xattrs);
	else if (has_xattrs && n->n_xattrs)
		attributes_note_dropped(&a->attributes, POSIX_XATTRS_NAME);
	/* An object whose metadata was not read keeps the time that it has there. */
	if (!n->has_mtime && (unset & NS_ATTR(MODE) || (n->rights_unknown && n->whole)))
		return;
	(void)snprintf(mtime, sizeof *a->rights, "%s%jd.%09jd", n->mtime < 0 ? "-" : "",
		       imaxabs(n->mtime / NS_PER_S), imaxabs(n->mtime % NS_PER_S));
	set_metadata(a, MTIME_NAME, mtime);
}

void rights_yield_to_original(const NsInode *n, struct send_attributes *a)
{
	if (!S_ISREG(n->mode) || !ns_follows_stored_rights(n))
		return;
	a->attributes.kept_names = ns_right_names;
	a->attributes.kept_count = NS_RIGHTS;
}

/* ---- from the store ---- */

bool volume_needs_rights(const struct volume *v, const NsInode *n)
{
	return n->rights_unknown && !(S_ISREG(n->mode) && volume_spec(v)->write.skips_posix_metadata);
}

bool volume_may_have_stored_owner(const struct volume *v, const NsInode *n)
{
	return volume_stores_rights(v) && volume_needs_rights(v, n) && !n->rights_ns &&
	       !(n->id == NS_ROOT && v->mirror->knows_root);
}

static bool may_be_link(const NsInode *n)
{
	return S_ISREG(n->mode) && n->whole && n->size && n->size <= NS_PATH_MAX;
}

struct batch {
	struct volume *volume;
	const char *dir_path;
	const struct flat_listing *keys; /* may be NULL */
	int64_t asked_ns;           /* the masters' clock from before the store gave any of the answers */
	struct source_caller ahead; /* of the questions that nobody waits for yet, */
	int64_t deadline_ns;        /* which end then */
	bool has_caller;            /* a lookup waits for the first question */
	pthread_mutex_t lock;
	pthread_cond_t done;
	unsigned running;
	bool has_fallback;      /* the caller can go on with expired rights, so it waits only briefly */
	atomic_bool has_failed; /* the caller's own question, so the others are canceled */
};

/* One entry, while the store is asked for it. */
struct question {
	struct work_item work;
	struct batch *batch;
	const NsInode *entry;
	const struct source_caller *caller; /* may be NULL */
	bool has_summary;                   /* of a directory, from batch.keys */
	struct key_summary summary;
	NsInode answer;
	int result;
	struct err err;
	char target[NS_PATH_MAX + 1];
	struct stored_xattrs xattrs;
};

NsInode rights_description(uint64_t inode, const struct posix_metadata *m)
{
	NsInode n = {NS_INIT(inode), .id = inode, .mtime = m->mtime_ns,
		     .has_mtime = (m->fields & POSIX_MTIME) != 0};
	uint32_t given = take_rights(m, &n);

	n.defaults = (NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID)) & ~given;
	return n;
}

static void take_metadata(const struct source_attributes *a, NsInode *n)
{
	struct posix_metadata m = {0};

	for (size_t k = 0; k < a->metadata_count; k++)
		posix_metadata_add(&m, a->metadata[k].name, a->metadata[k].value);
	*n = rights_description(n->id, &m);
}

/* @n borrows from @room. */
static void take_xattrs(const struct volume *v, const struct source_attributes *a, struct stored_xattrs *room,
			NsInode *n)
{
	for (size_t k = 0; k < a->metadata_count; k++)
		if (strcmp(a->metadata[k].name, POSIX_XATTRS_NAME) == 0 &&
		    ns_format_has(v->format, NS_STORED_XATTRS))
			stored_xattrs_decode(a->metadata[k].value, room, n);
}

/* Reads the first @len bytes into q->target. */
static int read_start(struct question *q, uint32_t len)
{
	struct volume *v = q->batch->volume;
	CLEANUP(cache_put) struct cache_object *o = NULL;
	struct store_file file;
	int r = store_file_of(v, q->entry->object, &file, &q->err);

	if (r || (r = node_dataset_key_object(v->dataset, &file.id, NULL, &o, &q->err)) != 0)
		return r;
	cache_open(o);
	r = vfs_read_for(q->caller && q->caller->until_ns ? q->caller : NULL, o,
			 (struct cache_read){.length = len}, q->target, &q->err);
	cache_close(o);
	return r;
}

static int read_target(struct question *q)
{
	int r = read_start(q, (uint32_t)q->entry->size);
	if (!r && strlen(q->target) == q->entry->size)
		q->answer.target = q->target;
	return r == -ESTALE ? -ENOENT : r;
}

/* Unless its marker says otherwise, a directory gets the newest time on the first page of the keys below it. */
static int date_by_contents(struct question *q, const char *key, bool has_marker)
{
	if (q->has_summary) {
		q->answer.mtime = MAX(q->answer.mtime, q->summary.newest_ns);
		return 0;
	}
	struct discovery how = import_discovery(q->batch->volume, true);
	CLEANUP(free_str) char *prefix = mem_printf("%s/", key);
	CLEANUP(free_str) char *last = NULL;
	struct directory keys = {0};

	how.caller = q->caller;
	int r = prefix ? discover_keys(&how, &(struct discover_range){prefix, "", false, 1}, &keys, &last,
				       &q->err)
		       : -ENOMEM;

	for (size_t i = 0; !r && i < keys.count; i++) {
		const struct vfs_attr e = vfs_record_attr(keys.items[i].record);

		q->answer.mtime = MAX(q->answer.mtime, e.mtime_ns);
	}
	bool is_phantom = !r && !keys.count && !last && !has_marker && q->entry->imported_bytes &&
			  !q->entry->entries && store_probe_empty_prefixes(q->batch->volume);

	directory_done(&keys);
	return is_phantom ? -ENOENT : r;
}

/* Only the object's metadata, or the store's word that a directory has no marker, is an answer. */
static int ask_store(struct question *q, struct source_description *d)
{
	struct volume *v = q->batch->volume;
	const NsInode *n = q->entry;
	char path[NS_PATH_MAX + sizeof NS_PREVIOUS_PREFIX + NS_NAME_MAX + 2], key[NS_PATH_MAX + 1];
	struct source_writer writer;

	(void)snprintf(path, sizeof path, "%s%s%s%s", q->batch->dir_path,
		       n->stands_in && !n->previous_is_inside ? NS_PREVIOUS_PREFIX : "", n->name,
		       n->previous_is_inside ? "/" NS_PREVIOUS_PREFIX : "");
	if (store_key_of(n->object ? n->object->path : path, key, NULL) != 0) /* a piece of a long name */
		return 0;
	int r = store_writer(v, &writer, &q->err);

	if (r)
		return -EIO;
	store_writer_serve(&writer, q->caller);
	r = q->has_summary && !q->summary.has_marker
		    ? -ENOENT
		    : source_describe_rights(&writer, key, S_ISDIR(n->mode), d, &q->err);
	/* No import would remove a file that is being changed here, so its lookups would fail. */
	if (r == -ENOENT && n->rights_ns && !n->imported_bytes)
		return 0;
	if (r && (r != -ENOENT || !S_ISDIR(n->mode)))
		return r;
	if (!r) {
		take_metadata(&d->attributes, &q->answer);
		take_xattrs(v, &d->attributes, &q->xattrs, &q->answer);
	}
	if (S_ISDIR(n->mode)) {
		bool has_time = q->answer.has_mtime || n->rights_ns || !n->imported_bytes ||
				volume_is_of_file_system(v);

		return has_time ? 0 : date_by_contents(q, key, !r);
	}
	/* An object keeps its class while a restored copy of it exists. */
	const char *class = d->attributes.field[SOURCE_STORAGE_CLASS];
	q->answer.archived_ns = class && storage_class_is_offline(class) && n->whole && n->size &&
				read_start(q, 1) == -EACCES;
	if (!S_ISLNK(q->answer.mode) || volume_is_of_file_system(v))
		return 0;
	/* An entry that was changed as a file stays one. If it took the link's mode, its next rename would store it as a file. */
	if (!n->imported_bytes)
		q->answer.defaults |= NS_ATTR(MODE);
	return may_be_link(n) ? read_target(q) : 0;
}

static void answer(struct question *q)
{
	CLEANUP(mem_free) void *description = mem_alloc(sizeof(struct source_description));

	q->answer = (NsInode){NS_INIT(inode), .id = q->entry->id,
			      .defaults = NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID)};
	q->result = description ? ask_store(q, description) : -ENOMEM;
	if (q->result == -ERR_UNREACHABLE)
		store_note_failure(q->batch->volume);
}

static bool has_batch_ended(void *batch)
{
	const struct batch *b = batch;

	return b->has_failed || clock_mono_ns() >= b->deadline_ns;
}

static bool has_passed(void *deadline_ns)
{
	return clock_mono_ns() >= *(const int64_t *)deadline_ns;
}

static void answer_briefly(struct question *q)
{
	int64_t deadline_ns = clock_mono_ns() + REFRESH_TIMEOUT_NS;

	q->caller = &(struct source_caller){has_passed, &deadline_ns, deadline_ns};
	answer(q);
	q->caller = NULL;
	q->batch->has_failed = q->result == -EINTR;
	if (q->batch->has_failed) {
		store_note_failure(q->batch->volume);
		q->result = err_set(&q->err, -ERR_UNREACHABLE, "the store did not respond in time");
	}
}

static void answer_caller(struct question *q)
{
	struct outage outage;

	if (q->batch->has_fallback) {
		answer_briefly(q);
		return;
	}
	outage_begin(&outage, q->batch->volume);
	q->caller = outage.caller;
	do
		answer(q);
	while (outage_retries(&outage, &q->result));
	q->caller = NULL;
	q->batch->has_failed = q->result == -EINTR;
}

/* Nobody has asked for this entry yet, so it must not queue up behind a failing store. */
static void answer_ahead(struct work_item *work)
{
	struct question *q = CONTAINER_OF(work, struct question, work);

	if (store_is_failing(q->batch->volume) || has_batch_ended(q->batch))
		q->result = -EAGAIN;
	else
		answer(q);
	LOCK_GUARD(&q->batch->lock);
	q->batch->running--;
	(void)pthread_cond_signal(&q->batch->done);
}

/* After a failure, the entries that follow would probably fail too, and be asked for again with each lookup. */
static void reset_batch_size(struct volume *v, const NsInode *n)
{
	LOCK_GUARD(&v->mirror->lock);
	struct directory_record *d = record_of(v, n->parent);

	d->described = d->asked.count = 0;
}

/* What the caller is told of a question that has failed. */
static int report_failure(struct volume *v, const struct question *q)
{
	if (q->result == -ENOENT) { /* the listing is out of date */
		int r = volume_import_entry(v, NULL, q->entry->parent, q->entry->name, true);

		return r < 0 ? r : -ENOENT;
	}
	if (q->result == -EINTR)
		return -EINTR;
	reset_batch_size(v, q->entry);
	(void)volume_fail(v, "cannot read the mode and owner of an object", err_words(&q->err, q->result));
	return q->result == -EACCES ? -EACCES : -EIO;
}

/* Whether the keys at hand leave nothing to ask about the directory of @q. */
static bool answer_from_keys(struct question *q)
{
	const NsInode *n = q->entry;
	struct batch *b = q->batch;
	CLEANUP(free_str)
	char *path = b->keys && !n->stands_in ? mem_printf("%s%s/", b->dir_path, n->name) : NULL;

	q->has_summary = path && flat_listing_summarize(b->keys, path, &q->summary);
	if (!q->has_summary)
		return false;
	b->asked_ns = MIN(b->asked_ns, q->summary.began_ns);
	if (!q->summary.has_marker)
		answer(q);
	return !q->summary.has_marker;
}

/* Asks for @count entries at once. With @b->has_caller, this thread asks for the first on behalf of its caller. */
static void ask_all(struct batch *b, struct question *questions, size_t count)
{
	for (struct question *q = questions + b->has_caller; q < questions + count; q++) {
		if (answer_from_keys(q))
			continue;
		(void)pthread_mutex_lock(&b->lock);
		b->running++;
		(void)pthread_mutex_unlock(&b->lock);
		blocking_pool_add(&b->volume->heads, &q->work);
	}
	PROFILE_WAIT(S_ISDIR(questions->entry->mode) ? WAIT_NAMES : WAIT_MODES);
	if (b->has_caller)
		answer_caller(questions);
	LOCK_GUARD(&b->lock);
	while (b->running)
		(void)pthread_cond_wait(&b->done, &b->lock);
}

/* The entries of one directory that are asked for together. */
struct selection {
	const char *dir_path;
	int64_t clock_ns; /* the masters', from before the store is asked */
	const struct flat_listing *keys;
	bool has_caller, has_fallback; /* as in struct batch */
	const NsInode *entries[BATCH_MAX];
	size_t count;
	struct list link; /* in volume_mirror.selections, while a lookup waits for it */
};

/* Asks the store, and has the namespace learn what it has answered. */
static int describe_selection(struct volume *v, const struct selection *s)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	CLEANUP(mem_free) void *memory = s->count ? mem_calloc(s->count, sizeof(struct question)) : NULL;
	struct question *questions = memory;
	NsInode *answers[BATCH_MAX];
	NsRequest q = {NS_REQUEST(DESCRIBE), .entries = answers};
	struct batch b = {.volume = v,
			  .dir_path = s->dir_path,
			  .keys = s->keys,
			  .asked_ns = s->clock_ns,
			  .ahead = {has_batch_ended, &b, 0},
			  .deadline_ns = clock_mono_ns() + REFRESH_TIMEOUT_NS,
			  .has_caller = s->has_caller,
			  .has_fallback = s->has_fallback,
			  .lock = PTHREAD_MUTEX_INITIALIZER,
			  .done = PTHREAD_COND_INITIALIZER};

	if (!questions)
		return s->count ? -ENOMEM : 0;
	for (size_t i = 0; i < s->count; i++) {
		questions[i].work.run = answer_ahead;
		questions[i].batch = &b;
		questions[i].caller = &b.ahead;
		questions[i].entry = s->entries[i];
	}
	ask_all(&b, questions, s->count);
	for (size_t i = 0; i < s->count; i++)
		if (!questions[i].result)
			answers[q.n_entries++] = &questions[i].answer;
	q.time_ns = b.asked_ns;
	int r = q.n_entries ? volume_send(v, NULL, q, &reply) : 0;
	if (r || !questions->result)
		return r;
	return s->has_caller ? report_failure(v, questions) : q.n_entries ? 0 : questions->result;
}

/* Whether the store is being asked about @inode for some lookup. volume_mirror.lock is held. */
static bool is_selected(struct volume *v, uint64_t inode)
{
	list_for_each (l, &v->mirror->selections) {
		const struct selection *s = LIST_ENTRY(l, struct selection, link);

		for (size_t i = 0; i < s->count; i++)
			if (s->entries[i]->id == inode)
				return true;
	}
	return false;
}

/* A request that is slow holds up nobody else: the caller then sends its own. */
static void await_other_lookup(struct volume *v, uint64_t inode)
{
	struct wait w = wait_begin(v, EVENT_IMPORT, IMPORT_JOIN_NS);
	bool is_asked;

	do {
		LOCK_GUARD(&v->mirror->lock);
		is_asked = is_selected(v, inode);
	} while (is_asked && wait_next(&w) == 0);
}

/* Like describe_selection(), but leaves out the further entries that parallel lookups are asking for. */
static int describe_once(struct volume *v, struct selection *s)
{
	size_t count = 1;

	(void)pthread_mutex_lock(&v->mirror->lock);
	for (size_t i = 1; i < s->count; i++)
		if (!is_selected(v, s->entries[i]->id))
			s->entries[count++] = s->entries[i];
	s->count = count;
	list_push_back(&v->mirror->selections, &s->link);
	(void)pthread_mutex_unlock(&v->mirror->lock);
	int r = describe_selection(v, s);

	(void)pthread_mutex_lock(&v->mirror->lock);
	list_remove(&s->link);
	(void)pthread_mutex_unlock(&v->mirror->lock);
	wait_signal(v, EVENT_IMPORT);
	return r;
}

/* Which entries are asked for together with the one that a lookup needs. */
struct scope {
	uint32_t count;   /* at most, with that one */
	bool is_whole;    /* they may lie anywhere in the directory; else they follow it */
	uint32_t scanned; /* entries among which they are chosen */
};

/* Has the namespace learn the rights of @n, and as far as possible those of other entries. */
static int describe(struct volume *v, const NsInode *n, struct scope scope, bool has_fallback)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	char from[NS_NAME_MAX + 2] = "";

	await_other_lookup(v, n->id);
	if (!scope.is_whole)
		(void)snprintf(from, sizeof from, "%s%s", n->name, S_ISDIR(n->mode) ? "/" : "");
	int r = volume_send(v, NULL,
			    (NsRequest){NS_REQUEST(LIST), .inode = n->parent, .path = from,
					.count = scope.scanned, .importing = true},
			    &page);
	if (r)
		return r;
	struct selection s = {page->path, page->totals->clock_ns, .has_caller = true,
			      .has_fallback = has_fallback, .count = 1};
	bool is_on_page = false;

	for (size_t i = 0; i < page->n_entries; i++) {
		const NsInode *e = page->entries[i];

		is_on_page |= e->id == n->id;
		if (e->id == n->id && e->rights_unknown)
			s.entries[0] = e;
		else if (s.count < scope.count && volume_needs_rights(v, e) &&
			 (scope.scanned == scope.count || !S_ISDIR(e->mode)))
			s.entries[s.count++] = e;
	}
	if (!is_on_page && scope.is_whole) /* the directory has grown */
		return -ERANGE;
	return s.entries[0] ? describe_once(v, &s) : 0;
}

int rights_describe_directory(struct volume *v, uint64_t dir)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(LOOKUP), .inode = dir}, &reply);

	if (!r && reply->inode->rights_unknown)
		r = describe(v, reply->inode, (struct scope){.count = 1, .scanned = 1}, false);
	return r == -ESTALE ? 0 : r;
}

/* The more lookups in a directory have had to ask, the more entries each takes along. That grows quickly for files that follow each
 * other at once, in a directory that is small or was just listed. */
static struct scope scope_of(struct volume *v, const NsInode *n)
{
	CLEANUP(ns_reply_free) NsReply *dir = lease_cache_last_inode(volume_cache(v), n->parent);
	uint64_t entries = dir ? dir->inode->entries : UINT64_MAX;
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&v->mirror->lock);
	struct directory_record *d = record_of(v, n->parent);
	d->described++;
	uint32_t following = (uint32_t)MIN((d->described + 1) / 2, FOLLOWING_MAX);
	unsigned asked = S_ISDIR(n->mode) ? 0 : burst_add(&d->asked, BURST_NS);
	bool is_shown = now_ns - d->shown_ns < BURST_NS;

	if (is_shown)
		d->shown_ns = now_ns;
	if (asked < BURST_MIN || (!is_shown && entries > SMALL_ENTRIES))
		return (struct scope){.count = following, .scanned = following};
	unsigned doublings = 2 * MIN(asked - BURST_MIN + 1 + is_shown, 4u);
	return (struct scope){MIN(1u << doublings, BATCH_MAX), entries < SCANNED_MAX, SCANNED_MAX};
}

/* Returns whether it was set before. */
static bool set_describing(struct volume *v, uint64_t dir, bool is_describing)
{
	LOCK_GUARD(&v->mirror->lock);
	struct directory_record *d = record_of(v, dir);
	bool was = d->is_describing;

	d->is_describing = is_describing;
	return was;
}

int rights_describe(struct volume *v, const NsInode *n)
{
	struct scope scope = scope_of(v, n);
	const struct scope alone = {.count = 1, .scanned = 1};
	struct wait w = wait_begin(v, EVENT_IMPORT, IMPORT_JOIN_NS);

	if (scope.scanned == scope.count)
		return describe(v, n, scope, n->rights_ns != 0);
	while (set_describing(v, n->parent, true)) /* two large batches would mostly ask for the same */
		if (wait_next(&w) != 0)
			return describe(v, n, alone, n->rights_ns != 0);
	int r = describe(v, n, scope, n->rights_ns != 0);

	(void)set_describing(v, n->parent, false);
	wait_signal(v, EVENT_IMPORT);
	return r == -ERANGE ? describe(v, n, alone, n->rights_ns != 0) : r;
}

/* ---- ahead of a walk ---- */

int rights_describe_ahead(struct volume *v, const struct flat_listing *keys, const NsReply *dir)
{
	CLEANUP(free_str)
	char *parent = mem_strndup(dir->path, strlen(dir->path) - strlen(dir->inode->name) - 1);

	return parent ? describe_selection(v, &(struct selection){parent, dir->totals->clock_ns, keys,
								  .entries = {dir->inode}, .count = 1})
		      : -ENOMEM;
}

static bool is_covered_directory(const struct selection *s, const NsInode *n)
{
	CLEANUP(free_str) char *path = S_ISDIR(n->mode) ? mem_printf("%s%s/", s->dir_path, n->name) : NULL;

	return path && flat_listing_covers(s->keys, path);
}

/* With @keys the subdirectories that those cover, else the files. */
static int describe_page(struct volume *v, const struct flat_listing *keys, const NsReply *page)
{
	struct selection s = {page->path, page->totals->clock_ns, keys, .count = 0};
	int r = 0;

	for (size_t i = 0; !r && i < page->n_entries; i++) {
		const NsInode *n = page->entries[i];

		if (!volume_needs_rights(v, n) || (keys ? !is_covered_directory(&s, n) : S_ISDIR(n->mode)))
			continue;
		s.entries[s.count++] = n;
		if (s.count == BATCH_MAX) {
			r = describe_selection(v, &s);
			s.count = 0;
		}
	}
	return r ? r : describe_selection(v, &s);
}

int rights_describe_covered(struct volume *v, const struct flat_listing *keys, const NsReply *page)
{
	return describe_page(v, keys, page);
}

int rights_describe_files(struct volume *v, const NsReply *page)
{
	return describe_page(v, NULL, page);
}

static int check_chmod_once(struct volume *v, uint64_t inode)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	int r = mirror_lookup(v, NULL, inode, "", &found);
	if (r || !found->inode->rights_unknown || !may_be_link(found->inode) ||
	    !(found->inode->defaults & NS_ATTR(MODE)))
		return r;
	struct batch b = {.volume = v, .dir_path = ""};
	struct question q = {.batch = &b, .entry = found->inode};

	PROFILE_WAIT(WAIT_NAMES);
	answer_caller(&q);
	if (q.result)
		return q.result == -ENOENT ? -ENOENT : report_failure(v, &q);
	return S_ISLNK(q.answer.mode) ? -EOPNOTSUPP : 0;
}

int rights_check_chmod(struct volume *v, uint64_t inode)
{
	int r = volume_spec(v)->write.skips_posix_metadata ? check_chmod_once(v, inode) : 0;

	return r == -ENOENT ? check_chmod_once(v, inode)
			    : r; /* a pending rename may just have moved the object */
}

static int fetch_root(struct volume *v, bool required, struct stored_xattrs *room, NsInode *root)
{
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct source_description));
	struct source_description *d = memory;
	struct source_writer writer;
	struct err err = {0};

	int r = d ? store_writer(v, &writer, &err) : -ENOMEM;
	if (r)
		return volume_fail(v, "cannot use the store", err_words(&err, r));
	writer.timeout_ns = required ? writer.timeout_ns : ROOT_TIMEOUT_NS;
	r = source_describe_rights(&writer, NS_ROOT_RIGHTS, false, d, &err);
	if (!r) {
		take_metadata(&d->attributes, root);
		take_xattrs(v, &d->attributes, room, root);
	}
	return !r || r == -ENOENT ? 0
	       : r == -EACCES
		       ? r
		       : volume_fail(v, "cannot read the mode and owner of the root", err_words(&err, r));
}

int volume_describe_root(struct volume *v, bool required)
{
	NsInode *root = &(NsInode){NS_INIT(inode), .id = NS_ROOT,
				   .defaults = NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID)};
	CLEANUP(ns_reply_free) NsReply *known = NULL;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct stored_xattrs xattrs;

	int r = volume_is_of_file_system(v) ? volume_learn_format(v) : 0;

	if (r || v->mirror->knows_root || !volume_stores_rights(v))
		return r;
	r = mirror_lookup(v, NULL, NS_ROOT, "", &known);
	if (!r && known->inode->rights_unknown && (r = fetch_root(v, required, &xattrs, root)) == 0)
		r = volume_send(v, NULL, (NsRequest){NS_REQUEST(DESCRIBE), .entries = &root, .n_entries = 1},
				&reply);
	/* Where the store lists the root, a refusal concerns only that key, which the same credentials have not written either. */
	v->mirror->knows_root = !r || (r == -EACCES && known->inode->entries);
	return r == -EACCES ? 0 : r;
}
