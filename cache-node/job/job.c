/*
 * The calling thread walks the selection and starts loads, as many at once as admits() allows; their ends come on threads of the
 * cache. Meanwhile another task counts what is wanted (count.h). A last walk checks what is still cached.
 *
 * When the placement changes, the walk goes on from where it is with this node's new part, and the count starts again. Another
 * round then loads what this node has gained among the files that it had passed.
 */
#include "cache-node/job/job.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/job/count.h"
#include "cache-node/job/names_job.h"
#include "cache-node/job/when.h"
#include "cache-node/sync/changed_keys.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"

#define PROGRESS_NS  (500 * NS_PER_MS)
#define REPEAT       1           /* as the result of a pass */
#define RING_CHANGED (-ERESTART) /* ends a walk, whose visitor must not return a positive value */
#define LOOK_ENTRIES 4096u       /* of a walk, between two looks at the clock */

struct job;

/* What is done with a file; @f is the caller's. */
typedef void visit_fn(struct job *j, const struct manifest_found *f);

struct job {
	struct node_dataset *dataset;
	const Larder__V1__JobSpec *spec;
	job_progress_fn progress;
	void *ctx;
	struct cancel_token *cancel;
	struct file_tree *tree;
	struct selection selection;
	uint64_t config; /* of the file that a walk is at */
	struct cache_pace pace;
	uint64_t window_bytes; /* the read-ahead budget of the node */
	uint64_t bytes_freed;  /* by an eviction, which has only one thread */
	struct part part;
	visit_fn *visit; /* this and the next two are of a walk */
	struct part_cursor cursor;
	uint64_t looked_at;         /* its position at the last look at the placement */
	struct part_piece piece;    /* of the file that a walk is at */
	bool needs_round;           /* the part has changed during this round */
	bool is_later_round;        /* so what is cached has been counted as done */
	struct count *count;        /* that runs, or NULL */
	struct count_result totals; /* valid unless a count runs */
	struct err error;           /* that ends the job; its code is 0 until then */
	uint64_t walked;            /* entries */
	int64_t started_ns, reported_ns;
	bool may_repeat; /* if objects turn out to be replaced */

	pthread_mutex_t lock; /* guards all below */
	pthread_cond_t changed;
	bool cancelled;
	struct list loads; /* that run */
	uint32_t running;
	uint64_t running_bytes; /* their sizes */
	uint64_t objects_done, bytes_done, failed;
	uint64_t resumed_at; /* the last count adds the cached pieces before this position to those two */
	uint64_t objects_before, bytes_before; /* those two when it started */
	uint64_t fetched;        /* bytes of the loads that have ended, without those that were cached */
	uint64_t pieces_missing; /* counted down by the last walk */
	uint64_t objects_cached, bytes_cached; /* found in the cache when a load has ended */
	Larder__V1__Failure failures[JOB_FAILURES_MAX];
	size_t failure_count;
	struct changed_keys replaced; /* the store no longer has the objects that the tree names */
};

/* An object being loaded. */
struct load {
	struct list link; /* job.loads */
	struct cache_load load;
	struct job *job;
	struct cache_object *object;
	struct part_piece piece;
	uint64_t held;            /* bytes that were here when it began */
	uint64_t received_before; /* cache_object_received_bytes() then */
	char *path, *key;
};

static visit_fn verify_one;

/* ---- reporting ---- */

static Larder__V1__JobProgress__State state_of(const struct job *j, bool over)
{
	if (!over)
		return LARDER__V1__JOB_PROGRESS__STATE__RUNNING;
	if (!j->failed)
		return LARDER__V1__JOB_PROGRESS__STATE__COMPLETE;
	return j->objects_done ? LARDER__V1__JOB_PROGRESS__STATE__PARTLY
			       : LARDER__V1__JOB_PROGRESS__STATE__FAILED;
}

/* Whether the end of @load adds to what is done: not if a count does that. The lock is held. */
static bool is_progress(const struct job *j, const struct load *load)
{
	return load->piece.position >= j->resumed_at ||
	       (!j->count && j->is_later_round && load->held < load->piece.bytes);
}

