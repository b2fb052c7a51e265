/*
 * cache - what this node holds of the objects of its datasets, and the way to get more of them.
 *
 * One object is one sparse file and a sidecar (block bitmap, CRC32C per block) in one tier. Behind this header
 * cache-node/cache/ keeps the tiers and cache-node/cache/fill/ decides what is fetched: single flight by block across all
 * readers and jobs, read-ahead windows that grow, cut-through (a reader is answered as soon as its own bytes are there).
 *
 * Life of an object: ABSENT -> PARTIAL -> COMPLETE (sealed: verified, final name, never changed again, only unlinked).
 * A sealed object may be passed through; a partial one is served by cache_read().
 *
 * Threads: all calls from any thread. Callbacks run on threads of the cache, or inside the call that caused them; they
 * hold no lock of the cache, must not block, and may call back in.
 * Memory: buffers for bytes in flight are bounded by cache_config.memory_max; a fetch waits for room, a read never fails
 * for lack of it.
 */
#ifndef CACHE_NODE_CACHE_CACHE_H
#define CACHE_NODE_CACHE_CACHE_H

#include <errno.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

#include "cache-node/storage/config.h"
#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/source/limit.h"
#include "common/source/source.h"
#include "common/validator.h"

struct cache;
struct cache_object; /* a counted reference to an object */

struct cache_config {
	const struct cache_tier_config *tiers;
	size_t tier_count;
	uint64_t memory_max; /* bytes of buffers for fetches in flight; at least 16 MiB */
	size_t objects_max;  /* eviction begins above so many; 0: CACHE_OBJECTS_LEAST */
	/* An object was sealed: new opens may pass it through. */
	void (*sealed)(void *ctx, const struct hash256 *id);
	/* A sealed object turned out to be damaged and was dropped: nobody new may read its file. NULL: nobody wants to know. */
	void (*spoiled)(void *ctx, const struct hash256 *id);
	/* cache_evict() of an object that has openers: who would only keep it for the next one lets it go. NULL: nobody does so. */
	void (*wanted)(void *ctx, const struct hash256 *id);
	bool without_uring; /* files are written without io_uring, which is used where it is allowed */
	int64_t scrub_ns; /* everything held is read and verified once in so long; 0: only by cache_scrub() */
	void *ctx;
};

#define CACHE_OBJECTS_LEAST ((size_t)6000000)

/* cache_config.objects_max for a process that may use @bytes of memory (docs/design/storage.md). */
size_t cache_objects_for_memory(uint64_t bytes);

/* Opens the tiers and finds what a former process left there: sealed objects all, partial ones by their bitmaps. Objects
 * are usable at once; accounting of old files goes on in the background. 0, -errno with words. */
MUST_CHECK int cache_new(const struct cache_config *config, struct cache **ret, struct err *err);

/* Ends fetches, writes sidecars, joins the threads. All objects must have been put. NULL is fine; returns NULL. */
struct cache *cache_free(struct cache *c);
DEFINE_CLEANUP(struct cache *, cache_free)

/* Writes down what the next process should know, and what is not worth a write by itself. For a process that ends without
 * cache_free(). */
void cache_write_notes(struct cache *c);

/* The identity of an object: SHA-256 of trust domain, source, key and validator. */
struct hash256 cache_object_id(const char *trust_domain, const char *key, size_t key_len,
			       const struct validator *validator, uint64_t size);

#define CACHE_STRIPE_BYTES (UINT64_C(16) << 20) /* no remote fetch crosses a multiple of this */

/* How the bytes of an object can be had from other nodes. The cache interprets only `remote` and `span_stripes`. */
struct cache_route {
	struct cache_remote *remote; /* NULL: from the source alone; else it outlives the cache */
	struct hash256 file;         /* id of the whole file */
	uint64_t config;             /* of the dataset's version */
	uint32_t dataset;
	uint16_t source;
	uint16_t
		span_stripes; /* not 0: read-ahead stays within a span, since another reader has the next one */
	struct cache_object *split; /* private to the cache: the file whose local stripes are read */
	bool is_copy;               /* set by the cache: it keeps the file although other nodes own it */
	bool is_stripe;             /* the object is one stripe of a larger file */
	bool is_staged; /* it is the start of a staged blob, which `file` names and `holder` has */
	bool for_job;   /* set by the cache for one fetch: no reader is about to need the range */
	uint64_t holder,
		failed; /* ids of a node that has the bytes, and of one that does not respond; or 0 */
};

