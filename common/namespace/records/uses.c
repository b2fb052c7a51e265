/*
 * The order in which the files of a Cache volume are evicted: once for the whole volume, and once for each node that has data.
 * It is kept apart from the inodes, so that a use revokes no read lease.
 */
#include "common/namespace/records/private.h"

#define ALL_NODES      0u              /* in place of the hash of a holder */
#define FILE_BLOBS_MAX ((size_t)16384) /* that a reply lists of one file */

typedef Larder__Ns__Use NsUse;

static NsUse *use_find(struct txn *t, uint64_t id)
{
	return txn_get(t, key_id(t, TABLE_USE, id), NS_TYPE(use));
}

static void index_use(struct txn *t, uint64_t id, const NsUse *u, bool is_present)
{
	for (size_t i = 0; i <= u->n_holders; i++) {
		struct key k = key_id(t, TABLE_USE_ORDER, i ? u->holders[i - 1] : ALL_NODES);

		key_add_number(&k, (uint64_t)u->used_ns);
		key_add_number(&k, id);
		txn_put_number(t, k, is_present);
	}
}

static void use_save(struct txn *t, uint64_t id, NsUse *u, int64_t used_ns)
{
	u->used_ns = used_ns;
	index_use(t, id, u, true);
	txn_put(t, key_id(t, TABLE_USE, id), &u->base);
}

static void add_holder(NsUse *u, uint64_t holder)
{
	for (size_t i = 0; i < u->n_holders; i++)
		if (u->holders[i] == holder)
			return;
	u->holders[u->n_holders++] = holder;
}

/* A blob of a Cache volume has one holder, and never moves. */
static void find_holders(struct txn *t, const NsInode *n, NsUse *u)
{
	const struct extents e = content_get(t, n);
	struct blob_id *ids = txn_alloc(t, (e.count + 1) * sizeof *ids);
	size_t count = extents_blobs(&e, ids);

	u->holders = txn_alloc(t, (count + 1) * sizeof *u->holders);
	for (size_t i = 0; i < count; i++) {
		const NsBlob *b = blob_find(t, ids[i]);

		if (b && b->n_holders)
			add_holder(u, key_hash(b->holders[0]));
	}
}

Larder__Ns__CacheTotals *uses_totals(struct txn *t)
{
	if (!t->totals->cache)
		t->totals->cache = txn_new(t, NS_TYPE(cache_totals));
	return t->totals->cache;
}

void uses_forget(struct txn *t, const NsInode *n)
{
	const NsUse *u = n->evictable ? use_find(t, n->id) : NULL;

	if (!u)
		return;
	index_use(t, n->id, u, false);
	txn_delete(t, key_id(t, TABLE_USE, n->id));
}

void uses_update(struct txn *t, const NsInode *n)
{
	if (!uses_cover(n)) {
		uses_forget(t, n);
		return;
	}
	const NsUse *old = use_find(t, n->id);
	NsUse u = {NS_INIT(use), .version = n->version};

	if (old && old->version == n->version && (old->n_holders || n->size == n->hole_bytes))
		return;
	find_holders(t, n, &u);
	/* Empty files, such as locks, and further links are no entries of the program's cache. */
	uses_totals(t)->stored_files += u.n_holders && (old ? !old->n_holders : n->links <= 1);
	if (old)
		index_use(t, n->id, old, false);
	use_save(t, n->id, &u, t->now);
}

void uses_touch(struct txn *t, const NsInode *n, int64_t used_ns)
{
	for (const NsInode *name = links_next(t, n, 0); name; name = links_next(t, n, name->id)) {
		NsUse *u = use_find(t, name->id);

		if (!u)
			continue;
		index_use(t, name->id, u, false);
		use_save(t, name->id, u, used_ns);
	}
}

bool uses_is_older(struct txn *t, const NsInode *n, int64_t ns)
{
	const NsUse *u = uses_cover(n) ? use_find(t, n->id) : NULL;

	return u && t->now - u->used_ns > ns;
}

struct scan uses_scan(const struct txn *t, const char *node)
{
	return scan_prefix(key_id(t, TABLE_USE_ORDER, node ? key_hash(node) : ALL_NODES));
}

int64_t uses_coldest_ns(struct txn *t)
{
	struct scan own = uses_scan(t, t->q->node), all = uses_scan(t, NULL);

	if (!t->totals->cache)
		return 0;
	if (scan_next(t, &own))
		return (int64_t)key_number(&own.at, 1);
	return scan_next(t, &all) ? (int64_t)key_number(&all.at, 1) : 0;
}

static void list_blobs_of(struct txn *t, const NsInode *n)
{
	const struct extents e = content_get(t, n);
	struct blob_id *ids = txn_alloc(t, (e.count + 1) * sizeof *ids);
	size_t count = extents_blobs(&e, ids);
	NsInode *file = txn_new(t, NS_TYPE(inode));

	file->id = n->id;
	file->version = n->version;
	for (size_t i = 0; i < MIN(count, FILE_BLOBS_MAX); i++) {
		NsBlob *b = blob_find(t, ids[i]);

		if (!b || !names_contain(b->holders, b->n_holders, t->q->node))
			continue;
		b->n_holders = 0;
		t->reply.blobs[t->reply.n_blobs++] = b;
		t->reply.entries[t->reply.n_entries++] = file;
	}
}

void uses_list_held(struct txn *t)
{
	struct scan s = scan_resume(t, uses_scan(t, t->q->node));

	t->reply.blobs = txn_alloc(t, (PAGE_RECORDS + FILE_BLOBS_MAX) * sizeof(NsBlob *));
	t->reply.entries = txn_alloc(t, (PAGE_RECORDS + FILE_BLOBS_MAX) * sizeof(NsInode *));
	for (unsigned i = 0; i < PAGE_RECORDS && t->reply.n_blobs < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s) || (t->q->time_ns && (int64_t)key_number(&s.at, 1) > t->q->time_ns))
			return;
		list_blobs_of(t, inode_get(t, key_number(&s.at, 2)));
	}
	scan_suspend(t, &s);
}
