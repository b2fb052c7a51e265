/*
 * The job of a Cache volume: reports which files were opened, and has the masters unlink the least recently used ones.
 *
 * A round ends when the data of those files is deleted, so that the next one does not evict for the same shortage again.
 *
 * A file of a Cache volume is whole or absent, also in these cases:
 * - A writer is killed, or its write fails: the commit or the end of its lease unlinks the file. An empty file that is locked
 *   stays.
 * - The worker crashes just after a close: the handle stays in the session's memory until the lease has ended, so the next worker
 *   ends that as closed.
 * - A holder is unreachable, or lacks a blob: an open reads one byte of each blob first, and unlinks the file if that fails
 *   (file/whole.c). It reads all of a remote file of up to 512 KiB, so that the program's read needs no second request.
 * - A power cut has torn a blob: its header names the boot in which it was written. A worker verifies those of earlier boots at
 *   its start, and until then at each open.
 * - The writer's node has rebooted: a lease names its boot, and one of an earlier boot is never continued.
 * - A node is lost: the node with the first name ends its leases and unlinks its files (staging/losses.c).
 * - The masters are restored: files that had a lease go. Each holder unlinks those whose blobs it has deleted since, and keeps no
 *   orphans.
 */
#include <errno.h>

#include "cache-node/write/staging/private.h"
#include "common/base/mem.h"

#define OPENED_MAX         (16 * (size_t)NS_REPORTED_MAX) /* further opens do not count as uses */
#define REPORT_NS_PER_NODE (10 * NS_PER_MS) /* so that all nodes together send at most 100 reports a second */
#define RETRY_NS           (NS_PER_S / 4)   /* after an attempt that has found nothing to evict */
#define URGENT_READERS_MAX 32u              /* with more, the surveys of many evictions are combined */

static int64_t report_interval_ns(const struct volume *v)
{
	return MAX(NS_PER_S, (int64_t)volume_totals(v).readers * REPORT_NS_PER_NODE);
}

void evictor_note_open(struct volume *v, uint64_t id)
{
	struct evictor *e = &v->staging->evictor;
	int64_t interval_ns = report_interval_ns(v);

	(void)pthread_mutex_lock(&v->staging->lock);
	bool is_first = !e->opens++;
	if (is_first)
		e->report_ns = clock_mono_ns() + interval_ns;
	if (e->opened.count < OPENED_MAX)
		(void)!id_set_add(&e->opened, id); /* else the file may go earlier */
	(void)pthread_mutex_unlock(&v->staging->lock);
	if (is_first)
		volume_poll_soon(v, interval_ns);
}

/* Each round surveys all readers, so on a large cluster the nodes begin theirs together. The period is a power of two, on which
 * they agree also while readers come and go. */
static int64_t next_round_delay_ns(const struct volume *v)
{
	int64_t period_ns = INT64_C(1) << (63 - __builtin_clzll((uint64_t)report_interval_ns(v)));

	return volume_totals(v).readers <= URGENT_READERS_MAX ? 0 : period_ns - clock_wall_ns() % period_ns;
}

bool evictor_demand(struct volume *v, enum shortage kind, uint64_t used, struct lack lack, int64_t since_ns)
{
	struct demand *d = &v->staging->evictor.demands[kind];
	uint64_t bytes_max = used - MIN(used, lack.bytes);
	int64_t delay_ns = lack.can_wait ? next_round_delay_ns(v) : 0, due_ns = clock_mono_ns() + delay_ns;

	(void)pthread_mutex_lock(&v->staging->lock);
	bool may_help = !d->futile_ns || d->futile_ns < since_ns;
	bool is_due = may_help || clock_mono_ns() - d->futile_ns >= RETRY_NS;
	if (is_due) {
		d->bytes_max = d->is_wanted ? MIN(d->bytes_max, bytes_max) : bytes_max;
		d->due_ns = d->is_wanted ? MIN(d->due_ns, due_ns) : due_ns;
		d->is_wanted = true;
	}
	(void)pthread_mutex_unlock(&v->staging->lock);
	if (is_due && delay_ns)
		volume_poll_soon(v, delay_ns);
	else if (is_due)
		job_run_now(v, JOB_EVICT);
	return may_help;
}

void evictor_check_nodes_soon(struct volume *v, int64_t ns)
{
	_Atomic int64_t *check_ns = &v->staging->evictor.check_nodes_ns;
	int64_t wanted_ns = clock_mono_ns() + ns, at_ns = *check_ns;

	while ((!at_ns || wanted_ns < at_ns) && !atomic_compare_exchange_weak(check_ns, &at_ns, wanted_ns))
		;
}

static bool nodes_are_due(const struct volume *v)
{
	int64_t at_ns = v->staging->evictor.check_nodes_ns;

	return at_ns && clock_mono_ns() >= at_ns;
}

