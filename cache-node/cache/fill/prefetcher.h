/*
 * prefetcher - the interface of everything that fetches for a reader beyond read-ahead (docs/design/fetching.md). Its users only
 * predict what will be read. This module sets the priority of each kind, holds the budget of a dataset's prefetchers, and
 * keeps track of what they have fetched in vain.
 *
 * Threads: any, but one at a time for a prefetcher, and under no lock of the cache unless stated.
 */
#ifndef CACHE_NODE_CACHE_FILL_PREFETCHER_H
#define CACHE_NODE_CACHE_FILL_PREFETCHER_H

#include "cache-node/cache/cache.h"

enum prefetch_kind {
	PREFETCH_NEXT_FILE, /* in the order of a listing or of names */
	PREFETCH_SHUFFLE,   /* the files that are opened in random order */
	PREFETCH_ROWS,      /* a file that is read in random order */
	PREFETCH_MODEL,     /* the shards of a model */
	PREFETCH_MODULES,   /* small files of code beside one that a program has opened */
	PREFETCH_LIBRARY,   /* a shared library that a program runs */
	PREFETCH_ORDER,     /* a file in the order that a job has given */
	PREFETCH_OPEN_WAIT, /* a file whose open waits for it */
};

/* The owner sets the kind and zeroes the rest. It must outlive its loads, and the cache must outlive its reservation. */
struct prefetcher {
	enum prefetch_kind kind;
	_Atomic int64_t credit;   /* bytes that it may still fetch, if its kind needs credit */
	_Atomic uint64_t *budget; /* of its dataset, while it has a reservation */
	uint64_t share;           /* of that budget */
};

/* ---- the budget ---- */

/* Changes the reservation of @p to @bytes of the dataset's cache space, which is @room in all: on this node, or on the owners.
 * False, and nothing stays reserved, if that does not fit beside the other prefetchers. What a reader has asked for always fits. */
bool prefetcher_reserve(struct prefetcher *p, struct cache *c, uint32_t dataset, uint64_t bytes,
			uint64_t room);

/* The same for @bytes of @o on this node. Also false if the dataset's readers would probably leave most of it unread. */
bool prefetcher_admit(struct prefetcher *p, struct cache_object *o, uint64_t bytes);

/* Ends the reservation, if there is one. */
void prefetcher_release(struct prefetcher *p);

/* Adds the credit for @read_bytes that its readers got. */
void prefetcher_earn(struct prefetcher *p, uint64_t read_bytes);

/* Takes the credit for @bytes, or returns false. The loads of a model do that themselves, request by request. */
bool prefetcher_spend(struct prefetcher *p, uint64_t bytes);

/* ---- learning ---- */

#define PREFETCH_MODULE_COST \
	(UINT64_C(1) << 20) /* what a module counts as, since its request costs more than its bytes */

/* Whether a reader that has read @read_bytes is evidence enough to start. The more that prefetchers of this kind have fetched in
 * vain for the dataset of @o, the more it takes. */
bool prefetcher_is_trusted(const struct prefetcher *p, struct cache_object *o, uint64_t read_bytes);

/* Counts @bytes of @o as fetched in vain until they are read. The two calls below do that themselves. Under any lock. */
void prefetcher_note_guess(enum prefetch_kind kind, struct cache_object *o, uint64_t bytes);

/* ---- fetching ---- */

/* The size of @o, and whether a load of it is running. */
uint64_t prefetcher_size_of(const struct cache_object *o);
bool prefetcher_is_loading(struct cache_object *o);

/* As cache_load_start(), at the priority of its kind. The caller sets done(), ctx and stays_in_memory. */
void prefetcher_load(struct prefetcher *p, struct cache_object *o, struct cache_load *load);

/* As cache_read_start(), for a range that is fetched up to @read->until. */
void prefetcher_read(struct prefetcher *p, struct cache_object *o, struct cache_read *read);

/* ---- patterns that the cache detects ---- */

/* Called on a reader's thread, now and then while @o is read as PREFETCH_ROWS, PREFETCH_MODEL or PREFETCH_LIBRARY, and with
 * PREFETCH_NEXT_FILE for the header of a model's shard. @file has the id, size, key, validator, dataset and route of @o.
 * Both are borrowed. */
struct prefetch_observer {
	void (*report)(struct prefetch_observer *self, enum prefetch_kind kind, struct cache_object *o,
		       const struct cache_object_spec *file);
};

/* @observer is borrowed, and may be NULL. No read may be running. */
void prefetcher_observe(struct cache *c, struct prefetch_observer *observer);

/* For the cache: tells the observer of a pattern. */
void prefetcher_report(enum prefetch_kind kind, struct cache_object *o);

#endif
