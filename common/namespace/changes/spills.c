/*
 * Moves staged data into temporary objects, so that a file can be larger than the staging area (docs/design/sick-nodes.md).
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "common/namespace/changes/private.h"
#include "common/namespace/records/records.h"

#define SPILL_BLOBS_MAX ((size_t)256)
#define RUNNING_MAX     4u /* spills of one file */

static struct blob_id id_of(const NsBlob *b)
{
	return (struct blob_id){b->lease, b->sequence};
}

static char *prefix_of(struct txn *t, const NsInode *n)
{
	return txn_printf(t, NS_SPILL_PREFIX "%" PRIx64 "-", n->id);
}

static NsChange *next_running(struct txn *t, struct scan *s, const char *prefix)
{
	NsChange *c;

	while ((c = change_next(t, s, prefix)) && !(c->inode && c->n_blobs))
		;
	return c;
}

NsChange *spill_running(struct txn *t, const NsInode *n)
{
	const char *prefix = prefix_of(t, n);
	struct scan s = change_scan(t, prefix);

	return next_running(t, &s, prefix);
}

bool spill_is_needed(struct txn *t, const NsChange *c, const NsInode *n)
{
	if (!c->n_blobs)
		return n->parent && !n->whole && n->version == c->parks->version;
	for (size_t i = 0; i < c->n_blobs; i++)
		if (!blob_find(t, id_of(c->blobs[i])))
			return false;
	return n->lease || !n->unlinked_ns;
}

bool spill_is_worthwhile(struct txn *t, const NsInode *n)
{
	const struct extents e = content_written(t, n);
	uint64_t bytes = 0;

	for (size_t i = e.count; bytes < policy_of(t)->spill_bytes && i--;) {
		const NsBlob *b = blob_find(t, e.items[i].blob);
		bytes += b && !b->spill ? e.items[i].length : 0;
	}
	return bytes >= policy_of(t)->spill_bytes && !n->copy_refused &&
	       (!t->totals->refusal || ns_refusal_is_outage(t->totals, t->now));
}

/* The blobs of a file, and which of them a spill has taken. */
struct selection {
	struct blob_id *ids; /* sorted */
	bool *taken;
	size_t count;
};

/* False if it was taken before, or is not of the file. */
static bool take(struct selection *s, struct blob_id id)
{
	const struct blob_id *found = bsearch(&id, s->ids, s->count, sizeof id, blob_id_compare);

	if (!found || s->taken[found - s->ids])
		return false;
	s->taken[found - s->ids] = true;
	return true;
}

/* The blobs go in the order of the file, so that the store can later copy them in long runs. */
uint64_t spill_blobs(struct txn *t, const NsInode *n, char *path)
{
	const struct extents e = content_written(t, n);
	const char *prefix = prefix_of(t, n);
	struct selection all = {txn_alloc(t, (e.count + 1) * sizeof *all.ids), txn_alloc(t, e.count + 1), 0};
	NsObject content = {NS_INIT(object), .path = path, .seen_ns = t->now};
	NsChange spill = temporary_change(t, &content, n->id, t->now);
	struct scan s = change_scan(t, prefix);
	unsigned running = 0;
	uint64_t left = 0;

	all.count = extents_blobs(&e, all.ids);
	for (size_t i = 0; i < all.count; i++)
		all.taken[i] = false;
	for (const NsChange *c; (c = next_running(t, &s, prefix)); running++)
		for (size_t i = 0; i < c->n_blobs; i++)
			(void)take(&all, id_of(c->blobs[i]));
	spill.path = txn_printf(t, "%s%" PRIx64, prefix, (uint64_t)t->now);
	spill.spills = true;
	spill.blobs = txn_alloc(t, SPILL_BLOBS_MAX * sizeof(NsBlob *));
	for (size_t i = 0; i < e.count; i++) {
		NsBlob *b = take(&all, e.items[i].blob) ? blob_find(t, e.items[i].blob) : NULL;
		if (!b || b->spill)
			continue;
		if (running >= RUNNING_MAX || spill.n_blobs == SPILL_BLOBS_MAX) {
			left += b->size;
			continue;
		}
		b->n_holders = b->references = 0;
		spill.blobs[spill.n_blobs++] = b;
		content.size += b->size;
	}
	if (spill.n_blobs)
		change_save(t, &spill);
	return left;
}