/* For how long the next report can wait. */
static int64_t report_delay_ns(struct volume *v)
{
	const struct evictor *e = &v->staging->evictor;

	LOCK_GUARD(&v->staging->lock);
	return e->opens ? e->report_ns - clock_mono_ns() : INT64_MAX;
}

/* For how long the job can wait with its report and its rounds. */
static int64_t job_delay_ns(struct volume *v)
{
	const struct demand *all = v->staging->evictor.demands;
	int64_t delay_ns = report_delay_ns(v);

	LOCK_GUARD(&v->staging->lock);
	for (const struct demand *d = all; d < all + SHORTAGES; d++)
		delay_ns = d->is_wanted ? MIN(delay_ns, d->due_ns - clock_mono_ns()) : delay_ns;
	return delay_ns;
}

/* Writers keep a margin free. A limit may also be lowered, or be used up by something else. */
static bool is_full(struct volume *v)
{
	uint64_t metadata_limit = volume_metadata_limit(v);

	return !volume_quota_room(v) || (volume_local_bytes(v) && !staging_room(volume_blobs(v))) ||
	       (metadata_limit && volume_totals(v).metadata_bytes > metadata_limit - metadata_limit / 64);
}

void evictor_tend(struct volume *v, const NsReply *poll, bool members_changed)
{
	int64_t ttl_ns = volume_spec(v)->cache.ttl_ns, delay_ns = job_delay_ns(v);
	/* Other nodes may not have reported their last opens yet. */
	int64_t expiry_ns = ttl_ns && poll->coldest_ns
				    ? ttl_ns - (poll->now_ns - poll->coldest_ns) + report_interval_ns(v)
				    : INT64_MAX;

	if (members_changed)
		evictor_check_nodes_soon(v, 0);
	if (expiry_ns <= 0)
		v->staging->evictor.has_expired_files = true;
	if (MIN(expiry_ns, delay_ns) <= 0 || nodes_are_due(v))
		job_run_now(v, JOB_EVICT);
	else if (MIN(expiry_ns, delay_ns) < NS_SWEEP_NS)
		volume_poll_soon(v, MIN(expiry_ns, delay_ns));
	if (poll->coldest_ns && is_full(v))
		shortage_prevent(v);
}

/* ---- requests ---- */

/* Repeats the request until it has done all. 1 if files have gone or are about to go, else 0 or -errno. */
static int evict(struct volume *v, NsEviction e)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	NsRequest q = {NS_REQUEST(EVICT), .eviction = &e};
	bool frees = false;

	do {
		page = ns_reply_free(page);
		q.urgent = volume_totals(v).readers <= URGENT_READERS_MAX;
		int r = volume_send(v, NULL, q, &page);
		if (r)
			return r;
		q.time_ns = q.time_ns ? q.time_ns : page->now_ns;
		frees |= page->pending;
	} while (page->more && !v->stopping);
	return frees;
}

static int report_opens(struct volume *v)
{
	struct evictor *e = &v->staging->evictor;
	NsEviction report = {NS_INIT(eviction)};
	int r = 0;

	(void)pthread_mutex_lock(&v->staging->lock);
	CLEANUP(id_set) struct id_set opened = e->opened;
	report.opens = e->opens;
	e->opened = (struct id_set){0};
	e->opens = 0;
	(void)pthread_mutex_unlock(&v->staging->lock);
	id_set_sort(&opened);
	for (size_t done = 0; r >= 0 && done < opened.count; done += report.n_opened, report.opens = 0) {
		report.opened = opened.ids + done;
		report.n_opened = MIN(opened.count - done, (size_t)NS_REPORTED_MAX);
		r = evict(v, report);
	}
	return MIN(r, 0);
}

/* The caller's kernel does not know which names go, so it has to be told like any other. */
static int evict_within_call(struct volume *v, NsEviction e, char *path)
{
	const struct volume_waiter *own = volume_current_waiter();
	struct volume_waiter waiter = own ? *own : (struct volume_waiter){0};
	NsRequest q = {NS_REQUEST(EVICT), .eviction = &e, .path = path};
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	int r;

	waiter.listener = NULL;
	volume_set_waiter(own ? &waiter : NULL);
	do {
		CLEANUP(ns_reply_free) NsReply *previous = TAKE(page);

		if (previous) {
			q.cursor = previous->cursor;
			q.time_ns = q.time_ns ? q.time_ns : previous->now_ns;
		}
		r = volume_send(v, NULL, q, &page);
	} while (!r && !page->count && page->more);
	volume_set_waiter(own);
	return r || page->count ? r : page->pending ? -EAGAIN : -ENOSPC;
}

int evictor_free_below(struct volume *v, uint64_t dir, uint64_t bytes)
{
	return evict_within_call(v, (NsEviction){NS_INIT(eviction), .directory = dir, .local_bytes = bytes},
				 NULL);
}

