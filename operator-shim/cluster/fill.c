/*
 * Fills a restored or cloned volume by a job of the masters, and then annotates it, which lets pods mount it. The job belongs
 * to the Dataset that it reads.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "api/volume.h"
#include "common/base/quantity.h"
#include "common/kube/fill.h"
#include "common/message.h"
#include "operator-shim/cluster/internal.h"

#define RETRY_FIRST_NS (10 * NS_PER_S)
#define RETRY_LAST_NS  (3600 * NS_PER_S)

struct fill {
	struct controller *c;
	struct work *volume;
	struct fill_source source;
	struct work job; /* for the calls that take the job's dataset and number from a work item */
	struct memo memo;
	char owner[64];
};

static void warn(struct controller *c, const struct work *w, const char *why)
{
	const cJSON *ref = json_at(w->object, "spec.claimRef");
	const struct key claim = key_of(KIND_CLAIM, json_text(ref, "namespace"), json_text(ref, "name"));

	(void)api_event(c, &(struct event){&claim, json_text(ref, "uid"), "FillFailed", why, true});
}

static bool is_abandoned(const cJSON *volume)
{
	return json_is(volume, "status.phase", "Released");
}

/* A volume that came from a backup, or was bound again, may hold newer files, which a fill would remove. */
static bool has_first_claim(const cJSON *volume)
{
	const char *uid = json_text(volume, "spec.claimRef.uid");

	return *uid && strstr(json_text(volume, "metadata.name"), uid);
}

static bool is_target_ready(const struct fill *f)
{
	const struct key key = key_of_dataset(f->volume->dataset);
	CLEANUP(kube_json_free) cJSON *dataset = NULL;

	return store_get(f->c->store, &key, &dataset) == 0 &&
	       condition_holds(json_at(dataset, "status"), "Ready");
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

	if (!is_target_ready(f))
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
	return ask_masters(f->c, "AddJob", &q.base, &larder__v1__add_job_reply__descriptor, NULL, err);
}

static int mark_filled(const struct fill *f, struct err *err)
{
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

	if (job->ended_ns + pause_ns <= clock_wall_ns())
		f->memo.job = job->job + 1; /* the next search finds none */
	else
		warn(f->c, f->volume,
		     result && *result->message     ? result->message
		     : result && result->n_failures ? result->failures[0]->message
						    : "the job was canceled; it will start again");
}

/* Returns as fill_reconcile(). */
static int follow_job(struct fill *f, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *found = NULL;
	bool is_wanted = fill_is_pending(f->volume->object) && !is_abandoned(f->volume->object) &&
			 has_first_claim(f->volume->object);
	int r = operations_find_job(f->c, &f->job, f->owner, &found, err);
	const Larder__V1__ClusterJob *job = (const void *)found;

	if (!job && !is_wanted)
		return r == -ENOENT ? 0 : r;
	work_again(f->volume, NS_PER_S);
	if (!job) {
		r = r ? r : start_job(f, err);
		if (r == -ENOENT)
			warn(f->c, f->volume, err_words(err, r));
		return r;
	}
	f->memo.job = job->job + (!is_wanted && job->ended_ns);
	if (!is_wanted)
		return job->ended_ns || (r = operations_cancel_job(f->c, &f->job, err)) == 0 ? 1 : r;
	if (job->state == LARDER__V1__JOB_PROGRESS__STATE__COMPLETE)
		return mark_filled(f, err);
	if (job->ended_ns)
		retry_later(f, job);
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
	if (!r && is_pending && !has_first_claim(w->object)) /* no job is running now */
		warn(c, w,
		     "the volume was not filled for its first claim; to use it as it is, "
		     "annotate its PersistentVolume with " ANNOTATION_FILLED "=true");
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

	if (!fill_read_source(volume, &source) || is_abandoned(volume) || !has_first_claim(volume) ||
	    strcmp(source.dataset, s->dataset) != 0 ||
	    (s->directory && (!source.directory || strcmp(source.directory, s->directory) != 0)))
		return 0;
	return err_set(s->err, -EBUSY, "claim %s/%s is still being filled from it",
		       json_text(volume, "spec.claimRef.namespace"), json_text(volume, "spec.claimRef.name"));
}

int fill_check_unused(const struct controller *c, const char *dataset, const char *directory, struct err *err)
{
	return store_each(c->store, KIND_VOLUME, NULL, reads_source,
			  &(struct source_search){dataset, directory, err});
}
