/*
 * receiver - the calls on one link to a node: it sends their requests, and delivers their data from the link or from RDMA buffers.
 *
 *   OFF <-> PROBING -> ON     RDMA is used once a probe has shown that it works in this direction. After a failure the link carries
 *    ^__________________/     the data, and the probe is repeated with backoff.
 *
 * Threads: all calls on the link's loop.
 */
#ifndef CACHE_NODE_PEER_RECEIVER_H
#define CACHE_NODE_PEER_RECEIVER_H

#include "cache-node/peer/landing.h"
#include "cache-node/peer/transport.h"
#include "common/frame/link.h"

enum peer_rdma_state { PEER_RDMA_OFF, PEER_RDMA_PROBING, PEER_RDMA_ON };

struct peer_receiver {
	struct loop *loop;
	struct peer_rdma *rdma;
	const char *node;         /* its name, for logs */
	struct link *link;        /* NULL until peer_receiver_open() */
	struct list unsent, sent; /* calls */
	bool answered;            /* set when a call ends; the owner clears it */
	enum peer_rdma_state rdma_state;
	char fallback[PEER_ERROR_MAX + 32]; /* why RDMA failed last; "" while it is on */
	uint64_t rdma_bytes;
	/* Private from here. */
	uint64_t calls;
	struct list landings;
	struct peer_call probe;
	struct loop_timer reprobe;
	int64_t backoff_ns;
	int64_t on_since_ns; /* when the last probe succeeded */
	struct {
		struct peer_call *call; /* NULL: none is arriving, or its call was cancelled */
		uint8_t *bytes;
		struct peer_piece piece;
	} arriving;
	uint8_t *spare; /* takes a piece for which the call has no buffer */
};

/* @node is borrowed until peer_receiver_done(). */
void peer_receiver_init(struct peer_receiver *r, struct loop *loop, struct peer_rdma *rdma, const char *node);

/* It must have no link and no calls. */
void peer_receiver_done(struct peer_receiver *r);

/* Starts to use the open link @l, and with @tries_rdma to probe. */
void peer_receiver_open(struct peer_receiver *r, struct link *l, bool tries_rdma);

/* The link is gone: all calls are unsent again, with what is left of their ranges. */
void peer_receiver_close(struct peer_receiver *r);

/* Adds @call, and sends it if it can. */
void peer_receiver_add(struct peer_receiver *r, struct peer_call *call);

/* Removes @call, whose buffers are not touched any more. */
void peer_receiver_cancel(struct peer_receiver *r, struct peer_call *call);

/* Sends the unsent calls, as far as the link has room. */
void peer_receiver_send(struct peer_receiver *r);

/* For link_ops.frame, after the greeting. */
MUST_CHECK int peer_receiver_frame(struct peer_receiver *r, const struct frame *f, struct err *err);

/* For link_ops.payload. */
MUST_CHECK int peer_receiver_payload(struct peer_receiver *r, struct err *err);

/* Frees memory that only a busy link needs. */
void peer_receiver_trim(struct peer_receiver *r);

#endif
