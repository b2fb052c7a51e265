/*
 * disks - the threads that write to each tier and seal its files. Private to fill/.
 *
 * Every tier has its own threads and its own count of queued bytes, so a slow disk delays only the objects on it.
 */
#ifndef CACHE_NODE_CACHE_FILL_DISKS_H
#define CACHE_NODE_CACHE_FILL_DISKS_H

#include "cache-node/cache/fill/backlog.h"
#include "cache-node/cache/table/table.h"

#define DISKS_MAX    32u /* tiers beyond this number share the threads of the first ones */
#define WRITERS_MAX  8u  /* of one disk */
#define SEALERS_MAX  16u /* the same */
#define PACK_WRITERS 2u  /* the first writers of a disk, which also take its small objects */
/* Each of those writers has two packs that only it appends to. */
static_assert(2 * PACK_WRITERS == PACK_ENDS, "two packs for each writer");

/* Small objects on their way to a pack. Private to one writer. */
struct packing {
	struct work_item job; /* writes them, behind what is queued by now */
	bool queued;
	struct list staged; /* segments */
	size_t count;
	bool awaited;          /* a job goes on when one of them is written */
	struct tier *tier;     /* of all of them */
	struct pack_end *ends; /* its two: past the page cache, and through it */
	int64_t written_ns;    /* when the last batch was */
};

struct writer {
	struct io *io;
	struct disk *disk;
	unsigned number; /* among the writers of its disk */
	struct packing packing;
	struct backlog backlog;
};

struct disk {
	struct cache *cache;
	struct writer writers[WRITERS_MAX];
	struct workqueue sealers;
	bool sealers_run;
	atomic_size_t unwritten; /* bytes of the buffers that are queued for its writers */
	atomic_size_t loading;   /* bytes of the running fetches of loads that are bound for it */
	struct tier *tier;       /* NULL on a node without tiers */
};

/* Creates scheduler.disks and starts their threads. 0 or -errno; call disks_stop() in either case. */
MUST_CHECK int disks_start(struct cache *c);

/* Waits for all writes and seals, and frees the disks. */
void disks_stop(struct cache *c);

/* The disk of the tier with this number. */
struct disk *disk_of(const struct cache *c, size_t tier);

/* The writer of @o on the tier with this number. A file has one writer, because file systems serialize the writes to it. */
struct writer *disk_writer(const struct cache_object *o, size_t tier);

/* Counts a buffer of @bytes that is queued for @o, and returns the writer that gets it. Under object.lock. */
struct writer *disk_queue(struct cache_object *o, size_t bytes);

/* Ends the count of disk_queue(). Under object.lock. */
void disk_unqueue(struct cache_object *o, size_t bytes);

/* Whether buffers that wait to be written take more than so many @quarters of all buffers, and @d has its share of them. */
bool disk_is_behind(const struct disk *d, unsigned quarters);

/* Whether @d is slow and holds so many buffers that it gets no more. */
bool disk_is_saturated(const struct disk *d);

/* The disk that the next bytes of @o would go to, which is also noted in object.queued_tier. Under object.lock. */
struct disk *disk_next(struct cache_object *o);

/* Whether a load of @o has to wait, because its disk is slow. Loads stop before the disk is saturated, so that the bytes
 * which they have asked for are not dropped. Under object.lock. */
bool disk_delays_load(struct cache_object *o);

#endif
