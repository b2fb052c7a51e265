/*
 * Writable Datasets: their status, the wait for uploads before deletion, and the Datasets of dynamically provisioned volumes.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/human.h"
#include "common/base/text.h"
#include "operator-shim/cluster/internal.h"
#include "operator-shim/deletion.h"

#define CALL_NS            (3 * NS_PER_S)
#define ANNOTATION_CLUSTER "larder.dev/dataset-cluster" /* the id of the masters that last had the Dataset */

/* Nodes report the numbers of the whole cluster: a few seconds apart if they use the dataset, and else less often. */
static bool is_better(const Larder__V1__WriteStatus *s, const Larder__V1__WriteStatus *best)
{
	if (!best || !best->available || !s->available)
		return !best || !best->available;
	return !s->in_use != !best->in_use ? s->in_use : s->pending_changes > best->pending_changes;
}

static const Larder__V1__WriteStatus *find_status(const struct fleet *fleet, const struct key *dataset)
{
	const Larder__V1__WriteStatus *best = NULL;

	for (const struct fleet_node *n = fleet->nodes; n < fleet->nodes + fleet->count; n++) {
		const Larder__V1__DatasetStatus *d = n->member->live ? fleet_dataset(n, dataset) : NULL;
		const Larder__V1__WriteStatus *s = d ? d->write : NULL;
		if (s && is_better(s, best))
			best = s;
	}
	return best;
}

/* What single nodes know, worst first. Returns whether data is on no running node. */
static bool report_nodes(const struct fleet *fleet, const struct key *dataset, struct status *s)
{
	const char *lacking = NULL, *away = NULL, *full = NULL;
	unsigned long long missing_blobs = 0, short_blobs = 0, delayed_blobs = 0;

	for (const struct fleet_node *n = fleet->nodes; n < fleet->nodes + fleet->count; n++) {
		const Larder__V1__DatasetStatus *d = n->member->live ? fleet_dataset(n, dataset) : NULL;
		if (!d || !d->write)
			continue;
		missing_blobs += d->write->missing_blobs - MIN(d->write->missing_blobs, d->write->away_blobs);
		away = d->write->away_blobs ? d->write->away_node : away;
		short_blobs += d->write->short_blobs;
		delayed_blobs = MAX(delayed_blobs, d->write->delayed_blobs);
		lacking = d->write->short_blobs ? n->member->name : lacking;
		full = d->write->staging_full ? n->member->name : full;
	}
	if (missing_blobs)
		status_condition(s, "Degraded", true, REASON_DataLost,
				 "%llu pieces of written data are on no running node; "
				 "kubectl larder lost %s/%s lists the files",
				 missing_blobs, dataset->namespace_, dataset->name);
	else if (away)
		status_condition(
			s, "Degraded", true, REASON_NodeAway,
			"reads and uploads wait for written data on node %s; if it is gone for good, delete its Node",
			away);
	else if (lacking)
		status_condition(s, "Degraded", true, REASON_UnderReplicated,
				 "%llu pieces of written data have too few copies, for example on node %s",
				 short_blobs, lacking);
	else if (delayed_blobs)
		status_condition(s, "Degraded", true, REASON_UnderReplicated,
				 "%llu pieces of written data have too few copies, "
				 "until a stopped node returns or the repair delay has passed",
				 delayed_blobs);
	else if (full)
		status_condition(s, "Degraded", true, REASON_StagingFull,
				 "node %s has no room for more written data of this Dataset", full);
	return missing_blobs || away;
}

static bool has_label(const Larder__V1__NodeInfo *info, const cJSON *label)
{
	for (size_t i = 0; info && cJSON_IsString(label) && i < info->n_labels; i++) {
		const char *rest = text_after(info->labels[i], label->string);
		if (rest && *rest == '=' && strcmp(rest + 1, label->valuestring) == 0)
			return true;
	}
	return false;
}

/* WriteBack waits for the upload instead of the missing copies. */
static enum reason reason_for_few_nodes(const cJSON *dataset)
{
	return json_is(dataset, "spec.write.mode", "WriteBack") ? REASON_UnderReplicated
								: REASON_WritesUnavailable;
}

/* Copies go to running nodes that the Dataset's selector matches. */
static void report_selector(const struct fleet *fleet, const cJSON *dataset, uint32_t replicas,
			    struct status *s)
{
	size_t selected = 0;

