/*
 * Blob records: how many inodes refer to each blob, and which nodes hold it.
 */
#include <errno.h>
#include <stdlib.h>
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

/* Adds @b to the index by holder, or with a @sign of -1 takes it out. The caller saves it. */
static void index_blob(struct txn *t, NsBlob *b, int64_t sign)
{
	if (!txn_has(t, NS_HOLDER_INDEX) || (sign < 0 && !b->is_indexed))
		return;
	b->is_indexed = sign > 0;
	t->totals->indexed_bytes += (uint64_t)(sign * b->size);
	for (size_t i = 0; i < b->n_holders; i++) {
		struct key k = key_id(t, TABLE_HELD, key_hash(b->holders[i]));

		key_add_number(&k, b->lease);
		key_add_number(&k, b->sequence);
		txn_put_number(t, k, sign > 0);
	}
}

static bool index_is_complete(const struct txn *t)
{
	return txn_has(t, NS_HOLDER_INDEX) && t->totals->indexed_bytes == t->totals->staged_bytes;
}

/* A page ends between two leases, because the position is one number. */
bool blobs_sweep_index(struct txn *t)
{
	struct scan s = scan_table(t, TABLE_BLOB);
	uint64_t lease = t->totals->sweep_blob;

	if (!txn_has(t, NS_HOLDER_INDEX) || index_is_complete(t))
		return false;
	key_add_number(&s.at, lease);
	for (unsigned i = 0; scan_next(t, &s); i++) {
		NsBlob *b = txn_decode(t, NS_TYPE(blob), s.value);

		if (i >= PAGE_RECORDS && b->lease != lease) {
			t->totals->sweep_blob = b->lease;
			return true;
		}
		lease = b->lease;
		if (b->is_indexed || b->spill)
			continue;
		index_blob(t, b, 1);
		txn_put(t, s.at, &b->base);
	}
	t->totals->sweep_blob = 0;
	return false;
}

