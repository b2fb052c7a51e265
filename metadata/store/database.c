/*
 * A batch is written as a table file and then ingested. RocksDB's log and memtables stay empty, so a batch of any size takes
 * little memory, and a full disk usually fails it before the database is touched.
 */
#include "metadata/store/database.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <pthread.h>
#include <rocksdb/c.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/bytes.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "metadata/store/key.h"

#define NAME_PREFIX       "store-"
#define NAME_DIGITS       16 /* hexadecimal, after the prefix */
#define BATCH_FILE        "/batch.tmp"
#define RECORD_TAG        'r' /* begins the key of each record */
#define LABEL_KEY         "s" /* sorts after all records */
#define LABEL_VERSION     1u
#define LABEL_HEAD_BYTES  28u
#define BLOCK_CACHE_BYTES (128u << 20) /* for all databases of the process */
#define TABLE_BYTES       (32u << 20)
#define SKIPPED_MAX       1000u /* deleted records that a DB_CACHED seek passes */

struct database {
	atomic_uint refs;
	rocksdb_t *rocks;
	rocksdb_options_t *options;
	int parent_fd;
	atomic_bool is_temporary;
	char name[DATABASE_NAME_BYTES];
	char path[PATH_MAX];
	pthread_mutex_t lock;
	struct err failure; /* guarded by lock */
};

struct db_snapshot {
	atomic_uint refs;
	struct database *db;
	const rocksdb_snapshot_t *rocks;
	struct kv_totals totals;
	bool has_label;
};

/* A key as RocksDB sees it. */
struct tagged {
	size_t len;
	char bytes[1 + DATABASE_BOUND_MAX];
};

static void tag(struct tagged *t, struct slice key)
{
	CHECK(key.len < sizeof t->bytes);
	t->bytes[0] = RECORD_TAG;
	if (key.len)
		memcpy(t->bytes + 1, key.p, key.len);
	t->len = key.len + 1;
}

/* ---- errors ---- */

/* The C API reports a status only as text. */
static int code_of(const char *status)
{
	if (strstr(status, "Result incomplete") == status || strstr(status, "Operation timed out") == status)
		return -EINPROGRESS;
	if (strstr(status, "No space left on device") || strstr(status, "Disk quota exceeded"))
		return -ENOSPC;
	if (strstr(status, "Corruption") == status || strstr(status, "No such file or directory") ||
	    strstr(status, "does not exist"))
		return -ERR_CORRUPT;
	return -EIO;
}

/* Frees @status, which is NULL after success. */
static int take_status(char *status, struct err *err)
{
	int r = status ? err_set(err, code_of(status), "metadata store: %s", status) : 0;

	rocksdb_free(status);
	return r;
}

int db_fail(const struct db_snapshot *s, int code, const char *message)
{
	(void)pthread_mutex_lock(&s->db->lock);
	bool is_first = !s->db->failure.code;
	if (is_first)
		(void)err_set(&s->db->failure, code, "%s", message);
	(void)pthread_mutex_unlock(&s->db->lock);
	if (is_first)
		log_write(LOG_ERROR, "a metadata store has failed", LOG_STR("directory", s->db->path),
			  LOG_STR("error", message), NULL);
	return code;
}

int db_failure(const struct db_snapshot *s, struct err *err)
{
	(void)pthread_mutex_lock(&s->db->lock);
	int r = s->db->failure.code ? err_set(err, s->db->failure.code, "%s", s->db->failure.text) : 0;
	(void)pthread_mutex_unlock(&s->db->lock);
	return r;
}

/* ---- directories ---- */

