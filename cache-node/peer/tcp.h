/*
 * tcp - the peer transport over TCP: multiplexed frame links (common/frame/link.h) between nodes that authenticate by mutual TLS.
 */
#ifndef CACHE_NODE_PEER_TCP_H
#define CACHE_NODE_PEER_TCP_H

#include <errno.h>
#include <string.h>

#include "cache-node/peer/landing.h"
#include "cache-node/peer/transport.h"
#include "common/base/bytes.h"
#include "common/base/log.h"
#include "common/frame/link.h"

#define PEER_QUIET_PING_NS    (10 * NS_PER_S) /* on a link without calls */
#define PEER_QUIET_SILENCE_NS (40 * NS_PER_S)

/* Shared by the loops of a node. */
struct peer_tcp_config {
	struct tls *_Atomic tls;         /* NULL until the node has its certificate */
	int64_t timeout_ns;              /* of silence, after which a node counts as down */
	bool plaintext;                  /* after authentication, if the other node has it too */
	bool rdma;                       /* the same for RDMA, which overrides `plaintext` */
	pthread_mutex_t addresses_lock;  /* a leaf */
	struct peer_addresses addresses; /* of --peer-interfaces at which this node listens */
};

/* The sending side for one loop. NULL if memory is exhausted. */
MUST_CHECK struct peer_transport *peer_tcp_client_new(struct loop *loop, const struct peer_tcp_config *config,
						      struct peer_rdma *rdma);

/* An open connection to a node. The texts are borrowed, and described in larder.v1.PeerLink. */
struct peer_link_info {
	const char *node, *address, *transport, *fallback;
	uint64_t rdma_bytes;
};
typedef void peer_link_visit_fn(void *ctx, const struct peer_link_info *info);

/* Visits the open connections of a transport from peer_tcp_client_new(). */
void peer_tcp_client_visit(struct peer_transport *t, peer_link_visit_fn *visit, void *ctx);

/* The receiving side for one loop. */
struct peer_tcp_server {
	struct loop *loop;
	struct peer_tcp_config *config;
	struct peer_replier *replier;
	struct peer_rdma *rdma;
	/* Private, zero at first. */
	struct link *handshakes[256]; /* connections that are not authenticated yet, oldest first */
	size_t handshake_count;
	struct log_pace refusals;
};

/* Takes an accepted socket. Any thread. */
void peer_tcp_server_adopt(struct peer_tcp_server *s, int fd);

/* Queues a frame whose body is @number and then @len bytes. False if the link's queue is full. */
static inline bool peer_tcp_send_two(struct link *l, enum peer_frame type, uint64_t number, const void *bytes,
				     size_t len, const void *more, size_t more_len)
{
	uint8_t *out = link_reserve(l, FRAME_HEADER_BYTES + PEER_CALL_BYTES + len + more_len);

	if (!out)
		return false;
	put_le64(out + FRAME_HEADER_BYTES, number);
	if (len)
		memcpy(out + FRAME_HEADER_BYTES + PEER_CALL_BYTES, bytes, len);
	if (more_len)
		memcpy(out + FRAME_HEADER_BYTES + PEER_CALL_BYTES + len, more, more_len);
	frame_encode((uint8_t)type, (uint32_t)(PEER_CALL_BYTES + len + more_len), out);
	link_commit(l);
	return true;
}

static inline bool peer_tcp_send(struct link *l, enum peer_frame type, uint64_t number, const void *bytes,
				 size_t len)
{
	return peer_tcp_send_two(l, type, number, bytes, len, NULL, 0);
}

/* The flags of a greeting that this node can agree to. */
static inline uint32_t peer_tcp_flags(const struct peer_tcp_config *config)
{
	return PEER_HELLO_REQUIRED | (config->plaintext ? PEER_HELLO_PLAINTEXT : 0) |
	       (config->rdma ? PEER_HELLO_RDMA : 0);
}

/* Sends a greeting that ends with the @len bytes of @more. It is the first frame on a link, so there is room for it. */
static inline void peer_tcp_send_hello(struct link *l, uint32_t flags, const uint8_t *more, size_t len)
{
	(void)peer_tcp_send(l, PEER_HELLO, PEER_VERSION | (uint64_t)flags << 32, more, len);
}

/* Checks a greeting, and returns the flags that hold for the link. Both sides speak the lower version, which is 1. 0 or -EPROTO
 * with a message. */
static inline int peer_tcp_read_hello(const struct frame *f, const struct peer_tcp_config *config,
				      uint32_t *ret_flags, struct err *err)
{
	if (f->type != PEER_HELLO || f->len < PEER_HELLO_BYTES || get_le32(f->body) < PEER_VERSION)
		return err_set(err, -EPROTO, "the first frame is not a peer cache greeting");
	*ret_flags = get_le32(f->body + 4) & peer_tcp_flags(config);
	if ((*ret_flags & PEER_HELLO_REQUIRED) != PEER_HELLO_REQUIRED)
		return err_set(err, -EPROTO, "the peer runs a release before 0.5.0; upgrade it");
	if (*ret_flags & PEER_HELLO_RDMA) /* memory keys travel on the link */
		*ret_flags &= ~PEER_HELLO_PLAINTEXT;
	return 0;
}

#endif
