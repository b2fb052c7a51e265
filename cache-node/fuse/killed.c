/*
 * Readers by O_DIRECT that were killed. The kernel sends their reads as background requests, so that they run side by side, waits
 * for them where no signal reaches, and sends no INTERRUPT. So we look for ourselves, while such reads wait
 * (docs/design/fuse.md).
 */
#include "cache-node/fuse/session_impl.h"
#include "cache-node/fuse/signals.h"
#include "common/base/clock.h"

#define LOOK_NS (250 * NS_PER_MS)

static void look_soon(struct session *s)
{
	int64_t none = 0, at = clock_mono_ns() + LOOK_NS;

	if (atomic_compare_exchange_strong(&s->killed_look_ns, &none, at))
		notify_at(s, at);
}

void killed_watch(struct read_op *op, pid_t thread)
{
	if (thread <= 0)
		return;
	atomic_store(&op->direct_reader, thread);
	look_soon(op->session);
}

int64_t killed_look(struct session *s)
{
	int64_t at = atomic_load(&s->killed_look_ns);

	if (!at || clock_mono_ns() < at)
		return at;
	atomic_store(&s->killed_look_ns, 0);
	for (uint32_t i = 0; i < MIN(atomic_load(&s->shm.h->parked_high), SHM_PARKED); i++) {
		struct read_op *op = &s->read_ops[i];
		if (!read_op_ref(op))
			continue;
		pid_t thread = atomic_load(&op->direct_reader);
		if (thread)
			look_soon(s); /* also after a cancel, which misses a read that is between two waits */
		if (thread && signal_is_fatal(thread))
			notify_cancel(s, op);
		read_op_unref(op);
	}
	return 0;
}
