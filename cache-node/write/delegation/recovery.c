/*
 * The delegations that this node has only in its log: as a replica, or from a former worker. Once their holder must have stopped
 * using them, it refuses further records, and sends those that the masters lack.
 *
 * Failures:
 * - The power is cut: the next worker restores torn blobs and sends the records. It returns the delegation only after its
 *   replicas have had their turn, since either log's last record may be damaged.
 * - The worker is killed: the next one sends the records and returns the delegation before it answers.
 * - A push or a flush fails, or the log is full: the delegation ends, and the waiting calls go to the masters, with copies made
 *   in the ordinary way.
 * - The holder is silent: six seconds after the delegation began, each replica refuses further records, sends its own, and ends
 *   it.
 * - The holder comes back after that: its further records are late. If another node has taken the name of an open file, that file
 *   fails with EIO.
 * - No log can be reached: listings, changes and unknown names in those directories wait until --masters-wait, and at least 30 s,
 *   have passed since the grant. larder lost names them. Older files stay readable, unless they were granted.
 * - All logs are gone: those calls fail with EIO, and the placeholder counts as a lost file, until an administrator discards it.
 * - The masters are restored: delegations are void, and their blobs become orphans. A backup lacks the records that were still
 *   queued, so its pending commit files are not stored.
 *
 * A cancelled record changes no name, mode or content. It only ends the lease that it writes under, as if the writer had died,
 * and its data becomes an orphan. The masters may not know such a blob, so a node collects none while its log has a delegation
 * that is overdue or from a former worker.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/datasets/removed_nodes.h"
#include "cache-node/write/delegation/private.h"
#include "cache-node/write/orphans.h"
#include "common/base/mem.h"
#include "common/namespace/grants.h"

#define OVERDUE_NS (3 * NS_DELEGATION_NS) /* the masters let no younger delegation be discarded */

struct logged {
	struct list link;
	uint64_t id;
	enum { ROLE_REPLICA, ROLE_HOLDER, ROLE_HOLDER_BEFORE_REBOOT } role;
	bool is_fenced; /* it takes no more records. All that a worker finds at its start are, so this needs no record */
	atomic_bool is_unreadable; /* at the last attempt */
	int64_t take_over_ns;
	int64_t overdue_ns; /* by clock_boot_ns(); from then on, it may have been abandoned */
	int64_t return_ns;  /* until then it sends its records, but leaves the delegation to the replicas */
	uint64_t sequence;  /* of the last record that this worker has taken */
	uint64_t applied;   /* the masters have refused no record up to this one */
	struct log_range range;
	struct log_pin pin;
};

static struct logged *find(struct volume_delegations *all, uint64_t id)
{
	list_for_each (l, &all->logged)
		if (LIST_ENTRY(l, struct logged, link)->id == id)
			return LIST_ENTRY(l, struct logged, link);
	return NULL;
}

static void note_first(struct volume_delegations *all)
{
	int64_t first_ns = INT64_MAX;

	list_for_each (l, &all->logged)
		first_ns = MIN(first_ns, LIST_ENTRY(l, struct logged, link)->take_over_ns);
	all->take_over_ns = list_empty(&all->logged) ? 0 : first_ns;
}

static struct logged *add(struct volume *v, uint64_t id, bool is_found)
{
	struct logged *d = mem_alloc(sizeof *d);

	if (!d)
		return NULL;
	*d = (struct logged){.id = id,
			     .is_fenced = is_found,
			     .overdue_ns = is_found ? 0 : clock_boot_ns() + OVERDUE_NS,
			     .take_over_ns = clock_mono_ns() + NS_TAKE_OVER_NS};
	write_log_pin(v, &d->pin, is_found);
	list_push_back(&v->delegations->logged, &d->link);
	note_first(v->delegations);
	return d;
}

static void forget(struct volume *v, struct logged *d)
{
	LOCK_GUARD(&v->delegations->intake);
	write_log_unpin(v, &d->pin);
	list_remove(&d->link);
	(void)mem_free(d);
	note_first(v->delegations);
}

void delegations_free_logged(struct volume *v)
{
	list_for_each_safe (l, next, &v->delegations->logged)
		forget(v, LIST_ENTRY(l, struct logged, link));
}

/* ---- as a replica ---- */

struct intake {
	struct volume *volume;
	struct log_range range;
	bool skips_sync;
};

/* A push is repeated after a reconnect. */
static int take_request(struct intake *in, const NsLogRecord *record, struct slice bytes)
{
	struct volume *v = in->volume;

	LOCK_GUARD(&v->delegations->intake);
	struct logged *d = find(v->delegations, record->delegation);
	if (!d && !record->sequence)
		d = add(v, record->delegation, false);
	if (!d || d->is_fenced || record->sequence > d->sequence + 1)
		return -ESTALE;
	int r = !d->range.end || record->sequence > d->sequence ? write_log_append(v, bytes, &d->range) : 0;
	if (!r)
		d->sequence = MAX(d->sequence, record->sequence);
	in->range = d->range;
	return r;
}