int evictor_free_names(struct volume *v, const NsRequest *q)
{
	bool creates = q->op == NS_OP(CREATE);
	const NsEviction e = {NS_INIT(eviction), .directory = creates ? q->inode : q->to_inode};

	if (!v->all->config.has_tenants || !e.directory)
		return -ENOSPC;
	int r = evict_within_call(v, e, creates ? q->path : q->to_path);

	return r == -EAGAIN && !creates ? -ENOSPC : r; /* others can be refused for their bytes */
}

/* ---- rounds ---- */

/* Readers are asked whether they have the unlinked files open. One that does not answer is given up after a few seconds. */
static int await_survey(struct volume *v)
{
	int64_t survey_ns = volume_totals(v).last_survey_ns, reported_ns = 0;

	for (struct wait w = wait_begin(v, EVENT_HOLDS, STALL_TIMEOUT_NS);
	     volume_totals(v).surveyed_ns < survey_ns;) {
		CLEANUP(ns_reply_free) NsReply *poll = NULL;

		if (clock_mono_ns() - reported_ns >= NS_PER_S / 2) {
			reported_ns = clock_mono_ns();
			job_run_now(v, JOB_REPORT_HOLDS);
		}
		int r = wait_next(&w);
		w.event = EVENT_NONE; /* no event follows the reports of other nodes */
		if (!r && volume_totals(v).surveyed_ns < survey_ns)
			r = volume_send(v, NULL, (NsRequest){NS_REQUEST(POLL)}, &poll);
		if (r)
			return r;
	}
	return 0;
}

static int await_collection(struct volume *v)
{
	struct wait w = wait_begin(v, EVENT_NONE, STALL_TIMEOUT_NS);
	int r = 0;

	job_run_now(v, JOB_COLLECT);
	while (!r && job_is_running(v, JOB_COLLECT))
		r = wait_next(&w);
	return r;
}

static struct demand take_demand(struct volume *v, enum shortage kind)
{
	LOCK_GUARD(&v->staging->lock);
	const struct demand d = v->staging->evictor.demands[kind];

	if (d.due_ns > clock_mono_ns())
		return (struct demand){0};
	v->staging->evictor.demands[kind].is_wanted = false;
	return d;
}

/* Returns as evict() does. */
static int evict_for(struct volume *v, enum shortage kind, uint64_t bytes_max)
{
	NsEviction e = {NS_INIT(eviction), .has_staged_max = kind == SHORTAGE_QUOTA, .staged_max = bytes_max,
			.metadata_max = kind == SHORTAGE_METADATA ? MAX(bytes_max, 1u) : 0};
	int r = kind == SHORTAGE_DISK ? await_collection(v)
				      : 0; /* other nodes may have evicted files of this one */
	uint64_t used = kind == SHORTAGE_DISK    ? volume_local_bytes(v)
			: kind == SHORTAGE_QUOTA ? volume_totals(v).staged_bytes
						 : volume_totals(v).metadata_bytes;

	if (r || used <= bytes_max) /* it has shrunk since the demand, unless it had nothing */
		return r ? r : used != 0;
	e.local_bytes = kind == SHORTAGE_DISK ? used - bytes_max : 0;
	return evict(v, e);
}

static int meet_demand(struct volume *v, enum shortage kind)
{
	const struct demand d = take_demand(v, kind);
	int64_t began_ns = clock_mono_ns();

	if (!d.is_wanted)
		return 0;
	int r = report_opens(v), frees = r ? r : evict_for(v, kind, d.bytes_max);
	if (frees < 0)
		return frees;
	if (frees && (r = await_survey(v)) == 0 && kind == SHORTAGE_DISK)
		r = await_collection(v);
	if (frees && kind != SHORTAGE_DISK)
		job_run_now(v, JOB_COLLECT);
	(void)pthread_mutex_lock(&v->staging->lock);
	/* What was asked for meanwhile is based on the numbers from before. Those who still lack room ask again. */
	v->staging->evictor.demands[kind] = (struct demand){.futile_ns = frees ? 0 : began_ns};
	(void)pthread_mutex_unlock(&v->staging->lock);
	CLEANUP(open_volumes) struct open_volumes open = take_volumes(v->all);
	for (size_t i = 0; i < open.count; i++)
		wait_signal(open.items[i], EVENT_ROOM);
	return r;
}

int evictor_run(struct volume *v)
{
	struct evictor *e = &v->staging->evictor;
	int r = report_delay_ns(v) <= 0 ? report_opens(v) : 0;

	if (!r && nodes_are_due(v) && atomic_exchange(&e->check_nodes_ns, 0) &&
	    (r = losses_drop_nodes(v)) != 0)
		evictor_check_nodes_soon(v, 0);
	if (!r && atomic_exchange(&e->has_expired_files, false) && (r = report_opens(v)) == 0)
		r = evict(v, (NsEviction){NS_INIT(eviction), .ttl_ns = volume_spec(v)->cache.ttl_ns});
	for (enum shortage kind = 0; r >= 0 && kind < SHORTAGES; kind++)
		r = meet_demand(v, kind);
	return MIN(r, 0);
}
