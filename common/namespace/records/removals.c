/*
 * When the store last lost a path, for listings that were under way then.
 */
#include <string.h>

#include "common/namespace/records/records.h"

#define REMOVAL_BUCKETS 1021u

/* One time for each directory would starve the imports of single names where files are deleted all the time. */
static struct key removal_key(struct txn *t, const char *path)
{
	int len = (int)strlen(path) - path_ends_with(path, "/");

	return key_id(t, TABLE_REMOVAL, key_hash(txn_printf(t, "%.*s", len, path)) % REMOVAL_BUCKETS);
}

void listing_note_removal(struct txn *t, const char *path)
{
	if (txn_has(t, NS_NAME_IMPORTS))
		txn_put_number(t, removal_key(t, path), (uint64_t)t->now);
}

int64_t listing_removed_ns(struct txn *t, const char *path)
{
	return (int64_t)txn_get_number(t, removal_key(t, path));
}
