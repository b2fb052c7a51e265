/*
 * Blobs between nodes. A node that is to hold a copy is asked to fetch it, so data always flows as the answer to a read.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/placement.h"
#include "cache-node/datasets/removed_nodes.h"
#include "cache-node/datasets/staged.h"
#include "cache-node/peer/write_health.h"
#include "cache-node/vfs/vfs.h"
#include "cache-node/write/orphans.h"
#include "cache-node/write/staging/private.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/message.h"

#define SHEDDING_WAIT_NS (2 * NS_PER_S)

void holders_done(struct holders *h)
{
	while (h->count)
		(void)mem_free(h->names[--h->count]);
}

int holders_add(struct holders *h, const char *name)
{
	CHECK(h->count < NS_HOLDERS_MAX);
	h->names[h->count] = mem_strdup(name);
	if (!h->names[h->count])
		return -ENOMEM;
	h->count++;
	return 0;
}

const Larder__V1__ClusterNode *member_named(const struct peer_members *members, const char *name)
{
	for (size_t i = 0; members && i < members->list->n_nodes; i++)
		if (strcmp(members->list->nodes[i]->name, name) == 0)
			return members->list->nodes[i];
	return NULL;
}

/* NOLINTNEXTLINE(misc-redundant-expression): the constants belong to different formats */
static_assert(BLOB_BLOCK_BYTES == PEER_BLOB_PIECE_BYTES, "a piece has the checksum of a block");

/* Reads the range of @x into @e->into; or without that, asks @e->node to copy the blob. Of @e's request it keeps the node
 * and the source. */
static enum peer_result exchange(struct volume *v, const struct extent *x, struct peer_exchange *e)
{
	const uint8_t *buffer = e->into;

	if (!e->call.timeout_ns)
		e->call.timeout_ns = buffer ? 10 * NS_PER_S : 4 * STALL_TIMEOUT_NS;
	e->call.request = (struct peer_request){.kind = buffer ? PEER_BLOB_READ : PEER_BLOB_COPY,
						.dataset = node_dataset_name(v->dataset),
						.config = v->channel->dataset,
						.key = buffer ? "" : volume_node(v),
						.validator.kind = VALIDATOR_STRONG,
						.size = BLOB_BYTES_MAX,
						.node = e->call.request.node,
						.source = e->call.request.source,
						.offset = x->blob_offset,
						.length = (uint32_t)x->length};
	memcpy(e->call.request.file.bytes, &x->blob, sizeof x->blob);
	peers_exchange(v->all->config.peers, e, 1);
	(void)mem_free(e->reply);
	return e->result == PEER_OK && buffer && e->reply_len != x->length ? PEER_FAILED : e->result;
}

static enum peer_result ask(struct volume *v, const Larder__V1__ClusterNode *node, const struct extent *x,
			    uint8_t *buffer)
{
	return exchange(v, x, &(struct peer_exchange){.node = node, .into = buffer});
}

bool replicas_wake(struct volume *v, const Larder__V1__ClusterNode *node)
{
	struct peer_exchange e = {.node = node, .into = &(uint8_t){0}, .call.timeout_ns = NS_DELEGATION_NS};

	return exchange(v, &(struct extent){.length = 1}, &e) == PEER_MISS;
}

/* ---- making copies ---- */

struct spreading {
	struct volume *volume;
	struct extent whole; /* empty: the nodes are only chosen */
	struct holders *holders;
	size_t wanted;
	int error;
	bool uses_draining;
	size_t spare_nodes; /* of the pool, beyond those that it needs */
	bool skips_slow, has_skipped;
	bool probes_in_background, is_optional;
	unsigned late_count;
	struct health_suspect late; /* the last one */
};

/* If several nodes are late, the cause is more likely this node or the load, and further copies would add to that. */
#define LATE_NODES_MAX 2u

/* A further copy that nobody waits for or records, to see whether an avoided node has recovered. It goes with its blob. */
struct probe {
	struct work_item work;
	struct volume *volume; /* a reference */
	struct extent whole;
	Larder__V1__ClusterNode *node; /* owned */
	int64_t timeout_ns;
};

