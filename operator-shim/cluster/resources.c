#include "operator-shim/cluster/resources.h"

#include <stdio.h>
#include <string.h>

#include "api/dataset_fields.h"
#include "api/volume.h"
#include "common/base/text.h"

#define OF_LARDER "&labelSelector=app.kubernetes.io/part-of%3Dlarder"

const struct resource resources[KINDS] = {
	[KIND_DATASET] = {"Dataset", DATASET_API_VERSION, "datasets", "", false},
	[KIND_QUOTA] = {"CacheQuota", DATASET_API_VERSION, "cachequotas", "", false},
	[KIND_GRANT] = {"DatasetGrant", DATASET_API_VERSION, "datasetgrants", "", false},
	[KIND_LOAD] = {"DataLoad", DATASET_API_VERSION, "dataloads", "", false},
	[KIND_EVICT] = {"DataEvict", DATASET_API_VERSION, "dataevicts", "", false},
	[KIND_CACHE_NODE] = {"CacheNode", DATASET_API_VERSION, "cachenodes", "", false},
	[KIND_NODE] = {"Node", "v1", "nodes", "", false},
	[KIND_VOLUME] = {"PersistentVolume", "v1", "persistentvolumes", "", false},
	[KIND_CLAIM] = {"PersistentVolumeClaim", "v1", "persistentvolumeclaims",
			"&labelSelector=" LABEL_OWNER, true},
	[KIND_PROVISIONED_CLAIM] = {"PersistentVolumeClaim", "v1", "persistentvolumeclaims", "", false},
	[KIND_CLASS] = {"StorageClass", "storage.k8s.io/v1", "storageclasses", "", false},
	[KIND_POD] = {"Pod", "v1", "pods", "&fieldSelector=status.phase!%3DSucceeded,status.phase!%3DFailed",
		      true},
	[KIND_COMPLAINT] = {"Event", "v1", "events", "&fieldSelector=reason%3DFailedMount", false},
	[KIND_DAEMON_SET] = {"DaemonSet", "apps/v1", "daemonsets", OF_LARDER, false},
	[KIND_GATED_POD] = {"Pod", "v1", "pods", "&fieldSelector=spec.nodeName%3D", false},
	[KIND_REVISION] = {"ControllerRevision", "apps/v1", "controllerrevisions", OF_LARDER, false},
	[KIND_LIMIT_RANGE] = {"LimitRange", "v1", "limitranges", "", false},
	[KIND_GUARD] = {"Pod", "v1", "pods", "&labelSelector=" LABEL_COMPONENT "%3D" DRAIN_GUARD, false},
	[KIND_CRON_JOB] = {"CronJob", "batch/v1", "cronjobs", "", false},
	[KIND_JOB] = {"Job", "batch/v1", "jobs", "", false},
	[KIND_STATEFUL_SET] = {"StatefulSet", "apps/v1", "statefulsets", "", false},
	[KIND_S3_BINDING] = {"RoleBinding", "rbac.authorization.k8s.io/v1", "rolebindings",
			     "&fieldSelector=metadata.name%3Dlarder-s3", false},
	[KIND_HOLDER] = {"DaemonSet", "apps/v1", "daemonsets", "", false},
	[KIND_ANY_CLAIM] = {"PersistentVolumeClaim", "v1", "persistentvolumeclaims", "", false},
	[KIND_CSI_NODE] = {"CSINode", "storage.k8s.io/v1", "csinodes", "", false},
	[KIND_ANY_POD] = {"Pod", "v1", "pods", "", false},
	[KIND_PENDING_POD] = {"Pod", "v1", "pods", "&fieldSelector=status.phase%3DPending", false},
	[KIND_SNAPSHOT_CONTENT] = {"VolumeSnapshotContent", "snapshot.storage.k8s.io/v1",
				   "volumesnapshotcontents", "", false},
	[KIND_S3_AUTHORITY] = {"ConfigMap", "v1", "configmaps", "&fieldSelector=metadata.name%3Dlarder-s3-ca",
			       true},
};

