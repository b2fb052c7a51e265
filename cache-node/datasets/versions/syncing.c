/*
 * Syncs a dataset when it is new or changed, when a sync is requested, and when its interval has passed or an automatic one is due.
 *
 * A sync that no user waits for runs on one node, the builder (node_dataset_is_builder()). If no version of the spec has appeared
 * after a while, the other nodes sync too: the builder may be down or unable, and then each node can report its own error.
 */
#include <stdio.h>

#include "cache-node/datasets/versions/versions.h"
#include "common/base/backoff.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/dataset/glob.h"
#include "common/trace/trace.h"

#define SYNC_MEMORY     (32ULL << 20)
#define RETRY_MIN_NS    (1 * NS_PER_S) /* after a failed sync */
#define RETRY_MAX_NS    (60 * NS_PER_S)
#define BUILDER_WAIT_NS (5 * NS_PER_S)    /* for the builder to begin */
#define LEASE_RETRY_NS  (500 * NS_PER_MS) /* while another node has the lease */
#define TURN_RETRY_NS   (250 * NS_PER_MS) /* while another node is about to take it */
#define PROGRESS_NS     (200 * NS_PER_MS) /* between reports to a waiting user */

struct syncing {
	/* Requests. */
	uint64_t requested, finished; /* counts; a sync finishes all requests from before its start */
	struct dataset_list globs;    /* to list; owned */
	bool wants_all;               /* the globs do not matter */
	bool is_manual;               /* a user waits for the next sync, so this node runs it */
	bool is_unasked; /* the spec has changed, but not its sources, so the listing can be held back */

	/* The schedule. */
	int64_t due_ns;        /* of the next periodic sync or retry; 0: none */
	bool due_all;          /* that sync lists everything, whatever sync.paths says */
	int64_t backoff_ns;    /* 0 after a success */
	int64_t not_before_ns; /* another node may be syncing until then */
	bool has_deferred;     /* the next sync was left to the builder once already */

	/* The running or last sync. */
	struct sync_progress progress;
	int64_t began_ns, synced_ns; /* as in struct sync_status */
	bool made_version;
	struct sync_commits commits;
};

static struct syncing *syncing_of(const struct node_dataset *d)
{
	return d->parts[PART_SYNCING];
}

struct sync_status syncing_status(const struct node_dataset *d)
{
	const struct syncing *s = syncing_of(d);

	return (struct sync_status){s->began_ns, s->synced_ns, s->progress.objects,
				    s->requested > s->finished, s->due_ns};
}

/* ---- scheduling; node_dataset.lock is held ---- */

/* Returns when a requested or periodic sync is due. */
static int64_t listing_due_ns(const struct node_dataset *d)
{
	const struct syncing *s = syncing_of(d);

	return s->requested > s->finished ? TASK_NOW : due_or_never(s->due_ns);
}

/* The same for those that need no permission of the shared schedule. */
static int64_t own_due_ns(const struct node_dataset *d)
{
	return MIN(listing_due_ns(d), events_due_ns(d));
}

static int64_t any_due_ns(const struct node_dataset *d)
{
	return MIN(own_due_ns(d), MIN(repair_due_ns(d), auto_sync_due_ns(d)));
}

static int64_t sync_due_ns(const struct node_dataset *d)
{
	return d->sources_ready ? MAX(any_due_ns(d), syncing_of(d)->not_before_ns) : TASK_NEVER;
}

/* A @delay_ns of 0 means never. */
static void schedule_after(struct syncing *s, int64_t delay_ns)
{
	s->due_ns = delay_ns ? clock_mono_ns() + delay_ns : 0;
}

static void request_all(struct syncing *s, bool is_unasked)
{
	s->is_unasked = is_unasked && (s->is_unasked || s->requested == s->finished);
	s->requested++;
	s->wants_all = true;
}

/* Adds a user's request to the next sync. That lists everything if there are no globs, or too many. */
static void request_globs(struct syncing *s, char *const *globs, size_t count)
{
	size_t total = s->globs.count + count;
	char **items =
		count && total <= DATASET_LIST_MAX ? mem_resize(s->globs.items, total, sizeof(char *)) : NULL;

	s->requested++;
	s->is_manual = true;
	s->is_unasked = false;
	s->not_before_ns = 0;
	if (items)
		s->globs.items = items;
	s->wants_all |= !items;
	for (size_t i = 0; items && i < count; i++) {
		char *copy = mem_strdup(globs[i]);
		s->wants_all |= !copy;
		if (copy)
			s->globs.items[s->globs.count++] = copy;
	}
}