static void run_probe(struct work_item *work)
{
	struct probe *p = CONTAINER_OF(work, struct probe, work);
	struct peer_exchange e = {.node = p->node, .call.timeout_ns = p->timeout_ns};
	int64_t began_ns = clock_mono_ns();

	if (exchange(p->volume, &p->whole, &e) == PEER_OK)
		write_health_note_copy(p->volume->all->config.peers, p->node->id, clock_mono_ns() - began_ns,
				       &(struct health_suspect){0});
	larder__v1__cluster_node__free_unpacked(p->node, NULL);
	(void)volume_unref(p->volume);
	(void)mem_free(p);
}

static void start_probe(const struct spreading *s, const Larder__V1__ClusterNode *node, int64_t timeout_ns)
{
	struct probe *p = s->volume->stopping ? NULL : mem_alloc(sizeof *p);
	Larder__V1__ClusterNode *copy = p ? message_copy(&node->base) : NULL;

	if (!copy) {
		(void)mem_free(p);
		return;
	}
	*p = (struct probe){.work.run = run_probe,
			    .volume = s->volume,
			    .whole = s->whole,
			    .node = copy,
			    .timeout_ns = timeout_ns};
	s->volume->refs++;
	blocking_pool_add(&s->volume->probes, &p->work);
}

static enum peer_result copy_if_timely(struct spreading *s, const Larder__V1__ClusterNode *node)
{
	struct peers *peers = s->volume->all->config.peers;
	int64_t began_ns = clock_mono_ns();
	int64_t patience_ns =
		s->late_count < LATE_NODES_MAX ? write_health_patience(peers, node->id, s->whole.length) : 0;

	if (patience_ns && (s->has_skipped || !s->spare_nodes)) {
		patience_ns = WRITE_PATIENCE_MAX_NS;
	} else if (patience_ns && s->probes_in_background &&
		   write_health_of(peers, node->id) == HEALTH_SLOW) {
		start_probe(s, node, patience_ns);
		patience_ns = 0;
	}
	struct peer_exchange e = {
		.node = node,
		.call = {.request.source = s->is_optional ? PEER_IS_OPTIONAL : 0, .timeout_ns = patience_ns}};
	enum peer_result result = patience_ns ? exchange(s->volume, &s->whole, &e) : PEER_FAILED;
	int64_t took_ns = clock_mono_ns() - began_ns;

	if (result == PEER_OK) {
		write_health_note_copy(peers, node->id, took_ns, &s->late);
		s->late.node = 0;
	}
	bool is_late = result == PEER_FAILED && took_ns >= patience_ns / 2;
	if (result == PEER_UNREACHABLE || (result == PEER_FAILED && !is_late))
		write_health_note_failure(peers, node->id);
	if (!is_late)
		return result;
	s->has_skipped = true;
	s->late_count += patience_ns != 0;
	if (patience_ns == WRITE_PATIENCE_MAX_NS)
		write_health_blame(peers, (struct health_suspect){.node = node->id, .waited_ns = took_ns});
	else if (patience_ns)
		s->late = write_health_note_late(peers, node->id, took_ns);
	return result;
}

static enum peer_result copy_to(struct spreading *s, const Larder__V1__ClusterNode *node)
{
	if (!s->whole.length)
		return write_health_of(s->volume->all->config.peers, node->id) == HEALTH_SLOW && s->skips_slow
			       ? PEER_FAILED
			       : PEER_OK;
	return s->skips_slow ? copy_if_timely(s, node) : ask(s->volume, node, &s->whole, NULL);
}

static void try_node(struct spreading *s, const Larder__V1__ClusterNode *node)
{
	if (!node || s->holders->count >= s->wanted || (node->info->draining && !s->uses_draining) ||
	    strcmp(node->name, volume_node(s->volume)) == 0)
		return;
	for (size_t i = 0; i < s->holders->count; i++)
		if (strcmp(s->holders->names[i], node->name) == 0)
			return;
	enum peer_result result = copy_to(s, node);
	if (result == PEER_OK && holders_add(s->holders, node->name) != 0)
		s->error = -ENOMEM;
	if (result == PEER_BUSY)
		s->error = -ENOSPC;
}

