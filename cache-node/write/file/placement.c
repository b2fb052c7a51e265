/*
 * Decides which nodes hold a written blob. It is always staged on the writer's node first, but stays there only if that node
 * belongs to the dataset's pool and has room.
 */
#include <errno.h>

#include "cache-node/write/file/private.h"

#define REPLICA_WAIT_NS   (15 * NS_PER_S)     /* for a node that restarts */
#define TRANSIT_BYTES_MAX (UINT64_C(1) << 30) /* stay free for the blobs that a full node passes on */

/* A write-through is acknowledged by its upload, so its blobs need not reach the disk. */
static int hold_locally(struct staged *b)
{
	struct volume *v = b->file->volume;

	if (b->is_local)
		return 0;
	int r = !volume_writes_through(v) || b->file->durable
			? blob_sync(volume_blobs(v), b->writer.header.id)
			: 0;
	if (r) /* the kernel has dropped the pages, so a second fsync would lie */
		file_apply(b->file, FILE_WRITES_LOST);
	else
		r = holders_add(&b->holders, volume_node(v));
	b->is_local = !r;
	return !r || r == -ENOSPC ? r : volume_fail(v, "cannot sync written data", err_text(r));
}

/* Whether an upload can stand in for missing copies. */
static bool can_wait_for_upload(const struct volume *v)
{
	return v->format >= 3 && volume_spec(v)->source_count;
}

/* It does not wait for room on the other nodes: the writer does, without its locks. */
static int replicate(struct staged *b, size_t wanted)
{
	struct volume *v = b->file->volume;
	struct wait w = wait_begin(v, EVENT_NONE, REPLICA_WAIT_NS);
	int r;

	while ((r = replicas_spread(v, &b->message, wanted, SPREAD_COPIES, &b->holders)) != 0 &&
	       r != -ENOSPC) {
		bool lacks_nodes = b->is_local + replicas_pool(v).others < wanted;
		r = lacks_nodes && can_wait_for_upload(v) ? -ETIMEDOUT : wait_next(&w);
		if (r)
			break;
	}
	if (r != -ETIMEDOUT)
		return r;
	if (can_wait_for_upload(v))
		return b->holders.count ? 0 : hold_locally(b);
	return volume_fail(v, "cannot replicate written data",
			   "fewer nodes are reachable than spec.write.replicas asks for");
}

static bool is_nearly_full(struct volume *v)
{
	return staging_room(volume_blobs(v)) < MIN(staging_reserve(volume_blobs(v)), TRANSIT_BYTES_MAX);
}

int staged_make_durable(struct staged *b)
{
	struct volume *v = b->file->volume;
	const struct blob_header *h = &b->writer.header;
	size_t wanted = volume_spec(v)->write.replicas;

	b->message =
		(NsBlob){NS_INIT(blob), .lease = h->id.lease, .sequence = h->id.sequence, .size = h->size};
	int r = b->writer.fd >= 0 ? blob_seal(&b->writer) : 0;
	if (r)
		return r == -ENOSPC ? r : volume_fail(v, "cannot sync written data", err_text(r));
	if (volume_writes_through(v)) {
		r = hold_locally(b);
		if (!r && b->file->durable)
			(void)!replicas_spread(v, &b->message, 2, SPREAD_COPIES,
					       &b->holders); /* where there is a second node */
		return r;
	}
	const struct pool pool = replicas_pool(v);
	if (pool.has_self && pool.others >= wanted && is_nearly_full(v) &&
	    replicas_spread(v, &b->message, wanted, SPREAD_COPIES, &b->holders) == 0)
		return 0;
	r = pool.has_self || (pool.others < wanted && !can_wait_for_upload(v)) ? hold_locally(b) : 0;
	return r ? r : replicate(b, wanted);
}

bool staged_needs_holders(struct staged *b)
{
	CLEANUP(peer_members_unref)
	struct peer_members *members = b->is_local ? NULL : peers_members(b->file->volume->all->config.peers);

	for (size_t i = 0; !b->is_local && !b->in_transit && i < b->holders.count; i++) {
		const Larder__V1__ClusterNode *node = member_named(members, b->holders.names[i]);
		if (!node || node->info->draining)
			holders_done(&b->holders);
	}
	return b->result || !b->holders.count;
}

bool staged_has_few_copies(const struct staged *b)
{
	const struct volume *v = b->file->volume;

	return can_wait_for_upload(v) && !volume_writes_through(v) &&
	       b->holders.count < volume_spec(v)->write.replicas;
}