/* The lock is held. */
static bool report_progress(struct job *j, bool over)
{
	Larder__V1__JobProgress p = LARDER__V1__JOB_PROGRESS__INIT;
	Larder__V1__Failure *failures[JOB_FAILURES_MAX];
	int64_t now = clock_mono_ns();
	double seconds = (double)(now - j->started_ns) / 1e9;
	uint64_t fetched = j->fetched;

	p.bytes_done = j->bytes_done;
	p.bytes_freed = j->bytes_freed;
	list_for_each (l, &j->loads) { /* of a large file much may be here long before all is */
		const struct load *load = LIST_ENTRY(l, struct load, link);
		/* Slow transfers that share a limit all finish late, so what is written says little about the rate. */
		uint64_t received = MAX(cache_object_received_bytes(load->object), load->received_before) -
				    load->received_before;
		uint64_t cached = MIN(MAX(cache_object_cached_bytes(load->object), load->held + received),
				      load->piece.bytes);
		p.bytes_done += is_progress(j, load) ? cached : 0;
		fetched += cached - load->held;
	}
	for (size_t i = 0; i < j->failure_count; i++)
		failures[i] = &j->failures[i];
	p.id = j->spec->id;
	p.state = state_of(j, over);
	p.placement = j->part.placement;
	p.objects_done = j->objects_done;
	if (!j->count) {
		p.objects_total = j->totals.objects;
		p.bytes_total = j->totals.bytes;
		p.objects_done = MIN(p.objects_done, p.objects_total);
		p.bytes_done = MIN(p.bytes_done, p.bytes_total);
	}
	p.objects_failed = j->failed;
	p.bytes_per_second = seconds > 0 ? (uint64_t)((double)fetched / seconds) : 0;
	p.version = j->tree ? tree_version(j->tree) : 0;
	p.n_failures = j->failure_count;
	p.failures = failures;
	j->reported_ns = now;
	return j->progress(j->ctx, &p);
}

/* ---- counting ---- */

/* What nobody asked for by hand must not push out all the rest, and itself. */
static uint64_t room_of(const struct job *j)
{
	return j->spec->preload ? node_dataset_room(j->dataset) : UINT64_MAX;
}

static void check_totals(struct job *j, uint64_t room)
{
	char wanted[16], most[16];

	bytes_format(j->totals.bytes_needed, wanted);
	bytes_format(room, most);
	if (!j->totals.matched &&
	    !j->spec->owner[0]) /* the operator reports that itself, and would retry a failure */
		(void)err_set(&j->error, -ENOENT, "no file of %s matches", node_dataset_name(j->dataset));
	else if (j->totals.bytes_needed > room)
		(void)err_set(
			&j->error, -ENOSPC,
			"the preload needs %s, but the cache can hold only %s of this dataset; narrow spec.preload.paths",
			wanted, most);
}

/* Takes the result of the count if that ends within @timeout_ns. The lock is held, and given up meanwhile. */
static void poll_count(struct job *j, int64_t timeout_ns)
{
	if (!j->count)
		return;
	(void)pthread_mutex_unlock(&j->lock);
	int r = count_wait(j->count, timeout_ns, j->cancel, &j->totals);
	uint64_t room = r ? 0 : room_of(j);
	(void)pthread_mutex_lock(&j->lock);
	if (r == -EINPROGRESS)
		return;
	j->count = count_free(j->count);
	j->objects_done += j->totals.objects_cached - j->objects_before;
	j->bytes_done += j->totals.bytes_cached - j->bytes_before;
	if (r)
		(void)err_set(&j->error, r, "the list of files cannot be read");
	else
		check_totals(j, room);
	j->cancelled = j->cancelled || j->error.code || !report_progress(j, false);
}

