/*
 * lock_ranges - the rules of flock(2) and fcntl(2) for two locks of one file. Pure.
 */
#ifndef COMMON_NAMESPACE_LOCK_RANGES_H
#define COMMON_NAMESPACE_LOCK_RANGES_H

#include "common/namespace/messages.h"

/* Whether @l is shared or exclusive. */
bool ns_lock_is_held(const NsLock *l);

/* Whether @a and @b cannot both be held. */
bool ns_locks_conflict(const NsLock *a, const NsLock *b);

/* If @l is a lock of the same owner as @wanted, takes the range of @wanted out of it, or joins it to @wanted if they touch and are
 * alike. @l becomes UNLOCKED if nothing is left. Returns true if it was split; *ret_rest is then its upper part. */
bool ns_lock_make_way(NsLock *l, NsLock *wanted, NsLock *ret_rest);

#endif
