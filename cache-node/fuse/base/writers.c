#include "cache-node/fuse/base/writers.h"

static bool has_written(const struct rw_writers *w, struct rw_caller caller)
{
	for (unsigned i = 0; i < w->count && i < RW_WRITERS_MAX; i++)
		if ((caller.owner && w->callers[i].owner == caller.owner) ||
		    (caller.process && w->callers[i].process == caller.process))
			return true;
	return caller.thread && w->known_threads[caller.thread % RW_KNOWN_THREADS] == caller.thread;
}

static bool all_have_owners(const struct rw_writers *w)
{
	for (unsigned i = 0; i < w->count && i < RW_WRITERS_MAX; i++)
		if (!w->callers[i].owner)
			return false;
	return true;
}

bool rw_writers_need_process(const struct rw_writers *w, struct rw_caller caller)
{
	return w->complete && !caller.owner && !has_written(w, caller);
}

void rw_writers_add(struct rw_writers *w, struct rw_caller caller)
{
	if (!has_written(w, caller)) {
		if (w->count < RW_WRITERS_MAX && (caller.owner || caller.process))
			w->callers[w->count++] = caller;
		else
			w->complete = false;
	}
	if (caller.process)
		w->known_threads[caller.thread % RW_KNOWN_THREADS] = caller.thread;
}

bool rw_writers_are_others(const struct rw_writers *w)
{
	for (unsigned i = 0; i < w->count && i < RW_WRITERS_MAX; i++)
		if (w->callers[i].thread == w->opener)
			return false;
	return w->count != 0;
}

enum rw_closer rw_writers_classify(const struct rw_writers *w, struct rw_caller closer,
				   uint32_t (*process_of)(void *ctx, uint32_t thread), void *ctx)
{
	if (!w->complete || has_written(w, closer))
		return RW_CLOSER_WRITER;
	if (w->count && all_have_owners(w))
		return RW_CLOSER_HEIR;
	if (!w->count && w->opener == closer.thread)
		return RW_CLOSER_OPENER;
	closer.process = process_of(ctx, closer.thread);
	if (w->count)
		return !closer.process || has_written(w, closer) ? RW_CLOSER_WRITER : RW_CLOSER_HEIR;
	uint32_t opener = closer.process ? process_of(ctx, w->opener) : 0;
	return opener && opener != closer.process ? RW_CLOSER_HEIR : RW_CLOSER_OPENER;
}
