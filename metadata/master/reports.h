/*
 * reports - how each node is, as it told the master that leads: soft state, for the operator. A report is bytes that nobody here
 * looks into. Each gets the next turn, so that who asks again is told only those that changed.
 *
 * Threads: one. Pure.
 */
#ifndef METADATA_MASTER_REPORTS_H
#define METADATA_MASTER_REPORTS_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/kv/kv.h"

#define REPORT_BYTES_MAX  (1u << 20)
#define REPORTS_BYTES_MAX (64u << 20) /* of all together */

struct reports;

/* 0 and hands *ret to the caller, who ends it with reports_free(); -ENOMEM. */
MUST_CHECK int reports_new(struct reports **ret);
struct reports *reports_free(struct reports *r);
DEFINE_CLEANUP(struct reports *, reports_free)

/* Node @name says @report from now on; copied. 0; -EFBIG, -ENOSPC (the limits above), -ENOMEM: its former one stays. */
MUST_CHECK int reports_hear(struct reports *r, struct slice name, struct slice report);

/* Forgets that of node @name, which must not be borrowed from @r. 0; -ENOENT; -ENOMEM: it stays. */
MUST_CHECK int reports_forget(struct reports *r, struct slice name);

/* That of the report that came last; 0: none did. */
uint64_t reports_turn(const struct reports *r);

/* The first report, by name and behind @after, whose turn is above @turn; borrowed until the next change. False: there is none. */
MUST_CHECK bool reports_next(const struct reports *r, struct slice after, uint64_t turn,
			     struct kv_record *ret);

#endif