/* Replaces the count by one of the current part. */
static void start_count(struct job *j)
{
	const struct count_config config = {.selection = &j->selection,
					    .part = &j->part,
					    .resumed_at = j->is_later_round ? UINT64_MAX : j->cursor.position,
					    .room = room_of(j)};
	struct count *count = NULL;

	int r = count_start(&config, &count);
	(void)pthread_mutex_lock(&j->lock);
	struct count *old = j->count;
	j->count = count;
	j->resumed_at = config.resumed_at;
	j->objects_before = j->objects_done;
	j->bytes_before = j->bytes_done;
	if (r)
		(void)err_set(&j->error, r, "cannot start a thread for a job: %s", err_text(r));
	poll_count(j, 0);
	j->cancelled = j->cancelled || r || (j->count && !report_progress(j, false));
	(void)pthread_mutex_unlock(&j->lock);
	(void)count_free(old);
}

/* On the job's thread. The lock is held, and may be given up meanwhile. */
static void report_if_due(struct job *j)
{
	j->cancelled |= cancel_is_requested(j->cancel);
	if (clock_mono_ns() - j->reported_ns < PROGRESS_NS)
		return;
	poll_count(j, 0);
	if (!report_progress(j, false))
		j->cancelled = true;
}

/* The lock is held. */
static void note_failure(struct job *j, const char *path, const char *key, int status, const struct err *err)
{
	j->failed++;
	if (j->failure_count == JOB_FAILURES_MAX)
		return;
	Larder__V1__Failure *f = &j->failures[j->failure_count];
	char *texts[3] = {mem_strdup(path), mem_strdup(key), mem_strdup(err_words(err, status))};
	if (!texts[0] || !texts[1] || !texts[2]) {
		for (size_t i = 0; i < 3; i++)
			(void)mem_free(texts[i]);
		return; /* counted, not named */
	}
	larder__v1__failure__init(f);
	f->path = texts[0];
	f->key = texts[1];
	f->message = texts[2];
	f->code = status;
	f->http_status = err ? (uint32_t)err->http_status : 0;
	j->failure_count++;
}

/* ---- loading ---- */

static struct load *load_free(struct load *l)
{
	(void)mem_free(l->path);
	(void)mem_free(l->key);
	return mem_free(l);
}

static void on_loaded(struct cache_load *l, int status, const struct err *err)
{
	struct load *load = l->ctx;
	struct job *j = load->job;

	(void)pthread_mutex_lock(&j->lock);
	list_remove(&load->link);
	if (status == 0) {
		j->objects_done += is_progress(j, load) && load->piece.counts;
		j->bytes_done += is_progress(j, load) ? load->piece.bytes : 0;
		j->fetched += load->piece.bytes - load->held;
	} else if (!j->cancelled) {
		note_failure(j, load->path, load->key, status, err);
		if (status == -ESTALE && !tree_is_immutable(j->tree))
			changed_keys_add(&j->replaced, load->path, strlen(load->path), false);
	}
	(void)cache_put(load->object); /* before `running` says that nobody needs the source any more */
	j->running--;
	j->running_bytes -= load->piece.bytes;
	(void)pthread_cond_signal(&j->changed);
	(void)pthread_mutex_unlock(&j->lock);
	(void)load_free(load);
}

/* Waits until a load ends, the job is cancelled or a report is due. The lock is held. */
static void wait_for_load(struct job *j)
{
	(void)cancel_cond_wait(j->cancelled ? NULL : j->cancel, &j->changed, &j->lock,
			       j->reported_ns + PROGRESS_NS);
	report_if_due(j);
}

static struct load *load_new(struct job *j, struct cache_object *o, const struct manifest_found *f)
{
	size_t key_len;
	const char *key = manifest_key(f, &key_len);
	struct load *load = mem_calloc(1, sizeof *load);

	if (!load)
		return NULL;
	*load = (struct load){.load = {.done = on_loaded, .ctx = load, .pace = &j->pace},
			      .job = j,
			      .object = o,
			      .piece = j->piece,
			      .held = MIN(cache_object_cached_bytes(o), j->piece.bytes),
			      .received_before = cache_object_received_bytes(o),
			      .path = mem_strdup(f->e.path),
			      .key = mem_strndup(key, key_len)};
	return load->path && load->key ? load : load_free(load);
}

