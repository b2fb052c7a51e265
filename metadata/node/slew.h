/*
 * slew - a time that follows a clock which people set. It goes on with one that nobody can set, and nears the other by at
 * most a tenth of what passes, as adjtime(3) does: a jump of the clock is none of the time. Pure.
 */
#ifndef METADATA_NODE_SLEW_H
#define METADATA_NODE_SLEW_H

#include <stdint.h>

#include "common/base/attr.h"

#define SLEW_PART 10

struct slew {
	int64_t time_ns;
	int64_t at_ns; /* when it was that, by the clock that nobody can set */
};

/* The time at @now_ns, when the clock that it follows says @clock_ns. */
static inline int64_t slew_to(struct slew *s, int64_t clock_ns, int64_t now_ns)
{
	int64_t passed = now_ns - s->at_ns, most = passed / SLEW_PART;

	s->time_ns += passed;
	s->time_ns += MAX(-most, MIN(most, clock_ns - s->time_ns));
	s->at_ns = now_ns;
	return s->time_ns;
}

/* Word has come at @now_ns that another's time was @time_ns; @s is the word before (.at_ns 0: none). It may have been on its way
 * for long, but no time goes slower than three quarters of our clock: so .at_ns becomes the latest at which it can have been so. */
static inline void slew_hear(struct slew *s, int64_t time_ns, int64_t now_ns)
{
	int64_t told = MAX(time_ns - s->time_ns, 0);
	bool is_late = s->at_ns && told < (now_ns - s->at_ns) / 4 * 3;

	*s = (struct slew){time_ns, is_late ? s->at_ns + told + told / 3 : now_ns};
}

#endif
