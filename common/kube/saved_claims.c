#include "common/kube/saved_claims.h"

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
		if (json_is(claim, "metadata.uid", json_text(volume, "spec.claimRef.uid")))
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
