/*
 * object - a cache object that is in use, and the changes of its cache file: creation, loss, move and removal.
 *
 * Lock order: cache-node/cache/internal.h.
 */
#ifndef CACHE_NODE_CACHE_TABLE_OBJECT_H
#define CACHE_NODE_CACHE_TABLE_OBJECT_H

#include "cache-node/cache/internal.h"
#include "cache-node/cache/table/plan.h"
#include "cache-node/storage/body.h"
#include "common/base/hash_table.h"

#define OBJECT_LOSSES_MAX 3 /* failed attempts to store an object, after which it bypasses the cache */

#define OBJECT_NO_TIER UINT16_MAX

/* Space that is reserved for a load (fill/reservation.h). Guarded by object.lock. */
struct reservation {
	_Atomic uint16_t tier; /* 1 + its number; 0: none */
	uint64_t due;          /* reserved bytes that the cache file has not taken over yet */
	uint8_t losses;        /* writes that found no space despite the reservation */
	bool lacks;            /* the load waits after such a write */
	bool asked;            /* the evictor was asked for space ... */
	bool alone;            /* ... while no other load ran on that tier */
	uint32_t failures;     /* consecutive requests that freed nothing ... */
	int64_t failing_ns;    /* ... since this time; CLOCK_MONOTONIC */
	int64_t refused_ns;    /* since when it waits for a quota; CLOCK_MONOTONIC; 0: it does not */
	bool hopeless;         /* the space cannot be freed */
};

struct cache_object {
	struct cache *cache;
	struct hash_link by_key; /* table.lock */
	atomic_int refs;         /* 0 is reached under table.lock only */
	struct hash256 id;
	uint64_t size;
	uint64_t base, source_size; /* where it lies in the source's object */
	char *key;
	struct validator validator;
	uint8_t tiers[CACHE_TIER_KINDS + 1];
	uint32_t dataset; /* of who got it first since it is live */
	_Atomic uint16_t users
		[OWNERS_MAX]; /* 1 + numbers of datasets that use it and are charged for it, once it is sealed */
	uint16_t listed;      /* table.lock: 1 + number of the tier whose policy knows it; 0: none */
	uint16_t share;       /* table.lock: of its body, and whose policy knows it */
	bool differs_from_index;     /* table.lock: the tiers or its owners are not as its index entry said */
	atomic_uint_fast64_t served; /* bytes answered by the daemon since it is live */
	atomic_uint_fast64_t read_here; /* bytes that this node's readers got since it is live */
	atomic_uint_fast64_t moved;     /* of those, bytes that were read with CACHE_PAGES_MOVE */
	atomic_bool is_split_stripe;    /* never passed through, so reads verify it and sealing does not */
	atomic_bool spare;              /* a copy that is not hot; see policy_put_spare() */
	int64_t timeout_ns, outage_ns;
	int64_t expired_ns;   /* lock: when a wait last ran into its deadline; see EXPIRED_WINDOW_NS */
	bool expired_patient; /* lock: that wait was patient */
	atomic_int openers;
	atomic_bool is_seal_deferred; /* written under scheduler.lock */
	bool has_checksum;            /* as in its spec, unless it is only a part of the file */

	atomic_bool is_discarded;      /* cache_discard() */
	atomic_bool packs;             /* it may lie in a pack */
	atomic_bool awaited;           /* cache_await() */
	atomic_bool is_fed;            /* cache_feed_enable() */
	atomic_bool is_benchmarked;    /* cache_count_as_benchmark() */
	atomic_bool guessed;           /* it is loaded for somebody who is expected, and did not come yet */
	atomic_int_fast64_t probed_ns; /* when cache_read.is_probe missed, until a reader comes; else 0 */
	atomic_int_fast64_t used_ns;   /* last use, since 1970 */
	atomic_int_fast64_t rested_ns; /* nobody had it open since then; since 1970; 0: not known */
	int64_t noted_ns; /* the same as the log of its tier has it; file_lock, then table.lock */

	pthread_mutex_t file_lock; /* opening, making, sealing and dropping the body */
	atomic_bool opened;        /* what the tiers hold was looked up */

	pthread_mutex_t lock;   /* of the following */
	struct source *source;  /* NULL: all are gone */
	struct source **spares; /* of others who got it; one takes over when that goes */
	size_t spare_count;
	struct list moved_reads; /* that go on in other objects (fill/move.h) */
	uint64_t workload;       /* who last read what it lacked (common/workload.h); 0: a job or a peer */
	bool has_other_readers;  /* more than one dataset has got it */
	struct cache_route route;
	struct cache_borrower *_Atomic borrower; /* fill/feed.h; may be NULL, and read without the lock */
	struct weights *weights;                 /* owned; NULL unless weights_watch() was called */
	struct {
		uint64_t offset; /* of the last miss */
		uint32_t jumps;
		bool is_watched;
	} library;         /* libraries.h */
	bool read_for_job; /* the last read had cache_read.for_job */
	bool streamed;     /* reads leave nothing on a tier; loads of jobs still do */
	struct body *body; /* counted; NULL: nothing on a tier */
	struct plan *plan; /* NULL until somebody reads what is not sealed */
	struct list segments, waits, loads, ops;
	struct list *
		segment_buckets; /* the segments by their offsets; owned; NULL: segment_bucket has them all */
	struct list segment_bucket;
	size_t segment_count;
	uint64_t delivered;      /* bytes that fetches have brought since it is live */
	uint32_t queued_buffers; /* segments that a writer has ... */
	uint64_t queued_bytes;   /* ... and the bytes in them */
	_Atomic uint16_t
		queued_tier; /* number of the tier that they are queued for, or that the next is bound for; or OBJECT_NO_TIER */
	bool long_request_expired; /* scheduler.lock: its readers pause or jump */
	atomic_bool lacks_budget;  /* it is on the next list; written under scheduler.lock */
	struct list budget_wait;   /* scheduler.lock; on the list it counts as a reference */
	uint32_t waits_as; /* scheduler.lock; the party of scheduler.fair that it is on the list for */
	struct list paced; /* scheduler.lock; the same */
	int64_t paced_ns;  /* scheduler.lock; until when (CLOCK_MONOTONIC) */
	bool throttled;    /* scheduler.lock; it is on that list for lack of room in scheduler.load_window */
	uint32_t generation; /* counts dropped bodies: segments of an older one are not kept */
	bool bypass; /* the last bytes found no room on any tier: they stay in memory until they are read */
	bool is_verifying; /* a pass over its body runs (fill/access.c) */
	uint8_t losses;    /* times that a tier gave errors for it since it was sealed last */
	struct reservation reservation;
};

