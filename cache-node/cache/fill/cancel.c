/*
 * Cancels fetches that nobody wants, and moves those that stall at peers to the source.
 */
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/cache/fill/long_request.h"
#include "cache-node/cache/fill/op.h"
#include "common/base/list.h"
#include "common/base/lock.h"

void transfer_cancel(const struct op *op)
{
	if (op->route.remote)
		op->route.remote->cancel(op->handle);
	else if (op->in_long_request)
		long_request_cancel(op->handle);
	else
		source_op_cancel(op->handle);
}

static void op_cancel(struct op *op)
{
	struct cache *c = op->object->cache;
	(void)pthread_mutex_lock(&c->scheduler->lock);
	if (!op->cancelled && op->handle)
		transfer_cancel(op);
	op->cancelled = true;
	op->abandoned = false;
	(void)pthread_mutex_unlock(&c->scheduler->lock);
}

void fetch_cancel_unwanted(struct cache_object *o)
{
	ASSERT_LOCKED(&o->lock);
	list_for_each (l, &o->ops) {
		struct op *op = LIST_ENTRY(l, struct op, link);
		uint64_t first = op->at / SIDECAR_BLOCK_BYTES;
		uint64_t end = op->span.first + op->span.count;
		if (!waits_lack(o, op->at, op->end) && !plan_wants(o->plan, first, end - first))
			op_cancel(op);
	}
}

void fetch_cancel_unanswered(struct cache_object *o)
{
	ASSERT_LOCKED(&o->lock);
	list_for_each (l, &o->ops) {
		struct op *op = LIST_ENTRY(l, struct op, link);
		(void)pthread_mutex_lock(&o->cache->scheduler->lock);
		bool at_source = op->handle && !op->route.remote;
		(void)pthread_mutex_unlock(&o->cache->scheduler->lock);
		if (at_source && op->at == op->from)
			op_cancel(op);
	}
}

/* A fetch without a byte may be queued for a connection. It then progresses with the older fetches from its source. Under
 * object.lock and scheduler.lock. */
static int64_t op_progress_ns(const struct op *op)
{
	int64_t latest_ns = atomic_load(&op->progress_ns);

	if (op->at > op->from)
		return latest_ns;
	list_for_each (l, &op->object->cache->scheduler->ops) {
		const struct op *older = LIST_ENTRY(l, struct op, all);
		if (older == op)
			break;
		if (older->source == op->source && older->handle && !older->route.remote)
			latest_ns = MAX(latest_ns, atomic_load(&older->progress_ns));
	}
	return latest_ns;
}

int64_t fetch_stalled_since(const struct wait *w, int64_t since_ns, int64_t now_ns, bool leaves_peers)
{
	struct cache_object *o = w->object;
	int64_t earliest_ns = now_ns;

	ASSERT_LOCKED(&o->lock);
	LOCK_GUARD(&o->cache->scheduler->lock);
	list_for_each (l, &o->ops) {
		struct op *op = LIST_ENTRY(l, struct op, link);
		if (op->end <= w->cursor || op->at >= w->read->offset + w->read->length || !op->handle ||
		    op->cancelled || !list_empty(&op->buffer_wait))
			continue;
		bool from_peers = op->route.remote && op->route.remote->is_optional;
		int64_t stalled_ns =
			MAX(since_ns, from_peers ? atomic_load(&op->progress_ns) : op_progress_ns(op));
		if (from_peers && (leaves_peers || now_ns - stalled_ns >= o->timeout_ns)) {
			transfer_cancel(op);
			op->cancelled = op->abandoned = true;
		} else {
			earliest_ns = MIN(earliest_ns, stalled_ns);
		}
	}
	return earliest_ns;
}

void fetch_cancel_all(struct cache_object *o)
{
	ASSERT_LOCKED(&o->lock);
	list_for_each (l, &o->ops)
		op_cancel(LIST_ENTRY(l, struct op, link));
	long_requests_cancel_idle(o);
}
