/*
 * A run is begun by writing its name into the status; only then does it get a job, whose owner is that name and the attempt. So
 * whatever operator comes next finds the job, or finds that there is none, and none is made twice.
 *
 *   (new) --now, or at its time--> run, attempt 1 --job complete--> Complete --its next time--> ...
 *                                     |     ^
 *                              failed v     | after a pause
 *                                    BackOff --backoffLimit--> Failed
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/backoff.h"
#include "common/base/bytes.h"
#include "common/base/human.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/dataset/fields.h"
#include "common/dataset/glob.h"
#include "common/kube/claim_pool.h"
#include "common/kube/quantity.h"
#include "common/base/cron.h"
#include "operator-shim/cluster/internal.h"

#define LOOK_NS        (500 * NS_PER_MS)
#define PACE_NS        (2 * NS_PER_S)
#define WAIT_NS        (2 * NS_PER_S)
#define PAUSE_FIRST_NS (10 * NS_PER_S) /* as for the pods of a Job */
#define PAUSE_LAST_NS  (360 * NS_PER_S)
#define FAILURES_MAX   10
#define SELECTION_HEX  9
#define UID_LEN        36

struct operation {
	struct controller *c;
	struct work *w;
	const cJSON *spec;
	struct status *s;
	bool is_load;
	uint64_t bandwidth;
	int64_t ttl_ns;                /* -1: none */
	int64_t next_ns;               /* by its schedule, after now; 0: it has none */
	char selection[SELECTION_HEX]; /* a hash of what it names */
};

static char *text_of(const char *text)
{
	return (char *)(uintptr_t)text; /* of a request, which only reads it */
}

static const char *relative(const cJSON *path)
{
	return json_string(path) + strspn(json_string(path), "/");
}

/* ---- the spec ---- */

static int name_selection(struct operation *o)
{
	CLEANUP(kube_json_free)
	cJSON *all = json_make("[$j, $j, $j]", json_at(o->spec, "paths"), json_at(o->spec, "list"),
			       json_at(o->spec, "nodeSelector"));
	char *text = all ? cJSON_PrintUnformatted(all) : NULL;

	if (!text)
		return -ENOMEM;
	hex_encode(hash256_of(text, strlen(text)).bytes, SELECTION_HEX / 2, o->selection);
	cJSON_free(text);
	return 0;
}

static int read_spec(struct operation *o, struct err *err)
{
	const char *schedule = json_text(o->spec, "schedule"), *ttl = json_text(o->spec, "ttlAfterFinished");
	const char *quantity = json_text(o->spec, "bandwidth");
	int64_t bandwidth = (int64_t)json_number(o->spec, "bandwidth"), next_s = 0;

	json_for_each (glob, json_at(o->spec, "paths"))
		if (glob_error(relative(glob)))
			return err_set(err, -EINVAL, "spec.paths \"%.200s\": %s", json_string(glob),
				       glob_error(relative(glob)));
	if (*quantity && field_number(F_PRELOAD_BANDWIDTH, quantity, &bandwidth, err) != 0)
		return err_wrap(err, -EINVAL, "spec.bandwidth");
	o->bandwidth = (uint64_t)bandwidth;
	o->ttl_ns = -1;
	if (*ttl && field_duration(ttl, &o->ttl_ns) != 0)
		return err_set(err, -EINVAL, "spec.ttlAfterFinished \"%.40s\" is too long", ttl);
	int r = *schedule ? cron_next(schedule, o->s->now_ns / NS_PER_S, &next_s, err) : 0;
	o->next_ns = next_s * NS_PER_S;
	return r ? r : name_selection(o);
}

/* ---- conditions ---- */

/* It is not over, and not complete. */
static void tell_busy(struct operation *o, enum reason reason, const char *words)
{
	status_condition(o->s, "Complete", false, reason, "%s", words);
	status_condition(o->s, "Reconciling", true, reason, "%s", words);
	status_no_condition(o->s, "Failed");
	status_no_condition(o->s, "Stalled");
}

static void tell_failed(struct operation *o, enum reason reason, const char *words)
{
	status_condition(o->s, "Complete", false, reason, "%s", words);
	status_condition(o->s, "Failed", true, reason, "%s", words);
	status_condition(o->s, "Stalled", true, reason, "%s", words);
	status_no_condition(o->s, "Reconciling");
}

