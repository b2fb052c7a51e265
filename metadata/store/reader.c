#include "metadata/store/reader.h"

#include <errno.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/hash_table.h"
#include "common/base/mem.h"
#include "metadata/store/key.h"

#define CACHE_BYTES_MAX (1u << 20)
#define CURSOR_NS       (10 * NS_PER_S) /* a cursor keeps compacted tables on the disk, so it is renewed */

/* A seek, or a get of .from if .end is empty. */
struct query {
	struct slice from, end;
};

struct result {
	struct hash_link link;
	struct query query;
	struct kv_record record; /* an empty key: none was found */
	size_t size;
	bool slow;
	uint8_t bytes[]; /* of the four slices */
};

/* The read that the thread does. Its fields belong to the thread while .state is JOB_ASKED. */
struct job {
	enum { JOB_IDLE, JOB_ASKED, JOB_DONE } state; /* guarded by the lock */
	struct db_snapshot *snapshot;                 /* owned */
	struct bound from, end;
	struct result *result; /* owned */
	int status;
};

struct db_reader {
	struct db_snapshot *snapshot; /* borrowed */
	struct db_cursor *cursor;     /* DB_CACHED; NULL until it is needed */
	int64_t cursor_ns;            /* when it was made */
	int64_t budget_ns;
	struct hash_table results; /* owned */
	size_t cache_bytes;

	pthread_t thread;
	bool has_thread;
	pthread_mutex_t lock;
	pthread_cond_t changed;
	bool stop; /* guarded by the lock */
	struct job job;
};

/* ---- results ---- */

static struct slice append(uint8_t **at, struct slice s)
{
	const struct slice copy = {*at, s.len};

	if (s.len)
		memcpy(*at, s.p, s.len);
	*at += s.len;
	return copy;
}

/* 0 with *ret owned by the caller, also where there is no record; or an error. */
static int run_query(struct db_cursor *c, struct query q, struct result **ret)
{
	struct kv_record found = {0};
	int r = q.end.len ? db_seek(c, q.from, q.end, &found) : db_get(c, q.from, &found);

	if (r && r != -ENOENT)
		return r;
	size_t size = sizeof **ret + q.from.len + q.end.len + found.key.len + found.value.len;
	struct result *result = mem_alloc(size);
	if (!result)
		return -ENOMEM;
	uint8_t *at = result->bytes;
	result->size = size;
	result->slow = false;
	result->query.from = append(&at, q.from);
	result->query.end = append(&at, q.end);
	result->record.key = append(&at, found.key);
	result->record.value = append(&at, found.value);
	*ret = result;
	return 0;
}

static int run_blocking(struct db_snapshot *s, struct query q, struct result **ret)
{
	CLEANUP(db_cursor_free) struct db_cursor *c = db_cursor_new(s, DB_BLOCKING);
	int r = c ? run_query(c, q, ret) : -ENOMEM;

	if (!r)
		(*ret)->slow = true;
	return r;
}

static uint32_t hash_of(struct query q)
{
	return crc32c((uint32_t)q.end.len, q.from.p, q.from.len);
}

static struct result *find(struct db_reader *r, struct query q)
{
	hash_table_for_each_with (struct result, at, link, &r->results, hash_of(q))
		if (slice_compare(at->query.from, q.from) == 0 && slice_compare(at->query.end, q.end) == 0)
			return at;
	return NULL;
}

/* Takes @result. */
static void remember(struct db_reader *r, struct result *result)
{
	hash_table_add(&r->results, &result->link, hash_of(result->query));
	r->cache_bytes += result->size;
}

static void forget_all(struct db_reader *r)
{
	hash_table_for_each (struct result, gone, link, &r->results)
		(void)mem_free(gone);
	hash_table_done(&r->results);
	r->cache_bytes = 0;
}

/* ---- the thread ---- */

static void *reader_main(void *arg)
{
	struct db_reader *r = arg;
	struct job *j = &r->job;

	(void)pthread_mutex_lock(&r->lock);
	while (!r->stop) {
		if (j->state != JOB_ASKED) {
			(void)pthread_cond_wait(&r->changed, &r->lock);
			continue;
		}
		(void)pthread_mutex_unlock(&r->lock);
		j->status = run_blocking(
			j->snapshot, (struct query){bound_slice(&j->from), bound_slice(&j->end)}, &j->result);
		(void)pthread_mutex_lock(&r->lock);
		j->state = JOB_DONE;
		(void)pthread_cond_broadcast(&r->changed);
	}
	(void)pthread_mutex_unlock(&r->lock);
	return NULL;
}

