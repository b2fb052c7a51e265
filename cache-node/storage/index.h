/*
 * index - what the tiers hold of objects that nobody refers to: bytes and last use, for accounting and eviction.
 *
 * Hash tables with linear probing, 64 bytes an entry at 60 to 75% of load. There are many, which grow one by one, so that no call
 * moves more than a thousandth of the entries. Threads: the owner's lock.
 */
#ifndef CACHE_NODE_STORAGE_INDEX_H
#define CACHE_NODE_STORAGE_INDEX_H

#include <stddef.h>
#include <stdint.h>

#include "cache-node/storage/config.h"
#include "cache-node/storage/pack.h"
#include "common/base/attr.h"
#include "common/base/hash.h"

#define INDEX_SEGMENTS        1024u
#define INDEX_ENTRIES_AT_ONCE 4096u /* that a scan looks at under the lock */

struct index_entry {
	struct hash256 id;
	uint64_t bytes;   /* physical; 0: a free slot of the table */
	int64_t used_ns;  /* last use, since 1970 */
	pack_place place; /* 0: it has files of its own */
	uint16_t share;   /* whose room it takes (share.h) */
	uint16_t tier;
	uint32_t placement : 28; /* private; see index_placement() */
	uint32_t mark : 2;       /* of the index_marked() that handed it out last; 0: none did */
	bool sealed : 1;
	bool claimed : 1; /* a log says so (journal.h); nobody looked yet */
};

/* All zeros is an empty one without a limit. */
struct index {
	struct index_segment {
		struct index_entry *slots;
		uint32_t slot_count, count;
	} *segments; /* INDEX_SEGMENTS of them, or NULL */
	size_t count, count_max;
	struct placement_key *keys; /* of entries that are not placed by their own id */
	uint32_t key_count, key_room, free_key;
};

/* Frees the slots; the objects stay whose they are. */
void index_done(struct index *x);

/* Gives one segment its part of the room for @count entries in all, so that it need not grow again and again. 0, -ENOMEM. */
MUST_CHECK int index_reserve(struct index *x, size_t segment, size_t count);

/* It will be asked for @id in a moment: memory is slow, and many can be on their way at once. */
void index_prefetch(const struct index *x, const struct hash256 *id);

/* Adds or replaces an entry (bytes above 0). 0, -ENOMEM, -EBUSY when it is full. */
MUST_CHECK int index_put(struct index *x, const struct index_entry *e);

/* Takes an entry out; false when there is none. @ret may be NULL. */
bool index_take(struct index *x, const struct hash256 *id, struct index_entry *ret);

/* Borrowed until the next change; NULL when there is none. */
const struct index_entry *index_find(const struct index *x, const struct hash256 *id);

/* The files of an entry are there, and have @bytes (above 0). */
void index_confirm(struct index *x, const struct hash256 *id, uint64_t bytes);

/* Notes the placement key of @id, if that has an entry. It is kept in memory only, until the entry is taken or replaced. */
void index_set_placement(struct index *x, const struct hash256 *id, const struct placement_key *key);

/* The placement key of @e, which is in the index; its count is 0 if it is unknown. A packed object is a whole file. */
struct placement_key index_placement(const struct index *x, const struct index_entry *e);

/* A place in a scan, which starts as zeros. Entries may change their slots between calls, and be seen twice or missed: who wants
 * all scans again until there are none. */
struct index_cursor {
	uint32_t segment, slot;
};

static inline bool index_scan_ended(const struct index_cursor *at)
{
	return at->segment == INDEX_SEGMENTS;
}

/* The next entry, borrowed until the next change; NULL at the end. */
struct index_entry *index_next(const struct index *x, struct index_cursor *at);

/* Copies of up to @max entries of @tier that have not @mark (1 to 3), which they get now.
 * It looks at INDEX_ENTRIES_AT_ONCE at most. */
size_t index_marked(struct index *x, uint16_t tier, uint8_t mark, struct index_cursor *at,
		    struct index_entry *ret, size_t max);

/* The ids of up to @max entries of @tier, with @claimed only of those that still are. */
size_t index_ids(const struct index *x, uint16_t tier, bool claimed, struct index_cursor *at,
		 struct hash256 *ret, size_t max);

/* The same of whole entries that lie in packs. */
size_t index_packed(const struct index *x, uint16_t tier, struct index_cursor *at, struct index_entry *ret,
		    size_t max);

/* Where an object with this index_key() lies in the index, whatever its size. Positions are spread evenly over 64 bits. */
uint64_t index_position(uint64_t key);

/* Visits the entries whose positions are @first to @last, and so misses none. A result other than 0 ends it, and is returned. */
typedef int index_visit_fn(void *ctx, const struct index_entry *e);
int index_visit_range(const struct index *x, uint64_t first, uint64_t last, index_visit_fn *visit, void *ctx);

/* The number by which a policy knows an object. */
uint64_t index_key(const struct hash256 *id);

/* index_find() by that number; the first of two that share it. */
const struct index_entry *index_find_key(const struct index *x, uint64_t key);

#endif
