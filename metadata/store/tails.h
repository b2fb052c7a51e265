/*
 * tails - for each table of a database, a key from which on it has no record. Pure.
 *
 * Most keys begin with an id or a time, so new ones sort behind all that are stored. A table is the keys that share their first
 * TAIL_PREFIX_BYTES, as those of one kind do in a namespace.
 */
#ifndef METADATA_STORE_TAILS_H
#define METADATA_STORE_TAILS_H

#include "common/kv/kv.h"

#define TAIL_PREFIX_BYTES 10u

/* All zero: nothing is known. */
struct tails {
	struct tail {
		uint8_t from[48]; /* always begins with the table's prefix */
		uint32_t len;     /* 0: the tail is not known */
		uint32_t misses;
	} slots[256];
};

/* Whether the table of @key is known to have no record from @key on. */
bool tails_cover(struct tails *t, struct slice key);

/* Notes that a search at @key has found nothing. Now and then it returns a key from which to search the rest of that table,
 * borrowed from @key; else an empty one. */
struct slice tails_note_miss(struct tails *t, struct slice key);

/* That search, from @from, has found nothing either. */
void tails_add(struct tails *t, struct slice from);

#endif