static DIR *open_directory(int parent_fd, const char *name)
{
	int fd = openat(parent_fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	DIR *d = fd < 0 ? NULL : fdopendir(fd);

	if (!d)
		(void)fd_close(fd);
	return d;
}

void db_remove(int parent_fd, const char *name)
{
	DIR *d = open_directory(parent_fd, name);

	if (!d)
		return;
	for (const struct dirent *e; (e = readdir(d));)
		(void)unlinkat(dirfd(d), e->d_name, 0);
	(void)closedir(d);
	(void)unlinkat(parent_fd, name, AT_REMOVEDIR);
}

/* Whether db_create() could have chosen @name. A restore works in a directory that may also have the user's files. */
static bool is_database_name(const char *name)
{
	const char *digits = text_after(name, NAME_PREFIX);

	return digits && strspn(digits, "0123456789abcdef") == NAME_DIGITS && !digits[NAME_DIGITS];
}

void db_remove_others(int parent_fd, const char *keep)
{
	DIR *d = open_directory(parent_fd, ".");

	if (!d)
		return;
	for (const struct dirent *e; (e = readdir(d));)
		if (is_database_name(e->d_name) && strcmp(e->d_name, keep) != 0)
			db_remove(parent_fd, e->d_name);
	(void)closedir(d);
}

/* ---- opening and closing ---- */

static rocksdb_cache_t *block_cache;

static void create_block_cache(void)
{
	block_cache = rocksdb_cache_create_lru(BLOCK_CACHE_BYTES);
}

/* Indexes and filters are partitioned and live in the block cache, so memory does not grow with the number of records. */
static void set_table_options(rocksdb_options_t *o)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	rocksdb_block_based_table_options_t *t = rocksdb_block_based_options_create();

	(void)pthread_once(&once, create_block_cache);
	rocksdb_block_based_options_set_block_cache(t, block_cache);
	/* Pinned, so that a master with an older RocksDB can still read the tables. */
	rocksdb_block_based_options_set_format_version(t, 5);
	rocksdb_block_based_options_set_block_size(t, 8u << 10);
	rocksdb_block_based_options_set_filter_policy(t, rocksdb_filterpolicy_create_bloom_full(10));
	rocksdb_block_based_options_set_index_type(
		t, rocksdb_block_based_table_index_type_two_level_index_search);
	rocksdb_block_based_options_set_partition_filters(t, 1);
	rocksdb_block_based_options_set_cache_index_and_filter_blocks(t, 1);
	rocksdb_block_based_options_set_pin_top_level_index_and_filter(t, 1);
	rocksdb_options_set_block_based_table_factory(o, t);
	rocksdb_block_based_options_destroy(t);
}

static rocksdb_options_t *make_options(bool create)
{
	rocksdb_options_t *o = rocksdb_options_create();

	set_table_options(o);
	rocksdb_options_set_create_if_missing(o, create);
	rocksdb_options_set_compression(o, rocksdb_lz4_compression);
	rocksdb_options_set_level_compaction_dynamic_level_bytes(o, 1);
	rocksdb_options_set_max_bytes_for_level_base(o, TABLE_BYTES / 2);
	rocksdb_options_set_target_file_size_base(o, TABLE_BYTES);
	rocksdb_options_set_max_compaction_bytes(o, 8 * (uint64_t)TABLE_BYTES);
	rocksdb_options_add_compact_on_deletion_collector_factory(o, 8 * (size_t)SKIPPED_MAX,
								  4 * (size_t)SKIPPED_MAX);
	/* Large bursts of writeback would delay the syncs of the Raft logs. */
	rocksdb_options_set_bytes_per_sync(o, 1u << 20);
	/* RocksDB waits for this much free space before it resumes after a full disk, and preallocates it for its log. */
	rocksdb_options_set_write_buffer_size(o, 1u << 20);
	rocksdb_options_set_manifest_preallocation_size(o, 64u << 10);
	rocksdb_options_set_max_manifest_file_size(o, 4u << 20);
	rocksdb_options_set_max_file_opening_threads(o, 1);
	rocksdb_options_set_avoid_unnecessary_blocking_io(o, 1);
	rocksdb_options_set_info_log_level(o, 2); /* warnings */
	rocksdb_options_set_max_log_file_size(o, 1u << 20);
	rocksdb_options_set_keep_log_file_num(o, 2);
	rocksdb_options_set_stats_dump_period_sec(o, 0);
	rocksdb_options_set_stats_persist_period_sec(o, 0);
	return o;
}

static struct database *database_unref(struct database *db)
{
	if (!db || atomic_fetch_sub(&db->refs, 1) > 1)
		return NULL;
	if (db->rocks)
		rocksdb_close(db->rocks);
	rocksdb_options_destroy(db->options);
	if (db->is_temporary)
		db_remove(db->parent_fd, db->name);
	(void)fd_close(db->parent_fd);
	(void)pthread_mutex_destroy(&db->lock);
	return mem_free(db);
}
DEFINE_CLEANUP(struct database *, database_unref)

static int take_snapshot(struct database *db, struct db_snapshot **ret, struct err *err)
{
	struct db_snapshot *s = mem_calloc(1, sizeof *s);

	if (!s)
		return err_set(err, -ENOMEM, "out of memory");
	atomic_init(&s->refs, 1);
	(void)atomic_fetch_add(&db->refs, 1);
	s->db = db;
	s->rocks = rocksdb_create_snapshot(db->rocks);
	*ret = s;
	return 0;
}