/* The blob's file comes first, so that the checkpoint of its record includes it. */
static int take_record(void *intake, const NsLogRecord *record, struct slice bytes)
{
	struct intake *in = intake;
	int r = record->blob ? write_log_put_blob(in->volume, record) : 0;

	in->skips_sync |= record->skips_sync;
	if (r || record->skips_sync)
		return r;
	return record->delegation ? take_request(in, record, bytes)
				  : write_log_append(in->volume, bytes, &in->range);
}

int delegations_receive(struct volume *v, struct slice batch)
{
	struct intake in = {.volume = v};
	int r = 0;

	volume_poll_soon(v, NS_PER_S);
	for (struct slice record; !r && batch_next(&batch, &record);)
		r = write_log_decode(record, take_record, &in);
	return r ? r : batch.len ? -EBADMSG : in.skips_sync ? 0 : write_log_sync(v, in.range);
}

/* ---- sending what is left ---- */

struct reading {
	struct volume *volume;
	uint64_t id, sequence; /* up to which the masters or `records` have all */
	uint64_t acknowledged;
	bool has_begun, is_damaged, follows_reboot;
	bool needs_files; /* a blob that is refused must have one, to become an orphan */
	struct list records;
};

static int collect_record(void *reading, const NsLogRecord *record, UNUSED struct slice bytes)
{
	struct reading *s = reading;

	s->is_damaged |= !record && s->has_begun;
	if (!record || record->delegation != s->id)
		return 0;
	s->has_begun = true;
	s->acknowledged = MAX(s->acknowledged, record->acknowledged);
	if (record->sequence != s->sequence + 1 || !record->request.len)
		return 0;
	int restored = s->needs_files ? write_log_restore_blob(s->volume, record) : 0;
	if (restored)
		return restored;
	/* Two encoded messages in a row decode as one. */
	const NsRequest more = {NS_INIT(request), .restarted = s->follows_reboot};
	struct record *r = record_new(record->request.len + larder__ns__request__get_packed_size(&more));
	if (!r)
		return -ENOMEM;
	(void)larder__ns__request__pack(&more,
					mempcpy(r->request, record->request.data, record->request.len));
	r->sequence = ++s->sequence;
	r->has_blob = record->blob != NULL;
	list_push_back(&s->records, &r->link);
	return 0;
}

/* The records of a delegation of which nothing proves that the masters have applied them. */
struct doubt {
	struct volume *volume;
	uint64_t id, after, until; /* sequence numbers */
	int64_t before_ns;         /* only those that were answered earlier */
	int64_t time_ns;           /* of the orphans */
};

static int is_referenced(UNUSED void *ctx, UNUSED struct blob_id id, const NsBlob *record,
			 UNUSED const NsTotals *totals)
{
	return record && record->references;
}

static int keep_if_doubted(void *doubt, const NsLogRecord *record, UNUSED struct slice bytes)
{
	const struct doubt *s = doubt;

	if (!record || record->delegation != s->id || !record->blob || record->sequence <= s->after ||
	    record->sequence > s->until)
		return 0;
	NsRequest *q = larder__ns__request__unpack(NULL, record->request.len, record->request.data);
	bool is_doubted = !q || q->stamp_ns < s->before_ns;

	larder__ns__request__free_unpacked(q, NULL);
	if (!is_doubted)
		return 0;
	int r = blobs_locate(s->volume, &(struct blob_id){record->blob->lease, record->blob->sequence}, 1,
			     is_referenced, NULL);
	if (r)
		return MIN(r, 0);
	r = write_log_restore_blob(s->volume, record);
	return r ? r : record_keep_blob(s->volume, record->blob, s->time_ns);
}

/* Makes orphans of those of their blobs that no file has. Some may have been uploaded, which cannot be told any more. */
static int keep_doubted(struct volume *v, const struct logged *d, struct doubt doubt)
{
	doubt.volume = v;
	doubt.id = d->id;
	return volume_evicts(v) || doubt.after >= doubt.until
		       ? 0
		       : write_log_each(v, &d->pin, keep_if_doubted, &doubt);
}

/* The masters forget a delegation soon after it was returned, but also by a restore, and a week after they have given it up. The
 * sorting after a restore covers a log that was here at that time. */
static int keep_forgotten(struct volume *v, const struct logged *d, const NsReply *poll)
{
	int64_t restored_ns = poll->totals->restored_ns;

	return d->overdue_ns && clock_boot_ns() - d->overdue_ns < NS_UNRETURNED_KEPT_NS - 2 * OVERDUE_NS
		       ? 0
		       : keep_doubted(v, d,
				      (struct doubt){.until = UINT64_MAX,
						     .before_ns = MAX(restored_ns,
								      poll->now_ns - NS_UNRETURNED_KEPT_NS +
									      OVERDUE_NS),
						     .time_ns = restored_ns ? restored_ns : poll->now_ns});
}

