/*
 * share - whose bytes the tiers hold: of each dataset how many, how many it is promised (floor) and how many it may have (quota);
 * the same of groups of datasets (the namespaces of a CacheQuota). docs/design/eviction.md.
 *
 * A share has a number, which sidecars do not know: they hold its name (share_name()), so that bytes found after a restart are
 * counted before their dataset is told. Number 0 is nobody's: bytes of which no name is known.
 *
 * Objects that several datasets read have a joint share, one for each set of owners, with a number of its own: what is taken of it
 * is charged to the owners in equal parts (docs/design/eviction.md). So whose an object is remains one number.
 *
 * Bytes are physical, over all tiers of this node. Floors that do not fit into the node count in proportion.
 *
 * Threads: all calls from any thread; one lock, a leaf.
 */
#ifndef CACHE_NODE_STORAGE_SHARE_H
#define CACHE_NODE_STORAGE_SHARE_H

#include <errno.h>
#include <pthread.h>
#include <stddef.h>
#include <stdint.h>

#include "cache-node/storage/config.h"
#include "cache-node/storage/sidecar.h"
#include "common/base/attr.h"
#include "common/base/err.h"

#define SHARES_MAX    UINT16_MAX /* numbers below it */
#define SHARE_NOBODYS 0
#define JOINTS_MAX    4096 /* joint shares; an object that would need one more stays whose it is */

struct share {
	uint64_t name;    /* 0: was never told */
	uint32_t dataset; /* whose it is now; CACHE_NO_DATASET: only sidecars named it */
	bool gone;        /* its dataset was forgotten: what it owned with others is charged to those */
	bool fresh;       /* its number was given out, and nothing was counted under it yet */
	uint16_t owners[OWNERS_MAX]; /* of a joint share, ascending, 0 behind the last; else all 0 */
	uint64_t held;               /* bytes of the objects whose share it is */
	uint64_t used;              /* what it is charged with: those, or parts of them; 0 of a joint share */
	uint64_t objects, whole;    /* of which it is an owner; their bytes, others' parts included */
	struct cache_limits limits; /* a joint share has none */
	bool giving;                /* it was over, and gives until it is below the low watermark */
	uint64_t wanted;            /* bytes that found no room since then */
};

struct share_group {
	uint64_t used, floor, limit; /* limit 0: none */
	bool giving;
	uint64_t wanted;
};

struct shares {
	pthread_mutex_t lock; /* of all below */
	struct share *items;  /* @room of them */
	size_t count, room, joints;
	struct share_group groups[CACHE_GROUPS_MAX];
	uint64_t capacity; /* bytes that all floors may claim together */
	uint64_t promised; /* what they do claim */
};

/* With nobody's share alone. 0, -ENOMEM. shares_done() ends it, also after a failure. */
MUST_CHECK int shares_init(struct shares *s, uint64_t capacity);
void shares_done(struct shares *s);

/* What sidecars call the share of a dataset: a hash of "namespace/name", never 0. */
uint64_t share_name(const char *dataset);

/* The number of the share of these owners, made if there is none. SHARE_NOBODYS for none, and when there are too many or no
 * memory. */
uint16_t share_of_owners(struct shares *s, const struct owners *owners);
/* And back. What has no name (share_tell()) is not among them. */
struct owners share_owners(struct shares *s, uint16_t number);
/* The number of the share of a dataset that was told; its bytes found before stay its own. @name 0: a fresh one, which does not
 * outlive this process. */
uint16_t share_tell(struct shares *s, uint64_t name, uint32_t dataset);
/* @dataset is gone: no limits any more; what is held stays. False: the share is another's by now. */
bool share_forget(struct shares *s, uint16_t number, uint32_t dataset);

/* Changes what it, or a group (above 0; limit 0: none), is promised and may have. Nothing is taken from it here. */
void share_limit(struct shares *s, uint16_t number, const struct cache_limits *limits);
void share_group_limit(struct shares *s, uint16_t group, uint64_t floor, uint64_t limit);