/* RocksDB takes only paths. */
static int find_path(struct database *db)
{
	char link[32];
	size_t room = sizeof db->path - sizeof db->name - sizeof BATCH_FILE;

	(void)snprintf(link, sizeof link, "/proc/self/fd/%d", db->parent_fd);
	ssize_t len = readlink(link, db->path, room);
	if (len < 0 || (size_t)len == room)
		return len < 0 ? -errno : -ENAMETOOLONG;
	(void)snprintf(db->path + len, sizeof db->path - (size_t)len, "/%s", db->name);
	return 0;
}

enum open_mode { OPEN_CREATE, OPEN_READ_WRITE, OPEN_READ_ONLY };

static int open_database(int parent_fd, const char *name, enum open_mode mode, struct db_snapshot **ret,
			 struct err *err)
{
	CLEANUP(database_unref) struct database *db = mem_calloc(1, sizeof *db);
	char *status = NULL;

	if (!db)
		return err_set(err, -ENOMEM, "out of memory");
	atomic_init(&db->refs, 1);
	(void)pthread_mutex_init(&db->lock, NULL);
	(void)snprintf(db->name, sizeof db->name, "%s", name);
	db->options = make_options(mode == OPEN_CREATE);
	db->parent_fd = fcntl(parent_fd, F_DUPFD_CLOEXEC, 0);
	int r = db->parent_fd < 0 ? -errno : find_path(db);
	if (!r && mode == OPEN_CREATE && mkdirat(parent_fd, name, 0700) < 0)
		r = -errno;
	if (r)
		return err_set(err, r, "metadata store %s: %s", name, err_text(r));
	db->is_temporary = mode == OPEN_CREATE;
	db->rocks = mode == OPEN_READ_ONLY ? rocksdb_open_for_read_only(db->options, db->path, 0, &status)
					   : rocksdb_open(db->options, db->path, &status);
	r = take_status(status, err);
	return r ? r : take_snapshot(db, ret, err);
}

int db_create(int parent_fd, struct db_snapshot **ret, struct err *err)
{
	char name[DATABASE_NAME_BYTES];
	uint64_t random;

	if (getrandom(&random, sizeof random, 0) < 0)
		return err_set(err, -errno, "getrandom: %s", err_text(-errno));
	(void)snprintf(name, sizeof name, NAME_PREFIX "%0*" PRIx64, NAME_DIGITS, random);
	return open_database(parent_fd, name, OPEN_CREATE, ret, err);
}

static int decode_label(struct db_snapshot *s, struct slice value, void *ret, size_t len, struct err *err)
{
	const uint8_t *p = value.p;

	if (value.len >= 4 && get_le32(p) != LABEL_VERSION)
		return err_set(err, -ERR_UNSUPPORTED, "metadata store %s requires a newer larder-master",
			       s->db->path);
	if (value.len != LABEL_HEAD_BYTES + len)
		return err_set(err, -ERR_CORRUPT, "metadata store %s has no valid label", s->db->path);
	s->totals = (struct kv_totals){get_le64(p + 4), get_le64(p + 12), get_le64(p + 20)};
	s->has_label = true;
	memcpy(ret, p + LABEL_HEAD_BYTES, len);
	return 0;
}

int db_open(int parent_fd, const char *name, bool read_only, void *ret_label, size_t label_len,
	    struct db_snapshot **ret, struct err *err)
{
	CLEANUP(db_unref) struct db_snapshot *s = NULL;
	char *status = NULL;
	size_t len = 0;
	int r = open_database(parent_fd, name, read_only ? OPEN_READ_ONLY : OPEN_READ_WRITE, &s, err);

	if (r)
		return r;
	CHECK(s);
	rocksdb_readoptions_t *options = rocksdb_readoptions_create();
	char *value = rocksdb_get(s->db->rocks, options, LABEL_KEY, strlen(LABEL_KEY), &len, &status);
	r = take_status(status, err);
	if (!r)
		r = decode_label(s, (struct slice){value, len}, ret_label, label_len, err);
	rocksdb_free(value);
	rocksdb_readoptions_destroy(options);
	if (!r)
		*ret = TAKE(s);
	return r;
}

struct db_snapshot *db_ref(struct db_snapshot *s)
{
	if (s)
		(void)atomic_fetch_add(&s->refs, 1);
	return s;
}

struct db_snapshot *db_unref(struct db_snapshot *s)
{
	if (!s || atomic_fetch_sub(&s->refs, 1) > 1)
		return NULL;
	rocksdb_release_snapshot(s->db->rocks, s->rocks);
	(void)database_unref(s->db);
	return mem_free(s);
}

const char *db_name(const struct db_snapshot *s)
{
	return s->db->name;
}

