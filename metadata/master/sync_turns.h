/*
 * sync_turns - which node runs the automatic syncs of a dataset, and the schedule that the nodes share. Pure.
 *
 * Nodes name the datasets that they use in their heartbeats. The first gets the turn, and keeps it while it goes on naming the
 * dataset. Its successor inherits the time of the next sync, so that nodes which come and go cause no further listings. Only the
 * leader has this table, in memory.
 */
#ifndef METADATA_MASTER_SYNC_TURNS_H
#define METADATA_MASTER_SYNC_TURNS_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/clock.h"

#define SYNC_TURN_NS    (12 * NS_PER_S) /* outlasts one lost heartbeat */
#define SYNC_SUSPEND_NS (60 * NS_PER_S) /* outlasts the restart of a worker */

#define SYNC_RUN_NS       (3 * NS_PER_S) /* for a node that may start a sync to take the lease */
#define SYNC_SCHEDULE_MAX 192

/* As SharedSchedule in master.proto. */
struct shared_schedule {
	uint64_t life, stamp;
	int64_t at_ns; /* when it was encoded */
	size_t len;
	uint8_t bytes[SYNC_SCHEDULE_MAX];
};

/* Starts zeroed. */
struct sync_turns {
	struct sync_turn *items; /* sorted by dataset */
	size_t count, capacity;
	int64_t begin_ns; /* nobody has a turn before */
};

/* Forgets all turns. New ones are given once every node has had the time to suspend them. */
void sync_turns_begin(struct sync_turns *t, int64_t now_ns);

/* Whether @node has the turn. *@wait_ns is the time until the next sync: as the node sees it, and afterwards as it is. */
bool sync_turns_claim(struct sync_turns *t, uint64_t dataset, uint64_t node, int64_t now_ns,
		      int64_t *wait_ns);

/* Nobody has the turn for the next @duration_ns. */
void sync_turns_suspend(struct sync_turns *t, uint64_t dataset, int64_t now_ns, int64_t duration_ns);

/* Keeps the schedule @offered if it has bytes and is the newest. Returns a newer one, valid until the next call; or NULL. */
const struct shared_schedule *sync_turns_share(struct sync_turns *t, uint64_t dataset,
					       const struct shared_schedule *offered);

/* Whether @runner may start a sync now. It keeps all other nodes from asking for the lease, which costs an entry of the log. */
bool sync_turns_may_run(struct sync_turns *t, uint64_t dataset, uint64_t runner, int64_t now_ns);

/* Frees the table, and zeroes @t. */
void sync_turns_done(struct sync_turns *t);

#endif
