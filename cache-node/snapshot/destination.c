#include "cache-node/snapshot/destination.h"

#include <inttypes.h>
#include <stdio.h>

#include "cache-node/snapshot/path_map.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/dataset/assign.h"
#include "common/source/stream.h"
#include "common/source/versions.h"

#define RECORD_SUFFIX   ".json"
#define READER_PREFIX   "restore-"
#define DIRECTORIES_MAX 1000000u
#define INDEX_BYTES_MAX (UINT64_C(4) << 30)

static const char *record_key(const char *directory, const char *attempt, char ret[SNAPSHOT_KEY_BYTES])
{
	(void)snprintf(ret, SNAPSHOT_KEY_BYTES, "%s%s%s", directory, attempt ? attempt : SNAPSHOT_INDEX_NAME,
		       attempt ? RECORD_SUFFIX : "");
	return ret;
}

/* ---- listing ---- */

struct search {
	size_t skip; /* bytes of each key */
	struct dataset_list *names;
	struct snapshot_directory *directory;
	struct path_map seen;
};

static int add_name(void *search, const struct source_entry *e)
{
	struct search *s = search;
	size_t count = s->seen.count;
	char name[SNAPSHOT_NAME_MAX + 2];

	(void)snprintf(name, sizeof name, "%.*s", (int)(e->key_len - s->skip), e->key + s->skip);
	if (e->type != SOURCE_TYPE_DIR || !snapshot_name_is_valid(name))
		return 0;
	if (!path_map_add(&s->seen, name, strlen(name)))
		return -ENOMEM;
	return s->seen.count > count ? dataset_list_add(s->names, name, DIRECTORIES_MAX) : 0;
}

/* With versioning, MinIO goes on listing the directories of deleted snapshots. */
int destination_list(const struct destination *d, const char *parent, struct dataset_list *ret,
		     struct err *err)
{
	struct search s = {.skip = strlen(parent), .names = ret};
	bool is_minio = false;
	int r = source_loses_marker_versions(&d->writer, &is_minio, err);

	if (!r)
		r = (is_minio ? source_each_used_directory : source_each_child)(
			&d->writer, parent, (struct source_visitor){add_name, &s}, err);
	path_map_done(&s.seen);
	return r == -E2BIG ? err_set(err, r, "the destination has over %u directories; choose another prefix",
				     DIRECTORIES_MAX)
			   : r;
}

/* Whether the @len bytes at @name are @prefix, an id and RECORD_SUFFIX. */
static bool is_record_name(const char *name, size_t len, const char *prefix)
{
	size_t at = strlen(prefix), id_len = SNAPSHOT_ATTEMPT_BYTES - 1;

	return len == at + id_len + strlen(RECORD_SUFFIX) && memcmp(name, prefix, at) == 0 &&
	       snapshot_attempt_is_valid(name + at, id_len) &&
	       memcmp(name + at + id_len, RECORD_SUFFIX, strlen(RECORD_SUFFIX)) == 0;
}

static void add_reader(struct snapshot_directory *dir, const char *id, int64_t written_ns)
{
	size_t at = dir->reader_count;

	if (at < SNAPSHOT_READERS_MAX) {
		dir->reader_count++;
	} else {
		at = 0;
		for (size_t i = 1; i < SNAPSHOT_READERS_MAX; i++)
			at = dir->readers[i].written_ns < dir->readers[at].written_ns ? i : at;
		if (dir->readers[at].written_ns > written_ns)
			return;
	}
	memcpy(dir->readers[at].id, id, SNAPSHOT_ATTEMPT_BYTES - 1);
	dir->readers[at].written_ns = written_ns;
}

static int add_record(void *search, const struct source_entry *e)
{
	const struct search *s = search;
	struct snapshot_directory *dir = s->directory;
	const struct stored_record record = {e->size, e->validator};
	const char *name = e->key + s->skip;
	size_t len = e->key_len - s->skip, id_len = SNAPSHOT_ATTEMPT_BYTES - 1;

	if (e->type != SOURCE_TYPE_FILE || !e->size)
		return 0;
	if (len == strlen(SNAPSHOT_INDEX_NAME) && memcmp(name, SNAPSHOT_INDEX_NAME, len) == 0)
		dir->index = record;
	if (is_record_name(name, len, READER_PREFIX))
		add_reader(dir, name + strlen(READER_PREFIX), e->mtime_ns);
	if (is_record_name(name, len, "") && dir->attempt_count < SNAPSHOT_ATTEMPTS_MAX) {
		memcpy(dir->attempts[dir->attempt_count].id, name, id_len);
		dir->attempts[dir->attempt_count++].record = record;
	}
	return 0;
}

int destination_look(const struct destination *d, const char *directory, struct snapshot_directory *ret,
		     struct err *err)
{
	*ret = (struct snapshot_directory){0};
	return source_each_child(
		&d->writer, directory,
		(struct source_visitor){add_record,
					&(struct search){.skip = strlen(directory), .directory = ret}},
		err);
}

/* ---- reading ---- */

