/*
 * Decides which Cache volume evicts how much when a writer of any mode runs short of room (docs/design/cache-volumes.md).
 *
 * Eviction starts when less than a margin is free, and frees twice that margin, so that writers rarely wait.
 */
#include <errno.h>

#include "cache-node/write/space.h"
#include "cache-node/write/staging/private.h"

#define QUOTA_MARGIN_MAX (UINT64_C(1) << 30) /* for each node that uses the volume */
#define ASK_INTERVAL_NS  (5 * NS_PER_MS)

static uint64_t less(uint64_t a, uint64_t b)
{
	return a - MIN(a, b);
}

uint64_t volume_expected_room(struct volume *v)
{
	return staging_room(volume_blobs(v)) + (volume_evicts(v) ? 0 : v->all->space->evictable_bytes);
}

uint64_t volume_expected_quota_room(const struct volume *v)
{
	uint64_t room = volume_quota_room(v);

	return volume_evicts(v) || room == UINT64_MAX
		       ? room
		       : MIN(room + v->staging->tenant_evictable, volume_own_quota_room(v));
}

/* How much has to go before @bytes fit into @room with two margins; 0 while they fit with one. */
static struct lack lack_of(uint64_t room, uint64_t bytes, uint64_t margin)
{
	return (struct lack){.bytes = room < bytes + margin ? bytes + 2 * margin - room : 0,
			     .can_wait = room > bytes + margin / 2};
}

/* What the volume @victim has that could relieve that shortage of @v. */
static uint64_t holding(const struct volume *v, const struct volume *victim, enum shortage kind)
{
	bool is_sibling = v == victim || (v->staging->quota_group &&
					  v->staging->quota_group == victim->staging->quota_group);

	if (!volume_evicts(victim) || victim->replaced)
		return 0;
	if (kind == SHORTAGE_QUOTA)
		return is_sibling ? volume_totals(victim).staged_bytes : 0;
	return is_sibling || !victim->staging->is_within_floor ? volume_local_bytes(victim) : 0;
}

/* The largest volume that has something to evict goes first, so in the end all are of one size. */
static bool ask_largest(struct volume *v, enum shortage kind, struct lack lack, int64_t since_ns)
{
	CLEANUP(open_volumes) struct open_volumes open = take_volumes(v->all);

	for (size_t asked = 0; asked < open.count; asked++) {
		uint64_t most = 0;

		for (size_t i = asked; i < open.count; i++) {
			struct volume *victim = open.items[i];
			uint64_t bytes = holding(v, victim, kind);

			if (bytes <= most)
				continue;
			most = bytes;
			open.items[i] = open.items[asked];
			open.items[asked] = victim;
		}
		if (!most || evictor_demand(open.items[asked], kind, most, lack, since_ns))
			return most != 0;
	}
	return false;
}

bool shortage_relieve_disk(struct volume *v, uint64_t bytes, int64_t since_ns)
{
	const struct staging *blobs = volume_blobs(v);

	if (!v->all->space->evictable_bytes)
		return false;
	const struct lack lack = lack_of(staging_room(blobs), bytes + (bytes ? 2 * BLOB_DATA_OFFSET : 0),
					 staging_reserve(blobs) / 4);

	return lack.bytes && ask_largest(v, SHORTAGE_DISK, lack, since_ns);
}

static bool relieve_quota(struct volume *v, uint64_t bytes, int64_t since_ns)
{
	uint64_t margin = MIN(volume_quota(v) / 32, QUOTA_MARGIN_MAX * MAX(volume_totals(v).readers, 1u));
	uint64_t room = volume_quota_room(v);
	struct lack lack = lack_of(room, bytes, margin);

	if (!lack.bytes)
		return false;
	if (room == volume_own_quota_room(v) || !v->staging->tenant_evictable)
		return volume_evicts(v) &&
		       evictor_demand(v, SHORTAGE_QUOTA, volume_totals(v).staged_bytes, lack, since_ns);
	volume_open_evictable_siblings(v);
	volumes_share_space(v->all); /* they may have evicted since its last round */
	lack = lack_of(volume_quota_room(v), bytes, margin);
	return lack.bytes && ask_largest(v, SHORTAGE_QUOTA, lack, since_ns);
}

static uint64_t metadata_room(struct volume *v)
{
	return less(volume_metadata_limit(v), volume_totals(v).metadata_bytes);
}

static bool relieve_metadata(struct volume *v, int64_t since_ns)
{
	uint64_t limit = volume_metadata_limit(v), room = metadata_room(v);
	const struct lack lack = lack_of(room, NAMESPACE_FILE_BYTES, limit / 32);

	return limit && lack.bytes && evictor_demand(v, SHORTAGE_METADATA, less(limit, room), lack, since_ns);
}

bool shortage_relieve(struct volume *v, uint64_t bytes, int64_t since_ns)
{
	/* A write that its own quota refuses must not empty the Cache volumes of others. */
	if (!volume_evicts(v) && volume_own_quota_room(v) < bytes)
		return false;
	bool frees_quota = relieve_quota(v, bytes, since_ns);

	return shortage_relieve_disk(v, bytes, since_ns) || frees_quota;
}

void shortage_prevent(struct volume *v)
{
	if (!volume_evicts(v) && !v->all->space->evictable_bytes && !v->staging->tenant_evictable)
		return;
	int64_t now_ns = clock_mono_ns();

	if (now_ns - v->staging->asked_ns < ASK_INTERVAL_NS)
		return;
	v->staging->asked_ns = now_ns;
	(void)shortage_relieve(v, 0, now_ns - NS_PER_S);
	if (volume_evicts(v))
		(void)relieve_metadata(v, now_ns - NS_PER_S);
}

/* Room may have been made since the refusal, so it allows one more attempt, which it marks with a deadline of INT64_MIN. */
int shortage_await_metadata(struct wait *w, const NsRequest *refused)
{
	bool may_retry = w->deadline_ns != INT64_MIN;

	w->deadline_ns = w->began_ns + room_outage_timeout_ns();
	int r = may_retry && metadata_room(w->volume) && clock_mono_ns() < w->deadline_ns
			? evictor_free_names(w->volume, refused)
			: -ENOSPC;

	if (r != -EAGAIN && r != -ENOSPC)
		return r;
	if (r == -EAGAIN || relieve_metadata(w->volume, w->began_ns)) {
		r = wait_next(w);
		return r == -ETIMEDOUT ? -ENOSPC : r;
	}
	w->deadline_ns = INT64_MIN;
	return may_retry ? 0 : -ENOSPC;
}
