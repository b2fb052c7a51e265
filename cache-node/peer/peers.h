/*
 * peers - this node's part of the peer cache: membership, a ring for each dataset, and the threads that talk to other nodes.
 *
 * Threads: all calls from any thread. A struct peers lives as long as the process, as the mounts that read through it do.
 */
#ifndef CACHE_NODE_PEER_PEERS_H
#define CACHE_NODE_PEER_PEERS_H

#include <errno.h>

#include "cache-node/peer/health.h"
#include "cache-node/peer/ring.h"
#include "cache-node/peer/transport.h"
#include "common/tls/tls.h"

struct peers;

struct peers_config {
	const char *address; /* to listen at; borrowed for good */
	const char *
		interfaces; /* more of them to listen on, separated by commas; borrowed for good; may be NULL */
	uint64_t memory_bytes; /* of the cache's fetch buffers, by which the transport sizes its own */
	bool plaintext;
	bool rdma;            /* fabric_prepare_process() must have been called */
	bool without_hedging; /* reads wait for a slow node until they time out */
	int64_t timeout_ns;   /* of silence, after which a node counts as down */
	int state_fd; /* directory in which the membership is saved, for a restart without masters; borrowed for good */
	struct cache *cache;
};

/* Loads the saved membership and starts the threads. 0 or -errno. */
MUST_CHECK int peers_new(const struct peers_config *config, struct peers **ret);

/* Sets what requests are answered with, once, before any object has a route. */
void peers_set_handler(struct peers *p, const struct peer_handler *handler);

/* @handler is borrowed for good. */
void peers_set_query_handler(struct peers *p, const struct peer_query_handler *handler);

/* The same for staged blobs, before peers_attach(). */
void peers_set_blob_handler(struct peers *p, peer_blob_fn *serve, void *ctx);

/* The node has its certificate: starts to listen and to connect. */
void peers_attach(struct peers *p, struct tls *tls);

/* Applies a message of the masters' watch, from one thread. 1 if the membership changed, 0 if not, -ENOMEM. */
MUST_CHECK int peers_update(struct peers *p, const Larder__V1__Changes *changes);

/* The current members; the caller unrefs them. NULL if they are unknown, or @p is NULL. */
struct peer_members *peers_members(struct peers *p);

/* Sets the name and placement settings of dataset @number, which are copied; a NULL @name removes it. Accepts a NULL @p.
 * If memory is exhausted, the dataset has no ring. */
void peers_set_dataset(struct peers *p, uint32_t number, const char *name, char *const *selector,
		       size_t selector_count, uint32_t replicas, uint64_t span_bytes, bool by_zone);

/* The current ring of a dataset; the caller unrefs it. NULL if there is none, or @p is NULL. */
struct ring *peers_ring(struct peers *p, uint32_t number);

/* Sets whether this node gets no answers from a store of dataset @number. Then it reads through other nodes. Accepts a NULL @p. */
void peers_set_cut_off(struct peers *p, uint32_t number, bool cut_off);

/* What peers_set_cut_off() said last. */
bool peers_is_cut_off(struct peers *p, uint32_t number);

/* What this node's reads have shown of the node with the id @node. */
enum health_state peers_health(struct peers *p, uint64_t node);

/* For struct cache_route. */
struct cache_remote *peers_remote(struct peers *p);

/* A PEER_PULL, PEER_USAGE or PEER_QUERY request and its outcome. */
struct peer_exchange {
	const Larder__V1__ClusterNode *node;
	struct peer_call call; /* set its request and timeout */
	enum peer_result result;
	uint8_t *into; /* not NULL: receives the range of a read, in place of `reply` */
	/* Optional, with `into` and an aligned range of a blob: receives the CRC32C of each PEER_BLOB_PIECE_BYTES, for the first
	 * `checksummed` bytes. */
	uint32_t *checksums;
	size_t checksummed;
	uint8_t *reply; /* the caller frees it */
	size_t reply_len;
	void *batch; /* private */
};

/* Sends the requests at once, and blocks until all have ended. */
void peers_exchange(struct peers *p, struct peer_exchange *all, size_t count);

/* The same, and calls @meanwhile once they are under way. */
void peers_exchange_during(struct peers *p, struct peer_exchange *all, size_t count,
			   void (*meanwhile)(void *ctx), void *ctx);

/* Counters since the worker started; 0 if @p is NULL. */
uint64_t peers_received_bytes(struct peers *p, uint32_t number);   /* of a dataset, from other nodes */
uint64_t peers_cross_zone_bytes(struct peers *p, uint32_t number); /* of those, from other zones */
uint64_t peers_sent_bytes(struct peers *p);
uint64_t peers_failovers(struct peers *p); /* reads that an owner did not answer with data */

#endif