/* As index_blob(), and also for the totals and the counts of its holders. */
static void count_blob(struct txn *t, NsBlob *b, int64_t sign)
{
	txn_require(t, b->n_holders && b->n_holders <= NS_HOLDERS_MAX && b->size <= BLOB_BYTES_MAX, -EINVAL);
	t->totals->staged_bytes += (uint64_t)(sign * b->size);
	if (sign > 0)
		b->is_doubled = txn_has(t, NS_SECOND_COPIES) && b->n_holders > 1;
	t->totals->doubled_bytes += b->is_doubled ? (uint64_t)(sign * b->size) : 0;
	for (size_t i = 0; i < b->n_holders; i++) {
		const struct key k = key_id(t, TABLE_HOLDER, key_hash(b->holders[i]));
		txn_require(t, strlen(b->holders[i]) <= NS_NAME_MAX, -EINVAL);
		txn_put_number(t, k, txn_get_number(t, k) + (uint64_t)sign);
	}
	index_blob(t, b, sign);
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
	b->is_doubled = false;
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

static void list_without_index(struct txn *t)
{
	struct scan s = scan_resume(t, scan_table(t, TABLE_BLOB));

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

static NsBlob *blob_of_index(struct txn *t, const struct scan *s)
{
	NsBlob *b = blob_find(t, (struct blob_id){key_number(&s->at, 1), key_number(&s->at, 2)});

	txn_require(t, b, -EIO);
	return b;
}

static void list_own(struct txn *t)
{
	struct scan s = scan_resume(t, scan_prefix(key_id(t, TABLE_HELD, key_hash(t->q->node))));

	while (t->reply.n_blobs < PAGE_RECORDS) {
		if (!scan_next(t, &s))
			return;
		t->reply.blobs[t->reply.n_blobs++] = blob_of_index(t, &s);
	}
	scan_suspend(t, &s);
}

static int compare_hashes(const void *left, const void *right)
{
	uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;

	return (a > b) - (a < b);
}

static bool is_running(const struct txn *t, const uint64_t *running, uint64_t node)
{
	return bsearch(&node, running, t->q->n_gone, sizeof node, compare_hashes) != NULL;
}

/* Reads only the entries of the holders that q->gone does not name. A blob without a running one is listed for its first. */
static void list_absent(struct txn *t)
{
	struct scan s = scan_resume(t, scan_table(t, TABLE_HELD));
	uint64_t *running = txn_alloc(t, t->q->n_gone * sizeof *running);

	for (size_t i = 0; i < t->q->n_gone; i++)
		running[i] = key_hash(t->q->gone[i]);
	qsort(running, t->q->n_gone, sizeof *running, compare_hashes);
	for (unsigned i = 0; i < PAGE_RECORDS; i++) {
		if (!scan_next(t, &s))
			return;
		uint64_t holder = key_number(&s.at, 0);
		NsBlob *b = is_running(t, running, holder) ? NULL : blob_of_index(t, &s);
		bool is_listed = b && (t->q->count || key_hash(b->holders[0]) == holder);

		for (size_t k = 1; is_listed && !t->q->count && k < b->n_holders; k++)
			is_listed = !is_running(t, running, key_hash(b->holders[k]));
		if (is_listed)
			t->reply.blobs[t->reply.n_blobs++] = b;
		if (b && t->q->count && txn_has(t, NS_BLOB_COUNTS))
			t->reply.count += txn_get_number(t, key_id(t, TABLE_HOLDER, holder));
		if (!b || t->q->count) {
			s.at = key_id(t, TABLE_HELD, holder);
			key_add_number(&s.at, UINT64_MAX);
			key_add_number(&s.at, UINT64_MAX);
		}
	}
	scan_suspend(t, &s);
}

void ns_op_held(struct txn *t)
{
	if (t->q->evictable) {
		uses_list_held(t);
		return;
	}
	t->reply.blobs = txn_alloc(t, PAGE_RECORDS * sizeof(NsBlob *));
	if (index_is_complete(t))
		(t->q->n_gone ? list_absent : list_own)(t);
	else if (txn_has(t, NS_HOLDER_INDEX) && t->q->count)
		t->reply.stale = true;
	else
		list_without_index(t);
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
	if (txn_has(t, NS_SURPLUS_COPIES) && t->q->n_gone) /* so that those find their copies unlisted */
		add_garbage(t, b, NULL);
	b->holders = holders;
	b->n_holders = count;
	count_blob(t, b, 1);
	txn_put(t, key_of(t, b), &b->base);
}

void ns_op_move_blobs(struct txn *t)
{
	for (size_t i = 0; i < t->q->n_blobs; i++) {
		NsBlob *b = txn_get(t, key_of(t, t->q->blobs[i]), NS_TYPE(blob));
		if (!b || b->spill)
			continue;
		if (txn_has(t, NS_SURPLUS_COPIES) && b->dropped_copies != t->q->blobs[i]->dropped_copies)
			t->reply.stale = true;
		else
			move_blob(t, b, t->q->blobs[i]);
	}
	t->totals->garbage++;
}

/* The sender may have confirmed its copy to a repair, which must not record it as a holder after this. */
void ns_op_drop_copy(struct txn *t)
{
	txn_require(t, t->q->n_blobs == 1, -EINVAL);
	const NsBlob *confirmed = t->q->blobs[0];
	NsBlob *b = txn_get(t, key_of(t, confirmed), NS_TYPE(blob));

	txn_require(t, b && !b->spill && !names_contain(b->holders, b->n_holders, t->q->node), -ESTALE);
	for (size_t i = 0; i < b->n_holders; i++)
		txn_require(t, names_contain(confirmed->holders, confirmed->n_holders, b->holders[i]),
			    -ESTALE);
	b->dropped_copies++;
	txn_put(t, key_of(t, b), &b->base);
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
