/*
 * The objects of other writers that have won a conflict, and that no program has read through a mount.
 *
 * A winner is known by its path until it is imported, and then by its inode, so that it can be renamed.
 */
#include <string.h>

#include "common/base/bytes.h"
#include "common/namespace/records/private.h"

#define PATH_BIT       (UINT64_C(1) << 63)
#define LISTING_MAX_NS (86400 * NS_SECOND) /* one that ends sooner may have begun before the conflict */

/* A NULL @path deletes. Returns whether there was such a record. */
static bool store(struct txn *t, uint64_t id, const char *path)
{
	const struct key k = key_id(t, TABLE_WINNER, id);
	bool existed = t->totals->winners && txn_get_bytes(t, k).len;
	size_t len = path ? sizeof t->now + strlen(path) : 0;

	t->totals->winners += (uint64_t)((path != NULL) - existed);
	if (path) {
		uint8_t *value = txn_alloc(t, len + 1);

		put_le64(value, (uint64_t)t->now);
		memcpy(value + sizeof t->now, path, strlen(path) + 1);
		txn_put_bytes(t, k, (struct slice){value, len});
	} else if (existed) {
		txn_delete(t, k);
	}
	return existed;
}

void winner_set(struct txn *t, NsInode *n, bool is_winner)
{
	if (is_winner || n->is_winner)
		(void)store(t, n->id, is_winner ? "" : NULL);
	n->is_winner = is_winner;
}

void winner_expect(struct txn *t, const char *path)
{
	if (txn_has(t, NS_KEPT_WINNERS))
		(void)store(t, key_hash(path) | PATH_BIT, path);
}

void winner_note_import(struct txn *t, NsInode *n, const char *path)
{
	if (t->totals->winners && store(t, key_hash(path) | PATH_BIT, NULL))
		winner_set(t, n, true);
}

/* Whether a later listing has imported nothing at the path in @record. */
static bool is_gone(struct txn *t, struct slice record)
{
	const size_t time_len = sizeof t->now;
	bool exists;
	const NsInode *n = inode_nearest(
		t, txn_printf(t, "%.*s", (int)(record.len - time_len), (const char *)record.p + time_len),
		&exists);
	const NsInode *dir = exists && n->parent ? inode_get(t, n->parent) : n;

	return dir->listed_ns - (int64_t)get_le64(record.p) > LISTING_MAX_NS;
}

void winners_sweep(struct txn *t)
{
	struct scan s = scan_table(t, TABLE_WINNER);

	s.at = key_id(t, TABLE_WINNER, PATH_BIT);
	for (unsigned i = 0; t->totals->winners && i < PAGE_RECORDS && scan_next(t, &s); i++)
		if (is_gone(t, s.value))
			(void)store(t, key_number(&s.at, 0), NULL);
}