enum nearness { OTHER_ZONE, SAME_ZONE, SAME_MACHINE, NEARNESSES };

/* A member of a pool on claims can share its machine with another node. */
static enum nearness nearness_of(const struct peer_members *m, uint32_t node)
{
	const char *host = peer_node_label(m->list->nodes[PEER_SELF]->info, PEER_HOST_LABEL);

	if (*host && strcmp(host, peer_node_label(m->list->nodes[node]->info, PEER_HOST_LABEL)) == 0)
		return SAME_MACHINE;
	return strcmp(m->zones[node], m->zones[PEER_SELF]) == 0 ? SAME_ZONE : OTHER_ZONE;
}

/* The nodes that the dataset's selector allows, best first. */
static void try_ring(struct spreading *s, const struct ring *ring, const NsBlob *blob)
{
	const struct peer_members *m = ring->members;
	const struct hash256 key =
		hash256_of(&blob->lease, sizeof blob->lease); /* a file's blobs stay together */
	struct ring_order order;

	ring_rank(ring, &key, 0, &order);
	for (size_t i = 0; i < blob->n_holders; i++)
		try_node(s, member_named(m, blob->holders[i]));
	for (enum nearness nearness = 0; nearness < NEARNESSES; nearness++)
		for (size_t i = 0; i < order.count; i++)
			if (nearness_of(m, order.nodes[i]) == nearness)
				try_node(s, m->list->nodes[order.nodes[i]]);
}

static bool is_draining(const Larder__V1__ClusterNode *node)
{
	return node->info->draining;
}

static bool ring_only_drains(const struct ring *ring)
{
	return !ring->count || is_draining(ring->members->list->nodes[ring->nodes[0].node]);
}

struct pool replicas_pool(struct volume *v)
{
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(v->dataset);
	size_t count = ring ? ring->count + ring->draining : 0;
	bool has_self = false;

	for (size_t i = 0; i < count; i++)
		has_self |= ring->nodes[i].node == PEER_SELF;
	return (struct pool){count - has_self, has_self || !count};
}

bool replicas_node_is_alone(struct volume *v)
{
	CLEANUP(peer_members_unref) struct peer_members *members = peers_members(v->all->config.peers);

	return !members || members->list->n_nodes == 1;
}

/* A copy on a draining node is better than none: that node hands it on before it goes. */
int replicas_spread(struct volume *v, const NsBlob *blob, size_t wanted, enum spread how, struct holders *h)
{
	struct spreading s = {.volume = v,
			      .whole = {.length = blob->size, .blob = {blob->lease, blob->sequence}},
			      .holders = h,
			      .wanted = wanted,
			      .error = -EHOSTUNREACH};
	CLEANUP(ring_unref) struct ring *ring = h->count < wanted ? node_dataset_ring(v->dataset) : NULL;
	bool hands_over = how == SPREAD_FOR_DRAIN;

	if (!ring)
		return h->count >= wanted ? 0 : s.error;
	const Larder__V1__Changes *members = ring->members->list;
	s.spare_nodes = ring->count - MIN(ring->count, wanted);
	s.is_optional = how == SPREAD_IF_ROOMY;
	s.probes_in_background = how == SPREAD_IF_TIMELY || s.is_optional;
	s.skips_slow = s.probes_in_background || (how == SPREAD_FOR_WRITER && s.spare_nodes);
	try_ring(&s, ring, blob);
	if (s.has_skipped && how == SPREAD_FOR_WRITER) {
		s.skips_slow = s.has_skipped = false;
		try_ring(&s, ring, blob);
	}
	bool lacks_nodes = ring_only_drains(ring) || ring->count < wanted;
	for (size_t i = 0; hands_over && lacks_nodes && i < members->n_nodes; i++)
		try_node(&s, members->nodes[(i + blob->lease) % members->n_nodes]);
	s.uses_draining = !hands_over && !s.is_optional;
	for (size_t i = 0; s.uses_draining && i < blob->n_holders; i++)
		try_node(&s, member_named(ring->members, blob->holders[i]));
	for (size_t i = 0; s.uses_draining && i < ring->count + ring->draining; i++)
		if (is_draining(members->nodes[ring->nodes[i].node]))
			try_node(&s, members->nodes[ring->nodes[i].node]);
	return h->count >= wanted ? 0 : s.has_skipped ? -ETIMEDOUT : s.error;
}