/* Is asked for a range before the source. The calls behave like source_read(), source_op_cancel() and source_op_resume(). If read()
 * fails, or the sink's done() gets -EREMOTE, the rest of the range comes from the source. done() may also get
 * CACHE_REMOTE_CONTENDED plus this node's group for plan_spread(). */
struct cache_remote {
	int (*read)(const struct cache_route *route, const struct source_read_request *request, void **ret);
	void (*cancel)(void *handle);
	void (*resume)(void *handle);
	/* Like source_op_hurry(). May be NULL. */
	void (*hurry)(void *handle);
	/* The source delivered a reader's range in place of this remote. May be NULL. */
	void (*source_answered)(struct cache_remote *remote, int64_t took_ns);
	/* The source failed to deliver such a range. May be NULL. */
	void (*source_failed)(struct cache_remote *remote);
	bool is_optional; /* a fetch that stalls here for a read's timeout moves to the source */
};
#define CACHE_REMOTE_CONTENDED 1 /* success; many nodes are reading from the node that answered */

/* Like @sink->filled(), for a remote that has verified the @len bytes against their CRC32C: the cache need not compute it again. */
void cache_sink_filled(const struct source_sink *sink, void *ctx, size_t len, uint32_t checksum);

/* Whether reads leave an object on a tier (docs/design/peer-cache.md). Loads of jobs always do. */
enum cache_keep {
	CACHE_KEEP_ALWAYS = 0,
	CACHE_KEEP_OR_SPLIT,  /* as that, but in stripes if it is too large for the tiers or its quota */
	CACHE_KEEP_IF_ROOM,   /* a copy of what other nodes have: kept in unused space, or if it is hot */
	CACHE_KEEP_IF_REREAD, /* the same, but not at its first read */
	CACHE_KEEP_NEVER
};

/* What is needed to find or fetch an object. */
struct cache_object_spec {
	struct hash256 id;
	uint64_t size;
	struct source
		*source; /* borrowed: must outlive the object's last reference; see cache_source_gone() */
	const char *key; /* NUL-ended; copied */
	struct validator validator;
	uint8_t tiers[CACHE_TIER_KINDS + 1]; /* enum cache_tier_kind by preference, 0-ended; all 0: any */
	uint32_t dataset;   /* number of the dataset for statistics; below CACHE_DATASETS_MAX */
	int64_t timeout_ns; /* a read fails when the source stalls for so long; 0: 30 s */
	int64_t outage_ns;  /* how long a patient read waits for a source that is down; 0: as any read */
	uint64_t base,
		source_size; /* of a stripe: its offset in the source's object, and that object's size; else 0 */
	struct cache_route route; /* this and the next replace those of a live object */
	enum cache_keep keep;
	bool has_checksum; /* the key ends in "#" and a checksum of the whole file, as checksum_parse() takes it */
	bool inspects; /* only cached bytes will be read: a live object keeps its own settings */
	bool reads_all; /* the caller reads all of it next, so a small one is read from the disk with its metadata */
};
#define CACHE_DATASETS_MAX 16384

/* A reference to the object, made ABSENT if this node knows nothing of it. No network, no waiting; not a use of it. 0, -ENOMEM. */
MUST_CHECK int cache_get(struct cache *c, const struct cache_object_spec *spec, struct cache_object **ret);
struct cache_object *cache_ref(struct cache_object *o);
struct cache_object *cache_put(struct cache_object *o); /* NULL is fine; returns NULL */
DEFINE_CLEANUP(struct cache_object *, cache_put)

/* How many of the @size bytes of object @id the tiers hold. Cheap, and not a use of it. Exact for absent and complete objects. */
uint64_t cache_peek(struct cache *c, const struct hash256 *id, uint64_t size);