	for (const struct fleet_node *n = fleet->nodes; n < fleet->nodes + fleet->count; n++) {
		bool matches = n->member->live && n->member->capacity_bytes > 1; /* 1: it has no tier */
		json_for_each (label, json_at(dataset, "spec.cache.nodeSelector"))
			matches = matches && has_label(n->member->info, label);
		selected += matches;
	}
	if (replicas > MAX(selected, 1) && selected < fleet->live)
		status_condition(
			s, "Degraded", true, reason_for_few_nodes(dataset),
			"spec.write.replicas is %u, but spec.cache.nodeSelector matches %zu of the running cache nodes",
			replicas, selected);
}

struct written_totals writable_totals(const struct fleet *fleet, const cJSON *namespaces)
{
	struct written_totals sum = {0};

	for (const struct fleet_node *n = fleet->nodes; n < fleet->nodes + fleet->count; n++)
		for (size_t i = 0; n->member->live && n->report && i < n->report->n_datasets; i++) {
			const Larder__V1__DatasetStatus *d = n->report->datasets[i];
			const struct key k = key_of(KIND_DATASET, d->namespace_, d->name);
			if (!d->write || !json_lists(namespaces, d->namespace_) ||
			    find_status(fleet, &k) != d->write)
				continue;
			sum.staged_bytes += d->write->staged_bytes;
			sum.metadata_bytes += d->write->metadata_used;
		}
	return sum;
}

static cJSON *cache_totals(const Larder__V1__WriteStatus *w)
{
	return json_make("{'opens': $u, 'storedFiles': $u, 'evictedFiles': $u, 'evictedBytes': $u,"
			 " 'evictedAgeSeconds': $u, 'expiredFiles': $u, 'lostFiles': $u}",
			 w->opens, w->stored_files, w->evicted_files, w->evicted_bytes,
			 (uint64_t)(w->evicted_age_ns / NS_PER_S), w->expired_files, w->lost_files);
}

void writable_report(const struct controller *c, const struct work *w, struct status *s)
{
	const Larder__V1__WriteStatus *now =
		json_at(w->object, "spec.write") ? find_status(&c->fleet, &w->key) : NULL;
	char time[JSON_TIME_MAX];

	/* The reports are old. A Dataset can be mounted before the first of them has arrived. */
	if (c->masters_away.code && json_at(w->object, "spec.write") && json_at(s->json, "metadataId")) {
		status_condition(s, "Degraded", true, REASON_WritesUnavailable,
				 "the masters are unreachable, so calls on its mounts wait");
		return;
	}
	if (now && !now->available && json_at(s->json, "write")) /* not during its first election */
		status_condition(s, "Degraded", true, REASON_WritesUnavailable,
				 "data group %u of the masters has no leader", now->group);
	if (!now || !now->available)
		return;
	cJSON *write = json_make(
		"{'stagedBytes': $u, 'pendingBytes': $u, 'pendingChanges': $u, 'conflicts': $u,"
		" 'lastConflict': $s, 'lastError': $s, 'metadataBytes': $u, 'metadataLimitBytes': $u}",
		now->staged_bytes, now->pending_bytes, now->pending_changes, now->conflicts,
		now->last_conflict, now->last_error, now->metadata_used, now->metadata_allowed);
	if (now->oldest_pending_ns)
		s->failed |=
			!json_put(write, "oldestPendingTime",
				  json_make("$s", json_time_format(now->oldest_pending_ns, false, time)));
	if (json_is(w->object, "spec.write.mode", "Cache"))
		s->failed |= !json_put(write, "cache", cache_totals(now));
	status_put(s, "write", write);
	/* The masters do not count files that exist only in the store, so their totals are complete only for Scratch. */
	if (!json_at(w->object, "spec.sources")) {
		status_number(s, "files", now->files);
		status_number(s, "bytes", now->bytes);
		status_size(s, "size", now->bytes);
	}
	if (now->quota_full)
		status_condition(
			s, "Degraded", true, REASON_StagingFull,
			"its written data has reached spec.cache.quota or the limit of its CacheQuota");
	if (now->metadata_full)
		status_condition(
			s, "Degraded", true, REASON_MetadataFull,
			"its metadata takes %llu of the %llu bytes that it may have, so no file can be created",
			(unsigned long long)now->metadata_used, (unsigned long long)now->metadata_allowed);
	report_selector(&c->fleet, w->object, now->replicas, s);
	if (report_nodes(&c->fleet, &w->key, s))
		return;
	if (now->last_error[0])
		status_condition(s, "Degraded", true, REASON_UploadFailed, "%s", now->last_error);
	else if (now->replicas > c->fleet.live)
		status_condition(s, "Degraded", true, reason_for_few_nodes(w->object),
				 "spec.write.replicas is %u, but the number of running cache nodes is %zu",
				 now->replicas, c->fleet.live);
	else if (now->open_conflicts)
		status_condition(s, "Degraded", true, REASON_WriteConflict,
				 "%s stored under another name, or undone; the last: %s",
				 human_amount(now->open_conflicts, "file").text, now->last_conflict);
}