/* -ERR_CORRUPT if this log lacks a record that may have been acknowledged. */
static int send_from_log(struct volume *v, struct logged *d, const NsDelegation *known)
{
	bool follows_reboot = d->role == ROLE_HOLDER_BEFORE_REBOOT && ns_takes_prefix(v->format, known);
	bool was_given_up = known->state == NS_DELEGATION(ABANDONED) || !known->n_logs ||
			    (known->state == NS_DELEGATION(TAKEN_OVER) && follows_reboot);
	/* The last record does not say whether it was acknowledged, and the replica's copy may have been damaged. */
	bool keeps_all = d->role == ROLE_REPLICA || (was_given_up && ns_takes_prefix(v->format, known));
	struct reading s = {.volume = v,
			    .needs_files = (known->state != NS_DELEGATION(ACTIVE) || !known->n_logs) &&
					   write_log_lacks_blobs(v),
			    .id = d->id,
			    .sequence = known->sequence,
			    .acknowledged = d->sequence,
			    .follows_reboot = follows_reboot};

	list_init(&s.records);
	(void)!write_log_sync(v, d->range); /* if that fails, its last records were not acknowledged */
	int r = write_log_each(v, &d->pin, collect_record, &s);
	struct doubt doubt = {.before_ns = INT64_MAX, .time_ns = known->granted_ns};

	d->is_unreadable = r && !orphans_error_is_transient(r);
	/* A refusal is reported once, and the attempt that got it may have failed to keep the blob. */
	doubt.after = d->applied = known->has_refusal ? d->applied : known->sequence;
	doubt.until = keeps_all ? known->sequence : MIN(known->sequence, s.acknowledged);
	if (!r)
		r = keep_doubted(v, d, doubt);
	if (!r)
		r = records_send(v, &s.records, keeps_all ? UINT64_MAX : s.acknowledged);
	list_for_each_safe (l, next, &s.records)
		record_free(v, LIST_ENTRY(l, struct record, link));
	repair_request(v);
	if (r || (s.has_begun && !s.is_damaged && s.acknowledged <= s.sequence))
		return r;
	doubt.after = s.sequence; /* no record beyond the gap can be sent */
	doubt.until = UINT64_MAX;
	r = keep_doubted(v, d, doubt);
	return r ? r : -ERR_CORRUPT;
}

static void postpone_return(struct volume *v, struct logged *d)
{
	LOCK_GUARD(&v->delegations->intake);
	d->take_over_ns = d->return_ns;
	note_first(v->delegations);
}

/* A holder sends its further records also after a takeover: callers may wait for them, or the replica's last one was damaged. */
static int settle(struct volume *v, struct logged *d)
{
	CLEANUP(ns_reply_free) NsReply *poll = NULL;
	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(POLL), .delegation = d->id}, &poll);
	const NsDelegation *known = !r && poll->n_delegations ? poll->delegations[0] : NULL;
	bool lacks_records = known && known->state != NS_DELEGATION(RETURNED) &&
			     (known->state != NS_DELEGATION(TAKEN_OVER) || d->role != ROLE_REPLICA);

	if (lacks_records)
		r = send_from_log(v, d, known);
	else if (!r && !known)
		r = keep_forgotten(v, d, poll);
	if (!r && clock_mono_ns() < d->return_ns) {
		postpone_return(v, d);
		return 0;
	}
	if (!r && (lacks_records || !known || d->role != ROLE_REPLICA))
		r = delegation_send_return(v, d->id, d->sequence);
	if (r == -ERR_CORRUPT)
		(void)volume_fail(v, "the log of staged data is damaged",
				  "another node has to send its copy");
	else if (r)
		return r;
	forget(v, d);
	return 0;
}

/* The next one that is due: for the job, or for the recovery that requests wait for. It passes over the first
 * @skipped. Only the caller removes it. */
static struct logged *fence_next(struct volume *v, bool for_job, unsigned skipped)
{
	LOCK_GUARD(&v->delegations->intake);
	list_for_each (l, &v->delegations->logged) {
		struct logged *d = LIST_ENTRY(l, struct logged, link);
		if ((d->role != ROLE_HOLDER) != for_job || (for_job && clock_mono_ns() < d->take_over_ns))
			continue;
		d->is_fenced = true;
		if (!skipped--)
			return d;
	}
	return NULL;
}