/* A listing shows whether the other settings of a spec work, such as its credentials. The only node has no mounts to protect when
 * it starts. */
static void on_sources_ready(struct node_dataset *d)
{
	const struct dataset *spec = d->set->spec;
	bool is_listed = d->head.version && d->head.config == d->set->config;

	if (d->all->restoring && d->head.version) { /* the previous worker has listed this spec */
		if (dataset_sync_interval(spec))
			schedule_after(syncing_of(d), dataset_sync_interval(spec));
	} else if (is_listed && is_listed_on_request(spec)) {
		syncing_of(d)->due_ns = 0;
	} else {
		request_all(syncing_of(d), is_listed && dataset_syncs_automatically(spec) &&
						   (d->set->older || !members_is_alone(d->all)));
	}
}

static void on_event(struct node_dataset *d, enum dataset_event event)
{
	struct syncing *s = syncing_of(d);

	if (event == DATASET_SPEC_REPLACED) {
		s->has_deferred = false;
		s->not_before_ns = s->backoff_ns = 0;
	} else if (event == DATASET_SOURCES_READY) {
		on_sources_ready(d);
	} else if (event == DATASET_RECREATED) {
		request_all(s, false);
	}
}

/* ---- one sync; node_dataset.lock is held ---- */

/* A sync while it runs. */
struct attempt {
	struct sync_request request;
	struct sync_run run;
	const struct source_set *set;
	uint64_t requests_before;
	struct schedule schedule;  /* when it began */
	struct dataset_list globs; /* owned, as the next; the request may borrow them */
	struct changed_keys keys;
	bool is_requested; /* or periodic */
	bool is_full, is_of_events;
};

static void take_requests(struct node_dataset *d, struct attempt *a)
{
	struct syncing *s = syncing_of(d);
	const struct dataset_list *paths = &d->set->spec->sync.paths;
	bool is_requested = s->requested > s->finished;
	const struct dataset_list *globs = is_requested ? &a->globs : paths;

	a->is_requested = true;
	a->is_full = is_requested ? s->wants_all : s->due_all || !paths->count;
	a->run.cause =
		s->is_unasked && dataset_syncs_automatically(d->set->spec) ? CAUSE_AUTOMATIC : CAUSE_REQUEST;
	a->globs = s->globs;
	a->request.scope = (struct sync_scope){.globs = globs->items, .count = a->is_full ? 0 : globs->count};
	s->globs = (struct dataset_list){.items = NULL};
	s->wants_all = s->is_manual = s->has_deferred = false;
}

static void take_repair(struct node_dataset *d, struct attempt *a)
{
	a->run.cause = CAUSE_REPAIR;
	a->run.is_partial = repair_take(d, &a->keys, &a->globs);
	a->is_full = !a->run.is_partial;
	if (a->run.is_partial && a->globs.count)
		a->request.scope = (struct sync_scope){.globs = a->globs.items, .count = a->globs.count};
	else if (a->run.is_partial)
		a->request.keys = &a->keys;
}

/* Chooses what the sync that begins now lists. */
static void choose(struct node_dataset *d, struct attempt *a)
{
	if (listing_due_ns(d) <= a->run.began_ns) {
		take_requests(d, a);
	} else if (repair_due_ns(d) <= a->run.began_ns) {
		take_repair(d, a);
	} else if (events_due_ns(d) <= a->run.began_ns) {
		a->is_of_events = true;
	} else {
		a->is_full = true;
		a->run.cause = auto_sync_is_urgent(d) ? CAUSE_FIRST_USE : CAUSE_AUTOMATIC;
	}
	if (a->is_full)
		repair_forget(d);
	struct changed_keys *keys = &a->keys;
	if ((a->is_full || a->is_of_events) && d->set->spec->sync.mode != SYNC_ON_DEMAND)
		keys = events_take(d);
	if (a->is_of_events)
		a->request.keys = keys;
	a->request.is_automatic = a->run.cause != CAUSE_REQUEST && has_listings(d->set->spec);
}

