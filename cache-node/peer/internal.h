/*
 * internal - the state that peers.c and fetch.c share.
 */
#ifndef CACHE_NODE_PEER_INTERNAL_H
#define CACHE_NODE_PEER_INTERNAL_H

#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/peer/peers.h"
#include "cache-node/peer/tcp.h"
#include "common/frame/listener.h"

#define PEER_LOOPS_MAX 16u

struct peer_loop {
	struct loop *loop;
	struct peer_transport *network, *local;
	struct peer_tcp_server server;
};

struct peer_dataset {
	Larder__V1__NodeInfo *selector; /* owned; only its labels */
	char *name;                     /* NULL: there is no such dataset */
	uint32_t replicas;
	struct ring *ring; /* NULL until it is needed */
	atomic_uint_fast64_t received_bytes;
	atomic_bool cut_off;
};

struct peers {
	struct cache_remote remote;
	struct peers_config config;
	struct peer_tcp_config tcp;
	struct peer_service service;
	struct peer_loop loops[PEER_LOOPS_MAX];
	unsigned loop_count;
	atomic_uint turn;             /* spreads connections and fetches over the loops */
	atomic_size_t overflow_bytes; /* see fetch.c */
	atomic_uint_fast64_t failovers;

	struct listener listener; /* this and the next three belong to the first loop */
	struct loop_task listen;
	struct loop_timer relisten;
	unsigned listen_attempts;

	struct peer_members *staged; /* of peers_update(): the watch sends a long list in several messages */

	pthread_mutex_t health_lock; /* a leaf */
	struct peer_health health;

	pthread_mutex_t lock; /* guards the fields below; a leaf */
	struct peer_members *members;
	struct peer_dataset datasets[CACHE_DATASETS_MAX];
};

extern const struct cache_remote peer_fetch_ops;

#endif
