/*
 * shards - a master's replicas of the data groups (docs/design/sharding.md).
 *
 * Starts a replica for each group in the registry. Where it leads, it follows the registry's membership, moves the leadership to
 * the preferred master, and drops the namespaces of deleted datasets. A replica that fails stops alone.
 *
 * Threads: the loop of the registry.
 */
#ifndef METADATA_SHARD_SHARDS_H
#define METADATA_SHARD_SHARDS_H

#include "common/namespace/id.h"
#include "metadata/node/node.h"
#include "metadata/shard/machine.h"

struct shards;

/* What a master does with the groups that it leads. */
struct shards_policy {
	bool hold_format;        /* it raises none beyond NAMESPACE_FORMAT_SERVED */
	uint64_t metadata_limit; /* it sets namespace_limit() to this; 0: to the default */
};

/* Opens the replicas on disk. @registry was made with @config and outlives them.
 * 0 with *ret owned by the caller, or -ENOMEM. */
MUST_CHECK int shards_new(struct node *registry, const struct node_config *config,
			  struct shards_policy policy, struct shards **ret);

/* NULL is fine; returns NULL. */
struct shards *shards_free(struct shards *all);

/* Call after each turn of the loop. */
void shards_turn(struct shards *all);

/* The replica of group @number, borrowed for this turn; NULL if it is not running. */
struct node *shards_replica(const struct shards *all, uint32_t number);

/* Why it has stopped; "" if it has not. */
const char *shards_error(const struct shards *all, uint32_t number);

/* The time for the next request to that running replica. It follows the wall clock, but not its jumps. */
int64_t shards_time_ns(struct shards *all, uint32_t number);

/* 0 if that running replica, a leader, may answer calls. -EAGAIN with a message while its group is below
 * NAMESPACE_FORMAT_SERVED, or is about to be raised. */
MUST_CHECK int shards_check_serving(struct shards *all, uint32_t number, struct err *err);

/* For --hold-format, before a master opens its state directory @dir_fd: -ERR_UNSUPPORTED with a message if a group has a format
 * that cannot be held, else 0. It writes nothing. */
MUST_CHECK int shards_check_held_format(int dir_fd, struct err *err);

/* Why that running replica's group is not at the newest format; a static string, "" if it is. */
const char *shards_format_obstacle(struct shards *all, uint32_t number);

/* The highest format of the groups here; 0 if there are none. */
uint32_t shards_newest_format(const struct shards *all);

/* Whether master @master_number is a voter (or with @votes false, is none) in all groups that run here. */
bool shards_agree(const struct shards *all, uint64_t master_number, bool votes);

struct shards_health {
	uint32_t groups, stopped, leaderless;
	uint32_t differing;     /* from the replica of another master */
	uint32_t joining;       /* replicas that have a leader, but no vote yet or an incomplete log */
	uint64_t largest_bytes; /* of a group's state */
	uint64_t limit_bytes;   /* of one dataset in that group */
};

/* Of this master's replicas. */
struct shards_health shards_health(const struct shards *all);

/* Before shutdown: transfers the leadership of its groups. Returns whether a transfer is still going on. */
bool shards_hand_over(struct shards *all);

#endif
