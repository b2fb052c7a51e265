/*
 * table - which objects this node knows. An object that somebody refers to is live and sits in a hash table. Any other object that
 * a tier holds is an entry of the index (storage/index.h).
 */
#ifndef CACHE_NODE_CACHE_TABLE_TABLE_H
#define CACHE_NODE_CACHE_TABLE_TABLE_H

#include "cache-node/cache/table/object.h"
#include "cache-node/storage/index.h"

/* Creates cache.table. 0 or -ENOMEM; call table_done() in either case, after all objects were put. */
MUST_CHECK int table_init(struct cache *c);
void table_done(struct cache *c);

/* Objects of @dataset may lie on these kinds of tiers, 0-ended; none: on any. */
void cache_note_tiers(struct cache *c, uint32_t dataset, const uint8_t *tiers);
/* All live objects, each with a reference, which the caller puts; NULL with *ret_count 0 when there are none. The array is
 * the caller's. 0 or -ENOMEM. */
MUST_CHECK int cache_live_objects(struct cache *c, struct cache_object ***ret, size_t *ret_count);
struct cache_object *cache_find(struct cache *c, const struct hash256 *id); /* borrowed; under table.lock */
struct cache_object *cache_find_key(struct cache *c, uint64_t key);         /* the same by index_key() */
/* As cache_find(), but waits, without the lock, while the object is evicted or moved: then it is neither live nor indexed. */
struct cache_object *cache_find_settled(struct cache *c, const struct hash256 *id);

/* An object whose files are being removed or replaced without the table's lock. cache_get() of it waits meanwhile. */
struct evicting {
	struct list link;
	struct hash256 id;
};

/* Marks @id, which was just taken out of the index. The caller keeps @e until table_evicting_end(). Under table.lock. */
void table_evicting_begin(struct cache *c, struct evicting *e, const struct hash256 *id);
/* Removes the mark, and wakes the threads that wait for it. Under table.lock. */
void table_evicting_end(struct cache *c, struct evicting *e);
/* Whether @id has that mark. Under table.lock. */
bool table_is_evicting(struct cache *c, const struct hash256 *id);

/* Where an object lies. */
struct whereabouts {
	bool live;               /* somebody uses it; else the rest is what the index says */
	const struct tier *tier; /* NULL: nowhere, or of a live one nobody looked yet */
	pack_place place;        /* in a pack of that tier; 0: it has files of its own */
};
struct whereabouts cache_where(struct cache *c, const struct hash256 *id); /* under table.lock */

/* The limits of a quota account changed: its objects get or lose an eviction order of their own. 0 or -ENOMEM. */
MUST_CHECK int table_regroup(struct cache *c, uint16_t number);

/* The placement key of @o; its count is 0 if it is unknown. Under object.lock, unless nobody refers to it. */
struct placement_key object_placement(const struct cache_object *o);

/* The journal record of an index entry. Under the table lock. */
struct journal_record table_journal_record(struct cache *c, const struct index_entry *e);

#endif
