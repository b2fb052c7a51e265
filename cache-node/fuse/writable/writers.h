/*
 * writers - tells the close of a process that wrote a file from that of one that merely inherited the descriptor.
 *
 * The kernel names the descriptor table behind a direct write, and the thread behind any request from the mounter's PID namespace.
 * Where neither tells, a close counts as the writer's. Not thread-safe.
 */
#ifndef CACHE_NODE_FUSE_WRITABLE_WRITERS_H
#define CACHE_NODE_FUSE_WRITABLE_WRITERS_H

#include <stdbool.h>
#include <stdint.h>

#define RW_WRITERS_MAX 2u

/* Who made a request. Each member is 0 if it is unknown. */
struct rw_caller {
	uint64_t owner;
	uint32_t thread;
};

/* The users of one handle. All zero for a handle of a former worker. */
struct rw_writers {
	struct rw_caller callers[RW_WRITERS_MAX];
	uint32_t opener; /* thread */
	uint8_t count;
	bool complete; /* every write is among the callers */
};

enum rw_closer {
	RW_CLOSER_WRITER,
	RW_CLOSER_HEIR,   /* another process than the writers, or than the opener if nothing was written */
	RW_CLOSER_OPENER, /* nothing was written, and it is not known to be another process */
};

/* Records that @caller wrote through the handle. */
void rw_writers_add(struct rw_writers *w, struct rw_caller caller);

/* May read /proc. */
enum rw_closer rw_writers_classify(const struct rw_writers *w, struct rw_caller closer);

#endif
