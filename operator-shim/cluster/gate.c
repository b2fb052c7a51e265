/*
 * Keeps pods from being scheduled too early. A pod with Larder's scheduling gate waits for DataLoads of its input, which
 * pods with the same data share. A node loses its startup taint once it can mount.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/dataset/fields.h"
#include "common/dataset/glob.h"
#include "common/kube/grant.h"
#include "operator-shim/cluster/internal.h"
#include "operator-shim/cluster/warm_plan.h"

#define ANNOTATION_PERCENT "larder.dev/warm-percent"
#define ANNOTATION_TIMEOUT "larder.dev/warm-timeout"
#define TIMEOUT_DEFAULT    "30m"
#define LOAD_KEPT          "1m"        /* for so long, a finished load also counts for new pods */
#define LOAD_RETRIES       UINT64_C(2) /* half a minute of pauses, for an object that will never load */
#define POLL_NS            (5 * NS_PER_S)

/* Removes the items of spec.@field whose @key is @value. Fails if the object has changed. */
static int remove_from_spec(struct controller *c, const struct work *w, const char *field, const char *key,
			    const char *value, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *kept = cJSON_CreateArray();

	json_for_each (item, json_member(json_at(w->object, "spec"), field))
		if (!json_is(item, key, value) && !json_put(kept, NULL, cJSON_Duplicate(item, true)))
			return -ENOMEM;
	return api_merge(c, &w->key,
			 json_make("{'metadata': {'resourceVersion': $s}, 'spec': {$s: $j}}",
				   json_text(w->object, "metadata.resourceVersion"), field, kept),
			 err);
}

int reconcile_startup_taint(struct controller *c, struct work *w, struct err *err)
{
	const struct key key = key_of(KIND_CSI_NODE, "", w->key.name);
	CLEANUP(kube_json_free) cJSON *registered = NULL;

	if (!resource_has_startup_taint(w->object))
		return 0;
	work_again(w, NS_PER_S);
	const struct fleet_node *n = fleet_find(&c->fleet, w->key.name);
	int r = n && n->member->live ? api_get(c, &key, &registered, err) : 0;
	if (!resource_list_has(json_at(registered, "spec.drivers"), "name", VOLUME_DRIVER))
		return r == -ENOENT ? 0 : r;
	bool has_own = resource_list_has(json_at(w->object, "spec.taints"), "key", STARTUP_TAINT);
	return remove_from_spec(c, w, "taints", "key", has_own ? STARTUP_TAINT : AUTOSCALER_TAINT, err);
}

/* ---- pods ---- */

/* The functions that take this return 0 if a volume is warm or needs no load; -ECANCELED if waiting will not help; else another
 * -errno. The message says why. */
struct gate {
	struct controller *c;
	const struct work *pod;
	uint64_t percent;
	cJSON *entries;               /* see warm_plan.h */
	const cJSON *bound;           /* the PersistentVolume that is being looked at, or NULL */
	size_t volumes;               /* of Larder */
	char newer[DATASET_FULL_MAX]; /* a dataset that has a later version than the pod waits for, or "" */
};

/* Merges one outcome into *all. A wait prevails, because the other loads are still worth it; final reasons are joined. */
static void add_outcome(struct err *all, int r, const struct err *why)
{
	const struct err before = *all;

	if (r == -ECANCELED && before.code == r)
		(void)err_set(all, r, "%s; %s", before.text, why->text);
	else if (r && (!before.code || before.code == -ECANCELED))
		(void)err_set(all, r, "%s", err_words(why, r));
}

static int admits_pod(void *ctx, const cJSON *grant)
{
	const struct gate *g = ctx;

	return grant_names(grant, g->pod->key.namespace_,
			   json_text(g->pod->object, "spec.serviceAccountName")) &&
	       (grant_opens_dataset(grant) || grant_claim_directory(g->bound, g->pod->key.namespace_));
}

static int create_load(struct controller *c, const struct key *key, const char *dataset, const char *glob,
		       struct err *err)
{
	CLEANUP(kube_json_free)
	cJSON *spec = json_make("{'dataset': $s, 'backoffLimit': $u, 'ttlAfterFinished': '" LOAD_KEPT "'}",
				dataset, LOAD_RETRIES);

	if (!spec || (*glob && !json_put(spec, strpbrk(glob, GLOB_SPECIAL) ? "paths" : "list",
					 json_make("[$s]", glob))))
		return -ENOMEM;
	return api_apply(
		c, key,
		json_make("{'metadata': {'labels': {'app.kubernetes.io/managed-by': 'larder'}}, 'spec': $j}",
			  spec),
		err);
}

/* A pod keeps the version at which it first saw the dataset, or frequent syncs would hold it for ever. 0: out of memory. */
static uint64_t pin_version(const struct gate *g, const cJSON *dataset)
{
	const char *uid = json_text(dataset, "metadata.uid");
	cJSON *loads = g->pod->memo->loads;

	return json_member(loads, uid) ||
			       json_put(loads, uid, json_make("$u", json_number(dataset, "status.version")))
		       ? json_number(loads, uid)
		       : 0;
}