struct key key_of(enum kind kind, const char *namespace_, const char *name)
{
	struct key k = {.kind = kind};

	(void)snprintf(k.namespace_, sizeof k.namespace_, "%s", namespace_);
	(void)snprintf(k.name, sizeof k.name, "%s", name);
	return k;
}

struct key key_of_object(enum kind kind, const cJSON *object)
{
	return key_of(kind, json_text(object, "metadata.namespace"), json_text(object, "metadata.name"));
}

struct key key_of_dataset(const char *dataset)
{
	size_t len = strcspn(dataset, "/");
	struct key k = key_of(KIND_DATASET, dataset, dataset + len + (dataset[len] != 0));

	k.namespace_[MIN(len, sizeof k.namespace_ - 1)] = 0;
	return k;
}

const char *key_path(const struct key *k, const char *rest, char out[RESOURCE_PATH_MAX])
{
	const struct resource *r = &resources[k->kind];

	(void)snprintf(out, RESOURCE_PATH_MAX, "/%s/%s%s%s/%s%s%s%s",
		       strchr(r->api_version, '/') ? "apis" : "api", r->api_version,
		       k->namespace_[0] ? "/namespaces/" : "", k->namespace_, r->plural,
		       k->name[0] ? "/" : "", k->name, rest);
	return out;
}

const char *resource_label(const cJSON *object, const char *name)
{
	return json_string(json_member(json_at(object, "metadata.labels"), name));
}

const char *resource_annotation(const cJSON *object, const char *name)
{
	return json_string(json_member(json_at(object, "metadata.annotations"), name));
}

const char *resource_daemon_node(const cJSON *pod)
{
	const cJSON *terms = json_at(
		pod,
		"spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms");
	const cJSON *field = json_first(json_at(json_first(terms), "matchFields"));

	return json_string(json_first(json_at(field, "values")));
}

bool resource_init_advances(const cJSON *pod)
{
	bool has_begun = false;

	json_for_each (c, json_at(pod, "status.initContainerStatuses")) {
		if (json_at(c, "state.running") || json_is(c, "state.terminated.reason", "Completed"))
			has_begun = true;
		else if (!json_is(c, "state.waiting.reason", "PodInitializing"))
			return false;
	}
	return has_begun;
}

bool resource_list_has(const cJSON *list, const char *path, const char *value)
{
	json_for_each (item, list)
		if (json_is(item, path, value))
			return true;
	return false;
}

bool resource_has_startup_taint(const cJSON *node)
{
	const cJSON *taints = json_at(node, "spec.taints");

	return resource_list_has(taints, "key", STARTUP_TAINT) ||
	       resource_list_has(taints, "key", AUTOSCALER_TAINT);
}

bool resource_reports_no_grant(const cJSON *event)
{
	return strstr(json_text(event, "message"), "; create a DatasetGrant") != NULL;
}

bool resource_is_leaving(const cJSON *object)
{
	return json_text(object, "metadata.deletionTimestamp")[0];
}

/* One that is named without a namespace is in @home. False: that is no name. */
static bool name_dataset(const char *home, const char *name, char out[DATASET_FULL_MAX])
{
	int len = strchr(name, '/') ? snprintf(out, DATASET_FULL_MAX, "%s", name)
				    : snprintf(out, DATASET_FULL_MAX, "%s/%s", home, name);
	const struct key k = key_of_dataset(out);

	return len < (int)DATASET_FULL_MAX && dataset_label_valid(k.namespace_) &&
	       dataset_label_valid(k.name);
}

static bool name_dataset_of_volume(const cJSON *volume, char out[DATASET_FULL_MAX])
{
	if (json_at(volume, "spec.csi.volumeAttributes." VOLUME_DATASETS))
		return snprintf(out, DATASET_FULL_MAX, SEVERAL_DATASETS) > 0;
	bool fits = kube_volume_dataset(volume, out, DATASET_FULL_MAX);
	const struct key k = key_of_dataset(out);
	return fits && (out[0] == '/' || dataset_label_valid(k.namespace_)) && dataset_label_valid(k.name);
}