struct kv_totals db_totals(const struct db_snapshot *s)
{
	return s->totals;
}

bool db_has_label(const struct db_snapshot *s)
{
	return s->has_label;
}

/* ---- reading ---- */

struct db_cursor {
	struct db_snapshot *snapshot;
	enum db_access access;
	rocksdb_readoptions_t *options;
	char *value;                  /* of the last db_get() */
	rocksdb_iterator_t *iterator; /* NULL before the first seek, and after an error */
	struct tagged from, end;      /* of the last seek; the iterator points to .end */
};

struct db_cursor *db_cursor_new(struct db_snapshot *s, enum db_access access)
{
	struct db_cursor *c = mem_calloc(1, sizeof *c);

	if (!c)
		return NULL;
	c->snapshot = db_ref(s);
	c->access = access;
	c->options = rocksdb_readoptions_create();
	rocksdb_readoptions_set_snapshot(c->options, s->rocks);
	rocksdb_readoptions_set_fill_cache(c->options, access != DB_BULK);
	if (access == DB_CACHED) {
		rocksdb_readoptions_set_read_tier(c->options, 1); /* kBlockCacheTier */
		/* RocksDB reads index partitions whatever the tier, but it starts no disk read after the deadline. */
		rocksdb_readoptions_set_deadline(c->options, 1);
		rocksdb_readoptions_set_max_skippable_internal_keys(c->options, SKIPPED_MAX);
	}
	return c;
}

struct db_cursor *db_cursor_free(struct db_cursor *c)
{
	if (!c)
		return NULL;
	if (c->iterator)
		rocksdb_iter_destroy(c->iterator);
	rocksdb_free(c->value);
	rocksdb_readoptions_destroy(c->options);
	(void)db_unref(c->snapshot);
	return mem_free(c);
}

static int read_failed(const struct db_cursor *c, char *status)
{
	struct err err;
	int r = take_status(status, &err);

	if (r == -EINPROGRESS && c->access == DB_CACHED)
		return r;
	return db_fail(c->snapshot, r == -ERR_CORRUPT ? r : -EIO, err.text);
}

int db_get(struct db_cursor *c, struct slice key, struct kv_record *ret)
{
	struct tagged k;
	char *status = NULL;
	size_t len = 0;

	tag(&k, key);
	rocksdb_free(c->value);
	c->value = rocksdb_get(c->snapshot->db->rocks, c->options, k.bytes, k.len, &len, &status);
	if (status)
		return read_failed(c, status);
	if (!c->value)
		return -ENOENT;
	/* Without the disk, RocksDB can report "may exist" as an empty value. */
	if (!len && c->access == DB_CACHED)
		return -EINPROGRESS;
	*ret = (struct kv_record){key, {c->value, len}};
	return 0;
}

static struct slice untagged(const struct tagged *t)
{
	return (struct slice){t->bytes + 1, t->len - 1};
}

static struct slice key_at(const struct db_cursor *c)
{
	size_t len;
	const char *key = rocksdb_iter_key(c->iterator, &len);

	return (struct slice){key + 1, len - 1};
}

/* Moves the iterator to @from if that takes at most one step. Returns whether it is there. */
static bool step_to(struct db_cursor *c, struct slice from, struct slice end)
{
	if (!c->iterator || slice_compare(end, untagged(&c->end)) != 0 ||
	    slice_compare(from, untagged(&c->from)) < 0)
		return false;
	if (!rocksdb_iter_valid(c->iterator) || slice_compare(from, key_at(c)) <= 0)
		return true;
	const struct slice at = key_at(c);
	if (from.len != at.len + 1 || ((const char *)from.p)[at.len] || memcmp(from.p, at.p, at.len) != 0)
		return false;
	tag(&c->from, from);
	rocksdb_iter_next(c->iterator);
	return true;
}

int db_seek(struct db_cursor *c, struct slice from, struct slice end, struct kv_record *ret)
{
	char *status = NULL;

	if (!step_to(c, from, end)) {
		tag(&c->from, from);
		tag(&c->end, end);
		rocksdb_readoptions_set_iterate_upper_bound(c->options, c->end.bytes, c->end.len);
		if (!c->iterator)
			c->iterator = rocksdb_create_iterator(c->snapshot->db->rocks, c->options);
		rocksdb_iter_seek(c->iterator, c->from.bytes, c->from.len);
	}
	if (rocksdb_iter_valid(c->iterator)) {
		ret->key = key_at(c);
		ret->value.p = rocksdb_iter_value(c->iterator, &ret->value.len);
		return ret->key.len <= KV_KEY_MAX
			       ? 0
			       : db_fail(c->snapshot, -ERR_CORRUPT, "metadata store: a key is too long");
	}
	rocksdb_iter_get_error(c->iterator, &status);
	if (!status)
		return -ENOENT;
	rocksdb_iter_destroy(TAKE(c->iterator));
	return read_failed(c, status);
}

