/*
 * Unlinks the files of a Cache volume whose data is lost, so that programs see a miss and store them again.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/datasets/removed_nodes.h"
#include "cache-node/write/staging/private.h"
#include "common/base/bytes.h"
#include "common/base/mem.h"

static int drop_files(struct volume *v, NsInode **files, size_t count)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsEviction e = {NS_INIT(eviction), .damaged = files, .n_damaged = count};

	return count ? volume_send(v, NULL, (NsRequest){NS_REQUEST(EVICT), .eviction = &e}, &reply) : 0;
}

int losses_drop_file(struct volume *v, const NsInode *n)
{
	NsInode *file = &(NsInode){NS_INIT(inode), .id = n->id, .version = n->version};

	return drop_files(v, &file, 1);
}

/* ---- other nodes ---- */

bool losses_node_is_lost(struct volume *v, const char *name)
{
	CLEANUP(peer_members_unref) struct peer_members *members = peers_members(v->all->config.peers);
	struct datasets *datasets = v->all->config.datasets;

	if (!members || member_named(members, name))
		return false;
	int64_t stopped_ns = datasets_node_stopped_ns(datasets, name, members->departures);
	int64_t delay_ns = MAX(v->all->config.repair_delay_ns, NS_PER_S) - stopped_ns;
	if (!stopped_ns || delay_ns <= 0 || datasets_node_is_gone(datasets, name, &(int64_t){0}) == 1)
		return true;
	evictor_check_nodes_soon(v, delay_ns);
	return false;
}

/* Sends @q until no page is left. */
static int send_all(struct volume *v, NsRequest q)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	int r;

	do {
		CLEANUP(ns_reply_free) NsReply *previous = TAKE(page);

		q.cursor = previous ? previous->cursor : (ProtobufCBinaryData){0};
		r = v->stopping ? -ECANCELED : volume_send(v, NULL, q, &page);
	} while (!r && page->more);
	return r;
}

/* Both the files that it was writing and those that it holds. @done has the hashes of the nodes that were looked at. */
static int drop_if_lost(struct volume *v, char *name, struct id_set *done)
{
	uint64_t hash = get_le64(hash256_of(name, strlen(name)).bytes);

	if (id_set_has(done, hash))
		return 0;
	int r = id_set_add(done, hash);
	id_set_sort(done);
	if (r || !losses_node_is_lost(v, name))
		return r;
	r = send_all(v, (NsRequest){NS_REQUEST(GONE), .gone = &name, .n_gone = 1});
	return r ? r
		 : send_all(v, (NsRequest){NS_REQUEST(EVICT),
					   .eviction = &(NsEviction){NS_INIT(eviction), .lost_node = name}});
}

/* Looks at the nodes that the replies to @q name. */
static int drop_listed(struct volume *v, NsRequest q, struct id_set *done)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	int r;

	do {
		CLEANUP(ns_reply_free) NsReply *previous = TAKE(page);

		q.cursor = previous ? previous->cursor : (ProtobufCBinaryData){0};
		r = volume_send(v, NULL, q, &page);
		for (size_t i = 0; !r && i < page->n_leases; i++)
			r = drop_if_lost(v, page->leases[i]->node, done);
		for (size_t i = 0; !r && i < page->n_blobs; i++)
			r = page->blobs[i]->n_holders ? drop_if_lost(v, page->blobs[i]->holders[0], done) : 0;
	} while (!r && page->more);
	return r;
}

/* The masters have the node with the first name open the volume when a holder is absent. */
int losses_drop_nodes(struct volume *v)
{
	CLEANUP(peer_members_unref) struct peer_members *members = peers_members(v->all->config.peers);
	CLEANUP(id_set) struct id_set done = {0};

	if (!members || !volume_is_first_member(v, members))
		return 0;
	size_t count = members->list->n_nodes;
	CLEANUP(mem_free) void *memory = mem_calloc(count, sizeof(char *));
	char **live = memory;

	if (!live)
		return -ENOMEM;
	for (size_t i = 0; i < count; i++)
		live[i] = members->list->nodes[i]->name;
	int r = drop_listed(v, (NsRequest){NS_REQUEST(HELD), .gone = live, .n_gone = count, .count = 1},
			    &done);
	return r ? r
		 : drop_listed(
			   v,
			   (NsRequest){NS_REQUEST(LEASES), .gone = live, .n_gone = count, .evictable = true},
			   &done);
}

/* ---- this node ---- */

static bool is_intact(struct volume *v, const NsBlob *b, const struct blob_queue *suspects)
{
	const struct blob_id id = {b->lease, b->sequence};
	bool is_suspect =
		suspects->is_incomplete ||
		(suspects->count && bsearch(&id, suspects->ids, suspects->count, sizeof id, blob_id_compare));

	return is_suspect || v->staging->evictor.is_verified
		       ? blob_is_present(volume_blobs(v), id, b->size, is_suspect)
		       : blob_has_survived(volume_blobs(v), id, v->all->boot);
}

static int check_page(struct volume *v, const NsReply *page, const struct blob_queue *suspects)
{
	NsInode *lost[NS_EVICTED_MAX];
	size_t count = 0;
	int r = page->n_entries == page->n_blobs ? 0 : -EBADMSG;

	for (size_t i = 0; !r && i < page->n_blobs; i++) {
		if (v->stopping)
			return -ECANCELED;
		if (!is_intact(v, page->blobs[i], suspects))
			lost[count++] = page->entries[i];
		if (count == LENGTH(lost)) {
			r = drop_files(v, lost, count);
			count = 0;
		}
	}
	return r ? r : drop_files(v, lost, count);
}

/* A file that is opened meanwhile leaves the part of the order that this looks at, but its opener has checked it. */
int losses_drop_own(struct volume *v)
{
	const struct blob_queue suspects = blob_queue_take(v, &v->staging->damaged);
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	NsRequest q = {NS_REQUEST(HELD), .evictable = true};
	int r;

	do {
		CLEANUP(ns_reply_free) NsReply *previous = TAKE(page);

		q.cursor = previous ? previous->cursor : (ProtobufCBinaryData){0};
		if ((r = volume_send(v, NULL, q, &page)) == 0) {
			q.time_ns = q.time_ns ? q.time_ns : page->now_ns;
			r = check_page(v, page, &suspects);
		}
	} while (!r && page->more);
	for (size_t i = 0; r && i < suspects.count; i++)
		blob_queue_add(v, &v->staging->damaged, &suspects.ids[i]);
	(void)mem_free(suspects.ids);
	if (r)
		return r;
	v->staging->evictor.is_verified = true;
	return staging_gather(volume_blobs(v), &v->stopping);
}