bool writable_is_discarded(const cJSON *dataset)
{
	return strcmp(resource_annotation(dataset, ANNOTATION_DISCARD), "true") == 0;
}

/* The data of an earlier object of the same name, which this one never took over, is not this one's to delete. */
static int delete_data(struct controller *c, struct work *w, bool discard, struct err *err)
{
	struct written_dataset found;
	int r = deletion_look_up(c->masters, w->dataset, CALL_NS, &found, err);

	if (r || !found.namespace_id || (!discard && !json_is(w->object, "metadata.uid", found.uid)))
		return r;
	if (!discard)
		r = deletion_seal(c->masters, w->dataset, CALL_NS, err);
	return r ? r : deletion_run(c->masters, w->dataset, true, CALL_NS, err);
}

static bool volume_retains(const cJSON *volume)
{
	return json_is(volume, "spec.persistentVolumeReclaimPolicy", "Retain");
}

static bool is_owned_by(const cJSON *dataset, const cJSON *volume)
{
	return json_is(json_first(json_at(dataset, "metadata.ownerReferences")), "uid",
		       json_text(volume, "metadata.uid"));
}

/* What the PersistentVolumes of a Scratch Dataset ask of its files. */
struct holders {
	const cJSON *dataset;
	bool bound, retained;
};

static int note_holder(void *ctx, const cJSON *volume)
{
	struct holders *h = ctx;
	bool bound = json_is(volume, "status.phase", "Bound"), retains = volume_retains(volume);

	if (*resource_label(volume, LABEL_OWNER)) /* the operator's own, which ends with the Dataset */
		return 0;
	/* A restored volume waits for its claim. */
	bound = bound || (*resource_annotation(volume, "pv.kubernetes.io/provisioned-by") &&
			  json_at(volume, "spec.claimRef") && !json_at(volume, "spec.claimRef.uid"));
	/* A volume with a Dataset of its own hands its policy to that Dataset, and then no longer owns it. */
	if (*json_text(volume, "spec.csi.volumeAttributes." VOLUME_SPEC)) {
		retains = retains && is_owned_by(h->dataset, volume);
		bound = bound && !retains;
	}
	h->bound = h->bound || bound;
	h->retained = h->retained || retains;
	return 0;
}

static struct holders find_holders(const struct controller *c, const cJSON *dataset)
{
	const struct key key = key_of_object(KIND_DATASET, dataset);
	struct holders h = {.dataset = dataset};
	char name[sizeof key];

	(void)snprintf(name, sizeof name, "%s/%s", key.namespace_, key.name);
	if (json_is(dataset, "spec.write.mode", "Scratch") &&
	    store_each(c->store, KIND_VOLUME, name, note_holder, &h) != 0)
		h.bound = h.retained = true; /* unknown, so nothing is deleted */
	return h;
}

bool writable_volume_retains(const struct controller *c, const cJSON *dataset)
{
	return find_holders(c, dataset).retained;
}

bool writable_has_scratch_files(const cJSON *dataset)
{
	const cJSON *degraded = condition_find(json_at(dataset, "status"), "Degraded");
	bool is_counted =
		json_at(dataset, "status.write") && !json_is(degraded, "reason", "WritesUnavailable");

	if (!json_is(dataset, "spec.write.mode", "Scratch") || writable_is_discarded(dataset) ||
	    !json_at(dataset, "status.metadataId"))
		return false;
	return !is_counted || json_number(dataset, "status.files") ||
	       json_number(dataset, "status.write.stagedBytes");
}

bool writable_has_bound_claim(const struct controller *c, const cJSON *dataset)
{
	return !retention_applies(dataset) && !writable_is_discarded(dataset) &&
	       find_holders(c, dataset).bound;
}

int writable_release(struct controller *c, struct work *w, struct err *err)
{
	bool discard = writable_is_discarded(w->object);

	if (!discard && (!json_at(w->object, "spec.write") || retention_applies(w->object) ||
			 writable_volume_retains(c, w->object)))
		return 0;
	if (c->masters_away.code)
		return discard ? 0 : err_set(err, c->masters_away.code, "%s", c->masters_away.text);
	if (lease_left_ns(c->lease) < 3 * CALL_NS)
		return err_set(err, -ERR_LEASE_LOST, "this operator may have lost the leader Lease");
	int r = delete_data(c, w, discard, err);
	if (r == -ENOTEMPTY)
		sync_before_deletion(c, w);
	return r;
}

