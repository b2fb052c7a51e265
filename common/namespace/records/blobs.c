/*
 * Blob records: how many inodes refer to each blob, and which nodes hold it.
 */
#include <errno.h>
#include <string.h>

#include "common/namespace/records/private.h"

static struct key blob_key(struct txn *t, struct blob_id id)
{
	struct key k = key_id(t, TABLE_BLOB, id.lease);

	key_add_number(&k, id.sequence);
	return k;
}

static struct key key_of(struct txn *t, const NsBlob *b)
{
	return blob_key(t, (struct blob_id){b->lease, b->sequence});
}

/* Adds @b to the totals and the counts of its holders, or with a @sign of -1 takes it out. */
static void count_blob(struct txn *t, const NsBlob *b, int64_t sign)
{
	txn_require(t, b->n_holders && b->n_holders <= NS_HOLDERS_MAX && b->size <= BLOB_BYTES_MAX, -EINVAL);
	t->totals->staged_bytes += (uint64_t)(sign * b->size);
	for (size_t i = 0; i < b->n_holders; i++) {
		const struct key k = key_id(t, TABLE_HOLDER, key_hash(b->holders[i]));
		txn_require(t, strlen(b->holders[i]) <= NS_NAME_MAX, -EINVAL);
		txn_put_number(t, k, txn_get_number(t, k) + (uint64_t)sign);
	}
}

static NsBlob *new_blob(struct txn *t, struct blob_id id)
{
	size_t i = 0;

	while (i < t->q->n_blobs &&
	       (t->q->blobs[i]->lease != id.lease || t->q->blobs[i]->sequence != id.sequence))
		i++;
	txn_require(t, i < t->q->n_blobs && !t->q->blobs[i]->spill, -EINVAL);
	t->q->blobs[i]->references = 0;
	count_blob(t, t->q->blobs[i], 1);
	return t->q->blobs[i];
}

void blob_ref(struct txn *t, struct blob_id id)
{
	NsBlob *b = blob_find(t, id);

	if (!b)
		b = new_blob(t, id);
	b->references++;
	txn_put(t, blob_key(t, id), &b->base);
}

static void add_garbage(struct txn *t, const NsBlob *b, NsObject *emptied)
{
	struct txn_garbage *garbage = txn_alloc(t, sizeof *garbage);

	*garbage = (struct txn_garbage){t->garbage, {b->lease, b->sequence}, emptied};
	t->garbage = garbage;
}

/* Changes the number of blobs in @spill by @sign, and returns it. */
static uint64_t count_in_spill(struct txn *t, const NsObject *spill, int64_t sign)
{
	const struct key k = key_id(t, TABLE_SPILL, (uint64_t)spill->seen_ns);
	uint64_t before = txn_get_number(t, k), after = before + (uint64_t)sign;

	txn_put_number(t, k, after);
	t->totals->spills += (uint64_t)(!before - !after);
	return after;
}

bool blob_move_to_spill(struct txn *t, struct blob_id id, NsObject *spill, uint64_t offset)
{
	NsBlob *b = blob_find(t, id);

	if (!b || b->spill)
		return false;
	count_blob(t, b, -1);
	b->n_holders = 0;
	b->spill = spill;
	b->spill_offset = offset;
	(void)count_in_spill(t, spill, 1);
	txn_put(t, blob_key(t, id), &b->base);
	add_garbage(t, b, NULL);
	t->totals->garbage++;
	return true;
}

void blob_unref(struct txn *t, struct blob_id id)
{
	NsBlob *b = blob_find(t, id);

	txn_require(t, b, -EIO);
	if (--b->references) {
		txn_put(t, blob_key(t, id), &b->base);
		return;
	}
	add_garbage(t, b, b->spill && !count_in_spill(t, b->spill, -1) ? b->spill : NULL);
	if (!b->spill)
		count_blob(t, b, -1);
	txn_delete(t, blob_key(t, id));
}

void ns_op_held(struct txn *t)
{
	struct scan s = scan_resume(t, scan_table(t, TABLE_BLOB));

	t->reply.blobs = txn_alloc(t, PAGE_RECORDS * sizeof(NsBlob *));
	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s))
			return;
		NsBlob *b = txn_decode(t, NS_TYPE(blob), s.value);
		bool is_listed = b->spill != NULL; /* q->gone names the running nodes, if it is given */
		for (size_t k = 0; k < b->n_holders; k++)
			is_listed |= names_contain(t->q->gone, t->q->n_gone, b->holders[k]);
		if (t->q->n_gone ? !is_listed : names_contain(b->holders, b->n_holders, t->q->node))
			t->reply.blobs[t->reply.n_blobs++] = b;
	}
	scan_suspend(t, &s);
}

static void move_blob(struct txn *t, NsBlob *b, const NsBlob *added)
{
	char **holders = txn_alloc(t, NS_HOLDERS_MAX * sizeof *holders);
	size_t count = 0;

	for (size_t i = 0; i < added->n_holders + b->n_holders && count < NS_HOLDERS_MAX; i++) {
		char *name = i < added->n_holders ? added->holders[i] : b->holders[i - added->n_holders];
		/* A node that was taken for gone may have come back and confirmed its copy. */
		if (!names_contain(holders, count, name) &&
		    (i < added->n_holders || !names_contain(t->q->gone, t->q->n_gone, name)))
			holders[count++] = name;
	}
	count_blob(t, b, -1);
	b->holders = holders;
	b->n_holders = count;
	count_blob(t, b, 1);
	txn_put(t, key_of(t, b), &b->base);
}

void ns_op_move_blobs(struct txn *t)
{
	for (size_t i = 0; i < t->q->n_blobs; i++) {
		NsBlob *b = txn_get(t, key_of(t, t->q->blobs[i]), NS_TYPE(blob));
		if (b && !b->spill)
			move_blob(t, b, t->q->blobs[i]);
	}
	t->totals->garbage++;
}

uint64_t blobs_held_by(struct txn *t, const char *node)
{
	return txn_get_number(t, key_id(t, TABLE_HOLDER, key_hash(node)));
}

struct scan blob_holder_scan(const struct txn *t)
{
	return scan_table(t, TABLE_HOLDER);
}

NsBlob *blob_find(struct txn *t, struct blob_id id)
{
	return txn_get(t, blob_key(t, id), NS_TYPE(blob));
}

void blobs_note_contact(struct txn *t)
{
	const struct key k = key_id(t, TABLE_CONTACT, key_hash(t->q->node));

	if (txn_has(t, NS_BLOCKED_CHANGES) && t->q->path_max && !t->q->delegation_sequence &&
	    t->totals->staged_bytes && t->now - (int64_t)txn_get_number(t, k) >= NS_SECOND)
		txn_put_number(t, k, (uint64_t)t->now);
}

int64_t blob_last_contact(struct txn *t, struct blob_id id)
{
	const NsBlob *b = blob_find(t, id);
	uint64_t latest_ns = 0;

	for (size_t i = 0; b && i < b->n_holders; i++)
		latest_ns =
			MAX(latest_ns, txn_get_number(t, key_id(t, TABLE_CONTACT, key_hash(b->holders[i]))));
	return (int64_t)latest_ns;
}

void blobs_sweep_contacts(struct txn *t)
{
	for (struct scan s = scan_table(t, TABLE_CONTACT); scan_next(t, &s);)
		if (!txn_get_number(t, key_id(t, TABLE_HOLDER, key_number(&s.at, 0))))
			txn_delete(t, s.at);
}