/* A response that breaks the protocol says nothing about the object. A refusal does: Amazon's for a disabled KMS key is a 400. */
static int read_bytes(struct source_stream *stream, char *buffer, size_t len, struct err *err)
{
	struct err why = {0};
	int r = source_stream_read(stream, buffer, len, &why);

	if (r == -ERR_CORRUPT)
		r = why.http_status / 100 == 4 ? -EACCES : -EIO;
	return r ? err_copy(err, r, &why) : 0;
}

/* Parses the first line of an object, and appends the rest to @rest if that is not NULL. */
static int download(const struct destination *d, const char *key, const struct stored_record *record,
		    struct snapshot_header *ret, struct index_file *rest, struct err *err)
{
	CLEANUP(source_stream_free) struct source_stream *stream = NULL;
	CLEANUP(free_str) char *buffer = mem_alloc(SNAPSHOT_LINE_MAX);
	const struct source_original object = {
		.key = key, .size = record->size, .validator = record->validator};
	size_t len = (size_t)MIN(record->size, (uint64_t)SNAPSHOT_HEADER_MAX);

	if (!buffer ||
	    source_stream_open(d->writer.source, &object, rest ? record->size : len, d->cancel, &stream) != 0)
		return err_set(err, -ENOMEM, "out of memory");
	int r = read_bytes(stream, buffer, len, err);
	if (r)
		return r;
	const char *end = memchr(buffer, '\n', len);
	size_t header_len = end ? (size_t)(end + 1 - buffer) : len;
	r = snapshot_header_parse(buffer, header_len, ret, err);
	if (r || !rest)
		return r ? err_wrap(err, r, "%.200s", key) : 0;
	if (record->size > INDEX_BYTES_MAX)
		return err_set(err, -ERR_CORRUPT, "%.200s: an index has at most 4 GiB", key);
	r = index_file_write(rest, buffer + header_len, len - header_len, err);
	for (uint64_t at = len; !r && at < record->size; at += len) {
		len = (size_t)MIN(record->size - at, (uint64_t)SNAPSHOT_LINE_MAX);
		r = read_bytes(stream, buffer, len, err);
		if (!r)
			r = index_file_write(rest, buffer, len, err);
	}
	return r;
}

int destination_read_header(const struct destination *d, const char *directory, const char *attempt,
			    const struct stored_record *record, struct snapshot_header *ret, struct err *err)
{
	char key[SNAPSHOT_KEY_BYTES];
	int r = download(d, record_key(directory, attempt, key), record, ret, NULL, err);

	return !r && attempt && strcmp(attempt, ret->attempt) != 0
		       ? err_set(err, -ERR_CORRUPT, "%.200s is the record of another attempt", key)
		       : r;
}

bool destination_read_attempt_id(const struct destination *d, const char *directory, const char *attempt,
				 char ret[SNAPSHOT_ATTEMPT_BYTES])
{
	char key[SNAPSHOT_KEY_BYTES];
	struct source_object found;

	if (source_head(&d->writer, record_key(directory, attempt, key), &found, NULL) != 0 ||
	    !snapshot_attempt_is_valid(found.tag, strlen(found.tag)) ||
	    (attempt && strcmp(attempt, found.tag) != 0))
		return false;
	memcpy(ret, found.tag, SNAPSHOT_ATTEMPT_BYTES);
	return true;
}

int destination_record_has_key(const struct destination *d, const char *directory, const char *attempt,
			       bool *ret, struct err *err)
{
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct source_description));
	struct source_description *found = memory;
	char key[SNAPSHOT_KEY_BYTES];
	int r = found ? source_describe(&d->writer, record_key(directory, attempt, key), found, err)
		      : -ENOMEM;

	*ret = !r && snapshot_object_has_key(&found->attributes);
	return r;
}

struct tally {
	const struct snapshot_header *header;
	uint64_t entries;
	struct err *err;
	struct path_map directories;
};

static int check_parent(struct tally *t, const struct snapshot_entry *e)
{
	const char *slash = strrchr(e->path, '/');

	if (*e->path && !path_map_find(&t->directories, e->path, slash ? (size_t)(slash - e->path) : 0))
		return err_set(t->err, -ERR_CORRUPT, "its directory does not come before it");
	return !S_ISDIR(e->mode) || path_map_add(&t->directories, e->path, strlen(e->path))
		       ? 0
		       : err_set(t->err, -ENOMEM, "out of memory");
}

static int check_entry(void *tally, const struct snapshot_entry *e, UNUSED uint64_t position)
{
	struct tally *t = tally;
	int r = (t->entries++ == 0) != !*e->path
			? err_set(t->err, -ERR_CORRUPT, "only the first entry is the top directory")
			: snapshot_entry_check(t->header, e, t->err);

	if (!r)
		r = check_parent(t, e);
	return r ? err_wrap(t->err, r, "entry %" PRIu64, t->entries) : 0;
}

int destination_fetch_index(const struct destination *d, const char *directory, int temp_dir_fd,
			    struct snapshot_header *ret_header, struct index_file **ret, struct err *err)
{
	CLEANUP(index_file_free) struct index_file *entries = NULL;
	struct tally tally = {.header = ret_header, .err = err};
	struct snapshot_directory found;
	char key[SNAPSHOT_KEY_BYTES];
	int r = destination_look(d, directory, &found, err);