/* An object of which a tier holds something. */
struct cache_entry {
	struct hash256 id;
	uint64_t size;
	struct validator validator;
	/* The file that it is a part of. Objects cached by older versions may have only the end of the key,
	 * and a stripe may pass for a file; the id shows whether these are right. */
	const char *key;
	uint64_t base, file_size;
	uint64_t bytes;  /* physical */
	int64_t used_ns; /* last use or write, since 1970 */
	bool complete;
};

/* @e is borrowed. It runs under no lock. A result other than 0 ends a walk, which returns it. */
typedef int cache_visit_fn(void *ctx, const struct cache_entry *e);

struct cache_walk {
	uint32_t dataset; /* only objects that it is charged for; CACHE_NO_DATASET: all */
	int64_t since_ns; /* only those that were used since then */
	uint64_t
		cursor; /* the walk goes once around the index from here (any value), and notes how far it got */
	/* Optional; asked before a sidecar is read, where the placement key is known. It runs under no lock. */
	bool (*selects)(void *ctx, const struct hash256 *id, const struct placement_key *key,
			int64_t used_ns);
	cache_visit_fn *visit;
	void *ctx;
};

/* Visits cached objects, for which it reads their sidecars. 0, -ENOMEM, or the result of the visitor. */
MUST_CHECK int cache_walk(struct cache *c, struct cache_walk *w);

/* Tells the placement key of an object that a walk has visited. After a restart the cache knows only those of packed objects. */
void cache_note_placement(struct cache *c, const struct hash256 *id, const struct placement_key *key);

/* Starts a log of the objects whose cached bytes or owners change, and gives its end. 0 or -ENOMEM. */
MUST_CHECK int cache_changes_begin(struct cache *c, uint64_t *ret_position);

/* Visits every object that has changed since *@position, which it advances, and perhaps others. @owned: @dataset is or was charged
 * for it. 0, -EOVERFLOW if the log no longer reaches back so far, -ENOMEM, or the result of the visitor. */
typedef int cache_change_fn(void *ctx, const struct hash256 *id, bool owned);
MUST_CHECK int cache_changes(struct cache *c, uint32_t dataset, uint64_t *position, cache_change_fn *visit,
			     void *ctx);

/* Visits the object @id, if it is cached. */
MUST_CHECK int cache_visit(struct cache *c, const struct hash256 *id, cache_visit_fn *visit, void *ctx);

/* Dataset @dataset reads the object, or loads it: its bytes are charged to all that do, in equal parts (docs/design/eviction.md).
 * Who only looks at it says nothing. */
void cache_use(struct cache_object *o, uint32_t dataset);
/* A reader was given the object's file. What it reads of it nobody sees: all of it counts. */
void cache_passed_through(struct cache_object *o);
/* The same where it is known which bytes are read. */
void cache_count_direct_read(struct cache_object *o, uint64_t offset, uint64_t bytes);
/* While @enabled, what is fetched of @o from its source counts in benchmark_bytes. */
void cache_count_as_benchmark(struct cache_object *o, bool enabled);
/* Whether other datasets than @dataset are charged for it, or will be when it has come. */
bool cache_is_others(struct cache_object *o, uint32_t dataset);

/* How much of an object this node holds, now; its identity; the bytes held, of its size. Any thread. */
enum cache_state { CACHE_ABSENT = 0, CACHE_PARTIAL = 1, CACHE_COMPLETE = 2 };
enum cache_state cache_object_state(struct cache_object *o);

/* Whether it has a listed checksum that it has not passed yet. */
bool cache_object_awaits_checksum(struct cache_object *o);
const struct hash256 *cache_object_hash(const struct cache_object *o);
uint64_t cache_object_cached_bytes(struct cache_object *o);
/* A running count of the bytes that its fetches have received, also of those that are not written yet. For progress reports. */
uint64_t cache_object_received_bytes(struct cache_object *o);
/* Name of the tier it lies in; "" when ABSENT. Static for the life of the cache. */
const char *cache_object_tier(struct cache_object *o);

