#include "cache-node/fuse/writable/writers.h"

#include <stdio.h>
#include <unistd.h>

static bool is_thread_of(uint32_t process, uint32_t thread)
{
	char path[48];

	(void)snprintf(path, sizeof path, "/proc/%u/task/%u", process, thread);
	return access(path, F_OK) == 0;
}

/* False also if a thread has ended or is hidden. */
static bool are_in_different_processes(uint32_t a, uint32_t b)
{
	return a && b && a != b && !is_thread_of(a, b) && is_thread_of(a, a) && is_thread_of(b, b);
}

void rw_writers_add(struct rw_writers *w, struct rw_caller caller)
{
	for (unsigned i = 0; i < w->count; i++)
		if (w->callers[i].owner == caller.owner &&
		    (caller.owner || w->callers[i].thread == caller.thread))
			return;
	if (w->count < RW_WRITERS_MAX)
		w->callers[w->count++] = caller;
	else
		w->complete = false;
}

enum rw_closer rw_writers_classify(const struct rw_writers *w, struct rw_caller closer)
{
	if (!w->complete)
		return RW_CLOSER_WRITER;
	if (!w->count)
		return are_in_different_processes(w->opener, closer.thread) ? RW_CLOSER_HEIR
									    : RW_CLOSER_OPENER;
	for (const struct rw_caller *c = w->callers; c < w->callers + w->count; c++)
		if (c->owner ? c->owner == closer.owner
			     : !are_in_different_processes(c->thread, closer.thread))
			return RW_CLOSER_WRITER;
	return RW_CLOSER_HEIR;
}
