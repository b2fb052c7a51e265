/*
 * Readers by O_DIRECT that were killed. The kernel sends their reads as background requests, so that they run side by side, waits
 * for them where no signal reaches, and sends no INTERRUPT. So we look for ourselves, while such reads wait
 * (docs/design/fuse.md).
 */
#include <errno.h>

#include "cache-node/fuse/readonly/internal.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

#define LOOK_NS (250 * NS_PER_MS)

struct killed_readers {
	_Atomic int64_t look_ns; /* when killed_look() is due (CLOCK_MONOTONIC); 0: it is not */
};

int killed_new(struct session *s)
{
	s->killed = mem_calloc(1, sizeof *s->killed);
	if (!s->killed)
		return -ENOMEM;
	return 0;
}

static void look_soon(struct session *s)
{
	int64_t none = 0, at = clock_mono_ns() + LOOK_NS;

	if (atomic_compare_exchange_strong(&s->killed->look_ns, &none, at))
		notify_at(s, at);
}

void killed_watch(struct read_op *op, pid_t thread)
{
	if (thread <= 0)
		return;
	atomic_store(&op->direct_reader, thread);
	look_soon(op->session);
}

/* The last answer of the mounter in one round. */
struct last_reader {
	pid_t thread;
	int result;
	struct mounter_thread state;
};

/* One reader often has many reads waiting. A mounter that hangs is asked only once in a round. */
static bool has_fatal_signal(struct session *s, pid_t thread, struct last_reader *last)
{
	if (s->mounter && thread != last->thread && last->result != -ETIMEDOUT)
		last->result = mounter_thread(s->mounter, s->shm.h->session, (uint32_t)thread, &last->state);
	last->thread = thread;
	return last->state.has_fatal_signal;
}

int64_t killed_look(struct session *s)
{
	int64_t at = atomic_load(&s->killed->look_ns);
	struct last_reader last = {0};
	struct read_op *op;

	if (!at || clock_mono_ns() < at)
		return at;
	atomic_store(&s->killed->look_ns, 0);
	for (uint32_t i = 0; (op = slots_read_op_at(s, i)); i++) {
		if (!read_op_ref(op))
			continue;
		pid_t thread = atomic_load(&op->direct_reader);
		if (thread)
			look_soon(s); /* also after a cancel, which misses a read that is between two waits */
		if (thread && has_fatal_signal(s, thread, &last))
			notify_cancel(s, op);
		read_op_unref(op);
	}
	return 0;
}
