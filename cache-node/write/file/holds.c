/*
 * Reports the files that are open on this node (common/namespace/holds.c): every few seconds, and at once when a survey asks.
 */
#include <errno.h>
#include <stdlib.h>

#include "cache-node/write/file/private.h"
#include "common/base/mem.h"

#define INTERVAL_NS NS_SESSION_NS

struct id_list {
	uint64_t *ids; /* owned; sorted. NULL: out of memory */
	size_t count;
};

/* For CLEANUP(id_list). */
static void cleanup_id_list(struct id_list *l)
{
	(void)mem_free(l->ids);
}

static int compare_ids(const void *left, const void *right)
{
	uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;

	return (a > b) - (a < b);
}

static struct id_list open_files(struct volume *v)
{
	(void)pthread_mutex_lock(&v->files->lock);
	struct id_list open = {mem_calloc(v->files->file_count + 1, sizeof(uint64_t)), 0};

	for (size_t i = 0; open.ids && i < FILE_BUCKETS; i++) {
		list_for_each (l, &v->files->buckets[i].files) {
			const struct volume_file *f = LIST_ENTRY(l, struct volume_file, link);

			if (f->users)
				open.ids[open.count++] = f->id;
		}
	}
	(void)pthread_mutex_unlock(&v->files->lock);
	if (open.count)
		qsort(open.ids, open.count, sizeof *open.ids, compare_ids);
	return open;
}

/* Those of @a that @b lacks. */
static struct id_list difference(struct id_list a, struct id_list b)
{
	struct id_list only = {mem_calloc(a.count + 1, sizeof(uint64_t)), 0};

	for (size_t i = 0; only.ids && i < a.count; i++)
		if (!b.count || !bsearch(&a.ids[i], b.ids, b.count, sizeof *b.ids, compare_ids))
			only.ids[only.count++] = a.ids[i];
	return only;
}

/* Sends @report, and goes on until the masters have looked at all unlinked files. Sets its epoch if that is 0. */
static int send_report(struct volume *v, NsHoldReport *report)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;

	report->contact_ns = client_contact_ns(v);
	report->patience_ns = v->all->config.masters_wait_ns;
	int r = volume_send(
		v, NULL, (NsRequest){NS_REQUEST(HOLD), .holds = report, .urgent = volume_writes_through(v)},
		&page);

	if (!r && !report->epoch_ns)
		report->epoch_ns = page->now_ns;
	while (!r && !report->more && page->more) {
		CLEANUP(ns_reply_free) NsReply *previous = TAKE(page);

		r = volume_send(v, NULL,
				(NsRequest){NS_REQUEST(HOLD), .holds = &(NsHoldReport){NS_INIT(hold_report)},
					    .cursor = previous->cursor},
				&page);
	}
	return r;
}

static int send_in_batches(struct volume *v, NsHoldReport *report, struct id_list opened,
			   struct id_list closed)
{
	int r;

	do {
		report->opened = opened.ids;
		report->n_opened = MIN(opened.count, (size_t)NS_REPORTED_MAX);
		report->closed = closed.ids;
		report->n_closed = MIN(closed.count, NS_REPORTED_MAX - report->n_opened);
		opened = (struct id_list){opened.ids + report->n_opened, opened.count - report->n_opened};
		closed = (struct id_list){closed.ids + report->n_closed, closed.count - report->n_closed};
		report->more = opened.count || closed.count;
		r = send_report(v, report);
	} while (!r && report->more);
	return r;
}

/* Any report advances the surveys. One that asks only other nodes needs that only if they do not answer. */
static bool survey_needs_help(const struct holds *h, struct volume_totals totals)
{
	return totals.surveyed_ns < (h->is_stalled ? totals.last_survey_ns : totals.survey_ns);
}

static bool report_is_wanted(const struct volume *v, struct volume_totals totals)
{
	return v->files->holds.reported_ns < MAX(totals.survey_ns, volume_report_wanted_ns(v));
}