/* Counts an object that needs no work, or that cannot be worked on. */
static void note_done(struct job *j, const struct manifest_found *f, int status, const struct err *err)
{
	size_t key_len;
	const char *key = manifest_key(f, &key_len);

	(void)pthread_mutex_lock(&j->lock);
	if (status) {
		note_failure(j, f->e.path, key, status, err);
	} else if (!j->is_later_round) {
		j->objects_done += j->piece.counts;
		j->bytes_done += j->piece.bytes;
	}
	report_if_due(j);
	(void)pthread_mutex_unlock(&j->lock);
}

/* Whether one more file of @size may start, where the source can use @limit at once. The lock is held. */
static bool admits(const struct job *j, uint64_t size, uint32_t limit)
{
	if (j->spec->concurrency)
		return j->running < j->spec->concurrency;
	return j->running < JOB_CONCURRENCY ||
	       (j->running < limit && j->running_bytes + size <= j->window_bytes);
}

/* Waits for a place among those that are loaded at once. False: the job was cancelled meanwhile. */
static bool take_place(struct job *j, struct load *load)
{
	uint32_t limit = MIN(JOB_FILES_PER_CONNECTION * cache_object_connections(load->object),
			     (uint32_t)JOB_CONCURRENCY_MAX);
	/* What is being filled cannot be evicted, so it must not take all of a quota. */
	uint64_t most = cache_object_room(load->object) / 2;

	(void)pthread_mutex_lock(&j->lock);
	while ((!admits(j, load->piece.bytes, limit) ||
		(j->running && j->running_bytes + load->piece.bytes > most)) &&
	       !j->cancelled)
		wait_for_load(j);
	bool goes = !j->cancelled;
	if (goes) {
		list_push_back(&j->loads, &load->link);
		j->running++;
		j->running_bytes += load->piece.bytes;
	}
	(void)pthread_mutex_unlock(&j->lock);
	return goes;
}

static void load_one(struct job *j, const struct manifest_found *f)
{
	struct cache_object *o = NULL;
	struct err err = {0};

	int r = f->e.size ? node_dataset_stripe(j->dataset, j->config, f, j->piece.stripe, &o, &err) : 0;
	if (r || !o) {
		note_done(j, f, r, &err);
		return;
	}
	if (f->e.size < CACHE_PASSTHROUGH_MIN)
		cache_share_files(o);
	cache_use(o, node_dataset_number(j->dataset));
	struct load *load = load_new(j, o, f);
	if (!load)
		note_done(j, f, -ENOMEM, NULL);
	if (load && take_place(j, load)) {
		cache_load_start(o, &load->load);
		return;
	}
	(void)cache_put(o);
	if (load)
		(void)load_free(load);
}

static void evict_one(struct job *j, const struct manifest_found *f)
{
	struct err err = {0};

	int r = f->e.size ? node_dataset_evict(j->dataset, j->config, f, false, &j->bytes_freed, &err) : 0;
	if (r == -EBUSY)
		(void)err_set(&err, r, "it is open; close it and evict again");
	note_done(j, f, r, &err);
}

/* Ends what still runs of a cancelled job; then waits until nothing does. */
static void finish_loads(struct job *j)
{
	(void)pthread_mutex_lock(&j->lock);
	while (j->running) {
		list_for_each (l, &j->loads) {
			struct load *load = LIST_ENTRY(l, struct load, link);
			if (j->cancelled)
				cache_load_cancel(load->object, &load->load);
		}
		wait_for_load(j);
	}
	(void)pthread_mutex_unlock(&j->lock);
}

/* ---- walking ---- */

/* Waits until the totals are known, or the placement has changed. */
static void finish_count(struct job *j)
{
	for (bool waits = true; waits && !part_is_outdated(&j->part);) {
		LOCK_GUARD(&j->lock);
		poll_count(j, 100 * NS_PER_MS);
		report_if_due(j);
		waits = j->count && !j->cancelled;
	}
}

/* Nodes that load stripes divide the bandwidth. No load may be running. */
static void set_pace(struct job *j)
{
	bool striped = j->count || j->totals.striped;

	cache_pace_init(&j->pace, striped ? part_rate(&j->part, j->spec->bandwidth) : j->spec->bandwidth);
}

