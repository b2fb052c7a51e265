/*
 * state - the state of the fetch scheduler. Private to fill/.
 */
#ifndef CACHE_NODE_CACHE_FILL_STATE_H
#define CACHE_NODE_CACHE_FILL_STATE_H

#include "cache-node/cache/fill/fair.h"
#include "cache-node/cache/fill/load_window.h"
#include "cache-node/cache/table/table.h"

#define SEGMENT_BYTES \
	(UINT64_C(1) << 20) /* of a fill buffer, which starts at a block and ends at a multiple of this */
#define WRITERS 2

/* Small objects on their way to a pack. */
struct packing {
	struct work_item job; /* writes them, behind what is queued by now */
	bool queued;
	struct list staged; /* segments */
	size_t count;
	bool awaited;          /* a job goes on when one of them is written */
	struct tier *tier;     /* of all of them */
	struct pack_end *ends; /* its two: past the page cache, and through it */
	int64_t written_ns;    /* when the last batch was */
	struct cache *cache;
};

/* Which stripes of split files were cached lately (split.c). */
struct split_history {
	_Atomic uint64_t keys[4096]; /* by their low bits */
	_Atomic uint64_t bypassed;   /* bytes since an evicted stripe was last taken back */
};

struct scheduler {
	struct split_history splits;
	/* An object always has the same writer, because a file system serializes the writes to one file. */
	struct io *writers[WRITERS];
	struct packing packings[WRITERS]; /* each is private to its writer */
	atomic_size_t unwritten;          /* bytes of the buffers that are queued for writers */
	bool uring;                       /* all writers use io_uring */
	struct workqueue repliers, sealers;
	bool repliers_run, sealers_run;
	atomic_uint sealing; /* objects that the sealers have */
	struct timer *timer; /* private to timer.c */

	pthread_mutex_t lock;           /* guards the fields below */
	pthread_cond_t fetch_idle;      /* a fetch ended */
	struct pool pool;               /* fill buffers; its used_max covers both pools */
	struct pool small;              /* fill buffers for objects of one block */
	struct list ops;                /* running fetches */
	struct list buffer_wait;        /* fetches that wait for a buffer */
	struct list queued;             /* segments that wait for a writer, oldest first */
	struct list budget_wait;        /* objects that wait for read-ahead budget */
	struct list paced;              /* objects whose loads wait for their rate limit */
	struct fair fair;               /* divides the budget of bytes in flight and unread */
	struct load_window load_window; /* limits the fetches of jobs while there are readers */
	int64_t readers_until_ns;       /* readers are expected to fetch again before this */
	struct list unread;             /* segments that stay in memory for a reader, oldest first */
	uint64_t awaited_bytes;         /* of those, bytes of objects that were not open yet */
	int64_t unread_max_ns;          /* how long such a segment stays */
	bool reclaim;                   /* release them all */
	int64_t late_ns;                /* how long a slow disk may hold buffers that readers need */
	int64_t turn_ns; /* period in which writers alternate between direct and buffered writes */
	bool stopping;
};

static inline size_t cache_writer_number(const struct cache_object *o)
{
	return o->id.bytes[0] % WRITERS;
}

static inline struct io *cache_writer(struct cache_object *o)
{
	return o->cache->scheduler->writers[cache_writer_number(o)];
}
/* So that nobody else appends to it. */
_Static_assert(2 * WRITERS == PACK_ENDS, "each writer has two packs that grow");

#endif