/* ---- dynamically provisioned volumes ---- */

/* The metadata that ties a Dataset to the volume of @w, or frees it from it. Owned by the caller; NULL: out of memory. */
static cJSON *ownership(const struct work *w)
{
	if (volume_retains(w->object))
		return json_make("{'annotations': {'" ANNOTATION_RETAIN "': 'true', '" ANNOTATION_RETAINED_BY
				 "': $s}}",
				 w->key.name);
	return json_make(
		"{'ownerReferences': [{'apiVersion': 'v1', 'kind': 'PersistentVolume', 'name': $s, 'uid': $s}]}",
		w->key.name, json_text(w->object, "metadata.uid"));
}

static int mark_created(struct controller *c, const struct work *w, struct err *err)
{
	const char *uid = json_text(w->object, "metadata.uid");

	return api_merge(c, &w->key,
			 json_make("{'metadata': {'uid': $s, 'annotations': {'" ANNOTATION_CREATED "': $s}}}",
				   uid, uid),
			 err);
}

int writable_spec_of(const cJSON *volume, cJSON **ret, struct err *err)
{
	CLEANUP(kube_json_free)
	cJSON *spec = cJSON_Parse(json_text(volume, "spec.csi.volumeAttributes." VOLUME_SPEC));

	if (!cJSON_IsObject(spec))
		return err_set(err, -EINVAL, "the attribute " VOLUME_SPEC " is not a JSON object");
	if ((!json_member(spec, "volume") && !json_put(spec, "volume", cJSON_CreateObject())) ||
	    !json_put(cJSON_GetObjectItemCaseSensitive(spec, "volume"), "create", cJSON_CreateFalse()))
		return -ENOMEM;
	if (capacity_is_quota(volume) &&
	    ((!json_member(spec, "cache") && !json_put(spec, "cache", cJSON_CreateObject())) ||
	     !json_put(cJSON_GetObjectItemCaseSensitive(spec, "cache"), "quota",
		       capacity_as_quota(json_text(volume, "spec.capacity.storage")))))
		return -ENOMEM;
	*ret = TAKE(spec);
	return 0;
}

static int create_dataset(struct controller *c, const struct work *w, struct err *err)
{
	const struct key dataset = key_of_dataset(w->dataset);
	CLEANUP(kube_json_free) cJSON *spec = NULL;
	CLEANUP(kube_json_free) cJSON *metadata = ownership(w);
	int r = metadata ? writable_spec_of(w->object, &spec, err) : -ENOMEM;

	if (r)
		return r;
	if (!store_has(c->store, &dataset))
		r = api_apply(c, &dataset, json_make("{'metadata': $j, 'spec': $j}", metadata, spec), err);
	else if (strcmp(dataset.name, w->key.name) == 0) /* restored with the volume */
		r = api_merge(c, &dataset, json_make("{'metadata': $j}", metadata), err);
	return r ? r : mark_created(c, w, err);
}

/* The policy of a volume can change at any time. A Dataset that the user created to get retained data back is left alone. */
static int follow_policy(struct controller *c, const struct work *w, struct err *err)
{
	const struct key key = key_of_dataset(w->dataset);
	CLEANUP(kube_json_free) cJSON *dataset = NULL;

	if (store_get(c->store, &key, &dataset) != 0 || resource_is_leaving(dataset))
		return 0;
	bool is_owned = is_owned_by(dataset, w->object);
	if (volume_retains(w->object) ? !is_owned
				      : is_owned || !*resource_annotation(dataset, ANNOTATION_RETAINED_BY))
		return 0;
	CLEANUP(kube_json_free) cJSON *metadata = ownership(w);
	bool good = volume_retains(w->object) ? json_put(metadata, "ownerReferences", cJSON_CreateNull())
					      : json_put(metadata, "annotations",
							 json_make("{'" ANNOTATION_RETAIN
								   "': $j, '" ANNOTATION_RETAINED_BY "': $j}",
								   (const cJSON *)NULL, (const cJSON *)NULL));
	return api_merge(c, &key, good ? json_make("{'metadata': $j}", metadata) : NULL, err);
}

int writable_needs_volume(const struct controller *c, const struct work *w)
{
	const struct key key = key_of_dataset(w->dataset);
	CLEANUP(kube_json_free) cJSON *dataset = NULL;
	int r = store_get(c->store, &key, &dataset);

	if (r)
		return r == -ENOENT ? 0 : r;
	return json_is(dataset, "spec.write.mode", "Scratch") && is_owned_by(dataset, w->object) &&
	       (!resource_is_leaving(w->object) || volume_retains(w->object) ||
		json_is(w->object, "status.phase", "Bound"));
}

