#include "cache-node/cache/fill/long_request.h"

#include <errno.h>

#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/source/long_requests.h"

#define REQUEST_BYTES     (UINT64_C(128) << 20) /* the default block size of HDFS */
#define FIRST_FETCH_BYTES (UINT64_C(4) << 20)   /* a shorter fetch is no sign of a long scan */

struct long_request {
	struct cache_object *object; /* counted */
	struct source *source;
	const struct source_sink *sink; /* of the fetches */
	uint64_t end;
	int64_t retry_until_ns;

	/* Used by the source's callbacks alone. */
	struct op *current; /* the first of `ops`; NULL: not looked up yet */
	uint64_t at;

	/* Guarded by scheduler.lock. */
	struct list link; /* scheduler.long_requests */
	struct list ops;  /* adjacent, in the order of the file */
	struct source_op *handle;
	uint64_t claimed;      /* where the last fetch ends */
	int64_t idle_until_ns; /* its deadline while `ops` is empty */
	bool is_closed;        /* cancelled or ended: no fetch joins it */
};

static struct scheduler *scheduler_of(const struct long_request *r)
{
	return r->object->cache->scheduler;
}

struct source_op *long_request_handle(const struct long_request *r)
{
	return r->handle;
}

void long_request_cancel(struct long_request *r)
{
	if (r->is_closed)
		return;
	r->is_closed = true;
	list_for_each (l, &r->ops)
		LIST_ENTRY(l, struct op, joined)->cancelled = true;
	source_op_cancel(r->handle);
}

static struct op *first_op(struct long_request *r)
{
	LOCK_GUARD(&scheduler_of(r)->lock);
	return list_empty(&r->ops) ? NULL : LIST_ENTRY(r->ops.next, struct op, joined);
}

static void finish_op(struct long_request *r, struct op *op, int status, const struct err *err)
{
	struct scheduler *s = scheduler_of(r);

	(void)pthread_mutex_lock(&s->lock);
	list_remove(&op->joined);
	int64_t until_ns = r->idle_until_ns = clock_mono_ns() + s->unread_max_ns;
	(void)pthread_mutex_unlock(&s->lock);
	timer_at(r->object->cache, until_ns);
	r->sink->done(op, status, err);
}

/* Read-ahead may lack a buffer for long. A reader that waits for a later fetch would get one, and must not queue behind it. */
static void cancel_if_blocking(struct long_request *r)
{
	struct cache_object *o = r->object;

	LOCK_GUARD(&o->lock);
	(void)pthread_mutex_lock(&scheduler_of(r)->lock);
	if (!waits_lack(o, r->at, r->current->end) && waits_lack(o, r->at, r->claimed))
		long_request_cancel(r);
	(void)pthread_mutex_unlock(&scheduler_of(r)->lock);
}

static uint8_t *on_space(void *ctx, size_t *ret_len)
{
	struct long_request *r = ctx;

	if (!r->current)
		r->current = first_op(r);
	if (!r->current)
		return NULL;
	uint8_t *space = r->sink->space(r->current, ret_len);
	if (!space)
		cancel_if_blocking(r);
	return space;
}

static void on_filled(void *ctx, size_t len)
{
	struct long_request *r = ctx;

	r->sink->filled(r->current, len);
	r->at += len;
	if (r->at == r->current->end && r->at < r->end)
		finish_op(r, TAKE(r->current), 0, NULL);
}

static void on_done(void *ctx, int status, const struct err *err)
{
	CLEANUP(mem_free) void *memory = ctx;
	struct long_request *r = memory;
	struct scheduler *s = scheduler_of(r);

	(void)pthread_mutex_lock(&s->lock);
	r->is_closed = true;
	(void)pthread_mutex_unlock(&s->lock);
	for (struct op *op; (op = first_op(r));)
		finish_op(r, op, status, err);
	(void)cache_put(r->object);
	LOCK_GUARD(&s->lock);
	list_remove(&r->link);
	(void)pthread_cond_broadcast(&s->fetch_idle);
}

uint32_t long_requests_count(const struct cache *c, const struct source *source)
{
	uint32_t count = 0;

	list_for_each (l, &c->scheduler->long_requests)
		count += !source || LIST_ENTRY(l, struct long_request, link)->source == source;
	return count;
}

/* The request that @op continues, or NULL. Under scheduler.lock. */
static struct long_request *find_continued(const struct op *op)
{
	list_for_each (l, &op->object->cache->scheduler->long_requests) {
		struct long_request *r = LIST_ENTRY(l, struct long_request, link);
		if (!r->is_closed && r->object == op->object && r->source == op->source &&
		    r->claimed == op->from && op->end <= r->end)
			return r;
	}
	return NULL;
}

/* NULL if @op does not justify one. Under scheduler.lock, which holds back the callbacks. */
static struct long_request *start(const struct op *op, struct source_read_request read)
{
	static const struct source_sink sink = {.space = on_space, .filled = on_filled, .done = on_done};
	struct cache_object *o = op->object;
	uint64_t end = MIN((op->from / REQUEST_BYTES + 1) * REQUEST_BYTES, o->size);

	if (op->span.kind == PLAN_READ || read.length < FIRST_FETCH_BYTES || op->end >= end ||
	    o->long_request_expired ||
	    long_requests_count(o->cache, op->source) >= source_long_requests(op->source))
		return NULL;
	struct long_request *r = mem_alloc(sizeof *r);
	if (!r)
		return NULL;
	*r = (struct long_request){.object = o,
				   .source = op->source,
				   .sink = read.sink,
				   .end = end,
				   .retry_until_ns = read.retry_until_ns,
				   .at = op->from};
	list_init(&r->ops);
	read.length = end - op->from;
	read.sink = &sink;
	read.ctx = r;
	if (source_read(op->source, &read, &r->handle) != 0)
		return mem_free(r);
	(void)cache_ref(o);
	list_push_back(&o->cache->scheduler->long_requests, &r->link);
	return r;
}

struct long_request *long_request_read(struct op *op, const struct source_read_request *read)
{
	if (!source_long_requests(op->source))
		return NULL;
	LOCK_GUARD(&op->object->cache->scheduler->lock);
	struct long_request *r = find_continued(op);
	if (!r)
		r = start(op, *read);
	if (!r)
		return NULL;
	list_push_back(&r->ops, &op->joined);
	r->claimed = op->end;
	op->in_long_request = true;
	op->retry_until_ns = r->retry_until_ns;
	if (!read->behind)
		source_op_hurry(r->handle);
	source_op_resume(r->handle);
	return r;
}

void long_requests_cancel_idle(const struct cache_object *o)
{
	LOCK_GUARD(&o->cache->scheduler->lock);
	list_for_each (l, &o->cache->scheduler->long_requests) {
		struct long_request *r = LIST_ENTRY(l, struct long_request, link);
		if (!r->is_closed && r->object == o && list_empty(&r->ops))
			long_request_cancel(r);
	}
}

int64_t long_requests_expire(struct cache *c, int64_t now_ns)
{
	int64_t next_ns = INT64_MAX;

	LOCK_GUARD(&c->scheduler->lock);
	list_for_each (l, &c->scheduler->long_requests) {
		struct long_request *r = LIST_ENTRY(l, struct long_request, link);
		if (r->is_closed || !list_empty(&r->ops))
			continue;
		if (now_ns < r->idle_until_ns) {
			next_ns = MIN(next_ns, r->idle_until_ns);
			continue;
		}
		r->object->long_request_expired =
			true; /* each further one would waste what the sockets hold */
		long_request_cancel(r);
	}
	return next_ns;
}