	if (!r && !found.index.size)
		return err_set(err, -ENOENT,
			       found.attempt_count ? "the snapshot %.*s was not finished"
						   : "there is no snapshot %.*s",
			       (int)strlen(directory) - 1, directory);
	if (r || (r = index_file_new(temp_dir_fd, &entries, err)) != 0 ||
	    (r = download(d, record_key(directory, NULL, key), &found.index, ret_header, entries, err)) != 0)
		return r;
	r = index_file_each(entries, check_entry, &tally, err);
	path_map_done(&tally.directories);
	if (!r && (tally.entries != ret_header->entries || !tally.entries))
		r = err_set(err, -ERR_CORRUPT, "it has %" PRIu64 " of %" PRIu64 " entries", tally.entries,
			    ret_header->entries);
	if (r)
		return err_wrap(err, r, "%.200s", key);
	*ret = TAKE(entries);
	return 0;
}

/* ---- writing ---- */

struct document {
	const char *header;
	const struct index_file *entries; /* may be NULL */
};

static int read_document(void *document, void *buffer, size_t len, uint64_t offset)
{
	const struct document *d = document;
	size_t header_len = strlen(d->header),
	       count = offset < header_len ? MIN(len, header_len - (size_t)offset) : 0;

	if (count)
		memcpy(buffer, d->header + offset, count);
	return count == len ? 0
			    : fd_pread_full(d->entries->fd, (char *)buffer + count, len - count,
					    offset + count - header_len);
}

static int put_document(const struct destination *d, const char *key, const struct snapshot_header *h,
			const struct index_file *entries, struct stored_record *ret, struct err *err)
{
	CLEANUP(free_str) char *header = snapshot_header_format(h);
	const struct source_attributes attributes = {
		.tag = h->attempt, .content_type = "application/x-ndjson", .is_new = true};
	struct source_object stored = {0};

	if (!header)
		return err_set(err, -ENOMEM, "out of memory");
	const struct source_body body = {strlen(header) + (entries ? entries->size : 0), read_document,
					 &(struct document){header, entries}};
	if (body.size > INDEX_BYTES_MAX)
		return err_set(err, -EFBIG,
			       "the index would have over 4 GiB; take snapshots of smaller directories");
	const struct source_condition if_absent = {.kind = SOURCE_IF_ABSENT};
	int r = source_put(&d->writer, key, &body, entries ? &if_absent : NULL, &attributes, &stored, err);
	*ret = (struct stored_record){stored.size, stored.validator};
	return r;
}

int destination_put_attempt(const struct destination *d, const char *directory,
			    const struct snapshot_header *h, struct stored_record *ret, struct err *err)
{
	char key[SNAPSHOT_KEY_BYTES];

	return put_document(d, record_key(directory, h->attempt, key), h, NULL, ret, err);
}

int destination_put_index(const struct destination *d, const char *directory, const struct snapshot_header *h,
			  const struct index_file *entries, struct stored_record *ret, struct err *err)
{
	char key[SNAPSHOT_KEY_BYTES];

	return put_document(d, record_key(directory, NULL, key), h, entries, ret, err);
}

int destination_delete_record(const struct destination *d, const char *directory, const char *attempt,
			      const struct stored_record *record, struct err *err)
{
	char key[SNAPSHOT_KEY_BYTES];

	return source_delete(&d->writer, record_key(directory, attempt, key),
			     attempt || !record->validator.kind
				     ? NULL
				     : &(struct source_condition){SOURCE_IF_MATCH, record->validator},
			     err);
}

/* ---- the records of restores ---- */

static const char *reader_key(const char *directory, const char *id, char ret[SNAPSHOT_KEY_BYTES])
{
	(void)snprintf(ret, SNAPSHOT_KEY_BYTES, "%s" READER_PREFIX "%s" RECORD_SUFFIX, directory, id);
	return ret;
}

int destination_put_reader(const struct destination *d, const char *directory, const char *id,
			   struct err *err)
{
	struct document text = {"{\"format\":\"larder-restore\"}\n", NULL};
	char key[SNAPSHOT_KEY_BYTES];

	return source_put(&d->writer, reader_key(directory, id, key),
			  &(struct source_body){strlen(text.header), read_document, &text}, NULL,
			  &(struct source_attributes){.content_type = "application/json", .is_new = true},
			  &(struct source_object){0}, err);
}

int destination_delete_reader(const struct destination *d, const char *directory, const char *id,
			      struct err *err)
{
	char key[SNAPSHOT_KEY_BYTES];

	int r = source_delete_temporary(&d->writer, reader_key(directory, id, key), NULL, err);

	/* In a versioned bucket, that has uncovered the version before the last renewal. */
	return r || source_head(&d->writer, key, &(struct source_object){0}, NULL) == -ENOENT
		       ? r
		       : source_delete(&d->writer, key, NULL, err);
}
