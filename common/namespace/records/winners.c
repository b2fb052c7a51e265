/*
 * The objects of other writers that have won a conflict, and that no program has read through a mount.
 *
 * A winner is known by its path until it is imported, and then by its inode, so that it can be renamed.
 */
#include "common/base/bytes.h"
#include "common/namespace/records/private.h"

#define PATH_BIT     (UINT64_C(1) << 63)
#define PATH_KEPT_NS (7 * 86400 * NS_SECOND) /* if nobody even looks the name up, or its object is gone */

/* Returns whether there was such a record. */
static bool store(struct txn *t, uint64_t id, bool exists)
{
	const struct key k = key_id(t, TABLE_WINNER, id);
	bool existed = t->totals->winners && txn_get_number(t, k);

	t->totals->winners += (uint64_t)(exists - existed);
	if (exists || existed)
		txn_put_number(t, k, exists ? (uint64_t)t->now : 0);
	return existed;
}

void winner_set(struct txn *t, NsInode *n, bool is_winner)
{
	if (is_winner || n->is_winner)
		(void)store(t, n->id, is_winner);
	n->is_winner = is_winner;
}

void winner_expect(struct txn *t, const char *path)
{
	if (txn_has(t, NS_KEPT_WINNERS))
		(void)store(t, key_hash(path) | PATH_BIT, true);
}

void winner_note_import(struct txn *t, NsInode *n, const char *path)
{
	if (t->totals->winners && store(t, key_hash(path) | PATH_BIT, false))
		winner_set(t, n, true);
}

void winners_sweep(struct txn *t)
{
	struct scan s = scan_table(t, TABLE_WINNER);

	s.at = key_id(t, TABLE_WINNER, PATH_BIT);
	for (unsigned i = 0; t->totals->winners && i < 16 * PAGE_RECORDS && scan_next(t, &s); i++)
		if (t->now - (int64_t)get_le64(s.value.p) > PATH_KEPT_NS)
			(void)store(t, key_number(&s.at, 0), false);
}