/* Copies. That of a joint share has the dataset of an owner, if one is there, and the limits that hold for its objects alone: they
 * are pinned when one owner pins, and go when all owners' ttl is over. */
struct share share_get(struct shares *s, uint16_t number);
struct share_group share_group_get(struct shares *s, uint16_t group); /* its floor is what it counts now */
/* What its floor counts now, beside all others'. */
uint64_t share_floor(struct shares *s, uint16_t number);

/* Takes @bytes; false, and nothing is taken, beyond its quota or its group's limit. */
MUST_CHECK bool share_take(struct shares *s, uint16_t number, uint64_t bytes);
/* Takes them whatever the limits are: they are there already. */
void share_add(struct shares *s, uint16_t number, uint64_t bytes);
void share_give(struct shares *s, uint16_t number, uint64_t bytes);
/* One object more or less. */
void share_count(struct shares *s, uint16_t number, int objects);
/* An object of @bytes changes hands. */
void share_move(struct shares *s, uint16_t from, uint16_t to, uint64_t bytes);
/* The dataset of share @who uses an object of @bytes in share *@number: it becomes an owner beside those whose datasets are there,
 * and *@number the share of all of them. False, and nothing changes: a part of it would go beyond a limit, which room is made for;
 * there are OWNERS_MAX others; or no memory. */
MUST_CHECK bool share_join(struct shares *s, uint16_t *number, uint16_t who, uint64_t bytes);

/* Whether share @who is @number, or one of its owners. */
bool share_is_owner(struct shares *s, uint16_t number, uint16_t who);

/* Whether somebody else than share @who owns what is counted there, whose dataset is there. */
bool share_is_others(struct shares *s, uint16_t number, uint16_t who);

/* The next joint share after @after (0: the first) of which @number is an owner; 0: there is none. */
uint16_t share_next_joint(struct shares *s, uint16_t number, uint16_t after);
bool share_is_joint(struct shares *s, uint16_t number);
/* Whether its objects compete for room apart from all others: it, or an owner of it, has a limit or is promised something. */
bool share_is_apart(struct shares *s, uint16_t number);

/* Whether @bytes could ever fit. */
bool share_fits(struct shares *s, uint16_t number, uint64_t bytes);

/* Whether an owner, or its group, is promised what it holds, so that @bytes of an object may not go: for the needs of others;
 * or, with @for_owner, for those of an owner that is over its own limits, which protects nothing then. */
bool share_is_protected(struct shares *s, uint16_t number, uint64_t bytes, bool for_owner);

/* Of all objects of which an owner pins. */
uint64_t share_pinned_bytes(struct shares *s);

/* Of all shares, in nanoseconds; 0: none has one. */
int64_t share_shortest_ttl(struct shares *s);

/* Of a room of @bytes_max, what a share must leave free: where floors are promised, who holds no less than its own leaves half of
 * what is above the high watermark to those who do not. */
uint64_t share_reserve(struct shares *s, uint16_t number, uint64_t bytes_max);

enum share_over { SHARE_WITHIN = 0, SHARE_OVER_QUOTA, SHARE_OVER_GROUP };
/* Whether it, or an owner, should give bytes up for the sake of its own quota or its group's limit: from above the high
 * watermark on, or when somebody found no room, down to the low one. */
enum share_over share_over(struct shares *s, uint16_t number);
/* Whether a dataset's share is above the high watermark of its quota or of its group's limit. */
bool share_is_high(struct shares *s, uint16_t number);

/* Between the watermarks of a room of so many bytes, eviction begins and ends. What is on its way must find room while eviction
 * makes more, so a small room keeps a tenth free. */
uint64_t watermark_high(uint64_t bytes_max);
uint64_t watermark_low(uint64_t bytes_max);

#endif