static const Larder__V1__ClusterNode *staying_node(const struct ring *ring, const char *name)
{
	for (size_t i = 0; ring && i < ring->count; i++) {
		const Larder__V1__ClusterNode *node = ring->members->list->nodes[ring->nodes[i].node];

		if (strcmp(node->name, name) == 0)
			return is_draining(node) ? NULL : node;
	}
	return NULL;
}

/* A holder that refuses at once may confirm other blobs, and costs no time. */
static int confirm_on(struct volume *v, const Larder__V1__ClusterNode *node, const struct extent *whole,
		      struct id_set *silent)
{
	int64_t began_ns = clock_mono_ns();
	enum peer_result result = ask(v, node, whole, NULL);

	if (result == PEER_OK)
		return 0;
	if (result != PEER_UNREACHABLE && clock_mono_ns() - began_ns < NS_PER_S)
		return -EAGAIN;
	int r = id_set_add(silent, node->id);

	id_set_sort(silent);
	return r ? r : -EAGAIN;
}

int replicas_confirm(struct volume *v, const NsBlob *blob, struct id_set *silent, struct holders *ret)
{
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(v->dataset);
	const struct extent whole = {.length = blob->size, .blob = {blob->lease, blob->sequence}};
	int r = 0;

	for (size_t i = 0; i < blob->n_holders; i++) {
		const Larder__V1__ClusterNode *node = staying_node(ring, blob->holders[i]);

		if (!node || id_set_has(silent, node->id))
			return -EAGAIN;
	}
	for (size_t i = 0; !r && i < blob->n_holders; i++) {
		r = confirm_on(v, staying_node(ring, blob->holders[i]), &whole, silent);
		if (!r)
			r = holders_add(ret, blob->holders[i]);
	}
	return r;
}

int replicas_choose(struct volume *v, uint64_t lease, size_t wanted, struct holders *ret)
{
	struct spreading s = {.volume = v, .holders = ret, .wanted = wanted, .skips_slow = true};
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(v->dataset);

	if ((ring && is_draining(ring->members->list->nodes[PEER_SELF])) ||
	    holders_add(ret, volume_node(v)) != 0)
		return -EHOSTUNREACH;
	if (ring && s.wanted > 1)
		try_ring(&s, ring, &(NsBlob){.lease = lease});
	return ret->count >= s.wanted ? 0 : -EHOSTUNREACH;
}

int replicas_push(struct volume *v, const struct holders *logs, struct slice batch,
		  void (*meanwhile)(void *ctx), void *ctx)
{
	CLEANUP(peer_members_unref) struct peer_members *members = peers_members(v->all->config.peers);
	const struct peer_request request = {.kind = PEER_LOG_APPEND,
					     .dataset = node_dataset_name(v->dataset),
					     .config = v->channel->dataset,
					     .query = batch.p,
					     .query_len = batch.len};
	struct peer_exchange all[NS_HOLDERS_MAX];
	int r = 0;

	for (size_t i = 1; i < logs->count; i++) {
		all[i] = (struct peer_exchange){.node = member_named(members, logs->names[i]),
						.call = {.request = request, .timeout_ns = NS_DELEGATION_NS}};
		if (!all[i].node)
			return -EHOSTUNREACH;
	}
	int64_t began_ns = clock_mono_ns();
	peers_exchange_during(v->all->config.peers, all + 1, logs->count - 1, meanwhile, ctx);
	for (size_t i = 1; i < logs->count; i++) {
		(void)mem_free(all[i].reply);
		if (all[i].result == PEER_FAILED && clock_mono_ns() - began_ns > NS_DELEGATION_NS / 2)
			write_health_blame(v->all->config.peers,
					   (struct health_suspect){.node = all[i].node->id,
								   .waited_ns = NS_DELEGATION_NS});
		r = all[i].result == PEER_OK ? r : -EHOSTUNREACH;
	}
	return r;
}

