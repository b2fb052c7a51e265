/*
 * Keeps pods from being scheduled too early. A pod with Larder's scheduling gate waits for a DataLoad of each of its volumes, which
 * pods with the same data share. A node loses its startup taint once it can mount.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/quantity.h"
#include "common/dataset/fields.h"
#include "common/dataset/glob.h"
#include "operator-shim/cluster/internal.h"

#define ANNOTATION_PERCENT "larder.dev/warm-percent"
#define ANNOTATION_TIMEOUT "larder.dev/warm-timeout"
#define TIMEOUT_DEFAULT    "30m"
#define LOAD_KEPT          "1m" /* for so long, a finished load also counts for new pods */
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
};

static int admits_pod(void *ctx, const cJSON *grant)
{
	const struct gate *g = ctx;

	json_for_each (to, resource_is_leaving(grant) ? NULL : json_at(grant, "spec.to")) {
		const cJSON *accounts = json_at(to, "serviceAccounts");
		if (json_is(to, "namespace", g->pod->key.namespace_) &&
		    (!json_first(accounts) ||
		     json_lists(accounts, json_text(g->pod->object, "spec.serviceAccountName"))))
			return 1;
	}
	return 0;
}

static int create_load(struct controller *c, const struct key *key, const char *dataset, const char *path,
		       struct err *err)
{
	CLEANUP(kube_json_free)
	cJSON *spec = json_make("{'dataset': $s, 'ttlAfterFinished': '" LOAD_KEPT "'}", dataset);

	if (!spec || (*path && !json_put(spec, "list", json_make("[$s]", path))))
		return -ENOMEM;
	return api_apply(
		c, key,
		json_make("{'metadata': {'labels': {'app.kubernetes.io/managed-by': 'larder'}}, 'spec': $j}",
			  spec),
		err);
}

static int follow_load(const struct gate *g, const cJSON *dataset, const char *sub_path, struct err *err)
{
	const char *name = json_text(dataset, "metadata.name");
	struct key key = key_of_object(KIND_LOAD, dataset);
	CLEANUP(kube_json_free) cJSON *load = NULL;
	char identity[1200], path[1024], hex[HASH256_HEX];
	size_t len = strlen(sub_path);

	sub_path = glob_trim(sub_path, &len);
	(void)snprintf(path, sizeof path, "%.*s", (int)MIN(len, sizeof path), sub_path);
	/* A load of another version says nothing about this one. */
	(void)snprintf(identity, sizeof identity, "%.40s %llu %s", json_text(dataset, "metadata.uid"),
		       (unsigned long long)json_number(dataset, "status.version"), path);
	hex_encode(hash256_of(identity, strlen(identity)).bytes, 6, hex);
	(void)snprintf(key.name, sizeof key.name, "warm-%.40s-%s", name, hex);
	int r = store_get(g->c->store, &key, &load);
	if (r == -ENOENT)
		r = create_load(g->c, &key, name, path, err);
	const cJSON *status = json_at(load, "status");
	if (r || json_number(status, "percent") >= g->percent)
		return r;
	if (condition_holds(status, "Failed"))
		return err_set(err, -ECANCELED, "DataLoad %s/%s failed: %s", key.namespace_, key.name,
			       json_text(condition_find(status, "Failed"), "message"));
	return err_set(err, -EAGAIN, "DataLoad %s/%s has not reached %u%%", key.namespace_, key.name,
		       (unsigned)g->percent);
}

