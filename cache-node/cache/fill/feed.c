#include "cache-node/cache/fill/feed.h"

#include <stdatomic.h>

#include "cache-node/cache/fill/fetch.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

struct lent_segment {
	struct cache_loan loan;
	struct segment *segment; /* a reference, and one of its object */
	struct work_item job;    /* ends the loan */
	bool was_used;
};

void cache_feed_enable(struct cache_object *o, bool is_enabled)
{
	atomic_store(&o->is_fed, is_enabled);
}

void cache_feed_attach(struct cache_object *o, struct cache_borrower *b)
{
	LOCK_GUARD(&o->lock);
	atomic_store(&o->borrower, b);
}

void cache_feed_detach(struct cache_object *o, struct cache_borrower *b)
{
	LOCK_GUARD(&o->lock);
	if (atomic_load(&o->borrower) == b)
		atomic_store(&o->borrower, NULL);
}

const struct cache_borrower *cache_feed_borrower(const struct cache_object *o)
{
	return atomic_load(&o->borrower);
}

/* Pages that the kernel has got would outlast the failure of the file's checksum. */
bool feed_is_running(const struct cache_object *o)
{
	return !o->has_checksum && atomic_load(&o->is_fed) && atomic_load(&o->borrower);
}

static void end_loan(struct work_item *job)
{
	struct lent_segment *l = CONTAINER_OF(job, struct lent_segment, job);
	struct segment *s = l->segment;
	struct cache_object *o = s->object;
	struct cache *c = o->cache;

	if (l->was_used)
		cache_count_direct_read(o, l->loan.offset, l->loan.length);
	(void)pthread_mutex_lock(&o->lock);
	(void)pthread_mutex_lock(&c->scheduler->lock);
	fair_give(&c->scheduler->fair, fair_party(o->dataset, false), s->length);
	/* Its reader is not seen, so it gets as long as for a segment that waits in memory. */
	c->scheduler->consumers_until_ns = clock_mono_ns() + c->scheduler->unread_max_ns;
	(void)pthread_mutex_unlock(&c->scheduler->lock);
	segment_unref(s);
	(void)pthread_mutex_unlock(&o->lock);
	fetch_grant_budget(c);
	(void)cache_put(o);
	(void)mem_free(l);
}

void cache_loan_return(struct cache_loan *loan, bool was_used)
{
	struct lent_segment *l = CONTAINER_OF(loan, struct lent_segment, loan);

	l->was_used = was_used;
	l->job.run = end_loan;
	workqueue_add(scheduler_repliers(l->segment->object->cache->scheduler), &l->job);
}

/* A read that still waits keeps its pages locked, and would hold the borrower up until its other bytes have come. */
static struct cache_loan part_without_waits(const struct segment *s)
{
	uint64_t from = s->offset, to = from + s->length;

	list_for_each (l, &s->object->waits) {
		const struct cache_read *r = LIST_ENTRY(l, struct wait, link)->read;
		if (r->offset >= to || r->offset + r->length <= from)
			continue;
		if (r->offset <= from)
			from = MIN(r->offset + r->length, to);
		else
			to = r->offset;
	}
	return (struct cache_loan){
		.bytes = s->data + (from - s->offset), .offset = from, .length = to - from};
}

bool feed_offer(struct segment *s)
{
	struct cache_object *o = s->object;
	struct scheduler *scheduler = o->cache->scheduler;

	ASSERT_LOCKED(&o->lock);
	if (!feed_is_running(o))
		return false;
	struct cache_borrower *b = atomic_load(&o->borrower);
	struct lent_segment *l =
		mem_dup(&(struct lent_segment){.loan = part_without_waits(s), .segment = s}, sizeof *l);
	if (!l || !l->loan.length || !b->offer(b, &l->loan)) {
		(void)mem_free(l);
		return false;
	}
	/* The loan may be back already, but its end waits for object.lock. */
	s->refs++;
	(void)cache_ref(o);
	LOCK_GUARD(&scheduler->lock);
	fair_take(&scheduler->fair, fair_party(o->dataset, false), s->length);
	return true;
}