/* Takes this node's new part if the placement has changed. */
static void follow_placement(struct job *j)
{
	struct part next;

	if (j->error.code || !part_is_outdated(&j->part))
		return;
	int r = part_init(&next, j->dataset, j->spec, &j->error);
	bool same = part_equal(&next, &j->part);
	part_done(&j->part);
	j->part = next;
	if (r) {
		LOCK_GUARD(&j->lock);
		j->cancelled = true;
	}
	if (r || same)
		return;
	j->needs_round = true;
	start_count(j);
	if (j->spec->bandwidth) {
		finish_loads(j);
		set_pace(j);
	}
}

/* An entry may have taken a request to the store, unless the tree is a manifest. */
static bool goes_on(void *job)
{
	struct job *j = job;

	(void)pthread_mutex_lock(&j->lock);
	if (j->walked++ % LOOK_ENTRIES == 0 || !tree_is_immutable(j->tree))
		report_if_due(j);
	bool cancelled = j->cancelled |= cancel_is_requested(j->cancel);
	(void)pthread_mutex_unlock(&j->lock);
	return !cancelled;
}

static int visit_pieces(void *job, uint64_t config, const struct manifest_found *f)
{
	struct job *j = job;

	j->config = config;
	while (part_next(&j->part, config, f, &j->cursor, &j->piece)) {
		j->visit(j, f);
		follow_placement(j);
		if (!goes_on(j))
			return -ECANCELED;
	}
	if (j->cursor.position - j->looked_at >= LOOK_ENTRIES) { /* this node may own few pieces, or none */
		j->looked_at = j->cursor.position;
		j->walked = 0; /* so that goes_on() looks at the clock */
		follow_placement(j);
	}
	return j->needs_round && j->visit == verify_one ? RING_CHANGED : 0;
}

/* 0, REPEAT if the placement changed under verify_one(), or -errno. */
static int walk(struct job *j, visit_fn *visit, struct err *err)
{
	j->visit = visit;
	j->cursor = (struct part_cursor){0};
	j->looked_at = 0;
	int r = selection_visit(&j->selection, &(struct selection_visitor){goes_on, visit_pieces, j});

	if (r == RING_CHANGED && j->needs_round)
		return REPEAT;
	return r < 0 ? err_set(err, r, "%s",
			       r == -ECANCELED ? "the job was cancelled" : "the list of files cannot be read")
		     : r;
}

static void work_on_one(struct job *j, const struct manifest_found *f)
{
	struct err err = {0};

	if (j->count &&
	    count_exceeds_room(j->count)) { /* it will end the job, with the size that is needed */
		finish_count(j);
		return;
	}
	if (f->e.type != MANIFEST_FILE) {
		if (!tree_is_immutable(j->tree))
			(void)err_set(&err, -ENOENT, "is not in %s", node_dataset_name(j->dataset));
		else
			(void)err_set(&err, -ENOENT, "is not in version %llu of %s",
				      (unsigned long long)tree_version(j->tree),
				      node_dataset_name(j->dataset));
		(void)pthread_mutex_lock(&j->lock);
		note_failure(j, f->e.path, "", -ENOENT, &err);
		(void)pthread_mutex_unlock(&j->lock);
	} else if (j->spec->kind == LARDER__V1__JOB_SPEC__KIND__EVICT) {
		evict_one(j, f);
	} else {
		load_one(j, f);
	}
}

static bool has_named_failure(const struct job *j, const char *path)
{
	for (size_t i = 0; i < j->failure_count; i++)
		if (strcmp(j->failures[i].path, path) == 0)
			return true;
	return false;
}

static void explain_eviction(const struct job *j, struct err *err)
{
	uint64_t room = node_dataset_room(j->dataset);
	char needed[16], available[16];

	bytes_format(j->totals.bytes_needed, needed);
	bytes_format(room, available);
	if (j->totals.bytes_needed > room)
		(void)err_set(
			err, -ENOSPC,
			"was evicted again: the load needs %s, and this node's cache keeps %s of the dataset; "
			"load less, or raise the cache size or quota",
			needed, available);
	else
		(void)err_set(
			err, -ENOSPC,
			"was evicted again before the load ended; set cache.floor or cache.pin to keep it");
}

