/*
 * Deletes the directory of a provisioned volume with onDelete: delete. The provisioner deletes the PersistentVolume once its claim
 * is gone, and a finalizer keeps it until a node has removed the files. The same finalizer keeps a volume that owns a
 * Scratch Dataset until its last reclaim policy has been applied.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "api/volume.h"
#include "common/message.h"
#include "operator-shim/cluster/internal.h"

#define RETRY_NS     (30 * NS_PER_S)
#define FILL_POLL_NS (5 * NS_PER_S)
#define OWNER_BYTES  64

static const char *directory_of(const cJSON *volume)
{
	const char *path = json_text(volume, "spec.csi.volumeAttributes." VOLUME_SUB_PATH);

	return path + strspn(path, "/");
}

/* A directory that is named after the volume is nobody else's. */
static bool asks_for_deletion(const cJSON *volume)
{
	return json_is(volume, "spec.csi.volumeAttributes." VOLUME_ON_DELETE, "delete") &&
	       json_is(volume, "spec.persistentVolumeReclaimPolicy", "Delete") &&
	       strcmp(resource_annotation(volume, "pv.kubernetes.io/provisioned-by"), VOLUME_DRIVER) == 0 &&
	       strstr(directory_of(volume), json_text(volume, "metadata.name"));
}

/* 1, 0 or -errno. */
static int has_writable_dataset(const struct controller *c, const struct work *w)
{
	const struct key key = key_of_dataset(w->dataset);
	CLEANUP(kube_json_free) cJSON *dataset = NULL;
	int r = store_get(c->store, &key, &dataset);

	return r == -ENOENT ? 0 : r ? r : json_at(dataset, "spec.write") != NULL;
}

/* Compares by components, because the driver ignores repeated slashes. */
static bool is_within(const char *path, const char *directory)
{
	for (;;) {
		path += strspn(path, "/");
		directory += strspn(directory, "/");
		size_t len = strcspn(directory, "/");
		if (!len || strcspn(path, "/") != len || memcmp(path, directory, len) != 0)
			return !len;
		path += len;
		directory += len;
	}
}

struct other_volume {
	const struct work *of;
	char note[600];
};

static int uses_directory(void *ctx, const cJSON *volume)
{
	struct other_volume *other = ctx;
	const struct work *w = other->of;

	if (!is_within(directory_of(volume), directory_of(w->object)) ||
	    json_is(volume, "metadata.name", w->key.name))
		return 0;
	(void)snprintf(
		other->note, sizeof other->note,
		"the directory %.200s of %.127s is not deleted, because PersistentVolume %.200s uses it",
		directory_of(w->object), w->dataset, json_text(volume, "metadata.name"));
	return 1;
}

/* 1 if another volume shows these files, or may once it is bound; 0; -ENOMEM. */
static int find_other_volume(const struct controller *c, struct other_volume *other)
{
	const struct work *w = other->of;
	int r = store_each(c->store, KIND_VOLUME, w->dataset, uses_directory, other);

	return r ? r : store_each(c->store, KIND_VOLUME, strchr(w->dataset, '/'), uses_directory, other);
}

static void name_owner(const struct work *w, char out[OWNER_BYTES])
{
	(void)snprintf(out, OWNER_BYTES, "reclaim-%.40s", json_text(w->object, "metadata.uid"));
}

static int start_job(struct controller *c, struct work *w, char *owner, struct err *err)
{
	Larder__V1__AddJobRequest q = LARDER__V1__ADD_JOB_REQUEST__INIT;
	Larder__V1__JobSpec spec = LARDER__V1__JOB_SPEC__INIT;
	struct key dataset = key_of_dataset(w->dataset);

	spec.kind = LARDER__V1__JOB_SPEC__KIND__SYNC;
	spec.namespace_ = dataset.namespace_;
	spec.dataset = dataset.name;
	spec.owner = owner;
	spec.remove_directory = (char *)(uintptr_t)directory_of(w->object); /* only read */
	q.spec = &spec;
	return ask_masters(c, "AddJob", &q.base, &larder__v1__add_job_reply__descriptor, NULL, err);
}

static int follow_job(struct controller *c, struct work *w, struct err *err)
{
	CLEANUP(message_free) ProtobufCMessage *found = NULL;
	const char *uid = json_text(w->object, "metadata.uid");
	char owner[OWNER_BYTES];

	name_owner(w, owner);
	int r = operations_find_job(c, w, owner, &found, err);
	const Larder__V1__ClusterJob *job = (const void *)found;
	work_again(w, job && job->ended_ns ? RETRY_NS : NS_PER_S);
	if (!job || !job->ended_ns)
		return r || job ? r : start_job(c, w, owner, err);
	if (job->state == LARDER__V1__JOB_PROGRESS__STATE__COMPLETE && job->result && job->result->changed)
		return api_finalizer(c, w, false, err);
	const char *why = job->result && *job->result->message ? job->result->message
							       : "the job did not delete the directory";
	(void)api_event(c, &(struct event){&w->key, uid, "ReclaimFailed", why, false});
	w->memo->job = job->job + 1; /* the next search finds none */
	return 0;
}

