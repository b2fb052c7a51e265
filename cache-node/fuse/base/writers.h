/*
 * writers - tells the close of a process that wrote a file from that of one that merely inherited the descriptor.
 *
 * The kernel names the descriptor table behind a direct write, and the thread behind any request from the mounter's PID namespace.
 * Where neither tells, a close counts as the writer's. Pure, and not thread-safe.
 */
#ifndef CACHE_NODE_FUSE_BASE_WRITERS_H
#define CACHE_NODE_FUSE_BASE_WRITERS_H

#include <stdint.h>

#define RW_WRITERS_MAX   8u
#define RW_KNOWN_THREADS 24u

/* Who made a request. Each member is 0 if it is unknown. */
struct rw_caller {
	uint64_t owner;
	uint32_t thread, process;
};

/* The users of one handle, in the session memory.  */
struct rw_writers {
	struct rw_caller callers[RW_WRITERS_MAX];
	uint32_t known_threads[RW_KNOWN_THREADS]; /* of the callers' processes, by thread id */
	uint32_t opener;                          /* thread */
	uint8_t count;
	bool complete; /* every write is among the callers */
};

enum rw_closer {
	RW_CLOSER_WRITER,
	RW_CLOSER_HEIR,   /* another process than the writers, or than the opener if nothing was written */
	RW_CLOSER_OPENER, /* nothing was written, and it is not known to be another process */
};

/* Whether rw_writers_add() needs the process of @caller. */
bool rw_writers_need_process(const struct rw_writers *w, struct rw_caller caller);

/* Records that @caller writes through the handle. */
void rw_writers_add(struct rw_writers *w, struct rw_caller caller);

/* Whether something was written, and none of it is known to come from the thread that opened the handle. */
bool rw_writers_are_others(const struct rw_writers *w);

/* Calls @process_of, which returns 0 for an unknown thread, only where the owner and the thread of @closer do not decide. */
enum rw_closer rw_writers_classify(const struct rw_writers *w, struct rw_caller closer,
				   uint32_t (*process_of)(void *ctx, uint32_t thread), void *ctx);

#endif