/* Nothing is under way, and nothing has ended. */
static void tell_idle(struct operation *o, enum reason reason, const char *words)
{
	tell_busy(o, reason, words);
	status_no_condition(o->s, "Reconciling");
}

/* What stays as it is holds for the present generation, too. */
static void renew_conditions(struct status *s)
{
	json_for_each (c, json_at(s->json, "conditions"))
		s->failed = !json_put((cJSON *)(uintptr_t)c, "observedGeneration",
				      json_make("$u", s->generation)) ||
			    s->failed;
}

/* ---- jobs ---- */

/* 0 also when it has ended, or is gone. */
static int cancel_job(struct controller *c, char *dataset, uint64_t job, struct err *err)
{
	Larder__V1__EndJobRequest q = LARDER__V1__END_JOB_REQUEST__INIT;
	Larder__V1__JobProgress result = LARDER__V1__JOB_PROGRESS__INIT;

	result.state = LARDER__V1__JOB_PROGRESS__STATE__CANCELLED;
	q.dataset = dataset;
	q.job = job;
	q.result = &result;
	int r = ask_masters(c, "EndJob", &q.base, &larder__v1__empty__descriptor, NULL, err);
	return r == -ENOENT || r == -ERR_CONFLICT ? 0 : r;
}

int operations_cancel_job(struct controller *c, struct work *w, struct err *err)
{
	int r = w->memo->job ? cancel_job(c, w->dataset, w->memo->job, err) : 0;

	if (!r)
		w->memo->job = 0;
	return r;
}

static int owns(void *owner, const cJSON *object)
{
	return !resource_is_leaving(object) &&
	       strncmp(owner, json_text(object, "metadata.uid"), UID_LEN) == 0;
}

/* A job whose owner does not begin with a uid is somebody else's. */
static int sweep_job(struct controller *c, const Larder__V1__ClusterJob *job, struct err *err)
{
	if (job->ended_ns || !job->spec || strspn(job->spec->owner, "0123456789abcdef-") != UID_LEN ||
	    job->spec->owner[UID_LEN] != '/')
		return 0;
	enum kind kind = job->spec->kind == LARDER__V1__JOB_SPEC__KIND__LOAD ? KIND_LOAD : KIND_EVICT;
	int r = store_each(c->store, kind, job->dataset, owns, job->spec->owner);
	return r ? MIN(r, 0) : cancel_job(c, job->dataset, job->job, err);
}

int operations_sweep(struct controller *c, struct err *err)
{
	Larder__V1__ListJobsRequest q = LARDER__V1__LIST_JOBS_REQUEST__INIT;
	char after[DATASET_FULL_MAX] = "";
	int r = 0;

	q.after_dataset = after;
	for (bool more = true; more && !r;) {
		CLEANUP(message_free) ProtobufCMessage *reply = NULL;
		r = ask_masters(c, "ListJobs", &q.base, &larder__v1__list_jobs_reply__descriptor, &reply,
				err);
		const Larder__V1__ListJobsReply *page = (const void *)reply;
		for (size_t i = 0; !r && i < page->n_jobs; i++) {
			(void)snprintf(after, sizeof after, "%s", page->jobs[i]->dataset);
			q.after_job = page->jobs[i]->job;
			r = sweep_job(c, page->jobs[i], err);
		}
		more = !r && page->more && page->n_jobs;
	}
	return r;
}

int operations_find_job(struct controller *c, struct work *w, const char *owner, ProtobufCMessage **ret,
			struct err *err)
{
	Larder__V1__ListJobsRequest q = LARDER__V1__LIST_JOBS_REQUEST__INIT;

	q.dataset = w->dataset;
	q.after_job = w->memo->job ? w->memo->job - 1 : 0;
	for (bool more = true; more;) {
		CLEANUP(message_free) ProtobufCMessage *reply = NULL;
		int r = ask_masters(c, "ListJobs", &q.base, &larder__v1__list_jobs_reply__descriptor, &reply,
				    err);
		if (r)
			return r;
		const Larder__V1__ListJobsReply *page = (const void *)reply;
		for (size_t i = 0; i < page->n_jobs; i++) {
			q.after_job = page->jobs[i]->job;
			if (!page->jobs[i]->spec || strcmp(page->jobs[i]->spec->owner, owner) != 0)
				continue;
			*ret = message_copy(&page->jobs[i]->base);
			return *ret ? 0 : -ENOMEM;
		}
		more = page->more && page->n_jobs;
	}
	return 0;
}