/* Appends the range of @x from @node, by way of @buffer. */
static int pull_extent(struct volume *v, const Larder__V1__ClusterNode *node, const struct extent *x,
		       uint8_t *buffer, struct blob_writer *w)
{
	uint32_t checksums[VOLUME_IO_MAX / BLOB_BLOCK_BYTES];
	struct peer_exchange e = {.node = node, .into = buffer, .checksums = checksums};

	if (exchange(v, x, &e) != PEER_OK)
		return e.result == PEER_MISS || e.result == PEER_UNREADABLE ? -ENODATA : -EHOSTUNREACH;
	return e.checksummed == x->length ? blob_append_summed(w, buffer, (uint32_t)x->length, checksums)
					  : blob_append(w, buffer, (uint32_t)x->length);
}

/* The sender does not wait for long. */
static bool has_room_for_copy(struct volume *v, uint32_t size)
{
	struct wait w = wait_begin(v, EVENT_ROOM, NS_SESSION_NS);

	while (staging_room(&v->staging->blobs) < size)
		if (!shortage_relieve_disk(v, size, w.began_ns) || wait_next(&w) != 0)
			return false;
	shortage_prevent(v);
	return true;
}

int replicas_pull(struct volume *v, const char *from, struct blob_id id, uint32_t size)
{
	CLEANUP(peer_members_unref) struct peer_members *members = peers_members(v->all->config.peers);
	CLEANUP(mem_free) void *buffer = mem_alloc(MIN(size, VOLUME_IO_MAX) + BLOB_DATA_OFFSET);
	const Larder__V1__ClusterNode *node = member_named(members, from);
	struct blob_writer w;

	if (!node || !buffer)
		return node ? -ENOMEM : members || !v->all->config.peers ? -ENODATA : -EHOSTUNREACH;
	int r = has_room_for_copy(v, size) ? blob_create(&w, &v->staging->blobs, id, true) : -ENOSPC;
	if (r)
		return r;
	while (!r && w.header.size < size) {
		const struct extent x = {.length = MIN(size - w.header.size, VOLUME_IO_MAX),
					 .blob = id,
					 .blob_offset = w.header.size};
		r = pull_extent(v, node, &x, (uint8_t *)buffer + -(uintptr_t)buffer % BLOB_DATA_OFFSET, &w);
	}
	if (!r)
		r = blob_seal(&w);
	if (r)
		blob_abandon(&w);
	collect_watch(v, id);
	job_request(v, JOB_COLLECT); /* its file may have been deleted meanwhile */
	return r;
}

/* ---- reading ---- */

/* No open directory has the blob. An upload may give its file up on PEER_MISS, so that needs an answer from every disk. */
static enum peer_result explain_absence(struct volume *v, struct blob_id id)
{
	int r = collect_may_take_back(v, id);

	return r > 0 ? PEER_FAILED : r || v->staging->blobs.has_unopened_place ? PEER_UNREADABLE : PEER_MISS;
}

