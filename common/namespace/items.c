/*
 * What nodes may cache under a read lease: the values of cache items, and the log's record of which nodes have sessions.
 */
#include <errno.h>

#include "common/namespace/items.h"
#include "common/namespace/mirror/mirror.h"
#include "common/namespace/records/records.h"

#define CACHED_EXTENTS_MAX 8u

static void describe_inode(struct txn *t, NsCacheItem *item)
{
	NsInode *n = item->inode = links_find(t, item->id);

	if (!n || delegation_covers(t, n))
		return;
	item->lifetime_ns = INT64_MAX;
	if (!S_ISREG(n->mode) || content_extent_count(t, n) > CACHED_EXTENTS_MAX)
		return;
	const struct extents e = content_get(t, n);
	item->extents = (ProtobufCBinaryData){e.count * sizeof *e.items, (uint8_t *)e.items};
	item->has_extents = true;
}

static void describe_name(struct txn *t, const NsInode *dir, NsCacheItem *item)
{
	const NsInode *found = entry_find(t, dir->id, item->name);

	if (found && ns_is_invisible(found))
		found = NULL;
	if (delegation_covers(t, found ? found : dir))
		return;
	item->file = found ? found->id : 0;
	item->lifetime_ns = listing_lifetime(t, dir, item->name, found);
	if (found && S_ISDIR(found->mode)) /* even an expired one leads to the names below it */
		item->lifetime_ns = MAX(item->lifetime_ns, 1);
}

static void describe_names(struct txn *t, const NsInode *dir, NsCacheItem *item)
{
	bool renews_names = sender_has(t, NS_LISTING_RENEWAL) && t->q->with_items;

	if (delegation_covers(t, dir))
		return;
	item->omits_names = dir->entries > PAGE_RECORDS;
	item->lifetime_ns = !item->omits_names || renews_names ? listing_lifetime(t, dir, NULL, NULL) : 0;
	if (!item->omits_names && item->lifetime_ns)
		item->name_hashes = items_hash_names(t, dir, &item->n_name_hashes);
}

void items_describe(struct txn *t, NsCacheItem *item)
{
	const NsInode *dir = item->kind == NS_ITEM(INODE) ? NULL : inode_find(t, item->id);

	if (item->kind == NS_ITEM(INODE))
		describe_inode(t, item);
	else if (dir && item->kind == NS_ITEM(NAME))
		describe_name(t, dir, item);
	else if (dir && item->kind == NS_ITEM(NAMES))
		describe_names(t, dir, item);
}

void ns_op_session(struct txn *t)
{
	txn_put_number(t, key_id(t, TABLE_SESSION, key_hash(t->q->node)),
		       t->q->closed ? 0 : (uint64_t)t->now);
}

/* The observer does the rest. Without the record, the next leader would not know that it has to wait for this node. */
void ns_op_watch(struct txn *t)
{
	txn_require(t, t->observe, -EOPNOTSUPP);
	txn_require(t, txn_get_number(t, key_id(t, TABLE_SESSION, key_hash(t->q->node))), -ENOENT);
	const NsReader *reader =
		t->totals->named_survey_ns ? holds_find_reader(t, key_hash(t->q->node)) : NULL;

	t->reply.wanted_ns = reader ? reader->wanted_ns : 0; /* its notice may have been lost */
}