/* A member of the pool on claims has no Node of its name, so it is judged by the labels that it reports. */
static bool member_fits(const Larder__V1__NodeInfo *info, const cJSON *selector)
{
	json_for_each (label, selector) {
		bool has = false;
		for (size_t i = 0; info && i < info->n_labels; i++) {
			const char *rest = text_after(info->labels[i], label->string);
			has = has || (rest && *rest == '=' && strcmp(rest + 1, json_string(label)) == 0);
		}
		if (!has)
			return false;
	}
	return true;
}

/* Those that live and have all labels of the selector, into @spec, which has room for all. */
static int choose_nodes(const struct operation *o, Larder__V1__JobSpec *spec)
{
	const struct fleet *f = &o->c->fleet;

	for (const struct fleet_node *n = f->nodes; n < f->nodes + f->count; n++) {
		const struct key k = key_of(KIND_NODE, "", n->member->name);
		CLEANUP(kube_json_free) cJSON *node = NULL;
		int r = store_get(o->c->store, &k, &node);
		if (r == -ENOMEM)
			return r;
		bool fits = !r && n->member->live;
		json_for_each (label, json_at(o->spec, "nodeSelector"))
			fits = fits &&
			       cJSON_Compare(label,
					     json_member(json_at(node, "metadata.labels"), label->string),
					     true);
		if (pool_is_member(k.name))
			fits = n->member->live &&
			       member_fits(n->member->info, json_at(o->spec, "nodeSelector"));
		if (fits)
			spec->nodes[spec->n_nodes++] = n->member->name;
	}
	return 0;
}

/* 0; -ENODEV: no node would do it. */
static int add_job(struct operation *o, const char *owner, struct err *err)
{
	const cJSON *globs = json_at(o->spec, "paths"), *paths = json_at(o->spec, "list");
	Larder__V1__AddJobRequest q = LARDER__V1__ADD_JOB_REQUEST__INIT;
	Larder__V1__JobSpec spec = LARDER__V1__JOB_SPEC__INIT;
	CLEANUP(mem_free)
	void *glob_room = mem_calloc((size_t)cJSON_GetArraySize(globs) + 1, sizeof *spec.globs);
	CLEANUP(mem_free)
	void *path_room = mem_calloc((size_t)cJSON_GetArraySize(paths) + 1, sizeof *spec.paths);
	CLEANUP(mem_free) void *node_room = mem_calloc(o->c->fleet.count + 1, sizeof *spec.nodes);
	bool selects = json_first(json_at(o->spec, "nodeSelector"));

	if (!glob_room || !path_room || !node_room)
		return -ENOMEM;
	spec.globs = glob_room;
	spec.paths = path_room;
	spec.nodes = node_room;
	json_for_each (glob, globs)
		spec.globs[spec.n_globs++] = text_of(relative(glob));
	json_for_each (path, paths)
		spec.paths[spec.n_paths++] =
			(ProtobufCBinaryData){strlen(relative(path)), (uint8_t *)text_of(relative(path))};
	int r = selects ? choose_nodes(o, &spec) : 0;
	if (r || !(selects ? spec.n_nodes : o->c->fleet.live))
		return r ? r : -ENODEV;
	spec.kind = o->is_load ? LARDER__V1__JOB_SPEC__KIND__LOAD : LARDER__V1__JOB_SPEC__KIND__EVICT;
	spec.namespace_ = o->w->key.namespace_;
	spec.dataset = text_of(json_text(o->spec, "dataset"));
	spec.bandwidth = o->bandwidth && spec.n_nodes ? MAX(o->bandwidth / spec.n_nodes, 1u) : o->bandwidth;
	spec.owner = text_of(owner);
	q.spec = &spec;
	CLEANUP(message_free) ProtobufCMessage *reply = NULL;
	r = ask_masters(o->c, "AddJob", &q.base, &larder__v1__add_job_reply__descriptor, &reply, err);
	if (!r)
		o->w->memo->job = ((const Larder__V1__AddJobReply *)(const void *)reply)->job;
	return r;
}

/* ---- progress ---- */

static void tell_failures(struct status *s, const Larder__V1__JobProgress *p)
{
	cJSON *list = cJSON_CreateArray();

	for (size_t i = 0; i < MIN(p->n_failures, (size_t)FAILURES_MAX); i++) {
		const Larder__V1__Failure *f = p->failures[i];
		uint64_t status = f->http_status;
		cJSON *one = json_make(
			status ? "{'node': $s, 'path': $s, 'key': $s, 'message': $s, 'httpStatus': $u}"
			       : "{'node': $s, 'path': $s, 'key': $s, 'message': $s}",
			f->node, f->path, f->key, f->message, status);
		s->failed = !json_put(list, NULL, one) || s->failed;
	}
	status_put(s, "failures", list);
}