/* @checksums is as for blob_read_summed(). */
static enum peer_result read_local(struct volume *v, const struct extent *x, uint8_t *buffer,
				   uint32_t *checksums)
{
	int r = blob_read_summed(&v->staging->blobs, x->blob, x->blob_offset, buffer, x->length, checksums);

	/* A probe answers for the whole blob. */
	if (!r && x->length == 1 && volume_evicts(v) && !v->staging->evictor.is_verified &&
	    !blob_has_survived(&v->staging->blobs, x->blob, v->all->boot))
		r = -ERR_CORRUPT;
	if (r == -ENOENT)
		return explain_absence(v, x->blob);
	if (!r)
		return PEER_OK;
	(void)volume_fail(v, "cannot read staged data", err_text(r));
	repair_note_damage(v, x->blob);
	return orphans_error_is_transient(r) ? PEER_FAILED : PEER_UNREADABLE;
}

/* A copy that its sender needs takes the room of second copies, and gets a moment for that. */
static int take_copy(struct volume *v, const struct peer_request *q, struct blob_id id)
{
	struct wait w = wait_begin(v, EVENT_ROOM, SHEDDING_WAIT_NS);
	int r;

	if (q->source == PEER_IS_OPTIONAL)
		return second_copy_fits(v, q->length) ? replicas_pull(v, q->key, id, q->length) : -ENOSPC;
	while ((r = replicas_pull(v, q->key, id, q->length)) == -ENOSPC && volumes_shed_copies(v->all) &&
	       wait_next(&w) == 0)
		;
	return r;
}

enum peer_result replicas_serve(struct volume *v, const struct peer_request *q, uint8_t *out,
				uint32_t *checksums)
{
	struct extent x = {.length = q->length, .blob_offset = q->offset};

	memcpy(&x.blob, q->file.bytes, sizeof x.blob);
	if (!x.blob.lease) { /* from replicas_wake() */
		v->woken_ns = clock_mono_ns();
		volume_poll_soon(v, 0);
		return PEER_MISS;
	}
	if (q->kind == PEER_BLOB_READ)
		return read_local(v, &x, out, checksums);
	if (collect_is_in_transit(v, x.blob))
		return PEER_FAILED;
	volume_poll_soon(v, NS_PER_S);
	int r = blob_is_present(&v->staging->blobs, x.blob, q->length, true)
			? blob_sync(&v->staging->blobs, x.blob)
			: take_copy(v, q, x.blob);
	if (!r && q->source == PEER_IS_OPTIONAL)
		v->staging->doubled_ns = clock_mono_ns();
	return r == -ENOSPC ? PEER_BUSY : r ? PEER_FAILED : PEER_OK;
}

/* Below these, the holders can serve all readers, or the blocks of a copy would waste too much. */
#define SHARING_NODES_LEAST 4u
#define SHARED_BYTES_LEAST  (1u << 20)

static_assert(sizeof(struct blob_id) == PEER_BLOB_ID_BYTES, "the holder's id follows it in a request");

static bool read_through_copy(struct volume *v, uint64_t holder, const struct extent *x,
			      const struct extent *whole, uint8_t *buffer)
{
	struct peer_request q = {.config = v->channel->dataset, .size = whole->blob_offset + whole->length};
	const struct cache_read read = {.offset = x->blob_offset, .length = (uint32_t)x->length, .stream = 1};
	CLEANUP(cache_put) struct cache_object *o = NULL;

	memcpy(q.file.bytes, &x->blob, sizeof x->blob);
	put_le64(q.file.bytes + PEER_BLOB_ID_BYTES, holder);
	return staged_copy_get(v->dataset, &q, &o) == 0 &&
	       vfs_read_for(NULL, o, read, buffer, &(struct err){0}) == 0;
}

/* A holder that has sent these bytes to another node has this one read them by way of its cache, from which others can get them. */
static enum peer_result read_remote(struct volume *v, const Larder__V1__ClusterNode *node,
				    const struct extent *x, const struct extent *whole, uint8_t *buffer)
{
	CLEANUP(ring_unref)
	struct ring *ring = whole->length >= SHARED_BYTES_LEAST ? node_dataset_ring(v->dataset) : NULL;
	struct peer_exchange e = {.node = node, .into = buffer};

	if (ring && ring->members->list->n_nodes >= SHARING_NODES_LEAST &&
	    ring->members->list->nodes[PEER_SELF]->capacity_bytes > 1)
		e.call.request.node = ring->members->weights[PEER_SELF].id;
	enum peer_result result = exchange(v, x, &e);
	if (result != PEER_REDIRECT)
		return result;
	return read_through_copy(v, node->id, x, whole, buffer) ? PEER_OK : ask(v, node, x, buffer);
}

