/*
 * Fills a restored or cloned volume by a job of the masters, and then annotates it, which lets pods mount it. The job belongs
 * to the Dataset that it reads.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "api/volume.h"
#include "common/base/human.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/kube/fill.h"
#include "common/message.h"
#include "operator-shim/cluster/internal.h"

#define PROGRESS_STEP      20u         /* percent */
#define UNFILLED_BYTES_MAX (16u << 10) /* a spec must stay small */
#define RETRY_FIRST_NS     (10 * NS_PER_S)
#define RETRY_LAST_NS      (3600 * NS_PER_S)

struct fill {
	struct controller *c;
	struct work *volume;
	struct fill_source source;
	struct work job; /* for the calls that take the job's dataset and number from a work item */
	struct memo memo;
	char owner[64];
};

static void warn(const struct fill *f, const char *why)
{
	api_claim_event(f->c, f->volume->object, "FillFailed", "%s", why);
}

/* Warns if @dataset has a problem that needs its user. Returns whether it is Ready. */
static bool is_ready(const struct fill *f, const char *dataset)
{
	const struct key key = key_of_dataset(dataset);
	CLEANUP(kube_json_free) cJSON *object = NULL;

	if (store_get(f->c->store, &key, &object) != 0)
		return false;
	const cJSON *ready = condition_find(json_at(object, "status"), "Ready");
	if (json_is(ready, "status", "True"))
		return true;
	if (reason_warns(json_text(ready, "reason")))
		api_claim_event(f->c, f->volume->object, "FillFailed", "Dataset %s is not ready: %s", dataset,
				json_text(ready, "message"));
	return false;
}

static int start_job(struct fill *f, struct err *err)
{
	Larder__V1__AddJobRequest q = LARDER__V1__ADD_JOB_REQUEST__INIT;
	Larder__V1__JobSpec spec = LARDER__V1__JOB_SPEC__INIT;
	Larder__V1__CopySpec copy = LARDER__V1__COPY_SPEC__INIT;
	Larder__V1__SnapshotSpec snapshot = LARDER__V1__SNAPSHOT_SPEC__INIT;
	Larder__V1__Fill fill = LARDER__V1__FILL__INIT;
	const cJSON *volume = json_at(f->volume->object, "spec");
	struct key from = key_of_dataset(f->source.dataset), to = key_of_dataset(f->volume->dataset);

	if (!is_ready(f, f->volume->dataset))
		return 0;
	if (number_parse(json_text(volume, "csi.volumeAttributes." VOLUME_SIZE), INT64_MAX, &fill.bytes) != 0)
		fill.bytes = 0;
	fill.volume = message_text(json_text(volume, "csi.volumeHandle"));
	fill.tenant = message_text(json_text(volume, "claimRef.namespace"));
	snapshot.name = f->source.snapshot.name;
	snapshot.policy = f->source.snapshot.policy;
	snapshot.scope = f->source.snapshot.scope;
	copy.from = message_text(f->source.directory ? f->source.directory : "");
	copy.to_namespace = to.namespace_;
	copy.to_dataset = to.name;
	copy.to = message_text(json_text(volume, "csi.volumeAttributes." VOLUME_SUB_PATH));
	copy.recursive = copy.confirmed = true;
	copy.fill = &fill;
	copy.consistent = f->source.directory != NULL;
	spec.kind = LARDER__V1__JOB_SPEC__KIND__COPY;
	spec.namespace_ = from.namespace_;
	spec.dataset = from.name;
	spec.owner = f->owner;
	spec.copy = &copy;
	spec.snapshot = f->source.directory ? NULL : &snapshot;
	q.spec = &spec;
	int r = ask_masters(f->c, "AddJob", &q.base, &larder__v1__add_job_reply__descriptor, NULL, err);
	if (!r)
		api_claim_event(f->c, f->volume->object, "Filling", "started to copy %s %s%s",
				f->source.directory ? "the files of" : "snapshot",
				f->source.directory ? f->source.dataset : "",
				f->source.directory ? "" : f->source.snapshot.name);
	return r;
}

/* In steps, so that a fill of any length has only a few events. */
static void report_progress(const struct fill *f, const Larder__V1__JobProgress *p)
{
	uint64_t percent = p && p->objects_total ? human_percent(p->bytes_done + p->objects_done,
								 p->bytes_total + p->objects_total)
						 : 0;
	char size[16];

	if (!p || !p->objects_total)
		(void)is_ready(f, f->source.dataset);
	if (!p || percent < PROGRESS_STEP || percent >= 100)
		return;
	bytes_format(p->bytes_total, size);
	api_claim_event(f->c, f->volume->object, "Filling", "copied %" PRIu64 "%% of %s (%s)",
			percent - percent % PROGRESS_STEP, human_amount(p->objects_total, "file").text, size);
}

