/*
 * Makes a writer wait while uploads and deletions can still make room for it.
 */
#include <errno.h>

#include "cache-node/write/staging/private.h"

#define COLLECTION_NS (3 * NS_PER_S) /* in which all nodes have deleted the blobs that were dead already */
#define TRANSIT_BYTES_MAX (UINT64_C(1) << 30) /* stay free for the blobs that a full node passes on */

bool volume_is_nearly_full(struct volume *v)
{
	return volume_expected_room(v) <= MIN(staging_reserve(volume_blobs(v)), TRANSIT_BYTES_MAX);
}

bool volume_can_pass_on(struct volume *v)
{
	if (volume_evicts(v) && replicas_pool(v).has_self)
		return false;
	return volume_spec(v)->source_count || replicas_pool(v).others >= volume_spec(v)->write.replicas;
}

uint64_t room_progress(const struct volume *v)
{
	return v->all->space->progress;
}

void room_note_progress(struct volume *v)
{
	v->all->space->progress++;
}

/* An S3 client gives up much sooner than that, and retries. */
int64_t room_outage_timeout_ns(void)
{
	return volume_current_waiter() ? OUTAGE_TIMEOUT_NS : STALL_TIMEOUT_NS;
}

struct room_wait room_wait_begin(struct volume *v)
{
	return (struct room_wait){.wait = wait_begin(v, EVENT_ROOM, 0), .bytes = VOLUME_IO_MAX};
}

/* One waiter does this for all, once a second. Until the masters have answered, there may be uploads. */
static void hurry_uploads(struct volume *v, int64_t now_ns)
{
	struct volume_staging *s = v->staging;
	NsRequest q = {NS_REQUEST(FLUSH), .closed_only = true};
	int64_t last_ns = s->hurried_ns;
	uint64_t count;

	if (now_ns - last_ns < NS_PER_S ||
	    !atomic_compare_exchange_strong(&s->hurried_ns, &last_ns, INT64_MAX))
		return;
	s->has_uploads = true;
	volume_fit_request(v, &q);
	if (ns_flush(v->channel, &q, STALL_TIMEOUT_NS / NS_PER_MS, &count, NULL) != -ETIMEDOUT)
		s->has_uploads = count != 0;
	volumes_announce_wait(v);
	s->hurried_ns = clock_mono_ns();
	job_run_now(v, JOB_COLLECT);
	volume_poll_soon(v, 0);
}

/* Some file on a busy node is always being uploaded or deleted, but that does not help Scratch once it has its whole share. */
static bool has_made_progress(struct room_wait *w)
{
	struct volume *v = w->wait.volume;
	uint64_t progress = room_progress(v);

	if (progress == w->progress)
		return false;
	w->progress = progress;
	if (volume_spec(v)->source_count)
		return true;
	uint64_t room = MIN(volume_quota_room(v), staging_room(volume_blobs(v)));
	bool has_grown = room > w->most_room;

	w->most_room = MAX(w->most_room, room);
	return has_grown || (!volume_evicts(v) && volumes_can_upload_for(v));
}

/* Cache volumes give way before anything else is tried. False if they have nothing to give. */
static bool awaits_eviction(struct room_wait *w, int *ret)
{
	struct volume *v = w->wait.volume;

	if (!volume_evicts(v) && !v->all->space->evictable_bytes && !v->staging->tenant_evictable)
		return false;
	w->wait.deadline_ns = w->wait.began_ns + room_outage_timeout_ns();
	if (clock_mono_ns() >= w->wait.deadline_ns)
		return false;
	bool evicts = shortage_relieve(v, w->bytes, w->wait.began_ns);
	if (!evicts && w->has_retried)
		return false;
	w->has_retried = !evicts; /* the room may have been made since the caller's attempt */
	w->expects_uploads = true;
	*ret = evicts ? wait_next(&w->wait) : 0;
	w->progress_ns = clock_mono_ns();
	return true;
}

int room_wait_next(struct room_wait *w)
{
	struct volume *v = w->wait.volume;
	int r;

	if (awaits_eviction(w, &r))
		return r == -ETIMEDOUT ? -ENOSPC : r;
	if (!volume_evicts(v)) /* it takes room from no other mode */
		hurry_uploads(v, clock_mono_ns());
	bool has_uploads = v->staging->has_uploads;
	bool sheds = volume_quota_room(v) >= VOLUME_IO_MAX && volumes_shed_copies(v->all);
	if (has_made_progress(w) || !w->progress_ns || sheds)
		w->progress_ns = clock_mono_ns();
	if (w->had_uploads &&
	    !has_uploads) /* the last one may have ended on another node, and its blobs are still here */
		w->progress_ns = clock_mono_ns();
	w->had_uploads = has_uploads;
	const struct volume_totals totals = volume_totals(v);
	int64_t patience_ns = has_uploads                                  ? room_outage_timeout_ns()
			      : totals.surveyed_ns < totals.last_survey_ns ? STALL_TIMEOUT_NS
									   : COLLECTION_NS;

	/* On a large cluster, some node always has uploads. */
	bool is_moving = agenda_count_uploads(v, 0) || clock_mono_ns() - w->progress_ns < COLLECTION_NS;
	w->expects_uploads = sheds || (has_uploads && (totals.failing || is_moving));
	if (has_uploads && !is_moving && clock_mono_ns() - w->reclaimed_ns >= COLLECTION_NS) {
		(void)volumes_reclaim_for(v);
		w->reclaimed_ns = clock_mono_ns();
	}
	/* Other writers may take all the room that is made. */
	w->wait.deadline_ns = MIN(w->progress_ns + patience_ns,
				  w->wait.began_ns + (has_uploads ? 4 : 1) * OUTAGE_TIMEOUT_NS);
	r = wait_next(&w->wait);

	return r == -ETIMEDOUT ? -ENOSPC : r;
}