/* No load runs any more, so the job's counters need no lock. */
static void verify_one(struct job *j, const struct manifest_found *f)
{
	CLEANUP(cache_put) struct cache_object *o = NULL;
	struct err err = {0};
	size_t key_len;

	if (f->e.type != MANIFEST_FILE || has_named_failure(j, f->e.path))
		return;
	int r = f->e.size ? node_dataset_stripe(j->dataset, j->config, f, j->piece.stripe, &o, &err) : 0;
	if (!r && (!o || cache_object_state(o) == CACHE_COMPLETE)) {
		j->objects_cached += j->piece.counts;
		j->pieces_missing--;
		j->bytes_cached += j->piece.bytes;
	} else if (j->failure_count < JOB_FAILURES_MAX) {
		if (!r)
			explain_eviction(j, &err);
		note_failure(j, f->e.path, manifest_key(f, &key_len), r ? r : -ENOSPC, &err);
	}
}

/* Later files may have evicted earlier ones. A load's result counts only what is still cached. As walk(). */
static int verify_load(struct job *j, struct err *err)
{
	j->objects_cached = j->bytes_cached = 0;
	j->pieces_missing = j->totals.pieces;
	int r = walk(j, verify_one, err);
	if (r)
		return r;
	j->objects_done = j->objects_cached;
	j->bytes_done = j->bytes_cached;
	j->failed = j->pieces_missing;
	return 0;
}

/* A preload is of a version, so it need not ask the store for further names. */
static int select_files(struct job *j, struct volumes *volumes, int temp_dir_fd, struct err *err)
{
	uint64_t version;

	if (j->spec->kind == LARDER__V1__JOB_SPEC__KIND__EVICT &&
	    !node_dataset_current_spec(j->dataset, NULL)->source_count)
		return err_set(
			err, -EINVAL, "%s has no store, so %s", node_dataset_name(j->dataset),
			node_dataset_current_spec(j->dataset, NULL)->write.mode == WRITE_CACHE
				? "larder evict does not apply; its files are evicted automatically when space is needed"
				: "its files cannot be evicted; delete them to free their space");
	int r = when_resolve_version(j->dataset, j->spec->when, &version, err);

	if (!r)
		r = tree_open(volumes, j->dataset, version, j->spec->preload ? TREE_LISTED : 0, &j->tree,
			      err);
	j->selection = (struct selection){.tree = j->tree, .spec = j->spec};
	return r ? r : selection_prepare(&j->selection, temp_dir_fd, goes_on, j, err);
}

static void forget_failures(struct job *j)
{
	for (size_t i = 0; i < j->failure_count; i++) {
		(void)mem_free(j->failures[i].path);
		(void)mem_free(j->failures[i].key);
		(void)mem_free(j->failures[i].message);
	}
	j->failed = j->failure_count = 0;
}

/* Whether the part has changed since the round began. */
static bool needs_round(struct job *j)
{
	follow_placement(j);
	return j->needs_round;
}

/* Ends the job, unless it needs another round. 0, REPEAT or -errno. */
static int run_round(struct job *j, struct err *err)
{
	int r = walk(j, work_on_one, err);

	finish_loads(j);
	while (!r && !j->cancelled && !needs_round(j) && j->count)
		finish_count(j);
	if (changed_keys_any(&j->replaced)) /* so that the next pass or load gets their successors */
		(void)!tree_expire(j->dataset, &j->replaced, NULL);
	if (!r && changed_keys_any(&j->replaced) && j->may_repeat && !j->cancelled &&
	    j->totals.bytes_needed <= node_dataset_room(j->dataset))
		return REPEAT; /* which finds the other files cached */
	if (!r && !j->needs_round && j->spec->kind == LARDER__V1__JOB_SPEC__KIND__LOAD)
		r = MIN(verify_load(j, err), 0);
	if (!r && !needs_round(j) && !j->cancelled) {
		(void)pthread_mutex_lock(&j->lock);
		(void)report_progress(j, true);
		(void)pthread_mutex_unlock(&j->lock);
		follow_placement(j); /* until that report, others relied on this job to notice a change */
	}
	if (j->error.code)
		return err_copy(err, j->error.code, &j->error);
	return !r && j->cancelled ? err_set(err, -ECANCELED, "the job was cancelled") : r;
}