/* Waits within the budget until the thread is idle, and caches what it has read. 0, -EINPROGRESS, or the error of that read. */
static int collect(struct db_reader *r)
{
	struct job *j = &r->job;
	int64_t now = clock_mono_ns(), deadline = now + r->budget_ns;

	(void)pthread_mutex_lock(&r->lock);
	for (; j->state == JOB_ASKED && now < deadline; now = clock_mono_ns())
		clock_cond_wait_until(&r->changed, &r->lock, deadline);
	bool busy = j->state == JOB_ASKED, done = j->state == JOB_DONE;
	if (done)
		j->state = JOB_IDLE;
	(void)pthread_mutex_unlock(&r->lock);
	r->budget_ns = MAX(deadline - now, 0);
	if (!done)
		return busy ? -EINPROGRESS : 0;
	if (j->result && j->snapshot == r->snapshot)
		remember(r, TAKE(j->result));
	j->result = mem_free(j->result);
	j->snapshot = db_unref(j->snapshot);
	return j->status;
}

/* Has the thread put the result of @q into the cache. */
static int read_on_thread(struct db_reader *r, struct query q)
{
	int rc = collect(r);

	if (rc || find(r, q))
		return rc;
	if (!r->has_thread && pthread_create(&r->thread, NULL, reader_main, r) != 0)
		return -ENOMEM;
	r->has_thread = true;
	r->job.snapshot = db_ref(r->snapshot);
	bound_set(&r->job.from, q.from, false);
	bound_set(&r->job.end, q.end, false);
	(void)pthread_mutex_lock(&r->lock);
	r->job.state = JOB_ASKED;
	(void)pthread_cond_broadcast(&r->changed);
	(void)pthread_mutex_unlock(&r->lock);
	return collect(r);
}

static int fetch(struct db_reader *r, struct query q)
{
	struct result *result = NULL;

	if (!r->cursor) {
		r->cursor = db_cursor_new(r->snapshot, DB_CACHED);
		r->cursor_ns = clock_mono_ns();
	}
	int rc = r->cursor ? run_query(r->cursor, q, &result) : -ENOMEM;
	if (rc == -EINPROGRESS && r->budget_ns != INT64_MAX)
		return read_on_thread(r, q);
	if (rc == -EINPROGRESS)
		rc = run_blocking(r->snapshot, q, &result);
	if (!rc)
		remember(r, result);
	return rc;
}

static int answer(struct db_reader *r, struct query q, struct kv_record *ret, bool *ret_slow)
{
	const struct result *result = find(r, q);

	if (!result) {
		int rc = fetch(r, q);
		if (rc)
			return rc;
		result = find(r, q);
		CHECK(result);
	}
	*ret = result->record;
	*ret_slow |= result->slow;
	return result->record.key.len ? 0 : -ENOENT;
}

/* ---- interface ---- */

struct db_reader *db_reader_new(void)
{
	struct db_reader *r = mem_calloc(1, sizeof *r);

	if (!r)
		return NULL;
	r->budget_ns = INT64_MAX;
	(void)pthread_mutex_init(&r->lock, NULL);
	clock_cond_init(&r->changed);
	return r;
}

struct db_reader *db_reader_free(struct db_reader *r)
{
	if (!r)
		return NULL;
	(void)pthread_mutex_lock(&r->lock);
	r->stop = true;
	(void)pthread_cond_broadcast(&r->changed);
	(void)pthread_mutex_unlock(&r->lock);
	if (r->has_thread)
		(void)pthread_join(r->thread, NULL);
	(void)mem_free(r->job.result);
	(void)db_unref(r->job.snapshot);
	db_reader_set_snapshot(r, NULL);
	(void)pthread_cond_destroy(&r->changed);
	(void)pthread_mutex_destroy(&r->lock);
	return mem_free(r);
}

void db_reader_set_snapshot(struct db_reader *r, struct db_snapshot *s)
{
	forget_all(r);
	r->cursor = db_cursor_free(r->cursor);
	r->snapshot = s;
}

void db_reader_set_budget(struct db_reader *r, int64_t ns)
{
	r->budget_ns = ns;
	if (r->cursor && clock_mono_ns() - r->cursor_ns > CURSOR_NS)
		r->cursor = db_cursor_free(r->cursor);
}

void db_reader_release(struct db_reader *r)
{
	/* A caller that is waiting for the thread will repeat its reads, and has to get further than before. */
	if (r->cache_bytes > (r->job.snapshot ? 32 : 1) * (size_t)CACHE_BYTES_MAX)
		forget_all(r);
}

int db_reader_get(struct db_reader *r, struct slice key, struct kv_record *ret)
{
	bool slow = false;

	return answer(r, (struct query){.from = key}, ret, &slow);
}

int db_reader_seek(struct db_reader *r, struct slice from, struct slice end, struct kv_record *ret,
		   bool *ret_slow)
{
	return slice_compare(from, end) < 0 ? answer(r, (struct query){from, end}, ret, ret_slow) : -ENOENT;
}
