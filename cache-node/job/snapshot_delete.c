/*
 * Deletes snapshots. Only an attempt's record or index proves that its directory is Larder's.
 *
 * The record is first marked as deleted, and then the index is looked for. A job that is taking the snapshot writes the index, and
 * then reads its record. So at least one of the two sees the other, and no index stays whose files are gone.
 *
 * In the same way, a restore writes its record and then reads the index, and a deletion looks for such records once more after it
 * has deleted the index. So a restore that has begun keeps its files.
 */
#include <stdio.h>

#include "cache-node/job/snapshot_store.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/dataset/assign.h"
#include "common/source/kind.h"

#define ROUND_KEYS 20000u
#define BATCH_KEYS 1000u

struct deletion {
	struct snapshot_store *store;
	char directory[SNAPSHOT_DIRECTORY_BYTES];
	struct snapshot_directory has;
	struct snapshot_header header;
	struct err *err;
};

/* ---- the files of an attempt ---- */

struct batch {
	const struct source_writer *writer;
	char *const *keys;
	size_t count;
};

static int add_key(void *keys, const struct source_entry *e)
{
	CLEANUP(free_str) char *key = NULL;

	if (e->type == SOURCE_TYPE_DIR || source_is_hidden(e->key, e->key_len))
		return 0;
	key = mem_strndup(e->key, e->key_len);
	return key ? dataset_list_add(keys, key, ROUND_KEYS) : -ENOMEM;
}

static int delete_batch(void *batch, struct err *err)
{
	const struct batch *b = batch;
	bool is_deleted[BATCH_KEYS] = {0};
	int r = 0;

	if (b->count > 1) /* what it leaves is deleted singly, which also gives the reason */
		(void)!source_delete_batch(b->writer, (const char *const *)b->keys, b->count, is_deleted,
					   NULL);
	for (size_t i = 0; !r && i < b->count; i++)
		r = is_deleted[i] ? 0 : source_delete(b->writer, b->keys[i], NULL, err);
	return r;
}

static int delete_keys(struct snapshot_store *s, const struct dataset_list *keys, struct err *err)
{
	size_t step = s->policy->store->sources->kind == SOURCE_S3 ? BATCH_KEYS : 1;
	struct batch *batches = mem_calloc(keys->count / step + 1, sizeof *batches);
	int r = batches ? 0 : -ENOMEM;

	for (size_t at = 0; !r && at < keys->count; at += step) {
		batches[at / step] =
			(struct batch){&s->destination.writer, keys->items + at, MIN(step, keys->count - at)};
		r = file_queue_start(s->queue, keys->items[at], delete_batch, &batches[at / step], err);
	}
	r = file_queue_drain(s->queue, r, err);
	(void)mem_free(batches);
	return r;
}

static int poll_queue(void *queue)
{
	return file_queue_poll(queue, NULL);
}

static int abort_upload(void *store, const struct source_open_upload *upload)
{
	struct snapshot_store *s = store;
	int r = poll_queue(s->queue);

	return r ? r : source_abort_upload(&s->destination.writer, upload, NULL);
}

static int delete_files(struct deletion *d, const char *attempt)
{
	const struct source_writer *w = &d->store->destination.writer;
	char prefix[SNAPSHOT_DIRECTORY_BYTES + SNAPSHOT_ATTEMPT_BYTES + 1];
	int len = snprintf(prefix, sizeof prefix, "%s%s/", d->directory, attempt), r = 0;
	bool has_more = true;

	for (unsigned round = 0; !r && has_more && round <= 2 * SNAPSHOT_ENTRIES_MAX / ROUND_KEYS; round++) {
		struct dataset_list keys = {0};

		r = source_each_entry(w, prefix, (struct source_visitor){add_key, &keys}, d->err);
		has_more = r == -E2BIG;
		if (!r || has_more)
			r = delete_keys(d->store, &keys, d->err);
		dataset_list_done(&keys);
	}
	/* No record names the uploads of a lost node, or one whose first reply was lost. The store may refuse the list. */
	if (!r)
		(void)!source_each_upload(w, prefix, abort_upload, d->store, NULL);
	prefix[len - 1] = '\0';
	if (!r) /* directories and temporary files */
		r = source_delete_tree(w, prefix, poll_queue, d->store->queue, d->err);
	return r ? r : destination_delete_record(&d->store->destination, d->directory, attempt, NULL, d->err);
}

/* ---- records ---- */

static int look(struct deletion *d)
{
	return destination_look(&d->store->destination, d->directory, &d->has, d->err);
}

/* Looks again. -EBUSY if a restore is reading the snapshot. */
static int look_for_readers(struct deletion *d)
{
	int64_t expired_ns = clock_wall_ns() - SNAPSHOT_READER_MINUTES * (60 * NS_PER_S);
	int r = look(d);

	for (size_t i = 0; !r && i < d->has.reader_count; i++)
		if (d->has.readers[i].written_ns > expired_ns)
			return err_set(
				d->err, -EBUSY,
				"the snapshot %.*s is being restored; delete it when that has ended, or %d minutes after "
				"the restore's node has failed",
				(int)strlen(d->directory) - 1, d->directory, SNAPSHOT_READER_MINUTES);
	return r;
}

/* Deletes the records of interrupted restores, once there is no index. -EBUSY as above. */
static int delete_readers(struct deletion *d)
{
	int r = look_for_readers(d);

	for (size_t i = 0; !r && i < d->has.reader_count; i++)
		r = destination_delete_reader(&d->store->destination, d->directory, d->has.readers[i].id,
					      d->err);
	return r;
}

