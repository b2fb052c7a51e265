#include "cache-node/cache/fill/turns.h"

#include <stdatomic.h>

static constexpr uint64_t TURN_BLOCKS = (UINT64_C(32) << 20) / SIDECAR_BLOCK_BYTES;

static void take_turn(struct work_item *job)
{
	struct turns *t = CONTAINER_OF(job, struct turn_taker, job)->turns;
	uint64_t first = atomic_fetch_add(&t->next, TURN_BLOCKS);

	if (first < t->blocks && !t->run(t, first, MIN(first + TURN_BLOCKS, t->blocks)))
		atomic_store(&t->next, t->blocks);
	if (atomic_load(&t->next) < t->blocks)
		workqueue_add(t->queue, job);
	else if (atomic_fetch_sub(&t->running, 1) == 1)
		t->done(t);
}

void turns_start(struct turns *t, struct cache *c, const struct body *b)
{
	struct workqueue *queue = &disk_of(c, (size_t)(b->tier - c->storage.tiers))->sealers;
	unsigned count =
		t->is_ordered ? 1 : (unsigned)MIN(t->blocks / TURN_BLOCKS + 1, (uint64_t)queue->thread_count);

	t->queue = queue;
	atomic_store(&t->running, count);
	for (unsigned i = 0; i < count; i++) {
		t->takers[i] = (struct turn_taker){.job.run = take_turn, .turns = t};
		workqueue_add(queue, &t->takers[i].job);
	}
}