/* Whether the text from @from to @to could be part of a namespace's name. */
static bool joins_names(const char *from, const char *to)
{
	return from <= to && from + strspn(from, "abcdefghijklmnopqrstuvwxyz0123456789-") >= to;
}

/* "team-a-data" does not: it is the directory of both team/a-data and team-a/data. */
static bool identifies_namespace(const char *path, const struct key *claim)
{
	for (const char *home = path; *home && (home = strstr(home, claim->namespace_)); home++) {
		bool is_joined = false;
		for (const char *name = path; *name && (name = strstr(name, claim->name)); name++)
			is_joined |= joins_names(home + strlen(claim->namespace_), name) ||
				     joins_names(name + strlen(claim->name), home);
		if (!is_joined)
			return true;
	}
	return false;
}

/* Only a warning, because existing classes keep their meaning. */
static void warn_of_shared_directory(struct controller *c, const struct work *w)
{
	const cJSON *ref = json_at(w->object, "spec.claimRef");
	const struct key claim = key_of(KIND_CLAIM, json_text(ref, "namespace"), json_text(ref, "name"));
	const char *path = json_text(w->object, "spec.csi.volumeAttributes." VOLUME_SUB_PATH);

	if (!*resource_annotation(w->object, "pv.kubernetes.io/provisioned-by") ||
	    !json_is(w->object, "status.phase", "Bound") ||
	    json_lists(json_at(w->object, "spec.accessModes"), "ReadOnlyMany") ||
	    strcmp(claim.namespace_, key_of_dataset(w->dataset).namespace_) == 0 ||
	    !strstr(path, claim.name) || identifies_namespace(path, &claim) || strstr(path, w->key.name))
		return;
	api_claim_event(c, w->object, "DirectoryShared",
			"claims in other namespaces can also get the directory %.200s of %s; "
			"use a StorageClass with ${pv.name} in its subPath",
			path, w->dataset);
}

/* Whether the masters are known, and are not those that the volume has recorded. */
static bool has_other_cluster(const struct controller *c, const struct work *w)
{
	return c->cluster &&
	       strtoull(resource_annotation(w->object, ANNOTATION_CLUSTER), NULL, 16) != c->cluster;
}

static int record_cluster(struct controller *c, const struct work *w, struct err *err)
{
	const struct key dataset = key_of_dataset(w->dataset);
	char id[17];

	if (!has_other_cluster(c, w) || !store_has(c->store, &dataset))
		return 0;
	(void)snprintf(id, sizeof id, "%016" PRIx64, c->cluster);
	return api_merge(c, &w->key,
			 json_make("{'metadata': {'uid': $s, 'annotations': {'" ANNOTATION_CLUSTER "': $s}}}",
				   json_text(w->object, "metadata.uid"), id),
			 err);
}

/* An uninstall deletes the Dataset and the masters' state, and leaves the claim. A Dataset that was deleted under the present
 * masters stays deleted, and so does a Scratch Dataset, whose files are gone. */
static bool is_stranded(const struct controller *c, const struct work *w, const char *text)
{
	const struct key dataset = key_of_dataset(w->dataset);

	if (!*resource_annotation(w->object, ANNOTATION_CLUSTER) || !has_other_cluster(c, w) ||
	    store_has(c->store, &dataset) || !json_is(w->object, "status.phase", "Bound"))
		return false;
	CLEANUP(kube_json_free) cJSON *spec = cJSON_Parse(text);
	return json_first(json_member(spec, "sources")) && !json_is(spec, "write.mode", "Scratch");
}

int writable_provision(struct controller *c, const struct work *w, struct err *err)
{
	const char *text = json_text(w->object, "spec.csi.volumeAttributes." VOLUME_SPEC);

	if (!*text) {
		warn_of_shared_directory(c, w);
		return 0;
	}
	const char *created = resource_annotation(w->object, ANNOTATION_CREATED);
	if (strcmp(created, "true") == 0)
		return mark_created(c, w, err);
	if (json_is(w->object, "metadata.uid", created) && !is_stranded(c, w, text)) {
		int r = follow_policy(c, w, err);
		return r ? r : record_cluster(c, w, err);
	}
	int r = resource_is_leaving(w->object) ? 0 : create_dataset(c, w, err);
	if (r == -EACCES || r == -EINVAL)
		api_claim_event(c, w->object, "WriteRefused", "the claim's Dataset cannot be created: %.400s",
				err->text);
	return r;
}
