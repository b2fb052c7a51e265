/*
 * roster - when each node was heard last, by the master that leads: soft state, which the next leader begins anew.
 *
 * Nobody is lost before they had the time to speak to this leader. That begins up to 10 ms later for each node that it hears for
 * the first time: while thousands come, the others wait for the leader and are not silent.
 *
 * Threads: one. Pure.
 */
#ifndef METADATA_MASTER_ROSTER_H
#define METADATA_MASTER_ROSTER_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/kv/kv.h"

struct roster;

struct heard {
	uint64_t incarnation;
	uint64_t used_bytes;
	int64_t at_ns;   /* on the clock of the calls below */
	int64_t wall_ns; /* since 1970 */
	bool has_left;   /* it said that it was shutting down */
};

/* 0 and hands *ret to the caller, who ends it with roster_free(); -ENOMEM. */
MUST_CHECK int roster_new(struct roster **ret);
struct roster *roster_free(struct roster *r);
DEFINE_CLEANUP(struct roster *, roster_free)

/* This master leads from @now_ns on: forgets all. 0 or -ENOMEM. */
MUST_CHECK int roster_begin(struct roster *r, int64_t now_ns);

/* Node @name was heard. 0 or -ENOMEM. */
MUST_CHECK int roster_hear(struct roster *r, struct slice name, const struct heard *h);

/* Is called every second. After a gap of @gap_ns this master has not listened, so all silence begins anew. */
void roster_tick(struct roster *r, int64_t now_ns, int64_t gap_ns);

/* What it said last. False: nothing. */
MUST_CHECK bool roster_get(const struct roster *r, struct slice name, struct heard *ret);

/* Whether that incarnation was silent for @lost_ns. */
bool roster_is_lost(const struct roster *r, struct slice name, uint64_t incarnation, int64_t now_ns,
		    int64_t lost_ns);

#endif
