/*
 * fair - who may take room for bytes on their way, where more is wanted than there is (docs/design/fetching.md).
 *
 * While others wait for room, a party has its part of it by weight, beside those that hold some or wait for some at this moment.
 * Else it may have all of it. So a hundred readers of one dataset take no more from the only reader of another than one would.
 *
 * A party is a dataset as its readers see it, or as its loads do, which weigh an eighth of that.
 *
 * Pure. Threads: the owner's lock; without it, fair_part() and fair_room() give estimates.
 * Memory: 16 bytes a party.
 */
#ifndef CACHE_NODE_CACHE_FILL_FAIR_H
#define CACHE_NODE_CACHE_FILL_FAIR_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"

#define FAIR_READERS 8u /* times the weight of loads */

struct fair_party {
	_Atomic uint64_t taken; /* bytes */
	_Atomic uint32_t weight;
	_Atomic uint32_t waiting; /* objects */
};

struct fair {
	struct fair_party *parties; /* two for each dataset */
	_Atomic uint64_t taken;     /* by all of them */
	_Atomic uint64_t weights;   /* of the parties that hold room or wait for some */
	_Atomic uint64_t waiting;   /* objects of all parties */
};

/* For datasets with numbers below @datasets, each of weight 1. 0, -ENOMEM. fair_done() ends it, also after a failure. */
MUST_CHECK int fair_init(struct fair *f, size_t datasets);
void fair_done(struct fair *f);

/* The number of a party. */
static inline uint32_t fair_party(uint32_t dataset, bool load)
{
	return 2 * dataset + load;
}

/* @weight is at least 1. */
void fair_weigh(struct fair *f, uint32_t dataset, uint32_t weight);

/* The party holds so many bytes more, or less. */
void fair_take(struct fair *f, uint32_t party, uint64_t bytes);
void fair_give(struct fair *f, uint32_t party, uint64_t bytes);

/* An object of the party begins to wait for room, or ends to. */
void fair_wait(struct fair *f, uint32_t party);
void fair_go(struct fair *f, uint32_t party);

/* What of a room of @bytes a party may hold now. */
uint64_t fair_part(const struct fair *f, uint32_t party, uint64_t bytes);

/* How much more of it the party may take. Who holds nothing may take all that is free, though it be more than its part: or who has
 * a small one would never get a piece of use. */
uint64_t fair_room(const struct fair *f, uint32_t party, uint64_t bytes);

/* Whether it is rather @party's turn than @other's. */
bool fair_before(const struct fair *f, uint32_t party, uint32_t other);

#endif