/* When a node is lost all cut their shares anew and count from 0: until the end no figure falls. */
static uint64_t tell_figure(struct status *s, const char *name, uint64_t value, bool is_last)
{
	uint64_t before = json_number(s->json, name), told = is_last ? value : MAX(value, before);

	status_number(s, name, told);
	return told;
}

/* @line: the same for people. */
static void tell_progress(struct operation *o, const Larder__V1__ClusterJob *job, char *line, size_t size)
{
	const Larder__V1__JobProgress none = LARDER__V1__JOB_PROGRESS__INIT,
				      *p = job->result ? job->result : &none;
	bool is_last = job->state == LARDER__V1__JOB_PROGRESS__STATE__COMPLETE, runs = !job->ended_ns;
	struct human_progress h = {.objects_total = tell_figure(o->s, "objects", p->objects_total, is_last),
				   .objects_done = tell_figure(o->s, "objectsDone", p->objects_done, is_last),
				   .objects_failed =
					   tell_figure(o->s, "objectsFailed", p->objects_failed, true),
				   .bytes_total = p->bytes_total,
				   .bytes_done = p->bytes_done,
				   .bytes_per_second = runs ? p->bytes_per_second : 0};
	char left[16] = "";

	tell_failures(o->s, p);
	if (o->is_load) {
		h.bytes_total = tell_figure(o->s, "bytes", p->bytes_total, is_last);
		h.bytes_done = tell_figure(o->s, "bytesDone", p->bytes_done, is_last);
		status_number(o->s, "bytesPerSecond", h.bytes_per_second);
		if (h.bytes_per_second && h.bytes_total > h.bytes_done)
			(void)human_seconds((h.bytes_total - h.bytes_done) / h.bytes_per_second, left);
		status_text(o->s, "remaining", left);
	} else {
		status_size(o->s, "freed", tell_figure(o->s, "bytesFreed", p->bytes_freed, false));
	}
	bool all_have_counted = p->objects_total && (!runs || job->nodes >= o->c->fleet.live);
	unsigned percent = o->is_load ? human_percent(h.bytes_done, h.bytes_total)
				      : human_percent(h.objects_done, h.objects_total);
	(void)tell_figure(o->s, "percent", is_last ? 100 : all_have_counted ? MIN(percent, 99u) : 0, false);
	human_progress_line(&h, line, size);
}

static void finish(struct operation *o)
{
	status_time(o->s, "completionTime", o->s->now_ns);
	o->w->memo->job = 0;
}

/* Whether the files of a load are larger than all caches together or than their Dataset's quota, so that no retry can help. */
static bool can_never_fit(const struct operation *o, const Larder__V1__JobProgress *result)
{
	const struct fleet *fleet = &o->c->fleet;
	const struct key key = key_of_dataset(o->w->dataset);
	CLEANUP(kube_json_free) cJSON *dataset = NULL;
	uint64_t room = 0, quota;

	if (!o->is_load || !result || !result->n_failures || fleet->live < fleet->count ||
	    (result->failures[0]->code != -ENOSPC && result->failures[0]->code != -EDQUOT))
		return false;
	for (const struct fleet_node *n = fleet->nodes; n < fleet->nodes + fleet->count; n++)
		room += n->member->capacity_bytes;
	if (store_get(o->c->store, &key, &dataset) == 0 &&
	    kube_quantity_parse(json_text(dataset, "spec.cache.quota"), QUANTITY_UP, &quota) == 0)
		room = MIN(room, quota);
	/* With a node selector, each node loads everything and the total counts each copy. */
	return room && !json_at(o->spec, "nodeSelector") && json_number(o->s->json, "bytes") > room;
}

