/*
 * sender - sends the answers of one connection: over its link, or by RDMA into the buffers that a request offers.
 *
 * Each call's data, notices and end leave in order. The end of a call with an offer is sent only when none of its writes is on
 * its way, unless it is PEER_RDMA_FAILED.
 *
 * Threads: all calls on the link's loop.
 */
#ifndef CACHE_NODE_PEER_SENDER_H
#define CACHE_NODE_PEER_SENDER_H

#include "cache-node/peer/landing.h"
#include "cache-node/peer/reply.h"
#include "common/frame/link.h"

struct peer_sender {
	struct peer_channel channel;
	struct link *link;
	struct peer_rdma *rdma;
	int64_t stall_ns; /* without a completed write, after which RDMA has failed */
	/* Private from here. */
	struct peer_chunk *current; /* is being passed to the link */
	uint32_t current_at;
	struct list offers;
	size_t offer_count;
	size_t writing; /* chunks of the offers whose writes have not completed */
	struct loop_timer stall;
	struct fabric_address peer_address; /* of the last offer, and ... */
	uint64_t peer;                      /* ... its number in the fabric */
};

/* Initializes @s but for `link`. */
void peer_sender_init(struct peer_sender *s, struct peer_replier *replier, struct peer_rdma *rdma,
		      int64_t stall_ns);

/* Cancels all replies. The link must not send any more. */
void peer_sender_done(struct peer_sender *s);

/* Starts to answer a request; @offer may be NULL. Results as of peer_reply_start(). */
MUST_CHECK int peer_sender_start(struct peer_sender *s, uint64_t call, const struct peer_offer *offer,
				 const uint8_t *request, size_t len);

/* Stops answering @call. If it has an offer, its end is still sent. */
void peer_sender_cancel(struct peer_sender *s, uint64_t call);

/* Whether the client still waits for something. */
bool peer_sender_is_busy(const struct peer_sender *s);

/* Goes on after the link has got room. */
void peer_sender_resume(struct peer_sender *s);

#endif
