/*
 * tally - how far the nodes are with their shares of jobs, as they told the master that leads: soft state, which the next leader
 * has again after one round of heartbeats.
 *
 * Threads: one. Pure.
 */
#ifndef METADATA_MASTER_TALLY_H
#define METADATA_MASTER_TALLY_H

#include <stdint.h>

#include "api/larder/v1/types.pb-c.h"
#include "common/base/attr.h"
#include "common/kv/kv.h"

#define TALLY_FAILURES 100u        /* that a sum names; of one node a tenth */
#define TALLY_BYTES    (32u << 10) /* of a sum, packed */

struct tally;

/* 0 and hands *ret to the caller, who ends it with tally_free(); -ENOMEM. */
MUST_CHECK int tally_new(struct tally **ret);
struct tally *tally_free(struct tally *t);
DEFINE_CLEANUP(struct tally *, tally_free)

/* Node @name tells how far its share of @job, one of @dataset, is. 0 or -ENOMEM. */
MUST_CHECK int tally_hear(struct tally *t, uint64_t job, struct slice dataset, struct slice name,
			  const Larder__V1__JobProgress *p);

/* Whether that node told that its share has ended. */
bool tally_has_ended(const struct tally *t, uint64_t job, struct slice name);

/* All shares of @job together: running as long as one of them is. Wholly on the heap, for its free_unpacked(); NULL: nobody told of
 * it, or out of memory. @ret_nodes: how many told of it, NULL: of no interest. With @same_files, every node goes through the
 * same files, as in an eviction: they count once, and are done as far as on the slowest node. */
Larder__V1__JobProgress *tally_sum(const struct tally *t, uint64_t job, bool same_files, uint32_t *ret_nodes);

/* The job is over: nothing of it is of interest any more. */
void tally_forget(struct tally *t, uint64_t job);

struct tally_job {
	uint64_t job;
	struct slice dataset; /* borrowed until the tally changes */
	uint32_t ended;       /* nodes whose share has */
};

/* The job behind *j (.job 0: the first) that anybody told of. False: there is none. */
MUST_CHECK bool tally_next(const struct tally *t, struct tally_job *j);

#endif