/* What this node has of a file, whole or in stripes. */
struct cache_file_usage {
	enum cache_state state;
	uint64_t bytes;
	const char *tier; /* as cache_object_tier(); of the first cached stripe */
};

/* Describes the file whose whole object is @o, for display. Takes time for each stripe, unless @o is complete. */
struct cache_file_usage cache_file_usage(struct cache_object *o);

/* Its bytes, with those that wait in memory to be written. A program that has just read the file expects them to count. */
uint64_t cache_file_bytes_held(struct cache_object *o);

/* Physical bytes that the tiers may hold of all its dataset: their limits, and its quota. */
uint64_t cache_object_room(struct cache_object *o);

/* How many requests its source may run at once. */
uint32_t cache_object_connections(struct cache_object *o);

/* Physical bytes of a complete object of @size bytes in files of its own. */
uint64_t cache_bytes_needed(uint64_t size);

/* About the same after a load or a read, which put a tiny object into a page with others. */
uint64_t cache_bytes_when_loaded(uint64_t size);

#define CACHE_PASSTHROUGH_MIN (UINT64_C(128) << 10) /* bytes; a smaller object is never passed through */

/* Nobody will ask for its file: if it is small, it may lie with others in one (docs/design/storage.md). */
void cache_share_files(struct cache_object *o);

/* A descriptor of the complete file, opened read-only, owned by the caller: for passthrough. -EAGAIN unless COMPLETE and
 * verified in this boot (the first call after a change of boot id verifies), and while it lies in a file with others; -errno. */
MUST_CHECK int cache_object_file(struct cache_object *o);

/* Counts openers: an object with any is no victim of eviction. */
void cache_open(struct cache_object *o);
void cache_close(struct cache_object *o);

/* As cache_open(), on behalf of a reader that is expected: neither this nor that reader's open is a use of what it fetches. */
void cache_hold(struct cache_object *o);

/* As cache_open(), for one of the many ranges in which another node reads the object. It is a use only if all of the range is
 * cached already, which it returns: so the pass that fetches an object is none. */
bool cache_open_range(struct cache_object *o, uint64_t offset, uint64_t length);

/* Whether a tier has all of a range that is not empty. */
bool cache_has_range(struct cache_object *o, uint64_t offset, uint64_t length);

/* What a read does to the page cache of a large, sealed cache file. */
enum cache_pages {
	CACHE_PAGES_KEEP = 0, /* the bytes stay there for the next read */
	CACHE_PAGES_BYPASS,   /* nothing is added */
	CACHE_PAGES_MOVE      /* the reader keeps the bytes in memory itself, so they are dropped there */
};

/* One asynchronous read. The caller owns the memory and keeps it until done() was called. */
struct cache_read {
	uint64_t offset;
	uint32_t length; /* at most 1 MiB; the range must lie inside the object */
	uint64_t
		stream; /* tells one sequential reader of the object from another (an open handle's number); 0: none */
	uint64_t until; /* not 0: the reader wants all up to this offset, and nothing read ahead */
	enum cache_pages pages;
	bool patient;  /* its program cannot retry, so it waits for the end of an outage */
	bool for_peer; /* does not count as a read of the dataset on this node */
	bool prefetch; /* the same, and nobody is blocked on it */
	bool for_job;  /* with @for_peer: its fetches have a job's priority ... */
	bool is_local; /* ... and that job runs on this node, where it has yielded to readers already */
	bool lend; /* done() gives @iov to a system call and looks at no byte of it: what lies in memory is not copied before */
	bool is_probe; /* with @prefetch: it starts the fetch of a reader's first read, which counts in its place */
	/* Exactly once, perhaps before cache_read_start() returns. status 0: all @length bytes stand in @iov, valid until
	 * done() returns. Else -EACCES, -ESTALE, -EIO, -ETIMEDOUT, -ECANCELED and words. */
	void (*done)(struct cache_read *r, int status, const struct iovec *iov, int iov_count,
		     const struct err *err);
	void *ctx;
	/* Optional; called before whole blocks are read from a tier, perhaps more than once. If it returns a buffer of @length
	 * bytes, they are read into that. When @iov then points to it, @checksums has the stored CRC32C of each block. */
	uint8_t *(*buffer)(struct cache_read *r);
	uint32_t *checksums;
	/* Private to the cache from here. */
	struct cache_object *object;
	void *priv[6];
	int64_t deadline_ns;
};