/* ---- writing ---- */

struct db_batch {
	struct db_snapshot *snapshot; /* borrowed */
	rocksdb_sstfilewriter_t *writer;
	char path[PATH_MAX + sizeof BATCH_FILE];
};

int db_batch_new(struct db_snapshot *s, struct db_batch **ret, struct err *err)
{
	CLEANUP(db_batch_free) struct db_batch *b = mem_calloc(1, sizeof *b);
	char *status = NULL;
	int r = b ? db_failure(s, err) : err_set(err, -ENOMEM, "out of memory");

	if (r)
		return r;
	b->snapshot = s;
	(void)snprintf(b->path, sizeof b->path, "%s" BATCH_FILE, s->db->path);
	/* After a crash it can be a hard link to a live table, which the writer would truncate. */
	if (unlink(b->path) < 0 && errno != ENOENT)
		return err_set(err, -errno, "%s: %s", b->path, err_text(-errno));
	rocksdb_envoptions_t *env = rocksdb_envoptions_create();
	b->writer = rocksdb_sstfilewriter_create(env, s->db->options);
	rocksdb_envoptions_destroy(env);
	rocksdb_sstfilewriter_open(b->writer, b->path, &status);
	r = take_status(status, err);
	if (!r)
		*ret = TAKE(b);
	return r;
}

struct db_batch *db_batch_free(struct db_batch *b)
{
	if (b && b->writer) {
		rocksdb_sstfilewriter_destroy(b->writer);
		(void)unlink(b->path);
	}
	return mem_free(b);
}

int db_batch_add(struct db_batch *b, struct slice key, const struct slice *value, struct err *err)
{
	struct tagged k;
	char *status = NULL;

	tag(&k, key);
	if (value)
		rocksdb_sstfilewriter_put(b->writer, k.bytes, k.len, value->len ? value->p : "", value->len,
					  &status);
	else
		rocksdb_sstfilewriter_delete(b->writer, k.bytes, k.len, &status);
	return take_status(status, err);
}

static int add_label(struct db_batch *b, struct kv_totals totals, struct slice label, struct err *err)
{
	CLEANUP(mem_free) void *value = mem_alloc(LABEL_HEAD_BYTES + label.len);
	uint8_t *p = value;
	char *status = NULL;

	if (!value)
		return err_set(err, -ENOMEM, "out of memory");
	put_le32(p, LABEL_VERSION);
	put_le64(p + 4, totals.count);
	put_le64(p + 12, totals.bytes);
	put_le64(p + 20, totals.checksum);
	memcpy(p + LABEL_HEAD_BYTES, label.p, label.len);
	rocksdb_sstfilewriter_put(b->writer, LABEL_KEY, strlen(LABEL_KEY), value,
				  LABEL_HEAD_BYTES + label.len, &status);
	return take_status(status, err);
}

static int ingest(const struct db_batch *b, struct db_snapshot **ret, struct err *err)
{
	rocksdb_ingestexternalfileoptions_t *options = rocksdb_ingestexternalfileoptions_create();
	const char *path = b->path;
	char *status = NULL;

	rocksdb_ingestexternalfileoptions_set_move_files(options, 1);
	rocksdb_ingest_external_file(b->snapshot->db->rocks, &path, 1, options, &status);
	rocksdb_ingestexternalfileoptions_destroy(options);
	int r = take_status(status, err);
	if (!r)
		r = take_snapshot(b->snapshot->db, ret, err);
	/* The batch may be in the database, and the next one would not undo it. */
	return r ? db_fail(b->snapshot, r, err_words(err, r)) : 0;
}

int db_batch_commit(struct db_batch *b, struct kv_totals totals, struct slice label, struct db_snapshot **ret,
		    struct err *err)
{
	char *status = NULL;
	int r = label.len ? add_label(b, totals, label, err) : 0;

	if (r)
		return r;
	rocksdb_sstfilewriter_finish(b->writer, &status);
	r = take_status(status, err);
	if (!r)
		r = ingest(b, ret, err);
	if (r)
		return r;
	(*ret)->totals = totals;
	(*ret)->has_label = label.len != 0;
	if (label.len)
		b->snapshot->db->is_temporary = false;
	return 0;
}
