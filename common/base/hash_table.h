/*
 * hash_table - an intrusive hash table with chaining. It stores 64-bit hashes; its user compares the keys of items that share one.
 * An id can serve as its own hash. Adding cannot fail: without memory to grow, the chains get longer.
 *
 * Threads: the user locks.
 */
#ifndef COMMON_BASE_HASH_TABLE_H
#define COMMON_BASE_HASH_TABLE_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"

struct hash_link {
	struct hash_link *next;
	uint64_t hash;
};

/* Starts zeroed. It does not own its items. */
struct hash_table {
	struct hash_link **buckets; /* owned; NULL while all items are in .only_bucket */
	struct hash_link *only_bucket;
	size_t count;
	unsigned bits; /* there are 2^bits buckets */
};

/* Items may share a @hash. */
void hash_table_add(struct hash_table *t, struct hash_link *link, uint64_t hash);

/* Does nothing if @link is not in @t. */
void hash_table_remove(struct hash_table *t, const struct hash_link *link);

/* Forgets the items, and zeroes @t. */
void hash_table_done(struct hash_table *t);

/* The first item with @hash after @after (NULL: the first of all), or NULL. */
struct hash_link *hash_table_find(const struct hash_table *t, uint64_t hash, const struct hash_link *after);

/* The item after @after (NULL: the first of all), or NULL. */
struct hash_link *hash_table_next(const struct hash_table *t, const struct hash_link *after);

/* The chain of bucket @index, for a walk that unlocks between buckets. Items change their buckets only when .bits changes. */
struct hash_link *hash_table_bucket(const struct hash_table *t, size_t index);

static inline void *hash_link_item(struct hash_link *link, size_t offset)
{
	return link ? (char *)link - offset : NULL;
}

/* @item names the variable of the loop, a pointer to @type, whose @member is the link. The body must add no item. */
/* NOLINTBEGIN(bugprone-macro-parentheses) */
#define hash_table_for_each_with(type, item, member, table, wanted)                                     \
	for (type *item = hash_link_item(hash_table_find(table, wanted, NULL), offsetof(type, member)); \
	     item; item = hash_link_item(hash_table_find(table, item->member.hash, &item->member),      \
					 offsetof(type, member)))

/* All items, in no particular order. The body may remove and free @item. */
#define hash_table_for_each(type, item, member, table)                                                     \
	for (type *item = hash_link_item(hash_table_next(table, NULL), offsetof(type, member)),            \
		  *item##_next = NULL;                                                                     \
	     item &&                                                                                       \
	     (item##_next = hash_link_item(hash_table_next(table, &item->member), offsetof(type, member)), \
	     1);                                                                                           \
	     item = item##_next)
/* NOLINTEND(bugprone-macro-parentheses) */

#endif
