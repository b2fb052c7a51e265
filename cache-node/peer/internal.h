/*
 * internal - the state that the files behind peers.h share.
 */
#ifndef CACHE_NODE_PEER_INTERNAL_H
#define CACHE_NODE_PEER_INTERNAL_H

#include <net/if.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/peer/call_gate.h"
#include "cache-node/peer/peers.h"
#include "cache-node/peer/tcp.h"
#include "common/frame/listener.h"

struct peer_loop {
	struct peers *peers;
	struct loop *loop;
	struct peer_transport *network, *local;
	struct peer_tcp_server server;
	struct peer_replier replier;
	struct peer_rdma rdma;
	struct loop_task open_rdma;
};

/* A socket that peers connect to. It belongs to the first loop. */
struct peer_listener {
	struct listener listener;
	struct peers *peers;
	char interface[IF_NAMESIZE]; /* "": it is at the address of --peers */
	struct loop_timer retry;
	unsigned attempts;
	struct err error; /* why it is not open, once that was logged; guarded by peers.lock */
};

struct peer_dataset {
	Larder__V1__NodeInfo *selector; /* owned; only its labels */
	char *name;                     /* NULL: there is no such dataset */
	uint32_t replicas;
	uint64_t span_bytes;
	bool by_zone;
	struct ring *ring; /* NULL until it is needed */
	atomic_uint_fast64_t received_bytes, cross_zone_bytes;
	atomic_bool cut_off;
};

struct peers {
	struct cache_remote remote;
	struct peers_config config;
	struct peer_tcp_config tcp;
	struct peer_service service;
	struct peer_loop *loops;
	unsigned loop_count;
	atomic_uint turn;             /* spreads fetches over the loops */
	atomic_size_t overflow_bytes; /* see fetch.c */
	size_t overflow_max;
	atomic_uint_fast64_t failovers;
	struct call_gate gate;

	struct peer_listener
		listeners[1 + PEER_ADDRESSES_MAX]; /* this and the next three belong to the first loop */
	size_t listener_count;
	struct loop_task listen;
	unsigned accepted;

	struct peer_members *staged; /* of peers_update(): the watch sends a long list in several messages */

	_Atomic uint64_t received_from[4096]; /* bytes, by the low bits of the sender's id */
	pthread_mutex_t health_lock;          /* a leaf */
	struct peer_health health;
	struct peer_health
		write_health; /* apart, since a node with a hung disk still answers reads from memory */

	pthread_mutex_t lock; /* guards the fields below; a leaf */
	struct peer_members *members;
	struct ring *ring_of_all; /* shared by the datasets without a selector; NULL until it is needed */
	struct fabric_devices devices; /* set once; none until then */
	struct err rdma_error;
	struct peer_dataset datasets[CACHE_DATASETS_MAX];
};

extern const struct cache_remote peer_fetch_ops;

/* Makes @m, which it borrows, the members from which rings are made. */
void peers_publish_members(struct peers *p, struct peer_members *m);

/* Prepares the listeners, which open when `listen` is posted to the first loop. */
void peer_listeners_init(struct peers *p);

/* Loads libfabric in the background, which may take a second, and then opens an endpoint on each loop. 0 or -errno. */
MUST_CHECK int peer_rdma_start(struct peers *p);

#endif