static void tell_attempt_failed(struct operation *o, const Larder__V1__ClusterJob *job)
{
	const Larder__V1__JobProgress *p = job->result;
	uint64_t attempts = json_number(o->s->json, "attempts");
	int64_t wait_ns =
		job->ended_ns + backoff_after(attempts, PAUSE_FIRST_NS, PAUSE_LAST_NS) - o->s->now_ns;
	const char *path = p && !p->message[0] && p->n_failures ? p->failures[0]->path : "";
	char words[900];

	(void)snprintf(words, sizeof words, "attempt %llu: %.200s%s%s", (unsigned long long)attempts, path,
		       *path ? ": " : "",
		       p && p->message[0]   ? p->message
		       : p && p->n_failures ? p->failures[0]->message
					    : "it was cancelled");
	if (p && p->code == -EINVAL) {
		tell_failed(o, REASON_Rejected, p->message);
		finish(o);
	} else if (attempts > json_number(o->spec, "backoffLimit")) {
		tell_failed(o, REASON_BackOffLimitExceeded, words);
		finish(o);
	} else if (can_never_fit(o, p)) {
		tell_failed(o, REASON_TooLarge, words);
		finish(o);
	} else if (wait_ns > 0 || cJSON_IsTrue(json_at(o->spec, "suspend"))) {
		tell_busy(o, REASON_BackOff, words);
		work_again(o->w, MAX(wait_ns, WAIT_NS));
	} else {
		status_number(o->s, "attempts", attempts + 1);
		tell_busy(o, REASON_Running, "starting");
	}
}

static void tell_job(struct operation *o, const Larder__V1__ClusterJob *job)
{
	bool names_some = json_first(json_at(o->spec, "paths")) || json_first(json_at(o->spec, "list"));
	char line[200];

	o->w->memo->job = job->job;
	tell_progress(o, job, line, sizeof line);
	if (!job->ended_ns) {
		tell_busy(o, REASON_Running, line);
		work_again(o->w, LOOK_NS);
	} else if (job->state != LARDER__V1__JOB_PROGRESS__STATE__COMPLETE) {
		tell_attempt_failed(o, job);
	} else if (o->is_load && names_some && !json_number(o->s->json, "objects")) {
		tell_failed(o, REASON_NothingMatches, "no file in the dataset matches the given paths");
		finish(o);
	} else {
		status_condition(o->s, "Complete", true, REASON_Done, "%s", line);
		status_no_condition(o->s, "Reconciling");
		finish(o);
	}
}

/* ---- runs ---- */

static bool dataset_is_ready(const struct operation *o)
{
	const struct key k = key_of_dataset(o->w->dataset);
	CLEANUP(kube_json_free) cJSON *dataset = NULL;

	return store_get(o->c->store, &k, &dataset) == 0 && status_has_version(json_at(dataset, "status"));
}

/* 0 once the sync of this attempt has ended; -EINPROGRESS before that. */
static int sync_first(struct operation *o, const char *load, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *found = NULL;
	Larder__V1__AddJobRequest q = LARDER__V1__ADD_JOB_REQUEST__INIT;
	Larder__V1__JobSpec spec = LARDER__V1__JOB_SPEC__INIT;
	char owner[128];

	(void)snprintf(owner, sizeof owner, "sync-%.120s", load);
	int r = operations_find_job(o->c, o->w, owner, &found, err);
	if (r || (found && ((const Larder__V1__ClusterJob *)(const void *)found)->ended_ns))
		return r;
	spec.kind = LARDER__V1__JOB_SPEC__KIND__SYNC;
	spec.namespace_ = o->w->key.namespace_;
	spec.dataset = text_of(json_text(o->spec, "dataset"));
	spec.owner = owner;
	q.spec = &spec;
	if (!found)
		r = ask_masters(o->c, "AddJob", &q.base, &larder__v1__add_job_reply__descriptor, NULL, err);
	return r ? r : err_set(err, -EINPROGRESS, "waiting for the sync of the Dataset");
}

static int go_on(struct operation *o, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *job = NULL;
	char owner[128];

	(void)snprintf(owner, sizeof owner, "%.40s/%.40s/%llu", json_text(o->w->object, "metadata.uid"),
		       json_text(o->s->json, "run"), (unsigned long long)json_number(o->s->json, "attempts"));
	int r = operations_find_job(o->c, o->w, owner, &job, err);
	if (!r && job) {
		tell_job(o, (const void *)job);
		return 0;
	}
	if (!r && !dataset_is_ready(o))
		r = -ENOENT;
	if (!r && cJSON_IsTrue(json_at(o->spec, "sync")))
		r = sync_first(o, owner, err);
	if (!r)
		r = add_job(o, owner, err);
	work_again(o->w, r && r != -EINPROGRESS ? WAIT_NS : LOOK_NS);
	const struct key dataset = key_of_dataset(o->w->dataset);
	if (r == -ENOENT)
		tell_busy(o, REASON_DatasetNotReady,
			  store_has(o->c->store, &dataset)
				  ? "the Dataset is not ready yet; kubectl describe dataset shows why"
				  : "the Dataset in spec.dataset does not exist in this namespace");
	else if (r == -ENODEV)
		tell_busy(o, REASON_NoNodes, "no running cache node matches spec.nodeSelector");
	else if (r && r != -ENOMEM)
		tell_busy(o, REASON_Pending, err_words(err, r));
	return r == -ENOMEM ? r : 0;
}