static bool is_directory(const struct dataset_source *s)
{
	return s->kind == SOURCE_FILE || s->kind == SOURCE_PVC;
}

static uint64_t requests_sent(const struct source_set *set)
{
	struct source_stats stats;
	uint64_t sum = 0;

	for (size_t i = 0; i < set->spec->source_count; i++) {
		if (!set->list[i] || is_directory(&set->spec->sources[i]))
			continue;
		source_stats_get(set->list[i], &stats);
		sum += stats.requests;
	}
	return sum;
}

static bool publishes(void *attempt, const struct listing_changes *changes)
{
	struct attempt *a = attempt;

	a->run.changes = *changes;
	a->run.ended_ns = clock_mono_ns();
	a->run.requests = requests_sent(a->set) - a->requests_before;
	return schedule_publishes(&a->schedule, &a->run);
}

static void record_success(struct node_dataset *d, const struct sync_result *result, enum log_level level)
{
	struct syncing *s = syncing_of(d);

	d->phase = LARDER__V1__DATASET_STATUS__PHASE__READY;
	d->message_text[0] = 0;
	d->last_error = 0;
	s->made_version = result->moved;
	s->backoff_ns = 0;
	reach_reset(d);
	if (result->is_held) {
		log_write(level, "the store is changing; keeping the current version",
			  LOG_STR("dataset", d->name), NULL);
		following_request(d); /* which removes the listing's chunks */
		return;
	}
	head_set_synced(d, result);
	s->synced_ns = clock_wall_ns();
	log_write(level, result->moved ? "new version" : "nothing changed", LOG_STR("dataset", d->name),
		  LOG_INT("version", result->head.version), LOG_INT("files", result->stats.files),
		  LOG_INT("bytes", result->stats.bytes), NULL);
	if (result->moved) {
		following_request(d);
		dataset_notify(d, DATASET_NEW_VERSION);
	}
}

/* A dataset that has a version stays ready, and its status shows the error. */
static void record_failure(struct node_dataset *d, int r, const struct err *err)
{
	struct syncing *s = syncing_of(d);

	d->last_error = r;
	(void)snprintf(d->message_text, sizeof d->message_text, "sync: %s", err_words(err, r));
	d->phase = d->head.version ? LARDER__V1__DATASET_STATUS__PHASE__READY
				   : LARDER__V1__DATASET_STATUS__PHASE__FAILED;
	/* Unreachable masters need no backoff: the attempt was slow already, and sent nothing to the store. */
	s->backoff_ns = backoff_next(r == -ERR_NOT_LEADER ? 0 : s->backoff_ns, RETRY_MIN_NS, RETRY_MAX_NS);
	log_write(LOG_WARN, "sync failed", LOG_STR("dataset", d->name), LOG_STR("error", err_words(err, r)),
		  NULL);
}

/* Without a lease it fails with the error that is in @err. Releases the lock meanwhile. */
static int run_unlocked(struct node_dataset *d, const struct sync_request *q, struct sync_result *ret,
			struct err *err)
{
	(void)pthread_mutex_unlock(&d->lock);
	struct span *span = span_start("sync", SPAN_INTERNAL, trace_current);
	TRACE_SCOPE(span_context(span));
	int r = q->lease ? sync_run(q, ret, err) : err->code;
	span_text(span, "larder.dataset", d->name);
	span_number(span, "larder.files", ret->stats.files);
	span_end(span, r, err);
	(void)pthread_mutex_lock(&d->lock);
	return r;
}

/* Releases the lock meanwhile, as does the next. */
static void drop_lease(struct node_dataset *d, const struct catalog_lease *lease)
{
	(void)pthread_mutex_unlock(&d->lock);
	catalog_lease_drop(d->all->config.catalog, lease);
	(void)pthread_mutex_lock(&d->lock);
}

static void update_schedule(struct node_dataset *d, struct attempt *a, int r,
			    const struct sync_result *result)
{
	const struct catalog_lease *lease = a->request.lease;

	a->run.ended_ns = clock_mono_ns();
	a->run.requests = requests_sent(a->set) - a->requests_before;
	a->run.has_failed = r != 0;
	a->run.is_held = !r && result->is_held;
	a->run.made_version = !r && result->moved;
	a->run.changes = result->changes;
	sync_state_record(d, &a->run, r || result->is_held ? d->head.version : result->head.version,
			  lease ? lease->token : 0);
	if (lease)
		(void)sync_state_exchange(d, false);
}