static bool read_from_last_holder(struct volume *v, _Atomic uint64_t *holder, const struct extent *x,
				  const struct extent *whole, uint8_t *buffer)
{
	CLEANUP(peer_members_unref)
	struct peer_members *m = *holder ? peers_members(v->all->config.peers) : NULL;

	for (size_t i = 0; m && i < m->list->n_nodes; i++)
		if (m->list->nodes[i]->id == *holder)
			return read_remote(v, m->list->nodes[i], x, whole, buffer) == PEER_OK;
	return false;
}

struct absence replicas_absence(struct volume *v, const NsBlob *blob)
{
	CLEANUP(peer_members_unref) struct peer_members *members = peers_members(v->all->config.peers);
	struct absence a = {.state = blob->n_holders ? HOLDERS_GONE : HOLDER_PRESENT,
			    .gone_for_ns = INT64_MAX};

	for (size_t i = 0; i < blob->n_holders; i++) {
		const char *name = blob->holders[i];
		int64_t age_ns = 0;
		if (strcmp(name, volume_node(v)) == 0 || member_named(members, name)) {
			a.state = HOLDER_PRESENT;
			(void)snprintf(a.node, sizeof a.node, "%s", name);
		} else if (datasets_node_is_gone(v->all->config.datasets, name, &age_ns) != 1) {
			a.state = HOLDER_AWAY;
			(void)snprintf(a.node, sizeof a.node, "%s", name);
			break;
		}
		a.gone_for_ns = MIN(a.gone_for_ns, age_ns);
	}
	return a;
}

static size_t own_rank(const struct peer_members *members)
{
	size_t rank = 0;

	for (size_t i = 0; members && i < members->list->n_nodes; i++)
		rank += members->weights[i].id < members->weights[PEER_SELF].id;
	return rank;
}

/* The caller frees *@ret, also after an error. */
static int locate_holders(struct volume *v, struct blob_id id, NsReply **ret)
{
	NsBlob *wanted = &(NsBlob){NS_INIT(blob), .lease = id.lease, .sequence = id.sequence};
	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(LOCATE), .blobs = &wanted, .n_blobs = 1}, ret);

	if (r || !(*ret)->n_blobs)
		return r ? r : -ESTALE;
	return (*ret)->blobs[0]->spill ? -EREMOTE : 0;
}

/* No holder in @asked has given the blob. That @result counts only if no copy has moved while they were asked. */
static int confirm_missing(struct volume *v, struct blob_id id, const NsBlob *asked, int result)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	int r = locate_holders(v, id, &reply);

	if (r)
		return r;
	const NsBlob *now = reply->blobs[0];
	bool is_same = now->n_holders == asked->n_holders && now->dropped_copies == asked->dropped_copies;

	for (size_t i = 0; is_same && i < now->n_holders; i++)
		is_same = strcmp(now->holders[i], asked->holders[i]) == 0;
	return is_same ? result : -EHOSTUNREACH;
}

