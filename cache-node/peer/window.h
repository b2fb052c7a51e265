/*
 * window - how many bytes one connection may have between the disk and the network. Pure.
 *
 * The right amount is the connection's rate times the delay of a disk read or an RDMA write. Less starves the link; more only
 * pushes data out of the CPU's caches before it is sent. The window finds it by feedback.
 */
#ifndef CACHE_NODE_PEER_WINDOW_H
#define CACHE_NODE_PEER_WINDOW_H

#include <stddef.h>

#include "common/base/attr.h"

#define PEER_WINDOW_MIN ((size_t)4 << 20)

/* The state of a connection just after it has passed a chunk to the network. */
struct peer_window_sample {
	size_t sent;    /* bytes of that chunk */
	size_t backlog; /* bytes that are read and wait for the network */
	bool limited;   /* requests wait for room in the window */
	size_t max;     /* the connection's share of the node's buffers */
};

struct peer_window {
	size_t bytes;
	size_t since_dry; /* bytes sent since the backlog was last empty */
};

/* Only a backlog that has stood for a whole window shrinks it: reads that complete together make a short one. */
static inline void peer_window_adjust(struct peer_window *w, const struct peer_window_sample *s)
{
	w->since_dry = s->backlog ? w->since_dry + s->sent : 0;
	if (!s->backlog && s->limited)
		w->bytes += MAX(s->sent, w->bytes / 8);
	else if (w->since_dry > w->bytes && 2 * s->backlog >= w->bytes)
		w->bytes -= MIN(w->bytes, s->sent);
	w->bytes = MAX(MIN(w->bytes, s->max), PEER_WINDOW_MIN);
}

#endif