static bool is_repair(const struct attempt *a)
{
	return a->run.cause == CAUSE_REPAIR;
}

/* A failed full listing is repeated in full, even if a partial one succeeds meanwhile. */
static void schedule_next(struct node_dataset *d, const struct attempt *a, int r)
{
	struct syncing *s = syncing_of(d);

	s->due_all = a->is_full ? r != 0 : s->due_all;
	if (s->requested == s->finished)
		s->is_unasked = r && a->run.cause != CAUSE_REQUEST;
	schedule_after(s, r            ? s->backoff_ns
			  : s->due_all ? RETRY_MIN_NS
				       : dataset_sync_interval(a->set->spec));
}

/* @lease and @err are as for run_unlocked(). Drops the lease. */
static void sync_once(struct node_dataset *d, const struct catalog_lease *lease, struct err *err)
{
	struct syncing *s = syncing_of(d);
	const struct dataset *spec = d->set->spec;
	const uint64_t requested = s->requested;
	struct attempt a = {.request = {.catalog = d->all->config.catalog,
					.lease = lease,
					.dataset = spec,
					.sources = d->set->list,
					.ctx = &a,
					.commits = &s->commits,
					.temp_dir_fd = d->all->config.temp_dir_fd,
					.memory_max = SYNC_MEMORY,
					.progress = &s->progress,
					.cancel = &d->task.cancel},
			    .run.began_ns = s->began_ns = clock_mono_ns(),
			    .set = d->set,
			    .requests_before = requests_sent(d->set),
			    .schedule = *sync_state_get(d).schedule};
	struct sync_result result = {.changes = LISTING_UNCHANGED};

	choose(d, &a);
	for (size_t i = 0; i < spec->source_count; i++)
		a.run.walks |= is_directory(&spec->sources[i]);
	bool is_scheduled = a.is_full || a.run.is_partial;
	if (is_scheduled && dataset_syncs_automatically(spec))
		a.request.publishes = publishes;
	if (lease && lease->newest.version == d->head.version)
		a.request.conflicts = head_notes(d)->conflicts;
	s->progress.objects = s->progress.bytes = 0;
	s->progress.expected = a.is_full ? d->stats.files : 0;
	if (!d->head.version)
		d->phase = LARDER__V1__DATASET_STATUS__PHASE__SYNCING;
	int r = run_unlocked(d, &a.request, &result, err);
	dataset_list_clear(&a.globs);
	changed_keys_done(&a.keys);
	if (is_scheduled && r != -ECANCELED)
		update_schedule(d, &a, r, &result);
	if (lease)
		drop_lease(d, lease);
	s->began_ns = 0;
	(void)pthread_cond_broadcast(&d->changed);
	if (r == -ECANCELED || (r && a.run.is_partial)) /* the status has the error of the read */
		return;
	if (r)
		record_failure(d, r, err);
	else
		record_success(d, &result, a.is_of_events ? LOG_DEBUG : LOG_INFO);
	events_sync_ended(d, r, a.run.began_ns, s->backoff_ns);
	if (is_scheduled)
		auto_sync_ended(d, r && !a.is_requested && !is_repair(&a));
	if (a.is_requested)
		s->finished = requested;
	if (a.is_requested || (is_repair(&a) && a.is_full))
		schedule_next(d, &a, r);
}

/* Returns whether the due sync is left to the builder. A sync that failed here is not, since the builder does not know of that.
 * Releases the lock meanwhile. */
static bool leave_to_builder(struct node_dataset *d)
{
	struct syncing *s = syncing_of(d);

	(void)pthread_mutex_unlock(&d->lock);
	bool is_builder = node_dataset_is_builder(d);
	(void)pthread_mutex_lock(&d->lock);
	int64_t now_ns = clock_mono_ns();
	if (!d->sources_ready)
		return true;
	if (is_builder || listing_due_ns(d) > now_ns || s->is_manual || d->last_error)
		return false;
	if (d->head.version && d->head.config == d->set->config) {
		s->finished = s->requested;
		s->wants_all = s->has_deferred = s->is_unasked = false;
		schedule_after(s, dataset_sync_interval(d->set->spec));
		dataset_wake(d);
		return true;
	}
	if (s->has_deferred)
		return false;
	s->has_deferred = true;
	s->not_before_ns = now_ns + BUILDER_WAIT_NS;
	return true;
}