/* Starts a read; @r->done tells the rest. */
void cache_read_start(struct cache_object *o, struct cache_read *r);

/* The reader gave up: done() comes with -ECANCELED, unless it ran already. */
void cache_read_cancel(struct cache_read *r);

/* What loads that share it take from their sources together, in bytes a second; what is held already costs nothing. Private
 * to the cache while one of them runs. */
struct cache_pace {
	struct bucket bucket;
};
void cache_pace_init(struct cache_pace *p, uint64_t bytes_per_second); /* 0: no limit */

/* Completes the whole object for a job, behind foreground reads. One callback, with 0 when it is sealed. */
struct cache_load {
	void (*done)(struct cache_load *l, int status, const struct err *err);
	void *ctx;
	struct cache_pace *pace; /* NULL: no limit */
	bool guess; /* somebody is expected to open it: that is the use that brought it, not a second one */
	bool certain; /* with @guess: the reader said so, and a spare copy is kept even where reads would leave none */
	bool by_opener; /* with @guess: that one has it open already, and opens it once more afterwards */
	/* With @guess, for the load of a model (table/weights.h); else NULL. Bytes that the loads sharing it may still fetch. */
	_Atomic int64_t *credit;
	bool stays_in_memory; /* it is written through the page cache, so that its reader needs no disk */
};
void cache_load_start(struct cache_object *o, struct cache_load *l);

/* @awaited: somebody is about to read the object, so what comes of it stays in memory until then, if it is small; for a second at
 * most, and as far as there are buffers. Else no more. The caller holds a reference from the one call to the other. */
void cache_await(struct cache_object *o, bool awaited);

/* Nobody wants it any more: done() comes soon, with -ECANCELED unless it was on its way. What came is kept. */
void cache_load_cancel(struct cache_object *o, struct cache_load *l);

/* Drops what is held of an object (by unlink: open ones keep reading). 0 with the physical bytes set free, -EBUSY when it
 * has openers and not @force. A running fetch of it is cancelled unless a reader waits. */
MUST_CHECK int cache_evict(struct cache_object *o, bool force, uint64_t *ret_freed);

/* The object @id no longer exists in the store: drops it now, or when its last reference goes. Does nothing if a dataset other than
 * @dataset is charged for it. */
void cache_discard(struct cache *c, const struct hash256 *id, uint32_t dataset);

/* No object of @s may be fetched any more: cancels its fetches and waits for them. Before source_free(). */
void cache_source_gone(struct cache *c, struct source *s);

/* Starts again those fetches of @dataset that have a remote, but went to the source and got no byte yet. A fetch of any
 * dataset that began before this call, and gets to the source after it, is restarted too. */
void cache_reroute(struct cache *c, uint32_t dataset);

/* Objects that are fetched from @former are from @s from now on; fetches that run go on. Without memory nothing changes. */
void cache_source_follows(struct cache *c, struct source *s, const struct source *former);

struct cache_departure;

/* Reads and verifies all that the tiers hold, on the calling thread; what is bad is dropped and will be fetched again. */
struct cache_scrub {
	uint64_t bytes_per_second; /* 0: no limit */
	/* After each object, and now and then in between, with the figures below; false: end it. NULL is fine. */
	bool (*progress)(struct cache_scrub *s);
	/* An object was bad: what is known of it, and the -errno that reading it gave. NULL is fine. */
	void (*found)(struct cache_scrub *s, const struct cache_departure *d, int code);
	void *ctx;
	/* Set by the cache; zero at first. */
	uint64_t objects_total, bytes_total; /* when it began; bytes are physical */
	uint64_t objects, bytes, bad;
};
/* 0 also when something was bad; -ECANCELED: @progress or the end of the cache ended it; -ENOMEM. */
MUST_CHECK int cache_scrub(struct cache *c, struct cache_scrub *s);

