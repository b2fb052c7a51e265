/*
 * Serves a file that is too large for the tiers from its stripes, which are cached and evicted one by one. To the file they are a
 * struct cache_remote, so read-ahead works across their boundaries.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/cache/fill/fetch.h"
#include "cache-node/cache/table/admission.h"
#include "cache-node/cache/table/stripe.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/workload.h"

#define READMIT_BYTES \
	(16 * CACHE_STRIPE_BYTES) /* bypass the cache for each evicted stripe that it takes back */

/* One range on its way from a stripe to a sink. Its steps run on a replier, one at a time. */
struct relay {
	struct work_item work;
	struct cache_object *file;   /* the sink's fetch holds a reference */
	struct cache_object *stripe; /* open; NULL before the first step */
	const struct source_sink *sink;
	void *ctx;
	uint64_t workload; /* that the stripe's fetches are charged to */
	uint64_t at, end;  /* in the file */
	uint8_t *space;    /* of the sink, for the read in progress */
	struct cache_read read;
	int status;
	struct err err;

	pthread_mutex_t lock; /* guards the rest; a leaf, but for the repliers' own */
	bool scheduled;       /* a step is queued or running */
	bool again;           /* something happened since that step began */
	bool reading;         /* the read owns the fields above */
	bool cancelled;
};

/* Under relay.lock. */
static void schedule(struct relay *r)
{
	r->again = true;
	if (!r->scheduled)
		workqueue_add(scheduler_repliers(r->file->cache->scheduler), &r->work);
	r->scheduled = true;
}

static void on_read(struct cache_read *read, int status, const struct iovec *iov, int iov_count,
		    const struct err *err)
{
	struct relay *r = read->ctx;

	if (status) {
		r->status = err_copy(&r->err, status, err);
	} else {
		for (int i = 0; i < iov_count; i++)
			r->space = mempcpy(r->space, iov[i].iov_base, iov[i].iov_len);
		r->at += read->length;
		r->sink->filled(r->ctx, read->length);
	}
	LOCK_GUARD(&r->lock);
	r->reading = false;
	schedule(r);
}

/* Shuffled reads ask for an evicted stripe again at once. Taken back each time, it would displace a full one for a single block. */
static bool is_admitted(struct cache_object *stripe, uint64_t bytes)
{
	struct split_history *h = &stripe->cache->scheduler->splits;
	uint64_t key = index_key(&stripe->id);

	if (atomic_exchange(&h->keys[key % LENGTH(h->keys)], key) != key || atomic_load(&stripe->openers) ||
	    cache_object_state(stripe) != CACHE_ABSENT || admission_is_free(stripe))
		return true;
	if (atomic_fetch_add(&h->bypassed, bytes) < READMIT_BYTES)
		return false;
	atomic_store(&h->bypassed, 0);
	return true;
}

static int open_stripe(struct relay *r)
{
	struct cache_object *f = r->file;
	struct cache_object_spec spec = {.id = f->id,
					 .size = f->size,
					 .key = f->key,
					 .validator = f->validator,
					 .dataset = f->dataset,
					 .timeout_ns = f->timeout_ns};

	memcpy(spec.tiers, f->tiers, sizeof spec.tiers);
	(void)pthread_mutex_lock(&f->lock);
	spec.source = f->source;
	(void)pthread_mutex_unlock(&f->lock);
	spec = stripe_spec(&spec, r->at / CACHE_STRIPE_BYTES);
	int rc = spec.source ? cache_get(f->cache, &spec, &r->stripe) : -EREMOTE;
	if (rc)
		return rc;
	if (!is_admitted(r->stripe, r->end - r->at)) {
		r->stripe = cache_put(r->stripe);
		return -EREMOTE;
	}
	atomic_store(&r->stripe->is_split_stripe, true);
	for (size_t i = 0; i < OWNERS_MAX; i++) {
		uint16_t user = atomic_load(&f->users[i]);
		if (user)
			cache_use(r->stripe, user - 1u);
	}
	if (cache_open_range(r->stripe, r->at - spec.base, r->end - r->at))
		(void)atomic_fetch_add(&f->cache->datasets[f->dataset].local_bytes, r->end - r->at);
	return 0;
}

/* Without space in the sink, it waits for split_resume(). */
static void read_next(struct relay *r)
{
	size_t room = 0;

	r->space = r->sink->space(r->ctx, &room);
	if (!r->space)
		return;
	r->read = (struct cache_read){.offset = r->at - r->stripe->base,
				      .length = (uint32_t)MIN(MIN(room, r->end - r->at), READ_MAX),
				      .stream = (uintptr_t)r,
				      .until = r->end - r->stripe->base,
				      .for_peer = true,
				      .done = on_read,
				      .ctx = r};
	(void)pthread_mutex_lock(&r->lock);
	r->reading = true;
	(void)pthread_mutex_unlock(&r->lock);
	WORKLOAD_SCOPE(r->workload);
	cache_read_start(r->stripe, &r->read);
}

static void finish(struct relay *r)
{
	if (r->stripe)
		cache_close(r->stripe);
	(void)cache_put(r->stripe);
	r->sink->done(r->ctx, r->status, &r->err);
	(void)pthread_mutex_destroy(&r->lock);
	(void)mem_free(r);
}

static void run_step(struct work_item *work)
{
	struct relay *r = CONTAINER_OF(work, struct relay, work);

	(void)pthread_mutex_lock(&r->lock);
	bool reading = r->reading, cancelled = r->cancelled;
	r->again = false;
	(void)pthread_mutex_unlock(&r->lock);
	if (!reading) {
		if (cancelled && r->at < r->end)
			r->status = -ECANCELED;
		else if (!r->stripe)
			r->status = open_stripe(r);
		if (r->status || r->at == r->end) {
			finish(r);
			return;
		}
		read_next(r);
	} else if (cancelled) {
		cache_read_cancel(&r->read);
	}
	LOCK_GUARD(&r->lock);
	r->scheduled = false;
	if (r->again)
		schedule(r);
}

static void split_resume(void *handle)
{
	struct relay *r = handle;

	LOCK_GUARD(&r->lock);
	schedule(r);
}

static void split_cancel(void *handle)
{
	struct relay *r = handle;

	LOCK_GUARD(&r->lock);
	r->cancelled = true;
	schedule(r);
}

static int split_read(const struct cache_route *route, const struct source_read_request *q, void **ret)
{
	bool crosses = q->offset % CACHE_STRIPE_BYTES + q->length > CACHE_STRIPE_BYTES;
	struct relay *r = crosses ? NULL : mem_calloc(1, sizeof *r);

	if (!r)
		return -EREMOTE;
	r->work.run = run_step;
	r->file = route->split;
	r->sink = q->sink;
	r->ctx = q->ctx;
	r->workload = workload_current;
	r->at = q->offset;
	r->end = q->offset + q->length;
	(void)pthread_mutex_init(&r->lock, NULL);
	*ret = r;
	split_resume(r);
	return 0;
}

const struct cache_remote split_ops = {.read = split_read, .cancel = split_cancel, .resume = split_resume};
