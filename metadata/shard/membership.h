/*
 * membership - how a data group follows the membership of group 0, the registry. Pure.
 */
#ifndef METADATA_SHARD_MEMBERSHIP_H
#define METADATA_SHARD_MEMBERSHIP_H

#include "metadata/raft/raft.h"

/* The member with that id, or NULL. */
const struct raft_member *membership_find(const struct raft_members *group, uint64_t id);

/* Whether it is a member and not a learner. */
bool membership_has_voter(const struct raft_members *group, uint64_t id);

/* The next change that makes @group more like @registry; false if none is possible now. @caught_up has the members that are
 * reachable and have nearly the whole log. */
MUST_CHECK bool membership_next_change(const struct raft_members *registry, const struct raft_members *group,
				       const struct raft_members *caught_up, struct raft_change *ret);

/* The voter that should lead data group @number, or RAFT_NOBODY. Consecutive groups get different ones. */
uint64_t membership_preferred_leader(const struct raft_members *registry, uint32_t number);

#endif