static void sync_with_lease(struct node_dataset *d)
{
	struct catalog *c = d->all->config.catalog;
	struct catalog_followed followed;
	struct catalog_lease lease = {.token = 0};
	struct err err = {0};

	if (leave_to_builder(d))
		return;
	if (own_due_ns(d) > clock_mono_ns() && !sync_state_exchange(d, true)) {
		syncing_of(d)->not_before_ns = clock_mono_ns() + TURN_RETRY_NS;
		return;
	}
	(void)pthread_mutex_unlock(&d->lock);
	int r = catalog_lease_take(c, d->name, &lease, &followed, &err);
	(void)pthread_mutex_lock(&d->lock);
	if (followed.anew || followed.added)
		following_apply(d, &followed);
	if (!r && (events_due_ns(d) == TASK_NEVER || listing_due_ns(d) <= clock_mono_ns()))
		(void)sync_state_exchange(d, false);
	bool is_still_due = any_due_ns(d) <= clock_mono_ns();
	/* A sync of a replaced spec could undo a version of the new spec, which so far may be only at the masters. */
	if (r != -EBUSY && is_still_due && d->sources_ready &&
	    (r || lease.generation <= d->set->spec->generation)) {
		sync_once(d, r ? NULL : &lease, &err);
		return;
	}
	syncing_of(d)->not_before_ns = clock_mono_ns() + LEASE_RETRY_NS;
	if (!r)
		drop_lease(d, &lease);
}

static void destroy(struct node_dataset *d)
{
	dataset_list_clear(&syncing_of(d)->globs);
}

const struct dataset_part syncing_part = {.size = sizeof(struct syncing),
					  .on_event = on_event,
					  .due_ns = sync_due_ns,
					  .run = sync_with_lease,
					  .destroy = destroy};

/* ---- a user's sync ---- */

/* Waits for a change, and reports the progress. The lock is held, and released meanwhile. */
static int wait_for_sync(struct node_dataset *d, const struct node_sync_request *q, struct err *err)
{
	const struct sync_progress *progress = &syncing_of(d)->progress;

	if (dataset_is_stopped(d))
		return err_set(err, -ENOENT, "%s is being deleted", d->name);
	if (!d->sources_ready)
		return err_set(err, -EAGAIN, "%s", d->message_text);
	(void)cancel_cond_wait(q->cancel, &d->changed, &d->lock, clock_mono_ns() + PROGRESS_NS);
	struct node_sync now = {
		.objects = progress->objects, .bytes = progress->bytes, .expected = progress->expected};
	(void)pthread_mutex_unlock(&d->lock);
	int r = q->progress(q->ctx, &now) && !cancel_is_requested(q->cancel)
			? 0
			: err_set(err, -ECANCELED, "the client disconnected");
	(void)pthread_mutex_lock(&d->lock);
	return r;
}

int node_dataset_sync(struct node_dataset *d, const struct node_sync_request *request, struct node_sync *ret,
		      struct err *err)
{
	struct syncing *s = syncing_of(d);
	int r = 0;

	for (size_t i = 0; i < request->count; i++) {
		const char *wrong = glob_error(request->globs[i]);
		if (wrong)
			return err_set(err, -EINVAL, "\"%.150s\": %s", request->globs[i], wrong);
	}
	LOCK_GUARD(&d->lock);
	d->used = true;
	request_globs(s, request->globs, request->count);
	dataset_wake(d);
	for (uint64_t own = s->requested; !r && s->finished < own;)
		r = wait_for_sync(d, request, err);
	if (!r && d->last_error)
		r = err_set(err, d->last_error, "%s", d->message_text);
	*ret = (struct node_sync){.objects = d->stats.files,
				  .bytes = d->stats.bytes,
				  .version = d->head.version,
				  .changed = s->made_version};
	if (head_notes(d)->incomplete)
		(void)snprintf(ret->warning, sizeof ret->warning, "%s", head_notes(d)->incomplete);
	return r;
}