static int run(struct job *j, struct err *err)
{
	int r = part_init(&j->part, j->dataset, j->spec, err);

	if (r)
		return r;
	start_count(j);
	set_pace(j);
	for (r = run_round(j, err); !r && j->needs_round; r = run_round(j, err)) {
		j->needs_round = false;
		j->is_later_round = true;
		forget_failures(j); /* they are tried again */
		start_count(j);
	}
	return r;
}

/* ---- the whole ---- */

static void job_done(struct job *j)
{
	(void)count_free(j->count);
	forget_failures(j);
	changed_keys_done(&j->replaced);
	selection_done(&j->selection);
	(void)tree_close(j->tree);
	part_done(&j->part);
	(void)pthread_mutex_destroy(&j->lock);
	(void)pthread_cond_destroy(&j->changed);
	(void)mem_free(j);
}

struct pass {
	const Larder__V1__JobSpec *spec;
	job_progress_fn progress;
	void *ctx;
	struct cancel_token *cancel;
	bool may_repeat;
};

static int run_pass(struct node_dataset *d, struct volumes *volumes, int temp_dir_fd, const struct pass *pass,
		    struct err *err)
{
	struct job *j = mem_calloc(1, sizeof *j);
	if (!j)
		return err_set(err, -ENOMEM, "out of memory");
	j->dataset = d;
	j->spec = pass->spec;
	j->may_repeat = pass->may_repeat;
	j->window_bytes = node_dataset_read_ahead_bytes(d);
	j->progress = pass->progress;
	j->ctx = pass->ctx;
	j->cancel = pass->cancel;
	j->started_ns = j->reported_ns = clock_mono_ns();
	list_init(&j->loads);
	(void)pthread_mutex_init(&j->lock, NULL);
	clock_cond_init(&j->changed);
	int r = select_files(j, volumes, temp_dir_fd, err);
	if (!r)
		r = run(j, err);
	job_done(j);
	return r;
}

/* An object's owner follows from its version, so nodes that divide a load must see the same ones, as a writable dataset's do. */
static void expire_own_names(struct node_dataset *d, const Larder__V1__JobSpec *spec)
{
	char prefix[PATH_MAX] = "";
	size_t len = sizeof prefix - 1;

	if (!part_is_divided(spec) || spec->preload || node_dataset_current_spec(d, NULL)->write.enabled)
		return;
	for (size_t i = 0; i < spec->n_paths + spec->n_globs; i++) {
		const char *text = i < spec->n_paths ? (const char *)spec->paths[i].data
						     : spec->globs[i - spec->n_paths];
		size_t shared = 0;

		len = MIN(len, i < spec->n_paths ? spec->paths[i].len : strcspn(text, "*?[{\\"));
		for (; shared < len && (!i || prefix[shared] == text[shared]); shared++)
			prefix[shared] = text[shared];
		len = shared;
	}
	prefix[len > 0 && prefix[len - 1] == '/' ? len - 1 : len] = '\0';
	tree_expire_below(d, prefix);
}

int job_run(struct node_dataset *d, struct volumes *volumes, int temp_dir_fd, const Larder__V1__JobSpec *spec,
	    job_progress_fn progress, void *ctx, struct cancel_token *cancel, struct err *err)
{
	/* Where nodes divide the work, the new object may belong to one that has finished and would not load it. */
	struct pass pass = {spec, progress, ctx, cancel, !part_is_divided(spec)};
	int r = job_spec_check(spec, err);

	if (r)
		return r;
	if (spec->kind == LARDER__V1__JOB_SPEC__KIND__LOAD && spec->lists_only)
		return names_job_run(d, volumes, temp_dir_fd, spec, progress, ctx, err);
	expire_own_names(d, spec);
	r = run_pass(d, volumes, temp_dir_fd, &pass, err);
	pass.may_repeat = false;
	return r == REPEAT ? run_pass(d, volumes, temp_dir_fd, &pass, err) : r;
}
