/*
 * test_pair - stand-ins for the traffic between the two nodes of test_world.h.
 */
#ifndef CACHE_NODE_WRITE_TEST_PAIR_H
#define CACHE_NODE_WRITE_TEST_PAIR_H

#include "cache-node/write/staging/private.h"
#include "cache-node/write/test_world.h"

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
/* Each is replaced below. */
WRAP(failover_choose);
WRAP(replicas_read);
WRAP(replicas_probe);
WRAP(replicas_choose);
WRAP(replicas_push);
WRAP(replicas_spread);
WRAP(replicas_absence);
WRAP(replicas_node_is_alone);
WRAP(volume_repair);

struct ring *__wrap_node_dataset_ring(UNUSED struct node_dataset *d)
{
	return NULL;
}

int __wrap_replicas_read(struct volume *v, UNUSED _Atomic uint64_t *holder, const struct extent *x,
			 UNUSED const struct extent *whole, uint8_t *buffer)
{
	NsBlob *wanted = &(NsBlob){NS_INIT(blob), .lease = x->blob.lease, .sequence = x->blob.sequence};
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	int r = blob_read(volume_blobs(v), x->blob, x->blob_offset, buffer, x->length, false);
	bool is_unreadable = r != -ENOENT || volume_blobs(v)->has_unopened_place;

	if (!r)
		return 0;
	for (size_t i = 0; i < NODES; i++) {
		ELSEWHERE(r = blob_read(volume_blobs(world.nodes[i].volume), x->blob, x->blob_offset, buffer,
					x->length, false));
		if (!r && world.nodes[i].is_away && world.nodes[i].volume != v)
			return world.nodes[i].gone_ns ? -ENODATA : -EHOSTDOWN;
		if (!r)
			return 0;
		is_unreadable |= r != -ENOENT;
	}
	bool may_return = collect_may_take_back(v, x->blob);

	CHECK(volume_send(v, NULL, (NsRequest){NS_REQUEST(LOCATE), .blobs = &wanted, .n_blobs = 1}, &reply) ==
	      0);
	return !reply->n_blobs          ? -ESTALE
	       : reply->blobs[0]->spill ? -EREMOTE
	       : may_return             ? -EHOSTUNREACH
	       : is_unreadable          ? -EUCLEAN
					: -ENODATA;
}

static struct node *other_node(const struct volume *v)
{
	return &world.nodes[volume_node(v)[1] == '0'];
}

/* Stays allocated, since its caller may give up first. */
struct remote_call {
	struct volume *volume;
	struct blob_id blob; /* to copy; if 0, the bytes are records for the log */
	struct slice bytes;
	int result;
};

static void *serve_remote_call(void *call)
{
	struct remote_call *c = call;

	__tsan_acquire(c->volume); /* a real server finds the volume under a lock */
	struct staging *blobs = volume_blobs(c->volume);

	fiber_sleep((int64_t)below(NS_PER_MS / 2));
	if (!c->blob.lease) {
		c->result = delegations_receive(c->volume, c->bytes);
		return NULL;
	}
	int r = blob_put(blobs, c->blob, c->bytes.p, (uint32_t)c->bytes.len, NULL, false);

	collect_watch(c->volume, c->blob);
	c->result = r ? r : blob_sync(blobs, c->blob);
	return NULL;
}

static int call_other_node(struct volume *v, struct blob_id blob, struct slice bytes,
			   void (*meanwhile)(void *ctx), void *ctx)
{
	const struct node *n = other_node(v);

	fiber_sleep((int64_t)below(NS_PER_MS / 2));
	struct remote_call *c = n->is_away || n->is_down ? NULL : mem_alloc(sizeof *c);
	if (!c)
		return -EHOSTUNREACH;
	*c = (struct remote_call){n->volume, blob, {mem_dup(bytes.p, bytes.len), bytes.len}, -EHOSTUNREACH};
	const struct fiber *server = fiber_start(1 + (unsigned)(n - world.nodes), serve_remote_call, c);
	if (meanwhile)
		meanwhile(ctx);
	if (server->alive)
		fiber_wait(server, fibers.now_ns + NS_DELEGATION_NS);
	return c->result ? -EHOSTUNREACH : 0;
}

int __wrap_replicas_choose(struct volume *v, UNUSED uint64_t lease, size_t wanted, struct holders *ret)
{
	CHECK(holders_add(ret, volume_node(v)) == 0);
	return wanted > 1 ? holders_add(ret, other_node(v)->name) : 0;
}

void __wrap_failover_choose(struct volume *v, char ret[NS_NAME_MAX + 1])
{
	const struct node *n = other_node(v);

	if (!n->is_away && !n->is_down)
		memcpy(ret, n->name, sizeof n->name);
}

int __wrap_replicas_push(struct volume *v, UNUSED const struct holders *logs, struct slice batch,
			 void (*meanwhile)(void *ctx), void *ctx)
{
	return call_other_node(v, (struct blob_id){0}, batch, meanwhile, ctx);
}

/* Only the tests of delegations have second copies. */
int __wrap_replicas_spread(struct volume *v, const NsBlob *blob, size_t wanted, enum spread how,
			   struct holders *h)
{
	const struct blob_id id = {blob->lease, blob->sequence};
	uint8_t bytes[TEXT_BYTES];

	if ((!world.on_sync && !world.sync) || h->count != 1 || wanted != NODES)
		return __real_replicas_spread(v, blob, wanted, how, h);
	CHECK(blob->size <= sizeof bytes);
	int r = blob_read(volume_blobs(v), id, 0, bytes, blob->size, false);
	if (!r)
		r = call_other_node(v, id, (struct slice){bytes, blob->size}, NULL, NULL);
	return r ? -EHOSTUNREACH : holders_add(h, other_node(v)->name);
}

int __wrap_replicas_probe(struct volume *v, const struct extent *x)
{
	if (fibers.now_ns < world.probes_fail_until_ns)
		return -EHOSTUNREACH;
	return __wrap_replicas_read(v, NULL, &(struct extent){.length = 1, .blob = x->blob}, x,
				    &(uint8_t){0});
}

struct absence __wrap_replicas_absence(UNUSED struct volume *v, const NsBlob *blob)
{
	const struct node *n = &world.nodes[blob->n_holders ? blob->holders[0][1] - '0' : 0];

	return (struct absence){.state = n->gone_ns   ? HOLDERS_GONE
					 : n->is_away ? HOLDER_AWAY
						      : HOLDER_PRESENT,
				.gone_for_ns = fibers.now_ns - n->gone_ns};
}

/* The pool has no other node, so with one copy there is one log. */
bool __wrap_replicas_node_is_alone(UNUSED struct volume *v)
{
	return !world.knows_other_nodes;
}

int __wrap_volume_repair(UNUSED struct volume *v)
{
	return 0;
}

/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

#endif