static int read_outcome(const struct gate *g, const struct key *key, const cJSON *status, const char *glob,
			struct err *err)
{
	/* A load that has found nothing has a high percentage too. */
	if (!g->percent || condition_holds(status, "Complete") ||
	    (json_number(status, "bytes") && json_number(status, "percent") >= g->percent))
		return 0;
	if (condition_holds(status, "Failed"))
		return err_set(err, -ECANCELED, "DataLoad %s/%s of /%.100s failed: %s", key->namespace_,
			       key->name, glob, json_text(condition_find(status, "Failed"), "message"));
	return err_set(err, -EAGAIN, "DataLoad %s/%s has not reached %u%%", key->namespace_, key->name,
		       (unsigned)g->percent);
}

/* A final outcome is remembered, because the DataLoad may be deleted while the pod waits for another. */
static int follow_load(const struct gate *g, const cJSON *dataset, uint64_t version, const char *glob,
		       struct err *err)
{
	const char *name = json_text(dataset, "metadata.name");
	struct key key = key_of_object(KIND_LOAD, dataset);
	CLEANUP(kube_json_free) cJSON *load = NULL;
	CLEANUP(free_str)
	char *identity = mem_printf("%.40s %llu %s", json_text(dataset, "metadata.uid"),
				    (unsigned long long)version, glob);
	char hex[HASH256_HEX];

	if (!identity || !version)
		return -ENOMEM;
	hex_encode(hash256_of(identity, strlen(identity)).bytes, 6, hex);
	(void)snprintf(key.name, sizeof key.name, "warm-%.40s-%s", name, hex);
	const cJSON *known = json_member(g->pod->memo->loads, hex);
	if (known)
		return *json_string(known) ? err_set(err, -ECANCELED, "%s", json_string(known)) : 0;
	int r = store_get(g->c->store, &key, &load);
	if (r == -ENOENT)
		r = create_load(g->c, &key, name, glob, err);
	if (r)
		return r;
	r = read_outcome(g, &key, json_at(load, "status"), glob, err);
	return r == -EAGAIN || json_put(g->pod->memo->loads, hex, json_make("$s", r ? err->text : ""))
		       ? r
		       : -ENOMEM;
}

/* @csi: of the pod's @volume, or of its PersistentVolume. */
static int warm_dataset(struct gate *g, const cJSON *volume, const cJSON *csi, struct err *err)
{
	const char *given = json_text(csi, "volumeAttributes." VOLUME_DATASET),
		   *home = g->pod->key.namespace_;
	const struct key key = strchr(given, '/') ? key_of_dataset(given) : key_of(KIND_DATASET, home, given);
	CLEANUP(kube_json_free) cJSON *dataset = NULL;
	CLEANUP(kube_json_free) cJSON *globs = cJSON_CreateObject();
	char name[DATASET_FULL_MAX];
	struct err why = {0};

	if (!json_is(csi, "driver", VOLUME_DRIVER))
		return 0;
	g->volumes++;
	if (json_at(csi, "volumeAttributes." VOLUME_DATASETS))
		return err_set(err, -ECANCELED,
			       "volume %s has several Datasets, which the gate does not load",
			       json_text(volume, "name"));
	(void)snprintf(name, sizeof name, "%s/%.63s", key.namespace_, key.name);
	if (strcmp(key.namespace_, home) != 0 &&
	    store_each(g->c->store, KIND_GRANT, name, admits_pod, g) <= 0)
		return err_set(err, -EAGAIN, "no DatasetGrant lets this pod read %s", name);
	if (store_get(g->c->store, &key, &dataset) != 0 || !json_number(dataset, "status.version"))
		return err_set(err, -EAGAIN, "Dataset %s does not exist or is not ready", name);
	const struct warm_volume v = {
		.pod = g->pod->object,
		.dataset = dataset,
		.name = json_text(volume, "name"),
		.directory = json_text(csi, "volumeAttributes." VOLUME_SUB_PATH),
		.read_only = cJSON_IsTrue(json_at(volume, "persistentVolumeClaim.readOnly")) ||
			     cJSON_IsTrue(json_at(csi, "readOnly")) ||
			     json_is(csi, "volumeAttributes." VOLUME_READ_ONLY, "true") ||
			     json_lists(json_at(g->bound, "spec.accessModes"), "ReadOnlyMany")};
	int r = warm_plan(&v, g->entries, globs, &why);
	if (!json_first(json_at(dataset, "spec.sources"))) /* Scratch files are always on the nodes */
		return 0;
	add_outcome(err, r, &why);
	uint64_t version = pin_version(g, dataset);
	if (version != json_number(dataset, "status.version"))
		memcpy(g->newer, name, sizeof name);
	json_for_each (glob, globs) {
		why = (struct err){0};
		add_outcome(err, follow_load(g, dataset, version, glob->string, &why), &why);
	}
	return err->code;
}