/* Reads the index, or the record of @attempt, into d->header. Of one that is archived, the tag tells enough to delete it. */
static int read_header(struct deletion *d, const struct stored_attempt *attempt)
{
	const struct destination *at = &d->store->destination;
	const char *id = attempt ? attempt->id : NULL, *name = d->directory + strlen(d->store->parent);
	struct err why = {0};
	int r = destination_read_header(at, d->directory, id, attempt ? &attempt->record : &d->has.index,
					&d->header, &why);

	if (r != -EACCES)
		return r ? err_copy(d->err, r, &why) : 0;
	d->header = (struct snapshot_header){0};
	(void)snprintf(d->header.name, sizeof d->header.name, "%.*s", (int)strlen(name) - 1, name);
	return destination_read_attempt_id(at, d->directory, id, d->header.attempt)
		       ? 0
		       : err_copy(d->err, r, &why);
}

static int mark_as_deleted(struct deletion *d)
{
	if (d->header.is_deleted)
		return 0;
	d->header.is_deleted = true;
	return destination_put_attempt(&d->store->destination, d->directory, &d->header,
				       &(struct stored_record){0}, d->err);
}

/* A file system keeps the directory. It stays if it has anything else. */
static void remove_directory(struct deletion *d)
{
	const struct source_writer *w = &d->store->destination.writer;
	uint64_t count;

	d->directory[strlen(d->directory) - 1] = '\0';
	(void)!source_clean_recorded(w, &count, NULL);
	if (source_discover(w, NULL) == 0 && source_capabilities(w->source) & SOURCE_HAS_DIRECTORIES)
		(void)!source_rmdir(w, d->directory, SOURCE_ANY_AGE, NULL);
}

static bool is_marked(const struct snapshot_directory *marked, const char *attempt)
{
	for (size_t i = 0; i < marked->attempt_count; i++)
		if (strcmp(marked->attempts[i].id, attempt) == 0)
			return true;
	return false;
}

/* Adds the attempt of d->header to @marked. */
static int mark(struct deletion *d, struct snapshot_directory *marked)
{
	if (is_marked(marked, d->header.attempt) || marked->attempt_count == SNAPSHOT_ATTEMPTS_MAX)
		return 0;
	memcpy(marked->attempts[marked->attempt_count++].id, d->header.attempt, SNAPSHOT_ATTEMPT_BYTES);
	return mark_as_deleted(d);
}

/* An index that cannot be parsed is Larder's if an attempt beside it is. */
static int delete_index(struct deletion *d, struct snapshot_directory *marked)
{
	int r = read_header(d, NULL);

	if (!r)
		r = mark(d, marked);
	else if (r == -ERR_CORRUPT && marked->attempt_count)
		r = 0;
	return r ? r
		 : destination_delete_record(&d->store->destination, d->directory, NULL, &d->has.index,
					     d->err);
}

int snapshot_store_delete(struct snapshot_store *s, const char *name, struct err *err)
{
	struct deletion d = {.store = s, .err = err};
	struct snapshot_directory marked = {0};

	(void)snapshot_store_directory(s, name, d.directory);
	int r = look_for_readers(&d);
	bool has_more = d.has.attempt_count == SNAPSHOT_ATTEMPTS_MAX;
	for (size_t i = 0; !r && i < d.has.attempt_count; i++)
		r = (r = read_header(&d, &d.has.attempts[i])) == 0 ? mark(&d, &marked)
		    : r == -ERR_CORRUPT                            ? 0
								   : r;
	if (!r && (r = look_for_readers(&d)) == 0 && d.has.index.size)
		r = delete_index(&d, &marked);
	if (!r && !marked.attempt_count && d.has.attempt_count)
		return err_set(err, -ERR_CORRUPT,
			       "%s has no readable record of a snapshot, so nothing was deleted",
			       d.directory);
	if (!r && (r = delete_readers(&d)) == -EBUSY)
		return err_set(err, r,
			       "the snapshot %s was deleted just as a restore began, so its files "
			       "stay; delete it again when that has ended",
			       name);
	for (size_t i = 0; !r && i < marked.attempt_count; i++)
		r = delete_files(&d, marked.attempts[i].id);
	if (!r && has_more)
		r = err_set(err, -EAGAIN, "%s has further attempts; delete it again", name);
	if (!r)
		remove_directory(&d);
	return r;
}

int snapshot_store_delete_attempt(struct snapshot_store *s, const char *name, const char *attempt,
				  struct err *err)
{
	struct deletion d = {.store = s, .err = err};

	(void)snapshot_store_directory(s, name, d.directory);
	int r = look(&d);
	for (size_t i = 0; !r && i < d.has.attempt_count; i++)
		if (strcmp(d.has.attempts[i].id, attempt) == 0 &&
		    (r = read_header(&d, &d.has.attempts[i])) == 0)
			r = mark_as_deleted(&d);
	if (r || (r = look(&d)) != 0)
		return r;
	if (d.has.index.size && ((r = read_header(&d, NULL)) != 0 || strcmp(d.header.attempt, attempt) == 0))
		return r;
	if (!d.has.index.size && d.has.reader_count)
		r = delete_readers(&d);
	if (!r && (r = delete_files(&d, attempt)) == 0)
		remove_directory(&d);
	return r;
}