/* @csi: of a PersistentVolume or an inline volume. A volume that the pod may write to is its output, and is not loaded. */
static int warm_dataset(struct gate *g, const cJSON *csi, bool read_only, struct err *err)
{
	const char *given = json_text(csi, "volumeAttributes." VOLUME_DATASET),
		   *home = g->pod->key.namespace_;
	const struct key key = strchr(given, '/') ? key_of_dataset(given) : key_of(KIND_DATASET, home, given);
	CLEANUP(kube_json_free) cJSON *dataset = NULL;
	char name[sizeof key];

	if (!json_is(csi, "driver", VOLUME_DRIVER))
		return 0;
	(void)snprintf(name, sizeof name, "%s/%s", key.namespace_, key.name);
	if (strcmp(key.namespace_, home) != 0 &&
	    store_each(g->c->store, KIND_GRANT, name, admits_pod, g) <= 0)
		return err_set(err, -EAGAIN, "no DatasetGrant lets this pod read %s", name);
	if (store_get(g->c->store, &key, &dataset) != 0 || !json_number(dataset, "status.version"))
		return err_set(err, -EAGAIN, "Dataset %s does not exist or is not ready", name);
	read_only = read_only || cJSON_IsTrue(json_at(csi, "readOnly")) ||
		    json_is(csi, "volumeAttributes." VOLUME_READ_ONLY, "true");
	if (!json_at(dataset, "spec.sources") || (json_at(dataset, "spec.write") && !read_only))
		return 0;
	return follow_load(g, dataset, json_text(csi, "volumeAttributes." VOLUME_SUB_PATH), err);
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
		return warm_dataset(g, json_at(volume, "csi"), false, err);
	/* The API server does not validate claimName, which becomes part of a URL here. */
	int r = dataset_subdomain_valid(key.name) ? api_get(g->c, &key, &claim, err) : -ENOENT;
	if (r)
		return r == -ENOENT ? err_set(err, -EAGAIN, "claim %s does not exist", key.name) : r;
	const struct key of_volume = key_of(KIND_VOLUME, "", json_text(claim, "spec.volumeName"));
	r = store_get(g->c->store, &of_volume, &bound);
	if (r != -ENOENT)
		return r ? r
			 : warm_dataset(g, json_at(bound, "spec.csi"),
					cJSON_IsTrue(json_at(volume, "persistentVolumeClaim.readOnly")), err);
	/* Other claims may bind only once the pod is scheduled. */
	bool is_ours = *resource_label(claim, LABEL_OWNER) ||
		       strcmp(resource_annotation(claim, "volume.kubernetes.io/storage-provisioner"),
			      VOLUME_DRIVER) == 0;
	return is_ours ? err_set(err, -EAGAIN, "claim %s has no volume yet", key.name) : 0;
}

static int warm_pod(struct gate *g, struct err *err)
{
	const cJSON *pod = g->pod->object;
	const char *percent = resource_annotation(pod, ANNOTATION_PERCENT),
		   *timeout = resource_annotation(pod, ANNOTATION_TIMEOUT);
	int64_t timeout_ns;
	int result = 0;

	timeout = *timeout ? timeout : TIMEOUT_DEFAULT;
	if (*percent && number_parse(percent, 100, &g->percent) != 0)
		return err_set(err, -ECANCELED, ANNOTATION_PERCENT " must be a number from 0 to 100");
	if (field_duration(timeout, &timeout_ns) != 0)
		return err_set(err, -ECANCELED, ANNOTATION_TIMEOUT " must be a duration like 10m");
	json_for_each (volume, json_at(pod, "spec.volumes")) {
		struct err why = {0};
		int r = warm_volume(g, volume, &why);
		if (r && (!result || result == -ECANCELED)) /* the other loads are still worth the wait */
			result = err_set(err, r, "%s", err_words(&why, r));
	}
	if (result && result != -ECANCELED &&
	    clock_wall_ns() - json_time(pod, "metadata.creationTimestamp") >= timeout_ns)
		return err_wrap(err, -ECANCELED, "timed out after %.20s", timeout);
	return result;
}

int reconcile_gated_pod(struct controller *c, struct work *w, struct err *err)
{
	struct gate g = {.c = c, .pod = w, .percent = 100};
	struct err why = {0};

	if (!w->object || resource_is_leaving(w->object))
		return 0;
	int state = warm_pod(&g, &why);
	bool waits = state && state != -ECANCELED;
	int r = waits ? 0 : remove_from_spec(c, w, "schedulingGates", "name", SCHEDULING_GATE, err);
	const struct event e = {.of = &w->key,
				.uid = json_text(w->object, "metadata.uid"),
				.reason = waits   ? "Warming"
					  : state ? "NotWarm"
						  : "Warm",
				.note = state ? why.text : "no load is left to wait for"};
	uint64_t hash = get_le64(hash256_of(e.note, strlen(e.note)).bytes);
	if (!r && hash != w->memo->waits_for && api_event(c, &e))
		w->memo->waits_for = hash;
	if (waits)
		work_again(w, POLL_NS);
	return r;
}