static bool tell_dataset(enum kind kind, const cJSON *object, char out[DATASET_FULL_MAX])
{
	const char *home = json_text(object, "metadata.namespace");

	out[0] = 0;
	switch (kind) {
	case KIND_DATASET:
		return name_dataset(home, json_text(object, "metadata.name"), out);
	case KIND_GRANT:
	case KIND_LOAD:
	case KIND_EVICT:
		return name_dataset(home, json_text(object, "spec.dataset"), out);
	case KIND_VOLUME:
		return json_is(object, "spec.csi.driver", VOLUME_DRIVER) &&
		       name_dataset_of_volume(object, out);
	case KIND_CLAIM:
		return name_dataset(
			home,
			json_string(json_member(json_at(object, "metadata.annotations"), ANNOTATION_SHOWS)),
			out);
	case KIND_PROVISIONED_CLAIM:
		return strcmp(resource_annotation(object, "volume.kubernetes.io/storage-provisioner"),
			      VOLUME_DRIVER) == 0;
	case KIND_CLASS:
		return json_is(object, "provisioner", VOLUME_DRIVER) &&
		       name_dataset("", json_text(object, "parameters." VOLUME_DATASET), out);
	case KIND_GATED_POD:
		return resource_list_has(json_at(object, "spec.schedulingGates"), "name", SCHEDULING_GATE);
	case KIND_COMPLAINT:
		return json_is(object, "involvedObject.kind", "Pod") &&
		       (strstr(json_text(object, "message"),
			       VOLUME_DRIVER " not found in the list of registered") ||
			resource_reports_no_grant(object));
	default:
		return kind != KIND_POD;
	}
}

static void keep_members(cJSON *object, const char *prefix)
{
	for (cJSON *member = object ? object->child : NULL, *next; member; member = next) {
		next = member->next;
		if (!member->string || !text_after(member->string, prefix))
			cJSON_Delete(cJSON_DetachItemViaPointer(object, member));
	}
}

static void keep_mounts(cJSON *containers)
{
	for (cJSON *one = containers ? containers->child : NULL; one; one = one->next)
		keep_members(one, "volumeMounts");
}

bool resource_trim(enum kind kind, cJSON *object, char ret_dataset[DATASET_FULL_MAX])
{
	cJSON *metadata = cJSON_GetObjectItemCaseSensitive(object, "metadata");
	bool is_ours = tell_dataset(kind, object, ret_dataset);

	cJSON_DeleteItemFromObjectCaseSensitive(object,
						"apiVersion"); /* the items of some lists have neither */
	cJSON_DeleteItemFromObjectCaseSensitive(object, "kind");
	cJSON_DeleteItemFromObjectCaseSensitive(metadata, "managedFields");
	cJSON *annotations = cJSON_GetObjectItemCaseSensitive(metadata, "annotations");
	bool has_requests = kind == KIND_DATASET || kind == KIND_GATED_POD || kind == KIND_PROVISIONED_CLAIM;
	if (has_requests)
		keep_members(annotations, "larder.dev/");
	if (kind == KIND_GATED_POD) {
		cJSON *spec = cJSON_GetObjectItemCaseSensitive(object, "spec");
		keep_mounts(cJSON_GetObjectItemCaseSensitive(spec, "containers"));
		keep_mounts(cJSON_GetObjectItemCaseSensitive(spec, "initContainers"));
	}
	if (has_requests ? !json_first(annotations) : kind != KIND_VOLUME)
		cJSON_DeleteItemFromObjectCaseSensitive(metadata, "annotations");
	if (kind == KIND_NODE) { /* their kubelets write all the time, and nothing that is kept changes */
		if (!resource_has_startup_taint(object))
			cJSON_DeleteItemFromObjectCaseSensitive(metadata, "resourceVersion");
		cJSON_DeleteItemFromObjectCaseSensitive(object, "status");
	}
	return is_ours;
}
