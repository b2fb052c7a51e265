/*
 * Decides which nodes hold a written blob. It is always staged on the writer's node first, but stays there only if that node
 * belongs to the dataset's pool and has room.
 */
#include <errno.h>

#include "cache-node/write/file/private.h"

/* A write-through is acknowledged by its upload, so its blobs need not reach the disk, nor those of a Cache volume. */
static int sync_locally(struct staged *b)
{
	struct volume *v = b->file->volume;
	int r = !volume_evicts(v) && (!volume_writes_through(v) || b->file->durable)
			? blob_sync(volume_blobs(v), b->writer.header.id)
			: 0;

	if (r) /* the kernel has dropped the pages, so a second fsync would lie */
		file_apply(b->file, FILE_WRITES_LOST);
	return !r || r == -ENOSPC ? r : volume_fail(v, "cannot sync written data", err_text(r));
}

static int count_own_copy(struct staged *b)
{
	int r = holders_add(&b->holders, volume_node(b->file->volume));

	b->is_local = !r;
	return r;
}

static int hold_locally(struct staged *b)
{
	int r = b->is_local ? 0 : sync_locally(b);

	return r || b->is_local ? r : count_own_copy(b);
}

/* Whether an upload can stand in for missing copies. */
static bool can_wait_for_upload(const struct volume *v)
{
	return volume_spec(v)->source_count != 0;
}

/* With a store, a full or slow node counts as a missing one, so that freeing space needs none. In Scratch the writer waits for
 * room, without its locks. */
static int replicate(struct staged *b, size_t wanted)
{
	struct volume *v = b->file->volume;
	struct wait w = wait_begin(v, EVENT_NONE, REPLICA_WAIT_NS);
	enum spread how = can_wait_for_upload(v) ? SPREAD_IF_TIMELY : SPREAD_FOR_WRITER;
	int r;

	while ((r = replicas_spread(v, &b->message, wanted, how, &b->holders)) != 0 &&
	       (r != -ENOSPC || can_wait_for_upload(v))) {
		bool lacks_nodes =
			r == -ENOSPC || r == -ETIMEDOUT || b->is_local + replicas_pool(v).others < wanted;
		r = lacks_nodes && can_wait_for_upload(v) ? -ETIMEDOUT : wait_next(&w);
		if (r)
			break;
	}
	if (!r)
		(void)second_copy_add(v, &b->message, &b->holders);
	if (r != -ETIMEDOUT)
		return r;
	if (can_wait_for_upload(v))
		return b->holders.count ? 0 : hold_locally(b);
	return volume_fail(v, "cannot replicate written data",
			   "fewer nodes are reachable than spec.write.replicas asks for");
}

/* The other nodes get the blob from the page cache while the disk is writing it. */
static int hold_and_replicate(struct staged *b, size_t wanted)
{
	int r = count_own_copy(b);

	if (r)
		return r;
	blob_start_sync(volume_blobs(b->file->volume), b->writer.header.id);
	r = replicate(b, wanted);
	int synced = sync_locally(b);
	return synced ? synced : r;
}

/* The log pays only for a series of small blobs, since its segment has to be made first. */
static bool hold_in_logs(struct staged *b, struct blob_label *label)
{
	struct volume *v = b->file->volume;

	if (b->holders.count || b->message.size > BLOB_BLOCK_BYTES ||
	    write_burst_add(&v->files->small_blobs) <= v->all->config.burst_files)
		return false;
	b->is_local = write_log_blob(v, &b->message, label, &b->holders) == 0;
	return b->is_local;
}

int staged_seal(struct staged *b, struct blob_label *ret_label)
{
	struct volume *v = b->file->volume;
	const struct blob_header *h = &b->writer.header;

	b->message =
		(NsBlob){NS_INIT(blob), .lease = h->id.lease, .sequence = h->id.sequence, .size = h->size};
	file_label(b->file, h->id, ret_label);
	b->writer.header.boot = volume_evicts(v) ? v->all->boot : 0;
	int r = b->writer.fd >= 0 ? blob_seal_labeled(&b->writer, ret_label) : 0;
	return !r || r == -ENOSPC ? r : volume_fail(v, "cannot sync written data", err_text(r));
}

int staged_make_durable(struct staged *b)
{
	struct volume *v = b->file->volume;
	size_t wanted = volume_spec(v)->write.replicas;
	struct blob_label label;
	int r = staged_seal(b, &label);

	/* Other nodes keep a blob only if the masters will hear of its lease, whatever happens to this node. */
	if (!r && volume_copies(v) > 1)
		r = delegation_sync(v, b->file->id);
	if (r)
		return r;
	if (volume_writes_through(v)) {
		r = hold_locally(b);
		if (!r && b->file->durable)
			(void)!replicas_spread(v, &b->message, 2, SPREAD_FOR_WRITER,
					       &b->holders); /* where there is a second node */
		return r;
	}
	const struct pool pool = replicas_pool(v);
	if (pool.has_self && volume_evicts(v))
		return hold_locally(b);
	if (pool.has_self && pool.others >= wanted && volume_is_nearly_full(v) &&
	    replicas_spread(v, &b->message, wanted, SPREAD_IF_TIMELY, &b->holders) == 0) {
		(void)second_copy_add(v, &b->message, &b->holders);
		return 0;
	}
	if (pool.has_self && hold_in_logs(b, &label))
		return 0;
	bool stays = pool.has_self || (pool.others < wanted && !can_wait_for_upload(v));
	return stays && !b->is_local ? hold_and_replicate(b, wanted) : replicate(b, wanted);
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