static void spill_whole_file(struct txn *t, const NsInode *n, char *path)
{
	NsObject content = {NS_INIT(object), .path = path, .seen_ns = t->now, .version = n->version};
	NsChange spill = temporary_change(t, &content, n->id, t->now);

	spill.spills = true;
	change_save(t, &spill);
	t->reply.path = spill.path;
}

void ns_op_spill(struct txn *t)
{
	const NsLease *lease = lease_find(t, t->q->lease);

	txn_require(t, lease, -ESTALE);
	const NsInode *n = links_get(t, lease->inode);
	char *path = inode_path(t, n);
	bool moves_blobs = txn_has(t, NS_BLOB_SPILLS) && !t->q->whole_file;
	txn_require(t, (moves_blobs || (path && !n->link_id)) && !n->whole, -ENOSPC);
	failure_admit_write(t);
	NsChange *c = path && txn_has(t, NS_RECLAIM) ? change_find(t, path) : NULL;
	txn_require(t, !t->q->reclaims || (c && c->spill_wanted), -ENOSPC);
	if (c && c->spill_wanted) {
		c->spill_wanted = false;
		change_save(t, c);
	}
	if (!moves_blobs) {
		spill_whole_file(t, n, path);
		return;
	}
	t->reply.count = spill_blobs(t, n, path ? path : n->name);
	const NsChange *first = spill_running(t, n);
	txn_require(t, first, -ENOSPC);
	t->reply.path = first->path;
	t->reply.blobs = first->blobs;
	t->reply.n_blobs = 1;
}

static bool adopt_blobs(struct txn *t, NsChange *c, const NsInode *uploaded)
{
	const NsInode *n = inode_find(t, c->inode);
	const char *path = n ? inode_path(t, n) : NULL;
	bool is_complete = c->inode && c->inode == uploaded->id && c->parks->size == uploaded->object->size,
	     is_used = false;
	uint64_t offset = 0;

	uploaded->object->unfinished_ns = c->parks->seen_ns;
	for (size_t i = 0; is_complete && i < c->n_blobs; offset += c->blobs[i++]->size)
		is_used |= blob_move_to_spill(t, id_of(c->blobs[i]), uploaded->object, offset);
	c->inode = c->n_blobs = 0;
	if (path && !n->unfinished)
		change_wake(t, path, t->now);
	return is_used;
}

bool spill_adopt(struct txn *t, NsChange *c, const NsInode *uploaded)
{
	NsObject *object = uploaded->object;

	object->path = c->path;
	object->seen_ns = t->now;
	object->spilled = true;
	if (!txn_has(t, NS_BLOB_SPILLS) || (c->inode && !c->n_blobs))
		c->since_ns = t->now; /* its writer goes on */
	if (txn_has(t, NS_BLOB_SPILLS) && c->inode)
		t->totals->spilled_ns = t->now;
	if (c->n_blobs)
		return adopt_blobs(t, c, uploaded);
	NsInode *n = inode_find(t, c->inode);
	if (!n || n->id != uploaded->id || n->whole || n->link_id || n->version != uploaded->version ||
	    n->size != object->size)
		return false;
	if (n->object)
		change_wake(t, n->object->path, t->now);
	c->user = n->id;
	content_set_object(t, n, object);
	inode_save(t, n);
	return false;
}

/* It dates from before the spill, so that a flush which covers the file also leaves no temporary object. */
void spills_delete_emptied(struct txn *t)
{
	for (const struct txn_garbage *g = t->garbage; g; g = g->next) {
		if (!g->emptied)
			continue;
		NsChange deletion = temporary_change(t, g->emptied, 0, g->emptied->unfinished_ns);
		deletion.path = g->emptied->path;
		deletion.object = g->emptied;
		deletion.spills = true;
		change_save(t, &deletion);
	}
}