/* Whether fetched bytes only go to readers. Under object.lock. */
static inline bool object_is_streamed(const struct cache_object *o)
{
	return o->streamed && list_empty(&o->loads);
}

/* The share of a dataset, made when it has none. */
uint16_t cache_share_of(struct cache *c, uint32_t dataset);
/* Charges the datasets that use it with their parts, if it is sealed. Under file_lock. */
void object_charge_users(struct cache_object *o);

/* Looks for its files on the tiers, once. @reads_all is as in struct cache_object_spec. */
void object_lookup(struct cache_object *o, bool reads_all);
/* The body to write to, counted. Where @whole has all bytes of the object (else NULL), a new one is sealed with them already: the
 * caller then ends that with seal_when_right(). 0; -ENOSPC: no tier has room, -EBUSY: one is doubted, -EDQUOT: its share may
 * not have more, and *ret is NULL. One on a tier that takes nothing any more is left for another. */
MUST_CHECK int object_body_to_fill(struct cache_object *o, const struct body_whole *whole, struct body **ret);
/* Takes the room for a record of it in a pack of *ret_tier, which it was queued for, and says what it is to hold.
 * False: it gets files of its own. Under no
 * lock. */
MUST_CHECK bool object_reserve(struct cache_object *o, struct body_spec *ret, struct tier **ret_tier);
/* The record was written, with that room, to ret->place: the sealed body, counted. 0; -ENOENT: nobody needs it, since @generation
 * is past or somebody was faster; -ENOMEM. Then record and room are given back. */
MUST_CHECK int object_take_record(struct cache_object *o, struct tier *t, const struct body_spec *spec,
				  const uint8_t record[PACK_BLOCK], uint32_t generation, struct body **ret);
/* Reading @b failed at @block: the block, or the sealed body as a whole, is dropped. */
void object_bad_block(struct cache_object *o, struct body *b, uint64_t block, int code);
/* The tier @t gives errors: a body there goes, and what is wanted of the object is fetched again, for another. Under no lock. */
void object_lose(struct cache_object *o, const struct tier *t);
/* Removes its files from @t unless they are its body's: what a kill left, or a time when @t could not be used. Under no lock. */
void object_drop_strays(struct cache_object *o, struct tier *t);
/* The same when a write to its body @b ended with @code, if that speaks against the device. False: it does not, or did so too
 * often: the object is passed by. */
MUST_CHECK bool object_leaves(struct cache_object *o, const struct body *b, int code);
/* The finished copy on @to, for which @charged bytes were taken of @share, takes the place of its sealed body on @from. False: that
 * is not there any more, and the copy is dropped. Under no lock. */
MUST_CHECK bool object_move(struct cache_object *o, const struct tier *from, struct tier *to, uint16_t share,
			    uint64_t charged);
/* Drops the body: 0 with its bytes; -EBUSY when @force is false and it has openers, fetches or loads. */
MUST_CHECK int object_drop(struct cache_object *o, bool force, enum cache_cause cause, uint64_t *ret_freed);
/* Bytes its body is charged with; 0 without one. Under no lock or table.lock. */
uint64_t object_charged(struct cache_object *o);
/* The plan, made when there is none; NULL: no memory. Under object.lock. */
struct plan *object_plan(struct cache_object *o);
bool object_is_sealed(const struct cache_object *o); /* under object.lock */
/* The kinds of tiers that it is kept on, by preference, 0-ended; any other is better than none. */
const uint8_t *object_tier_kinds(const struct cache_object *o);
/* Where the search for a tier begins when all must make room, so that objects are spread over them; modulo their number. */
size_t object_first_tier(const struct cache_object *o);

/* The number of the tier of @kind (0: any) at which the search for room begins: the first one with room, unless that is busy with
 * other objects or far fuller than another, and then the least busy one. The number of tiers if none has room. */
size_t object_roomy_tier(const struct cache_object *o, uint8_t kind);
/* The number of the tier that its next bytes will probably be written to. Under object.lock. */
size_t object_likely_tier(const struct cache_object *o);

/* Tells the eviction policy the current size of its cache file. Under file_lock. */
void object_account(struct cache_object *o, struct body *b);

#endif