static int warm_volume(struct gate *g, const cJSON *volume, struct err *err)
{
	struct key key = key_of(KIND_ANY_CLAIM, g->pod->key.namespace_,
				json_text(volume, "persistentVolumeClaim.claimName"));
	CLEANUP(kube_json_free) cJSON *claim = NULL;
	CLEANUP(kube_json_free) cJSON *bound = NULL;

	if (json_at(volume, "ephemeral"))
		(void)snprintf(key.name, sizeof key.name, "%s-%s", g->pod->key.name,
			       json_text(volume, "name"));
	if (!key.name[0])
		return warm_dataset(g, volume, json_at(volume, "csi"), err);
	/* The API server does not validate claimName, which becomes part of a URL here. */
	int r = dataset_subdomain_valid(key.name) ? api_get(g->c, &key, &claim, err) : -ENOENT;
	if (r)
		return r == -ENOENT ? err_set(err, -EAGAIN, "claim %s does not exist", key.name) : r;
	const struct key of_volume = key_of(KIND_VOLUME, "", json_text(claim, "spec.volumeName"));
	r = store_get(g->c->store, &of_volume, &bound);
	if (r != -ENOENT) {
		g->bound = bound;
		r = r ? r : warm_dataset(g, volume, json_at(bound, "spec.csi"), err);
		g->bound = NULL;
		return r;
	}
	/* Other claims may bind only once the pod is scheduled. */
	bool is_ours = *resource_label(claim, LABEL_OWNER) ||
		       strcmp(resource_annotation(claim, "volume.kubernetes.io/storage-provisioner"),
			      VOLUME_DRIVER) == 0;
	return is_ours ? err_set(err, -EAGAIN, "claim %s has no volume yet", key.name) : 0;
}

static int warm_volumes(struct gate *g, struct err *err)
{
	struct err why;

	json_for_each (volume, json_at(g->pod->object, "spec.volumes")) {
		why = (struct err){0};
		add_outcome(err, warm_volume(g, volume, &why), &why);
	}
	json_for_each (entry, g->entries)
		if (!cJSON_IsTrue(entry))
			add_outcome(err,
				    err_set(&why, -ECANCELED, "%.200s is in none of the pod's Datasets",
					    entry->string),
				    &why);
	if (!err->code && !g->volumes)
		return err_set(err, -ECANCELED,
			       "the pod has no bound volume of Larder, so nothing was loaded");
	if (!err->code && !g->percent)
		return err_set(err, -ECANCELED, ANNOTATION_PERCENT " is 0, so the loads were only started");
	return err->code;
}

static int warm_pod(struct gate *g, struct err *err)
{
	const cJSON *pod = g->pod->object;
	const char *percent = resource_annotation(pod, ANNOTATION_PERCENT),
		   *timeout = resource_annotation(pod, ANNOTATION_TIMEOUT);
	int64_t timeout_ns;

	timeout = *timeout ? timeout : TIMEOUT_DEFAULT;
	if (*percent && number_parse(percent, 100, &g->percent) != 0)
		return err_set(err, -ECANCELED, ANNOTATION_PERCENT " must be a number from 0 to 100");
	if (field_duration(timeout, &timeout_ns) != 0)
		return err_set(err, -ECANCELED, ANNOTATION_TIMEOUT " must be a duration like 10m");
	int result = warm_entries_read(pod, g->entries, err);
	if (result)
		return result == -EINVAL ? -ECANCELED : result;
	result = warm_volumes(g, err);
	if (result && result != -ECANCELED &&
	    clock_wall_ns() - json_time(pod, "metadata.creationTimestamp") >= timeout_ns)
		return err_wrap(err, -ECANCELED, "timed out after %.20s", timeout);
	return result;
}

int reconcile_gated_pod(struct controller *c, struct work *w, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *entries = cJSON_CreateObject();
	struct gate g = {.c = c, .pod = w, .percent = 100, .entries = entries};
	struct err why = {0};

	if (!w->object || resource_is_leaving(w->object))
		return 0;
	if (!entries || (!w->memo->loads && !(w->memo->loads = cJSON_CreateObject())))
		return -ENOMEM;
	int state = warm_pod(&g, &why);
	if (!state)
		(void)snprintf(why.text, sizeof why.text, "all loads have reached %u%%%s%s",
			       (unsigned)g.percent,
			       *g.newer ? "; they may lack what was synced after the pod's creation in " : "",
			       g.newer);
	bool waits = state && state != -ECANCELED;
	int r = waits ? 0 : remove_from_spec(c, w, "schedulingGates", "name", SCHEDULING_GATE, err);
	const struct event e = {.of = &w->key,
				.uid = json_text(w->object, "metadata.uid"),
				.reason = waits   ? "Warming"
					  : state ? "NotWarm"
						  : "Warm",
				.note = why.text};
	uint64_t hash = get_le64(hash256_of(e.note, strlen(e.note)).bytes);
	if (!r && hash != w->memo->waits_for && api_event(c, &e))
		w->memo->waits_for = hash;
	if (waits)
		work_again(w, POLL_NS);
	return r;
}