static int begin(struct operation *o, struct err *err)
{
	static const char *const figures[] = {"objects",    "objectsDone", "objectsFailed",
					      "failures",   "bytes",       "bytesDone",
					      "bytesFreed", "freed",       "completionTime"};
	char run[48];
	int r = operations_cancel_job(o->c, o->w, err);

	for (size_t i = 0; i < LENGTH(figures); i++)
		cJSON_DeleteItemFromObjectCaseSensitive(o->s->json, figures[i]);
	(void)snprintf(run, sizeof run, "%s-%lld", o->selection, (long long)(o->s->now_ns / NS_PER_MS));
	status_text(o->s, "run", run);
	status_number(o->s, "attempts", 1);
	status_number(o->s, "percent", 0);
	status_time(o->s, "startTime", o->s->now_ns);
	status_time(o->s, "nextScheduleTime", o->next_ns);
	tell_busy(o, REASON_Running, "starting");
	return r;
}

/* Times that were missed, as while no operator ran, are made up for once. */
static bool is_due(struct operation *o, bool is_same)
{
	int64_t at_ns = json_time(o->s->json, "nextScheduleTime");

	if (cJSON_IsTrue(json_at(o->spec, "suspend")))
		return false;
	return o->next_ns ? at_ns && at_ns <= o->s->now_ns : !is_same;
}

static int rest(struct operation *o, bool has_ended, struct err *err)
{
	bool is_suspended = cJSON_IsTrue(json_at(o->spec, "suspend"));
	int64_t left_ns =
		json_time(o->s->json, "completionTime") - o->s->now_ns + MIN(o->ttl_ns, INT64_MAX / 2);

	status_time(o->s, "nextScheduleTime", is_suspended ? 0 : o->next_ns);
	if (!has_ended)
		tell_idle(o, is_suspended ? REASON_Suspended : REASON_Scheduled,
			  is_suspended ? "no run starts while spec.suspend is true"
				       : "waiting for the next scheduled time");
	if (o->next_ns)
		work_again(o->w, MIN(o->next_ns - o->s->now_ns, RESYNC_NS));
	if (o->next_ns || !has_ended || o->ttl_ns < 0)
		return 0;
	work_again(o->w, MIN(MAX(left_ns, WAIT_NS / 4), RESYNC_NS));
	return left_ns > 0 ? 0 : api_delete(o->c, o->w->key.kind, o->w->object, err);
}

/* One that names other files or nodes than its run did is done anew. */
static int step(struct operation *o, struct err *err)
{
	bool is_same = text_after(json_text(o->s->json, "run"), o->selection) != NULL;
	bool has_ended = json_at(o->s->json, "completionTime");

	renew_conditions(o->s);
	if (is_same && !has_ended)
		return go_on(o, err);
	if (is_due(o, is_same))
		return begin(o, err);
	int r = operations_cancel_job(o->c, o->w, err);
	return r ? r : rest(o, is_same, err);
}

int reconcile_operation(struct controller *c, struct work *w, struct err *err)
{
	struct status s;
	struct operation o = {.c = c,
			      .w = w,
			      .spec = json_at(w->object, "spec"),
			      .s = &s,
			      .is_load = w->key.kind == KIND_LOAD};

	if (!w->object || resource_is_leaving(w->object)) {
		c->jobs_are_due = true; /* the answer that named its job may have been lost */
		return operations_cancel_job(c, w, err);
	}
	status_init(&s, w->object, clock_wall_ns());
	int r = read_spec(&o, err);
	if (r == -EINVAL) {
		tell_failed(&o, REASON_Invalid, err->text);
		status_text(&s, "run", ""); /* once it is mended it begins anew */
		r = operations_cancel_job(c, w, err);
	} else if (!r) {
		r = step(&o, err);
	}
	if (r)
		status_done(&s);
	else
		r = api_status(c, w, &s, PACE_NS, err);
	return MIN(r, 0);
}