static int report_changes(struct volume *v)
{
	struct holds *h = &v->files->holds;
	CLEANUP(ns_reply_free) NsReply *root = NULL;
	const struct volume_totals totals = volume_totals(v);
	bool is_asked = !h->epoch_ns || report_is_wanted(v, totals);
	/* After this reply, whoever opens a file that was unlinked before sees that, and reports it. */
	int r = is_asked ? volume_send(v, NULL, (NsRequest){NS_REQUEST(LOOKUP), .inode = NS_ROOT}, &root) : 0;

	if (r)
		return r;
	const struct id_list known = {h->ids, h->epoch_ns ? h->count : 0};
	CLEANUP(id_list) struct id_list open = open_files(v);
	CLEANUP(id_list) struct id_list opened = difference(open, known);
	CLEANUP(id_list) struct id_list closed = difference(known, open);
	NsHoldReport report = {
		NS_INIT(hold_report), .kind = h->epoch_ns ? NS_REPORT(CHANGES) : NS_REPORT(FULL),
		.epoch_ns = h->epoch_ns, .time_ns = root ? root->totals->clock_ns : h->reported_ns};

	if (!open.ids || !opened.ids || !closed.ids)
		return -ENOMEM;
	h->looked_ns = clock_mono_ns();
	if (open.count)
		h->used_ns = h->looked_ns;
	if (!is_asked && !opened.count && !closed.count && !survey_needs_help(h, totals))
		return 0;
	r = send_in_batches(v, &report, opened, closed);
	(void)mem_free(h->ids);
	h->ids = TAKE(open.ids);
	h->count = open.count;
	h->reported_ns = report.time_ns;
	h->epoch_ns = r ? 0 : report.epoch_ns;
	return r;
}

/* -ESTALE: the masters have dropped this node's holds, and take only a full report. */
static int report(struct volume *v)
{
	int r = report_changes(v);

	return r == -ESTALE ? report_changes(v) : r;
}

/* An opener sets used_ns and then reads the epoch, so either it registers again or this sees it. */
static int leave_if_idle(struct volume *v)
{
	struct holds *h = &v->files->holds;
	int64_t used_ns = h->used_ns;

	if (h->count || clock_mono_ns() - used_ns < 2 * NS_LEASE_NS)
		return 0;
	NsHoldReport last = {NS_INIT(hold_report), .kind = NS_REPORT(LEAVE),
			     .epoch_ns = atomic_exchange(&h->epoch_ns, 0)};

	return atomic_compare_exchange_strong(&h->used_ns, &used_ns, 0) ? send_report(v, &last) : 0;
}

static int report_in_background(struct volume *v)
{
	const struct volume_totals totals = volume_totals(v);

	if (!v->files->holds.used_ns)
		return survey_needs_help(&v->files->holds, totals) || totals.unlinked
			       ? send_report(v, &(NsHoldReport){NS_INIT(hold_report)})
			       : 0;
	int r = report(v);

	return r ? r : leave_if_idle(v);
}

static int report_if_unknown(struct volume *v)
{
	return v->files->holds.epoch_ns ? 0 : report(v);
}

/* A report before all mounts have adopted their files would drop the holds of the former worker. */
static int take_turn(struct volume *v, int (*work)(struct volume *v))
{
	struct holds *h = &v->files->holds;
	struct wait w = wait_begin(v, EVENT_HOLDS, OUTAGE_TIMEOUT_NS);
	int r = 0;

	while (!r && (!v->all->started || atomic_exchange(&h->is_reporting, true)))
		r = wait_next(&w);
	if (r)
		return r == -EINTR ? r : -EIO;
	r = work(v);
	h->is_reporting = false;
	wait_signal(v, EVENT_HOLDS);
	return r;
}

int holds_report(struct volume *v)
{
	return take_turn(v, report_in_background);
}

int holds_report_now(struct volume *v)
{
	return take_turn(v, report);
}

int holds_register(struct volume *v)
{
	v->files->holds.used_ns = clock_mono_ns();
	if (v->files->holds.epoch_ns)
		return 0;
	return volume_learn_format(v) == 0 ? take_turn(v, report_if_unknown) : -EIO;
}

void holds_tend(struct volume *v)
{
	struct holds *h = &v->files->holds;
	const struct volume_totals totals = volume_totals(v);
	bool is_reader = h->used_ns != 0;

	h->is_stalled = h->pending_ns == totals.surveyed_ns;
	h->pending_ns = totals.surveyed_ns < totals.last_survey_ns ? totals.surveyed_ns : -1;
	if (is_reader) {
		watch_use(v); /* surveys come through the session */
		volume_poll_soon(v, INTERVAL_NS);
	}
	if (survey_needs_help(h, totals) ||
	    (is_reader && (totals.unlinked || report_is_wanted(v, totals) ||
			   clock_mono_ns() - h->looked_ns >= INTERVAL_NS / 2)))
		job_run_now(v, JOB_REPORT_HOLDS);
}
