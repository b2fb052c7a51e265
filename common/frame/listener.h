/*
 * listener - a socket where others call, on a loop; and whom to cut off when too many callers have not said who they are.
 */
#ifndef COMMON_FRAME_LISTENER_H
#define COMMON_FRAME_LISTENER_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/frame/link.h"
#include "common/frame/loop.h"

/* In its owner's memory; private. */
struct listener {
	struct loop *loop;
	void (*take)(struct listener *l, int fd);
	int fd; /* -1: it does not listen */
	struct loop_watch watch;
	struct loop_timer rest;
};

/* Makes @l, which does not listen yet. @take gets each caller's socket, which does not block, and owns it. */
void listener_init(struct listener *l, struct loop *loop, void (*take)(struct listener *l, int fd));

/* Listens at @address, numeric or "unix:/path"; a socket that lies there is replaced. 0; -errno with words. */
MUST_CHECK int listener_open(struct listener *l, const char *address, struct err *err);

/* Listens no more, if it did. */
void listener_done(struct listener *l);

/* That it listens at. */
uint16_t listener_port(const struct listener *l);

/* Of @count callers, at least one and the eldest first: the place of the eldest of the host that has the most. So whoever calls
 * without end only keeps himself out. */
size_t listener_whom_to_drop(struct link *const *callers, size_t count);

#endif
