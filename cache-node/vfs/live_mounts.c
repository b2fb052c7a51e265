/*
 * The mounts of live namespaces, so that a sync can reach the names that their kernels cache.
 */
#include <pthread.h>

#include "cache-node/vfs/live.h"
#include "common/base/lock.h"

static struct {
	pthread_mutex_t
		lock; /* guards the rest, and each mount from `link` on; taken before a mount's queue of notices */
	pthread_cond_t changed;
	struct list all;
	uint64_t round;
} mounts = {PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, {&mounts.all, &mounts.all}, 0};

__attribute__((constructor)) static void init_condition(void)
{
	clock_cond_init(&mounts.changed);
}

void vfs_live_mount_add(struct live_mount *m)
{
	LOCK_GUARD(&mounts.lock);
	list_push_back(&mounts.all, &m->link);
}

void vfs_live_mount_remove(struct live_mount *m)
{
	LOCK_GUARD(&mounts.lock);
	if (m->link.next)
		list_remove(&m->link);
	(void)pthread_cond_broadcast(&mounts.changed);
}

void vfs_live_mount_expired(struct live_mount *m, uint64_t round, int64_t fresh_ns)
{
	LOCK_GUARD(&mounts.lock);
	m->expired = round;
	m->fresh_ns = fresh_ns;
	(void)pthread_cond_broadcast(&mounts.changed);
}

/* From when no mount of @d has a name from before @round. INT64_MAX if that is not known yet. */
static int64_t fresh_from(const struct node_dataset *d, uint64_t round)
{
	int64_t ns = 0;

	list_for_each (at, &mounts.all) {
		const struct live_mount *m = LIST_ENTRY(at, struct live_mount, link);

		if (m->dataset == d)
			ns = MAX(ns, m->expired < MIN(round, m->asked) ? INT64_MAX : m->fresh_ns);
	}
	return ns;
}

bool vfs_live_expire_mounts(const struct node_dataset *d, struct cancel_token *cancel, int64_t until_ns)
{
	LOCK_GUARD(&mounts.lock);
	const uint64_t round = ++mounts.round;
	int64_t fresh_ns = INT64_MAX;

	list_for_each (at, &mounts.all) {
		struct live_mount *m = LIST_ENTRY(at, struct live_mount, link);

		if (m->dataset != d)
			continue;
		m->asked = round;
		m->expire(m->ctx, round);
	}
	for (;;) {
		if (fresh_ns == INT64_MAX) /* later rounds do not prolong the wait */
			fresh_ns = fresh_from(d, round);
		if (clock_mono_ns() >= fresh_ns)
			return true;
		if (clock_mono_ns() >= until_ns || cancel_is_requested(cancel))
			return false;
		(void)cancel_cond_wait(cancel, &mounts.changed, &mounts.lock, MIN(fresh_ns, until_ns));
	}
}