/* One that fails does not hold up the others. Returns the last error. */
static int settle_due(struct volume *v, bool for_job)
{
	unsigned failures = 0;
	int error = 0;

	for (struct logged *d; !v->stopping && (d = fence_next(v, for_job, failures));) {
		int r = settle(v, d);

		failures += r != 0;
		error = r ? r : error;
	}
	return v->stopping ? -ECANCELED : error;
}

static bool has_log_of(struct volume_delegations *all, uint64_t id)
{
	(void)pthread_mutex_lock(&all->intake);
	const struct logged *d = find(all, id);
	bool is_logged = d && !d->is_unreadable;
	(void)pthread_mutex_unlock(&all->intake);

	LOCK_GUARD(&all->lock);
	return is_logged || (all->current && all->current->id == id);
}

static bool has_overdue_log(struct volume_delegations *all)
{
	LOCK_GUARD(&all->intake);
	list_for_each (l, &all->logged)
		if (clock_boot_ns() >= LIST_ENTRY(l, struct logged, link)->overdue_ns)
			return true;
	return false;
}

bool delegations_have_late_log(struct volume *v)
{
	struct volume_delegations *all = v->delegations;

	if (has_overdue_log(all))
		return true;
	LOCK_GUARD(&all->lock);
	return all->current && clock_boot_ns() - all->current->began_ns >= OVERDUE_NS;
}

static int report_missing_logs(struct volume *v, const NsDelegation *d)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	char *gone[NS_HOLDERS_MAX];
	NsRequest q = {NS_REQUEST(RETURN), .delegation = d->id, .gone = gone};

	for (size_t i = 0; i < MIN(d->n_logs, NS_HOLDERS_MAX); i++) {
		int64_t age_ns;
		if (strcmp(d->logs[i], volume_node(v)) == 0
			    ? !has_log_of(v->delegations, d->id)
			    : datasets_node_is_gone(v->all->config.datasets, d->logs[i], &age_ns) == 1)
			gone[q.n_gone++] = d->logs[i];
	}
	return q.n_gone ? volume_send(v, NULL, q, &reply) : 0;
}

int delegations_take_over(struct volume *v)
{
	CLEANUP(ns_reply_free) NsReply *poll = NULL;
	int settled = settle_due(v, true);
	int r = v->stopping ? -ECANCELED : volume_send(v, NULL, (NsRequest){NS_REQUEST(POLL)}, &poll);

	for (size_t i = 0; !r && i < poll->n_delegations; i++)
		r = poll->delegations[i]->synchronous ? volume_end_synchronous(v, poll->delegations[i]->id)
						      : report_missing_logs(v, poll->delegations[i]);
	return r ? r : settled;
}

void delegations_schedule_takeover(struct volume *v, const NsReply *poll)
{
	int64_t due_ns = v->delegations->take_over_ns;

	if (poll->n_delegations || (due_ns && clock_mono_ns() >= due_ns))
		job_request(v, JOB_TAKE_OVER);
}

/* ---- at the start of a worker ---- */

/* The records are acknowledged writes, so this never gives up. Each request that waits for it has its own deadline. */
static void run_recovery(struct work_item *work)
{
	struct volume *v = CONTAINER_OF(work, struct volume_delegations, recovery)->volume;
	struct wait w = wait_begin(v, EVENT_NONE, INT64_MAX / 2);

	while (settle_due(v, false) != 0)
		if (wait_next(&w) != 0)
			return;
	v->delegations->is_recovering = false;
	wait_signal(v, EVENT_DELEGATION);
}

static int note_found(void *volume, const NsLogRecord *record, UNUSED struct slice bytes)
{
	struct volume *v = volume;

	if (!record)
		return 0;
	struct logged *d = find(v->delegations, record->delegation);
	if (d && record->returned)
		forget(v, d);
	if (!record->delegation || record->sequence || record->returned || d)
		return 0;
	d = add(v, record->delegation, true);
	if (d && record->is_holder)
		d->role = record->boot == v->all->boot ? ROLE_HOLDER : ROLE_HOLDER_BEFORE_REBOOT;
	/* After a power cut, a damaged last record looks like an unsynced one, so all logs are sent before it ends. */
	if (d && d->role == ROLE_HOLDER_BEFORE_REBOOT) {
		d->return_ns = volume_spec(v)->write.replicas > 1 ? d->take_over_ns + NS_DELEGATION_NS : 0;
		d->take_over_ns = clock_mono_ns();
	}
	note_first(v->delegations);
	return d ? 0 : -ENOMEM;
}

int delegations_recover(struct volume *v)
{
	struct volume_delegations *all = v->delegations;
	struct log_pin start;

	write_log_pin(v, &start, true);
	int r = write_log_each(v, &start, note_found, v);
	write_log_unpin(v, &start);
	all->is_recovering = !r && fence_next(v, false, 0);
	all->recovery.run = run_recovery;
	if (all->is_recovering)
		blocking_pool_add(&v->sender, &all->recovery);
	return r;
}
