#include "cache-node/peer/buffers.h"

#include <sys/mman.h>

#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define TRIM_NS (5 * NS_PER_S)

static void buffer_free(struct peer_buffer *b)
{
	fabric_unregister(&b->region);
	(void)munmap(b->bytes, PEER_BUFFER_BYTES); /* our own mapping: cannot fail */
	(void)mem_free(b);
}

/* Frees all idle buffers, or those that were not needed since the last call. Returns whether some are left. */
static bool trim(struct peer_buffers *pool, bool all)
{
	struct list unused;

	list_init(&unused);
	(void)pthread_mutex_lock(&pool->lock);
	for (size_t count = all ? pool->idle_count : pool->idle_least; count; count--, pool->idle_count--) {
		struct list *oldest = pool->idle.prev;
		list_remove(oldest);
		list_push_back(&unused, oldest);
	}
	pool->idle_least = pool->idle_count;
	bool some_left = pool->idle_count > 0;
	(void)pthread_mutex_unlock(&pool->lock);
	list_for_each_safe (l, next, &unused)
		buffer_free(LIST_ENTRY(l, struct peer_buffer, link));
	return some_left;
}

static void on_trim(struct loop_timer *timer)
{
	struct peer_buffers *pool = CONTAINER_OF(timer, struct peer_buffers, trim);

	if (trim(pool, false))
		loop_timer_set(pool->loop, timer, loop_now_ns(pool->loop) + TRIM_NS);
}

void peer_buffers_init(struct peer_buffers *pool, struct loop *loop, size_t idle_max)
{
	*pool = (struct peer_buffers){.loop = loop, .idle_max = idle_max};
	(void)pthread_mutex_init(&pool->lock, NULL);
	list_init(&pool->idle);
	loop_timer_init(&pool->trim, on_trim);
}

void peer_buffers_done(struct peer_buffers *pool)
{
	(void)trim(pool, true);
	loop_timer_set(pool->loop, &pool->trim, LOOP_NEVER);
	(void)pthread_mutex_destroy(&pool->lock);
}

static struct peer_buffer *take_idle(struct peer_buffers *pool)
{
	LOCK_GUARD(&pool->lock);
	if (list_empty(&pool->idle))
		return NULL;
	struct peer_buffer *b = LIST_ENTRY(pool->idle.next, struct peer_buffer, link);
	list_remove(&b->link);
	pool->idle_count--;
	pool->idle_least = MIN(pool->idle_least, pool->idle_count);
	return b;
}

struct peer_buffer *peer_buffers_take(struct peer_buffers *pool)
{
	struct peer_buffer *b = take_idle(pool);

	if (b)
		return b;
	b = mem_calloc(1, sizeof *b);
	if (!b)
		return NULL;
	b->bytes = mmap(NULL, PEER_BUFFER_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	return b->bytes == MAP_FAILED ? mem_free(b) : b;
}

static bool keep_idle(struct peer_buffers *pool, struct peer_buffer *b)
{
	LOCK_GUARD(&pool->lock);
	if (pool->idle_count >= pool->idle_max)
		return false;
	list_push_front(&pool->idle, &b->link);
	pool->idle_count++;
	return true;
}

void peer_buffers_give(struct peer_buffers *pool, struct peer_buffer *b)
{
	if (!keep_idle(pool, b))
		buffer_free(b);
	else if (pool->trim.at_ns == LOOP_NEVER)
		loop_timer_set(pool->loop, &pool->trim, loop_now_ns(pool->loop) + TRIM_NS);
}

void peer_buffer_retire(struct peer_buffer *b)
{
	fabric_unregister(&b->region);
	(void)madvise(b->bytes, PEER_BUFFER_BYTES, MADV_DONTNEED); /* at worst the pages stay */
	(void)mem_free(b);
}
