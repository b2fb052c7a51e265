#include "common/kube/saved_claims.h"

#include <errno.h>
#include <string.h>

#include "api/volume.h"
#include "common/kube/kube.h"

#define PROVISIONED_BY "pv.kubernetes.io/provisioned-by"

/* Without uids, status, and the annotations that say that it is bound. */
static cJSON *copy_object(const char *kind, const cJSON *object)
{
	const cJSON *m = json_at(object, "metadata");
	cJSON *copy =
		json_make("{'apiVersion': 'v1', 'kind': $s, 'spec': $j,"
			  " 'metadata': {'name': $j, 'namespace': $j, 'labels': $j, 'annotations': $j}}",
			  kind, json_at(object, "spec"), json_at(m, "name"), json_at(m, "namespace"),
			  json_at(m, "labels"), json_at(m, "annotations"));
	cJSON *annotations = cJSON_GetObjectItem(cJSON_GetObjectItem(copy, "metadata"), "annotations");
	cJSON *reference = cJSON_GetObjectItem(cJSON_GetObjectItem(copy, "spec"), "claimRef");

	cJSON_DeleteItemFromObject(annotations, "pv.kubernetes.io/bind-completed");
	cJSON_DeleteItemFromObject(annotations, "pv.kubernetes.io/bound-by-controller");
	cJSON_DeleteItemFromObject(reference, "uid");
	cJSON_DeleteItemFromObject(reference, "resourceVersion");
	return copy;
}

static const cJSON *find_claim(const cJSON *claims, const cJSON *volume)
{
	if (strcmp(json_string(json_member(json_at(volume, "metadata.annotations"), PROVISIONED_BY)),
		   VOLUME_DRIVER) != 0)
		return NULL;
	json_for_each (claim, claims)
		if (json_is(claim, "metadata.uid", json_text(volume, "spec.claimRef.uid")) &&
		    json_is(claim, "spec.volumeName", json_text(volume, "metadata.name")))
			return json_is(json_first(json_at(claim, "metadata.ownerReferences")), "kind", "Pod")
				       ? NULL
				       : claim;
	return NULL;
}

cJSON *saved_claims_make(const cJSON *volumes, const cJSON *claims)
{
	CLEANUP(kube_json_free) cJSON *saved = cJSON_CreateArray();

	json_for_each (volume, volumes) {
		const cJSON *claim = find_claim(claims, volume);
		if (!claim)
			continue;
		CLEANUP(kube_json_free) cJSON *pair = cJSON_CreateObject();
		if (!json_put(pair, "volume", copy_object("PersistentVolume", volume)) ||
		    !json_put(pair, "claim", copy_object("PersistentVolumeClaim", claim)) ||
		    !json_put(saved, NULL, TAKE(pair)))
			return NULL;
	}
	return TAKE(saved);
}

/* Copies members by name. Deleting the unwanted ones would miss duplicate keys, of which kubectl reads the last. */
static cJSON *pick(const cJSON *object, const char *const *names)
{
	CLEANUP(kube_json_free) cJSON *copy = cJSON_CreateObject();

	for (; *names; names++) {
		const cJSON *member = json_member(object, *names);
		if (member && !json_put(copy, *names, cJSON_Duplicate(member, true)))
			return NULL;
	}
	return TAKE(copy);
}

/* Takes @spec. */
static cJSON *rebuild_object(const char *kind, const cJSON *object, cJSON *spec)
{
	static const char *const fields[] = {"name", "namespace", "labels", "annotations", NULL};
	CLEANUP(kube_json_free) cJSON *copy = json_make("{'apiVersion': 'v1', 'kind': $s}", kind);

	if (!json_put(copy, "spec", spec) ||
	    !json_put(copy, "metadata", pick(json_at(object, "metadata"), fields)))
		return NULL;
	return TAKE(copy);
}

static cJSON *rebuild_volume_spec(const cJSON *saved)
{
	static const char *const fields[] = {"accessModes",
					     "capacity",
					     "mountOptions",
					     "nodeAffinity",
					     "persistentVolumeReclaimPolicy",
					     "storageClassName",
					     "volumeMode",
					     NULL};
	static const char *const csi[] = {"driver",           "fsType",       "readOnly",
					  "volumeAttributes", "volumeHandle", NULL};
	static const char *const reference[] = {"apiVersion", "kind", "name", "namespace", NULL};
	CLEANUP(kube_json_free) cJSON *spec = pick(saved, fields);

	if (!json_put(spec, "csi", pick(json_at(saved, "csi"), csi)) ||
	    !json_put(spec, "claimRef", pick(json_at(saved, "claimRef"), reference)))
		return NULL;
	if (json_is(saved, "csi.volumeAttributes." VOLUME_ON_DELETE, "delete") &&
	    !json_put(spec, "persistentVolumeReclaimPolicy", cJSON_CreateString("Retain")))
		return NULL;
	return TAKE(spec);
}

static bool refers_to(const cJSON *object, const char *path, const char *name)
{
	return *name && json_is(object, path, name);
}

int saved_claims_rebuild(const cJSON *saved, cJSON **ret, struct err *err)
{
	static const char *const fields[] = {"accessModes", "resources",  "storageClassName",
					     "volumeMode",  "volumeName", NULL};
	const cJSON *volume = json_at(saved, "volume"), *claim = json_at(saved, "claim");

	if (!json_is(volume, "spec.csi.driver", VOLUME_DRIVER) || *json_text(volume, "metadata.namespace") ||
	    !refers_to(volume, "spec.claimRef.namespace", json_text(claim, "metadata.namespace")) ||
	    !refers_to(volume, "spec.claimRef.name", json_text(claim, "metadata.name")) ||
	    !refers_to(claim, "spec.volumeName", json_text(volume, "metadata.name")))
		return err_set(err, -EINVAL, "the backup's entry is not a Larder volume with its claim");
	CLEANUP(kube_json_free) cJSON *pair = cJSON_CreateObject();
	if (!json_put(pair, "volume",
		      rebuild_object("PersistentVolume", volume,
				     rebuild_volume_spec(json_at(volume, "spec")))) ||
	    !json_put(pair, "claim",
		      rebuild_object("PersistentVolumeClaim", claim, pick(json_at(claim, "spec"), fields))))
		return -ENOMEM;
	*ret = TAKE(pair);
	return 0;
}
