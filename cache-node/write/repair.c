/*
 * Keeps the blobs that this node holds at their number of copies: after the loss of a node or a disk, and for a drain.
 * Also moves them off a former disk.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/write/internal.h"
#include "common/base/mem.h"

static bool is_suspect(struct volume *v, struct blob_id id)
{
	LOCK_GUARD(&v->lock);
	return blob_id_compare(&v->corrupt, &id) == 0;
}

static int restore_own_copy(struct volume *v, const NsBlob *b)
{
	const struct blob_id id = {b->lease, b->sequence};
	int r = blob_is_present(&v->staging, id, b->size, is_suspect(v, id)) ? 0 : -ENODATA;

	for (size_t i = 0; r && i < b->n_holders; i++)
		if (strcmp(b->holders[i], volume_node(v)) != 0)
			r = replicas_pull(v, b->holders[i], id, b->size);
	return r;
}

/* Whether @b has exactly the holders in @h. */
static bool has_holders(const NsBlob *b, const struct holders *h)
{
	size_t same = 0;

	for (size_t i = 0; i < b->n_holders; i++)
		for (size_t k = 0; k < h->count; k++)
			same += strcmp(b->holders[i], h->names[k]) == 0;
	return same == b->n_holders && same == h->count;
}

/* Holders are dropped only once enough others have confirmed their copies. */
static int replace_holders(struct volume *v, const struct peer_members *members, const NsBlob *b,
			   uint64_t *short_blobs)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	size_t wanted = volume_writes_through(v) ? 1 : volume_spec(v)->write.replicas;
	char *gone[NS_HOLDERS_MAX];
	NsBlob *moved = &(NsBlob){NS_INIT(blob), .lease = b->lease, .sequence = b->sequence};
	NsRequest q = {NS_REQUEST(MOVE_BLOBS), .blobs = &moved, .n_blobs = 1, .gone = gone};
	struct holders h = {0};
	size_t live = 0;

	for (size_t i = 0; i < MIN(b->n_holders, NS_HOLDERS_MAX); i++) {
		const Larder__V1__ClusterNode *node = member_named(members, b->holders[i]);
		live += node != NULL;
		if (!node || node->info->draining)
			gone[q.n_gone++] = b->holders[i];
	}
	if (!q.n_gone && b->n_holders >= wanted)
		return 0;
	int r = members->list->nodes[PEER_SELF]->info->draining ? 0 : holders_add(&h, volume_node(v));
	if (!r)
		r = replicas_spread(v, b, wanted, &h);
	bool gained = h.count > b->n_holders - q.n_gone;
	*short_blobs += r && MAX(live, h.count) < wanted;
	if (r)
		q.n_gone = 0;
	moved->holders = h.names;
	moved->n_holders = h.count;
	if ((r ? gained : !has_holders(b, &h)) && volume_send(v, NULL, q, &reply) != 0)
		r = -EIO;
	holders_done(&h);
	return r;
}

static bool has_other_holder(struct volume *v, const struct peer_members *members, const NsBlob *b)
{
	for (size_t i = 0; i < b->n_holders; i++)
		if (strcmp(b->holders[i], volume_node(v)) != 0 && member_named(members, b->holders[i]))
			return true;
	return false;
}

/* Masters of an older version ignore the list of names, so the holders are checked here too. */
static int count_unheld(struct volume *v, const struct peer_members *members, char **names, uint64_t *count)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;

	do {
		CLEANUP(ns_reply_free) NsReply *previous = TAKE(page);
		int r = volume_send(
			v, NULL,
			(NsRequest){NS_REQUEST(HELD), .gone = names, .n_gone = members->list->n_nodes,
				    .cursor = previous ? previous->cursor : (ProtobufCBinaryData){0}},
			&page);
		if (r)
			return r;
		for (size_t i = 0; i < page->n_blobs; i++) {
			bool is_held = false;
			for (size_t k = 0; k < page->blobs[i]->n_holders; k++)
				is_held |= member_named(members, page->blobs[i]->holders[k]) != NULL;
			*count += !is_held;
		}
	} while (page->more && !v->stopping);
	return 0;
}

/* No holder can report a blob whose holders are all gone. The node with the first name does. */
static int count_orphans(struct volume *v, const struct peer_members *members, uint64_t *count)
{
	CLEANUP(mem_free) void *memory = mem_calloc(members->list->n_nodes, sizeof(char *));
	char **names = memory;

	if (!names)
		return -ENOMEM;
	for (size_t i = 0; i < members->list->n_nodes; i++) {
		names[i] = members->list->nodes[i]->name;
		if (strcmp(names[i], volume_node(v)) < 0)
			return 0;
	}
	return v->staged_bytes ? count_unheld(v, members, names, count) : 0;
}

int volume_repair(struct volume *v)
{
	CLEANUP(peer_members_unref) struct peer_members *members = peers_members(v->all->config.peers);
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	uint64_t missing_blobs = 0, short_blobs = 0;
	int failure = 0;

	for (bool more = members != NULL; more && !v->stopping; more = page->more) {
		CLEANUP(ns_reply_free) NsReply *previous = TAKE(page);
		int r = volume_send(
			v, NULL,
			(NsRequest){NS_REQUEST(HELD),
				    .cursor = previous ? previous->cursor : (ProtobufCBinaryData){0}},
			&page);
		if (r)
			return r;
		for (size_t i = 0; i < page->n_blobs && !v->stopping; i++) {
			r = restore_own_copy(v, page->blobs[i]);
			missing_blobs += r && !has_other_holder(v, members, page->blobs[i]);
			short_blobs += r && has_other_holder(v, members, page->blobs[i]);
			if (r || (r = replace_holders(v, members, page->blobs[i], &short_blobs)) != 0)
				failure = r;
		}
	}
	int r = members ? count_orphans(v, members, &missing_blobs) : 0;
	if (r)
		return r;
	v->missing_blobs = missing_blobs;
	v->short_blobs = short_blobs;
	/* On a disk that has been sorted, an orphan would pass for garbage. */
	r = orphans_are_sorted_out(v, v->restored_ns) ? staging_gather(&v->staging, &v->stopping) : -EBUSY;
	if (missing_blobs)
		return volume_fail(v, "some staged data is on no running node",
				   "start that node, or see larder lost");
	if (failure)
		return volume_fail(v, "some staged data has too few copies; retrying", err_text(failure));
	return r && r != -EBUSY ? volume_fail(v, "cannot move staged data off a former cache disk; retrying",
					      err_text(r))
				: r;
}
