/*
 * test_many_fibers - the scheduler of test_fibers.h for a thousand nodes. A switch takes logarithmic time, and the slots of
 * detached fibers are used again. Fibers that are due at the same time run in a fixed order.
 */
#ifndef CACHE_NODE_WRITE_TEST_MANY_FIBERS_H
#define CACHE_NODE_WRITE_TEST_MANY_FIBERS_H

#ifndef CACHE_NODE_WRITE_TEST_FIBERS_H
#include "cache-node/write/test_fibers.h"
#else

#define WAIT_BUCKETS 16384u
#define SWITCH_NS    10

/* fibers.live is a heap of all but the running fiber, by fiber.wake_ns. */
static struct {
	struct list waiting[WAIT_BUCKETS]; /* by fiber.waits_for */
	struct fiber *free[FIBERS_MAX];
	size_t free_count;
} many;

static void heap_put(struct fiber *f, size_t place)
{
	fibers.live[f->heap_place = place] = f;
}

static void heap_raise(struct fiber *f, size_t place)
{
	for (; place && fibers.live[(place - 1) / 2]->wake_ns > f->wake_ns; place = (place - 1) / 2)
		heap_put(fibers.live[(place - 1) / 2], place);
	heap_put(f, place);
}

static struct fiber *heap_pop(void)
{
	CHECK(fibers.live_count);
	struct fiber *first = fibers.live[0], *last = fibers.live[--fibers.live_count];
	size_t place = 0;

	for (size_t child; (child = 2 * place + 1) < fibers.live_count; place = child) {
		child += child + 1 < fibers.live_count &&
			 fibers.live[child + 1]->wake_ns < fibers.live[child]->wake_ns;
		heap_put(fibers.live[child], place);
	}
	if (fibers.live_count)
		heap_raise(last, place);
	return first;
}

static struct list *waiting_for(const void *object)
{
	struct list *bucket =
		&many.waiting[((uintptr_t)object * UINT64_C(0x9e3779b97f4a7c15) >> 32) % WAIT_BUCKETS];

	if (!bucket->next)
		list_init(bucket);
	return bucket;
}

static struct fiber *fiber_new_slot(void)
{
	CHECK(many.free_count || fibers.used < FIBERS_MAX);
	return many.free_count ? many.free[--many.free_count] : &fibers.all[fibers.used++];
}

static void fiber_add(struct fiber *f)
{
	f->wake_ns = MAX(f->wake_ns, fibers.now_ns);
	list_init(&f->link);
	if (f->waits_for)
		list_push_back(waiting_for(f->waits_for), &f->link);
	heap_raise(f, fibers.live_count++);
}

static void fibers_wake(const void *object)
{
	list_for_each (l, waiting_for(object)) {
		struct fiber *f = LIST_ENTRY(l, struct fiber, link);

		if (f->waits_for == object && f->wake_ns > fibers.now_ns) {
			f->wake_ns = fibers.now_ns;
			heap_raise(f, f->heap_place);
		}
	}
}

static struct fiber *fiber_pick(void)
{
	if (fibers.current->alive)
		fiber_add(fibers.current);
	else if (fibers.current->is_detached)
		many.free[many.free_count++] = fibers.current;
	for (;;) {
		struct fiber *f = heap_pop();

		list_remove(&f->link);
		if (f->alive && fiber_due_ns(f) > f->wake_ns) { /* its group is frozen */
			f->wake_ns = fiber_due_ns(f);
			fiber_add(f);
		} else if (f->alive) {
			CHECK(f->wake_ns != INT64_MAX); /* a deadlock */
			fibers.now_ns = MAX(fibers.now_ns + SWITCH_NS, f->wake_ns);
			return f;
		}
	}
}

#endif
#endif