/* Why an object left a tier. */
enum cache_cause {
	CACHE_CAUSE_ROOM = 1, /* room was needed, and it was used least */
	CACHE_CAUSE_QUOTA,    /* its dataset, or the group of that, was over its quota */
	CACHE_CAUSE_UNUSED,   /* nobody used it for as long as its dataset's ttl */
	CACHE_CAUSE_ASKED,    /* cache_evict() */
	CACHE_CAUSE_BAD,      /* its bytes or its sidecar were not what was written */
	CACHE_CAUSE_DEVICE    /* its tier gave errors */
};
#define CACHE_CAUSES     (CACHE_CAUSE_DEVICE + 1u)
#define CACHE_DEPARTURES 100 /* are remembered */
#define CACHE_NEXT_MAX   10
#define CACHE_KEY_BYTES  115

/* An object that left a tier, or would. */
struct cache_departure {
	struct hash256 id;
	char key[CACHE_KEY_BYTES]; /* the end of its key; "" where it is not known */
	uint64_t bytes;            /* physical */
	int64_t when_ns;           /* it left, since 1970 */
	int64_t used_ns;           /* last use, since 1970; after a restart: when it was written */
	uint32_t dataset;          /* CACHE_NO_DATASET: not known */
	size_t tier;
	enum cache_cause cause;
};

/* What left last, the youngest first. The number. */
size_t cache_departures(struct cache *c, struct cache_departure ret[CACHE_DEPARTURES]);

/* What would leave tier number @tier next if it needed room now, the first first: a forecast. The number. */
size_t cache_next(struct cache *c, size_t tier, struct cache_departure ret[CACHE_NEXT_MAX]);

#define CACHE_LATENCY_BUCKETS 27
struct cache_histogram { /* bucket i: up to 1 us << i; the last is unbounded */
	uint64_t count[CACHE_LATENCY_BUCKETS];
	uint64_t sum_ns, total;
};
struct cache_tier_stats {
	enum cache_tier_kind kind;
	char name[256];
	uint64_t bytes_used, bytes_max, objects, sealed, evicted, evicted_bytes;
	uint64_t bytes_usable; /* bytes_max, or less while its file system is short of space */
	uint64_t lingering;    /* of bytes_used: files of objects that left, which somebody still has open */
	uint64_t behind;       /* bytes that went through the page cache, and may not be on the disk yet */
	uint64_t claimed;      /* objects that were known at the start, from the log of the process before */
	uint64_t bytes_high, bytes_low; /* eviction starts above the one and ends at the other */
	/* Of the policy: objects that are new, that stay, that are held open; names of objects that left, and how many
	 * of those came back. */
	uint64_t newcomers, residents, held, ghosts, ghost_hits;
	uint64_t moved, moved_bytes; /* objects that came from another tier */
	uint64_t spared;             /* victims that stayed, for the page cache showed that they are read */
	uint64_t failed;             /* 1: its device gives errors, so it is not used */
	uint64_t read_only;          /* 1: what it holds is served, nothing new goes there */
	uint64_t failures;           /* times that it failed */
	int error;                   /* the -errno behind the two above; 0 */
	int64_t since_ns;            /* since 1970; of the two above */
};
/* As in its config, which gives them their numbers. */
size_t cache_tier_count(const struct cache *c);
/* What tier number @tier did and holds. Counters are read one by one, without a stop. */
void cache_tier_stats_get(struct cache *c, size_t tier, struct cache_tier_stats *ret);

/* Opens an unnamed file for direct I/O on a tier's disk, which the caller closes; else -errno. *ret_spare is how much may be
 * written to it without making any tier shrink. */
MUST_CHECK int cache_tier_test_file(struct cache *c, size_t tier, uint64_t *ret_spare);

