/*
 * test_network - connects the nodes of test_world.h. Only the transport is a stand-in: placement, replication, repair and the
 * records of health are the real ones.
 */
#ifndef CACHE_NODE_WRITE_TEST_NETWORK_H
#define CACHE_NODE_WRITE_TEST_NETWORK_H

#include "cache-node/peer/internal.h"
#include "cache-node/write/test_world.h"

static struct {
	bool is_cut[NODES][NODES]; /* requests from the first node never reach the second */
	bool is_draining[NODES];   /* as network_tell() says */
	int64_t delay_ns[NODES];   /* of each request that a node serves */
	uint64_t read_bytes;       /* that nodes have asked others for */
	uint64_t unanswered;       /* requests */
} network;

/* Stays allocated, since its sender may give up first. */
struct delivery {
	struct peer_request request;
	enum peer_result result;
};

static enum peer_result serve_on(unsigned node, const struct peer_request *q, uint8_t *out)
{
	const struct peer_service *service = &world.nodes[node].peers->service;
	uint32_t checksums[VOLUME_IO_MAX / BLOB_BLOCK_BYTES + 1];

	fiber_sleep(network.delay_ns[node] + (int64_t)below(NS_PER_MS));
	__tsan_acquire(world.nodes[node].volume);
	return service->blobs(service->blobs_ctx, q, out, checksums);
}

static void *serve_delivery(void *delivery)
{
	struct delivery *d = delivery;

	d->result = serve_on(fibers.current->group - 1, &d->request, NULL);
	return NULL;
}

/* A read waits for no disk, so it runs on the sender's fiber. */
static enum peer_result deliver(struct peer_exchange *e)
{
	unsigned from = fibers.current->group - 1, to = (unsigned)e->node->id - 1;

	if (network.is_cut[from][to] || (e->into && network.delay_ns[to] >= e->call.timeout_ns)) {
		network.unanswered++;
		fiber_sleep(MIN(e->call.timeout_ns, 2 * NS_PER_S));
		return PEER_UNREACHABLE;
	}
	e->reply_len = e->call.request.length;
	network.read_bytes += e->into ? e->reply_len : 0;
	if (e->into)
		return serve_on(to, &e->call.request, e->into);
	struct delivery *d = mem_dup(&(struct delivery){e->call.request, PEER_FAILED}, sizeof *d);
	CHECK(d);
	if (d->request.query_len)
		d->request.query = mem_dup(d->request.query, d->request.query_len);
	struct fiber *server = fiber_start(to + 1, serve_delivery, d);
	server->is_detached = true;
	fiber_wait(server, fibers.now_ns + e->call.timeout_ns);
	return d->result;
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
/* Each is replaced below. */
WRAP(peers_exchange);
WRAP(peers_exchange_during);

void __wrap_peers_exchange(UNUSED struct peers *p, struct peer_exchange *all, size_t count)
{
	for (size_t i = 0; i < count; i++)
		all[i].result = deliver(&all[i]);
}

void __wrap_peers_exchange_during(struct peers *p, struct peer_exchange *all, size_t count,
				  void (*meanwhile)(void *ctx), void *ctx)
{
	if (meanwhile)
		meanwhile(ctx);
	__wrap_peers_exchange(p, all, count);
}

struct ring *__wrap_node_dataset_ring(struct node_dataset *d)
{
	CLEANUP(peer_members_unref)
	struct peer_members *members = peers_members(node_of(d)->peers);

	return members ? ring_new(members, "test/data", NULL, 0, 1, false) : NULL;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* Tells node @to that the @count nodes from @first on are live, or that they are not. */
static void network_tell(unsigned to, unsigned first, unsigned count, bool live)
{
	struct member {
		Larder__V1__ClusterNode node;
		Larder__V1__NodeInfo info;
	};
	CLEANUP(mem_free) void *members = mem_calloc(count, sizeof(struct member));
	CLEANUP(mem_free) void *pointers = mem_calloc(count, sizeof(void *));
	Larder__V1__Changes changes = LARDER__V1__CHANGES__INIT;
	struct peers *p = world.nodes[to].peers;

	CHECK(members && pointers);
	for (changes.nodes = pointers; changes.n_nodes < count; changes.n_nodes++) {
		struct member *m = (struct member *)members + changes.n_nodes;
		size_t index = first + (to + changes.n_nodes) % count;

		*m = (struct member){LARDER__V1__CLUSTER_NODE__INIT, LARDER__V1__NODE_INFO__INIT};
		m->node.name = m->info.data_address = world.nodes[index].name;
		m->node.id = index + 1;
		m->node.live = live;
		m->node.capacity_bytes = UINT64_C(1) << 30;
		m->info.draining = network.is_draining[index];
		m->node.info = &m->info;
		changes.nodes[changes.n_nodes] = &m->node;
	}
	LOCK_GUARD(&p->lock);
	CLEANUP(peer_members_unref) struct peer_members *old = p->members;
	p->members = peer_members_apply(old, &changes, world.nodes[to].name);
	CHECK(p->members);
}

/* Restarts all nodes as members of one cluster. */
static void network_start(void)
{
	static struct peer_loop unused_loop;
	unsigned count = NODES - world.unused_nodes;

	for (unsigned i = 0; i < count; i++) {
		struct peers *p = world.nodes[i].peers = mem_calloc(1, sizeof *p);
		CHECK(p);
		p->loops = &unused_loop;
		network_tell(i, 0, count, true);
		node_restart(i);
	}
}

#endif