/* Asks each holder once, and returns as replicas_read() does. */
static int read_from_holders(struct volume *v, _Atomic uint64_t *holder, const struct extent *x,
			     const struct extent *whole, uint8_t *buffer)
{
	CLEANUP(peer_members_unref) struct peer_members *members = peers_members(v->all->config.peers);
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	int r = locate_holders(v, x->blob, &reply);

	if (r)
		return r;
	r = v->all->config.peers && !members ? -EHOSTUNREACH : -ENODATA;
	size_t count = reply->blobs[0]->n_holders;
	size_t first = own_rank(members); /* readers share the holders */
	bool has_unreadable_copy = false;
	for (size_t i = 0; i < count; i++) {
		const char *name = reply->blobs[0]->holders[(first + i) % count];
		const Larder__V1__ClusterNode *node = member_named(members, name);
		bool is_self = strcmp(name, volume_node(v)) == 0;
		enum peer_result result = is_self ? read_local(v, x, buffer, NULL)
					  : node  ? read_remote(v, node, x, whole, buffer)
						  : PEER_MISS;
		if (result == PEER_OK) {
			*holder = node && !is_self ? node->id : 0;
			return 0;
		}
		if (is_self)
			repair_note_damage(v, x->blob);
		has_unreadable_copy |= result == PEER_UNREADABLE;
		if (result != PEER_MISS && result != PEER_UNREADABLE)
			r = -EHOSTUNREACH;
		int64_t age_ns;
		if (r == -ENODATA && !is_self && !node &&
		    datasets_node_is_gone(v->all->config.datasets, name, &age_ns) != 1)
			r = -EHOSTDOWN;
	}
	return r == -ENODATA
		       ? confirm_missing(v, x->blob, reply->blobs[0], has_unreadable_copy ? -EUCLEAN : r)
		       : r;
}

int replicas_probe(struct volume *v, const struct extent *x)
{
	const struct extent first = {.length = 1, .blob = x->blob, .blob_offset = x->blob_offset};
	_Atomic uint64_t holder = 0;
	uint8_t byte;

	return read_local(v, &first, &byte, NULL) == PEER_OK
		       ? 0
		       : read_from_holders(v, &holder, &first, &first, &byte);
}

uint64_t replicas_find_maker(struct volume *v, const NsInode *n)
{
	CLEANUP(peer_members_unref) struct peer_members *m = peers_members(v->all->config.peers);

	for (size_t i = 0; m && i < m->list->n_nodes; i++)
		if (ns_maker(m->list->nodes[i]->name) == n->maker)
			return i == PEER_SELF ? 0 : m->list->nodes[i]->id;
	return 0;
}

int replicas_probe_evictable(struct volume *v, _Atomic uint64_t *holder, const struct extent *x,
			     uint8_t *buffer)
{
	const struct extent first = {
		.length = buffer ? x->length : 1, .blob = x->blob, .blob_offset = x->blob_offset};
	struct wait w = wait_begin(v, EVENT_NONE, NS_PER_S);
	uint8_t byte = 0, *into = buffer ? buffer : &byte;
	int r;

	if (read_local(v, &first, into, NULL) == PEER_OK ||
	    read_from_last_holder(v, holder, &first, &first, into))
		return 0;
	while ((r = read_from_holders(v, holder, &first, &first, into)) == -EHOSTUNREACH &&
	       wait_next(&w) == 0)
		;
	return r;
}

int replicas_read(struct volume *v, _Atomic uint64_t *holder, const struct extent *x,
		  const struct extent *whole, uint8_t *buffer)
{
	struct wait w = wait_begin(v, EVENT_NONE, 0);

	if (read_local(v, x, buffer, NULL) == PEER_OK || read_from_last_holder(v, holder, x, whole, buffer))
		return 0;
	for (;;) {
		int r = read_from_holders(v, holder, x, whole, buffer);

		if (r == -EUCLEAN && volume_current_waiter() && !volume_evicts(v) &&
		    clock_mono_ns() - w.began_ns > 2 * NS_PER_S)
			return volume_fail(v, "cannot read staged data",
					   "no node that has it can read it; see larder lost");
		/* Even "no copy" can be wrong for a moment, while the blob moves or a node joins. */
		int64_t patience_ns = r == -EHOSTUNREACH ? STALL_TIMEOUT_NS : NS_PER_S;
		if (volume_evicts(v))
			patience_ns = MIN(patience_ns, NS_SESSION_NS);
		else if (r != -ENODATA && volume_current_waiter())
			patience_ns = MAX(patience_ns, v->all->config.masters_wait_ns);
		w.deadline_ns = w.began_ns + patience_ns;
		if (!replicas_lack_data(r) || wait_next(&w) != 0)
			return r;
	}
}
