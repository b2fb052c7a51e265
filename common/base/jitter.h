/*
 * jitter - spreads the retries of many processes over time.
 */
#ifndef COMMON_BASE_JITTER_H
#define COMMON_BASE_JITTER_H

#include "common/base/clock.h"
#include "common/base/rng.h"

/* Between half of @ns and all of it. */
static inline int64_t with_jitter(int64_t ns)
{
	struct rng rng = rng_seeded((uint64_t)clock_mono_ns());

	return ns - (int64_t)rng_below(&rng, (uint64_t)ns / 2 + 1);
}

#endif
