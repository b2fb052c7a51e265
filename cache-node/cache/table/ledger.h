/*
 * ledger - what happens to objects, told to the policy of their tier; and what left a tier last, and why.
 *
 * A policy (policy.h) knows every object that has a body on a tier, live or only indexed; shares with limits (share.h) have
 * policies of their own, all others one together (docs/design/eviction.md). What counts as a use of an object that is there already
 * (docs/design/eviction.md): an open, a load, and each pass of reads through the daemon beyond the first.
 *
 * Threads: all under table.lock unless said otherwise. Lock order: internal.h.
 */
#ifndef CACHE_NODE_CACHE_TABLE_LEDGER_H
#define CACHE_NODE_CACHE_TABLE_LEDGER_H

#include <errno.h>

#include "cache-node/cache/table/policy.h"
#include "cache-node/cache/table/table.h"

/* Makes the policies; 0, -ENOMEM. ledger_done() ends them also after a failure. Under no lock, alone. */
MUST_CHECK int ledger_init(struct cache *c);
void ledger_done(struct cache *c);

/* @o has a new body on @t, or one that grew, of @bytes: its policy knows. */
void ledger_put(struct cache_object *o, struct tier *t, uint64_t bytes);
/* The same for a body that a former process left, or whose eviction failed: it goes before what came later. */
void ledger_restore(struct cache_object *o, struct tier *t, uint64_t bytes);
/* The same of one that nobody refers to; it stays where it is if its policy knows it. */
void ledger_restore_indexed(struct cache *c, const struct index_entry *e);
void ledger_remove_indexed(struct cache *c, const struct index_entry *e);
/* policy_prefetch() in the pool of all shares that have none of their own. */
void ledger_prefetch(const struct cache *c, size_t tier, const uint64_t *keys, size_t count);
/* It belongs to share @share now. */
void ledger_move(struct cache_object *o, uint16_t share, uint64_t bytes);
/* A victim stays after all, as one that came back. False: it is not there any more. */
MUST_CHECK bool ledger_again(struct cache *c, size_t tier, uint64_t key);
/* Its body is gone: forgets it. */
void ledger_remove(struct cache_object *o);

/* Under no lock: it is used. How often that was since it came to its tier, or since its last turn there: policy_uses(). */
uint32_t ledger_touch(struct cache_object *o);
/* Under no lock: a part of it is used; see policy_touch_part(). */
void ledger_touch_part(struct cache_object *o);
/* Under no lock: @bytes of it were answered. */
void ledger_served(struct cache_object *o, uint64_t bytes);
/* Under no lock: it has no openers any more and may be a victim. */
void ledger_release(struct cache_object *o);

/* Gives a share a pool of its own, under the lock throughout. That looks at every object, unless the share has only one.
 * 0, -ENOMEM: as before. */
MUST_CHECK int ledger_split(struct cache *c, uint16_t share);
/* Under no lock: gives a share a pool of its own or takes it back, as its limits say. It looks at every object, and takes the
 * lock for a few thousand at a time. Results as above. */
MUST_CHECK int ledger_regroup(struct cache *c, uint16_t share);

/* Eviction begins: what may go is asked anew. */
void ledger_begin(struct cache *c);

/* The next victim of a tier, as floors, policies and the live objects allow. At most @turns objects are looked at, under
 * table.lock. 0 with its number (index_key()), -EAGAIN: ask again, -ENOENT. */
MUST_CHECK int ledger_victim(struct cache *c, size_t tier, uint32_t turns, uint64_t *ret_key);
/* The same of pool number @pool alone, whatever it was promised. */
MUST_CHECK int ledger_victim_of(struct cache *c, size_t pool, size_t tier, uint32_t turns, uint64_t *ret_key);
/* When the next victim of a tier was used last, since 1970; INT64_MAX: there is none, or it was used since its last turn. */
int64_t ledger_coldest_ns(struct cache *c, size_t tier);

/* The pool that should give for its own quota or its group's limit: its number, or 0 when none is over. What somebody else owns,
 * too, gives only when nothing else may go. */
size_t ledger_over(struct cache *c);
/* The tier where pool @pool holds most. */
size_t ledger_fullest(const struct cache *c, size_t pool);

/* What the policies of a tier count, all pools together. Takes the lock itself. */
void ledger_stats(const struct cache *c, size_t tier, struct policy_stats *ret);

/* @d left: remembered, unless it held nothing. Takes table.lock itself. */
void ledger_left(struct cache *c, const struct cache_departure *d);
/* What is known of a live object that would leave its @tier with @bytes, its cause and time open. */
struct cache_departure ledger_describe(const struct cache_object *o, size_t tier, uint64_t bytes);
/* The same of an indexed one; its name is read from its sidecar, so under no lock. */
struct cache_departure ledger_describe_indexed(struct cache *c, const struct index_entry *e);

#endif