struct cache_stats {
	uint64_t reads, read_bytes, hit_bytes, miss_bytes; /* of cache_read */
	uint64_t fetches, fetched_bytes, sealed, corrupt_blocks,
		passed_by_bytes,            /* passed by: served, not kept */
		reread_bytes,               /* read back from a tier to answer cache_read */
		scrubbed, scrubbed_bytes;   /* objects verified on their tiers, and their physical bytes */
	uint64_t warmed_bytes;              /* read into the page cache once their objects were complete */
	uint64_t ahead_bytes;               /* asked of sources ahead of a reader */
	uint64_t cancelled;                 /* fetches that nobody wanted any more */
	uint64_t pinned_bytes;              /* physical bytes of datasets that are pinned */
	uint64_t restore_ns;                /* until what a former process left was known; 0: not yet */
	uint64_t left[CACHE_CAUSES];        /* objects that left a tier, by enum cache_cause */
	uint64_t uring;                     /* 1: the kernel writes files by io_uring */
	uint64_t objects_max;               /* as in the config */
	uint64_t walked_headers;            /* sidecars that walks and cache_visit() have read */
	uint64_t buffers_used, buffers_max; /* bytes */
	uint64_t read_ahead_max;            /* of those, the bytes that read-ahead and loads may take */
	struct cache_histogram read_latency, fill_latency;
};
/* Whether the index of the previous worker has been read. Until then, an object in a pack is not found, and is fetched again. */
bool cache_is_restored(const struct cache *c);

/* What the whole cache did and holds. Counters are read one by one, without a stop. */
void cache_stats_get(struct cache *c, struct cache_stats *ret);

/* Dataset number @dataset is "namespace/name" @name: what the tiers hold under that name is its own. Again when limits change.
 * Without this call a dataset has no limits, and its bytes are nobody's after a restart. 0, -ENOMEM (its limits hold, but others
 * compete with its objects as if they were theirs until the next call). */
MUST_CHECK int cache_dataset_tell(struct cache *c, uint32_t dataset, const char *name,
				  const struct cache_limits *limits);
/* It is gone: what is held of it stays, without limits, until room is needed. */
void cache_dataset_forget(struct cache *c, uint32_t dataset);

/* What the members of a group are promised, and may have, together; 0: nothing, no limit. */
void cache_group_limit(struct cache *c, uint32_t group, uint64_t floor, uint64_t limit);
struct cache_group_stats {
	uint64_t bytes; /* physical, that they hold */
	uint64_t floor; /* what its floor counts beside all others' */
};
void cache_group_stats_get(struct cache *c, uint32_t group, struct cache_group_stats *ret);

/* Physical bytes of a dataset above which its quota, or its group's limit, evicts; UINT64_MAX: it has neither. */
uint64_t cache_dataset_allowance(struct cache *c, uint32_t dataset);

/* What one dataset did and holds. */
struct cache_dataset_stats {
	uint64_t source_bytes, served_bytes; /* that came from its source; by cache_read */
	uint64_t
		local_bytes; /* of the latter those that a tier held, and what cache_passed_through() was told */
	uint64_t read_bytes;                   /* that readers on this node got, in any way */
	uint64_t passthrough_bytes;            /* of those, the sizes of files that were passed through */
	uint64_t load_bytes;                   /* of source_bytes, those that jobs fetched */
	uint64_t benchmark_bytes;              /* of source_bytes, those that larder bench fetched */
	uint64_t cached_bytes, cached_objects; /* that it reads and that are held, physical */
	uint64_t writes;                       /* changes whenever bytes of it were stored */
	uint64_t charged_bytes;                /* its part of them: what its quota and its floor count */
	uint64_t floor;                        /* what that counts beside all others' */
	uint64_t reading_bytes;                /* on their way for readers, or in memory for them */
	uint64_t loading_bytes;                /* on their way for loads */
};
void cache_dataset_stats_get(struct cache *c, uint32_t dataset, struct cache_dataset_stats *ret);

#define CACHE_SIZING_STEPS 4 /* half, once, twice and four times the cache */

/* Estimates how much of a dataset's recent reads would have come from the store with other cache sizes. The figures add up over
 * nodes. It may compute for some milliseconds, or else returns a result that is some seconds old. */
struct cache_sizing {
	uint64_t read_bytes, miss_bytes[CACHE_SIZING_STEPS];
};
struct cache_sizing cache_sizing_get(struct cache *c, uint32_t dataset);

#endif