/* Searches by owner, past failed attempts, because an earlier operator may have started the job. */
static int cancel_deletion(struct controller *c, struct work *w, struct err *err)
{
	char owner[OWNER_BYTES];

	name_owner(w, owner);
	for (;;) {
		CLEANUP(message_free) ProtobufCMessage *found = NULL;
		int r = operations_find_job(c, w, owner, &found, err);
		const Larder__V1__ClusterJob *job = (const void *)found;
		if (!job)
			return r == -ENOENT ? 0 : r;
		w->memo->job = job->job;
		if (!job->ended_ns)
			return operations_cancel_job(c, w, err);
		w->memo->job++;
	}
}

static int keep_directory(struct controller *c, struct work *w, struct err *err)
{
	int r = cancel_deletion(c, w, err);

	return r ? r : api_finalizer(c, w, false, err);
}

int reclaim_reconcile(struct controller *c, struct work *w, struct err *err)
{
	int has_dataset = has_writable_dataset(c, w);
	bool applies = has_dataset && asks_for_deletion(w->object);

	if (has_dataset < 0)
		return has_dataset;
	int is_needed = writable_needs_volume(c, w);
	if (is_needed < 0)
		return is_needed;
	if (is_needed && !resource_is_leaving(w->object))
		return api_finalizer(c, w, true, err);
	if (is_needed && !applies)
		return 0;
	if (!has_dataset || !resource_is_leaving(w->object))
		return api_finalizer(c, w, applies, err);
	if (!json_lists(json_at(w->object, "metadata.finalizers"), FINALIZER))
		return 0;
	if (applies && json_is(w->object, "status.phase", "Bound"))
		return cancel_deletion(c, w, err);
	if (!applies || !json_is(w->object, "status.phase", "Released"))
		return keep_directory(c, w, err);
	struct other_volume other = {.of = w};
	int r = find_other_volume(c, &other);
	if (r > 0)
		(void)api_event(c, &(struct event){&w->key, json_text(w->object, "metadata.uid"),
						   "DirectoryKept", other.note, true});
	if (r)
		return r < 0 ? r : keep_directory(c, w, err);
	r = fill_check_unused(c, w->dataset, directory_of(w->object), NULL);
	if (r == -EBUSY)
		work_again(w, FILL_POLL_NS);
	return r == -EBUSY ? 0 : r ? r : follow_job(c, w, err);
}

struct pending_search {
	struct controller *c;
	cJSON *active_namespaces; /* those that are known not to be terminating, as members */
	struct err *err;
};

/* 1, 0 or -errno. The deletion of a namespace may reach its Dataset before its claims. */
static int is_claim_ending(const struct pending_search *s, const cJSON *volume)
{
	const char *namespace_ = json_text(volume, "spec.claimRef.namespace");
	CLEANUP(kube_json_free) cJSON *claim = NULL;
	CLEANUP(kube_json_free) cJSON *home = NULL;
	const struct key key = key_of(KIND_ANY_CLAIM, namespace_, json_text(volume, "spec.claimRef.name"));

	int r = claims_get_provisioned(s->c, volume, &claim) == 0 ? 0 : api_get(s->c, &key, &claim, s->err);
	if (!r && !json_member(s->active_namespaces, namespace_))
		r = api_get_namespace(s->c, namespace_, &home, s->err);
	if (r || resource_is_leaving(claim) || resource_is_leaving(home))
		return r && r != -ENOENT ? r : 1;
	return json_put(s->active_namespaces, namespace_, cJSON_CreateTrue()) ? 0 : -ENOMEM;
}

static int check_volume(void *ctx, const cJSON *volume)
{
	const struct pending_search *s = ctx;

	if (!asks_for_deletion(volume) || !json_lists(json_at(volume, "metadata.finalizers"), FINALIZER))
		return 0;
	int r = json_is(volume, "status.phase", "Bound") ? is_claim_ending(s, volume)
							 : json_is(volume, "status.phase", "Released");
	return r <= 0 ? r
		      : err_set(s->err, -EBUSY, "the directory of PersistentVolume %s is still to be deleted",
				json_text(volume, "metadata.name"));
}

int reclaim_check_finished(struct controller *c, const struct work *w, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *active = cJSON_CreateObject();

	if (writable_is_discarded(w->object))
		return 0;
	int r = fill_check_unused(c, w->dataset, NULL, err);
	return r ? r
		 : store_each(c->store, KIND_VOLUME, w->dataset, check_volume,
			      &(struct pending_search){c, active, err});
}
