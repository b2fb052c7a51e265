#include "common/namespace/lock_ranges.h"

bool ns_lock_is_held(const NsLock *l)
{
	return l->type == NS_LOCK(SHARED) || l->type == NS_LOCK(EXCLUSIVE);
}

static bool overlap(const NsLock *a, const NsLock *b)
{
	return a->flock == b->flock && a->first <= b->last && b->first <= a->last;
}

bool ns_locks_conflict(const NsLock *a, const NsLock *b)
{
	return ns_lock_is_held(a) && ns_lock_is_held(b) && a->owner != b->owner && overlap(a, b) &&
	       (a->type == NS_LOCK(EXCLUSIVE) || b->type == NS_LOCK(EXCLUSIVE));
}

bool ns_lock_make_way(NsLock *l, NsLock *wanted, NsLock *ret_rest)
{
	if (!ns_lock_is_held(l) || l->owner != wanted->owner || l->flock != wanted->flock)
		return false;
	if (l->type == wanted->type && l->first <= wanted->last + 1 && wanted->first <= l->last + 1) {
		wanted->first = MIN(wanted->first, l->first);
		wanted->last = MAX(wanted->last, l->last);
	}
	if (!overlap(l, wanted))
		return false;
	bool is_split = l->first < wanted->first && l->last > wanted->last;

	if (is_split) {
		*ret_rest = *l;
		ret_rest->first = wanted->last + 1;
	}
	if (l->first < wanted->first)
		l->last = wanted->first - 1;
	else if (l->last > wanted->last)
		l->first = wanted->last + 1;
	else
		l->type = NS_LOCK(UNLOCKED);
	return is_split;
}