static int mark_filled(const struct fill *f, const Larder__V1__JobProgress *p, struct err *err)
{
	char size[16];

	bytes_format(p ? p->bytes_total : 0, size);
	if (p && p->objects_total)
		api_claim_event(f->c, f->volume->object, "Filled", "the volume has its %s (%s)",
				human_amount(p->objects_total, "file").text, size);
	else
		api_claim_event(f->c, f->volume->object, "Filled",
				"no file was copied: the source is empty, or the volume already had files");
	f->c->s3_ns = 0; /* the gateway's keys now cover it */
	return api_merge(f->c, &f->volume->key,
			 json_make("{'metadata': {'uid': $s, 'annotations': {'" ANNOTATION_FILLED
				   "': 'true'}}}",
				   json_text(f->volume->object, "metadata.uid")),
			 err);
}

/* A clone starts from nothing each time, so a long attempt is followed by a long pause. */
static void retry_later(struct fill *f, const Larder__V1__ClusterJob *job)
{
	const Larder__V1__JobProgress *result = job->result;
	int64_t pause_ns = MIN(MAX(4 * (job->ended_ns - job->began_ns), RETRY_FIRST_NS), RETRY_LAST_NS);

	if (result && result->n_failures)
		api_claim_event(f->c, f->volume->object, "FillFailed",
				"%s failed; the first is \"%.300s\": %s",
				human_amount(result->objects_failed, "file").text, result->failures[0]->path,
				result->failures[0]->message);
	else
		warn(f, result && *result->message ? result->message
						   : "the job was canceled; it will start again");
	if (job->ended_ns + pause_ns <= clock_wall_ns())
		f->memo.job = job->job + 1; /* the next search finds none */
}

/* Returns as fill_reconcile(). */
static int follow_job(struct fill *f, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *found = NULL;
	bool is_wanted = fill_is_wanted(f->volume->object);
	int r = operations_find_job(f->c, &f->job, f->owner, &found, err);
	const Larder__V1__ClusterJob *job = (const void *)found;

	if (!job && !is_wanted)
		return r == -ENOENT ? 0 : r;
	work_again(f->volume, NS_PER_S);
	if (!job) {
		r = r ? r : start_job(f, err);
		if (r == -ENOENT)
			api_claim_event(
				f->c, f->volume->object, "FillFailed",
				"Dataset %s, which has the source, does not exist; create it, or delete the claim",
				f->source.dataset);
		else if (r && r != -ERR_LEASE_LOST)
			warn(f, err_words(err, r));
		return r;
	}
	f->memo.job = job->job + (!is_wanted && job->ended_ns);
	if (!is_wanted)
		return job->ended_ns || (r = operations_cancel_job(f->c, &f->job, err)) == 0 ? 1 : r;
	if (job->state == LARDER__V1__JOB_PROGRESS__STATE__COMPLETE)
		return mark_filled(f, job->result, err);
	if (job->ended_ns)
		retry_later(f, job);
	else
		report_progress(f, job->result);
	return 0;
}

int fill_reconcile(struct controller *c, struct work *w, struct err *err)
{
	struct fill f = {.c = c, .volume = w, .memo.job = w->memo->fill_job};
	bool is_pending = fill_is_pending(w->object);

	/* If an administrator annotates the volume, a job that is still running must not empty it again. */
	if (!fill_read_origin(w->object, &f.source) || (!is_pending && w->memo->has_no_fill_job))
		return 0;
	f.job.memo = &f.memo;
	memcpy(f.job.dataset, f.source.dataset, sizeof f.job.dataset);
	(void)snprintf(f.owner, sizeof f.owner, "fill-%.40s", json_text(w->object, "metadata.uid"));
	int r = follow_job(&f, err);
	w->memo->fill_job = f.memo.job;
	w->memo->has_no_fill_job = !is_pending && !r;
	return r;
}

struct source_search {
	const char *dataset, *directory;
	struct err *err;
};

static int reads_source(void *ctx, const cJSON *volume)
{
	const struct source_search *s = ctx;
	struct fill_source source;

	if (!fill_read_source(volume, &source) || !fill_is_wanted(volume) ||
	    strcmp(source.dataset, s->dataset) != 0 ||
	    (s->directory && (!source.directory || strcmp(source.directory, s->directory) != 0)))
		return 0;
	return err_set(s->err, -EBUSY, "claim %s/%s is still being filled from it, in volume %s",
		       json_text(volume, "spec.claimRef.namespace"), json_text(volume, "spec.claimRef.name"),
		       json_text(volume, "metadata.name"));
}

int fill_check_unused(const struct controller *c, const char *dataset, const char *directory, struct err *err)
{
	return store_each(c->store, KIND_VOLUME, NULL, reads_source,
			  &(struct source_search){dataset, directory, err});
}

static int add_unfilled(void *ctx, const cJSON *volume)
{
	const char *directory = json_text(volume, "spec.csi.volumeAttributes." VOLUME_SUB_PATH);
	char **list = ctx;

	if (!fill_is_wanted(volume) || strlen(*list) > UNFILLED_BYTES_MAX)
		return 0;
	CLEANUP(free_str) char *before = *list;
	*list = mem_printf("%s/%s%s\n", before, directory, *directory ? "/" : "");
	return *list ? 0 : -ENOMEM;
}

char *fill_list_unfilled(const struct controller *c, const char *dataset)
{
	char *list = mem_strdup("");

	return list && store_each(c->store, KIND_VOLUME, dataset, add_unfilled, &list) == 0 ? list
											    : mem_free(list);
}
