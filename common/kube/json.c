#include "common/kube/json.h"

#include <stdio.h>
#include <string.h>

#include "api/volume.h"

const cJSON *condition_find(const cJSON *status, const char *type)
{
	json_for_each (c, json_at(status, "conditions"))
		if (json_is(c, "type", type))
			return c;
	return NULL;
}

bool condition_holds(const cJSON *status, const char *type)
{
	return json_is(condition_find(status, type), "status", "True");
}

bool kube_node_is_leaving(const cJSON *node)
{
	json_for_each (taint, json_at(node, "spec.taints"))
		if (json_is(taint, "key", "ToBeDeletedByClusterAutoscaler") ||
		    json_is(taint, "key", "karpenter.sh/disrupted"))
			return true;
	return cJSON_IsTrue(json_at(node, "spec.unschedulable"));
}

bool kube_volume_dataset(const cJSON *volume, char *out, size_t size)
{
	const char *given = json_text(volume, "spec.csi.volumeAttributes." VOLUME_DATASET),
		   *slash = strchr(given, '/');
	const char *moved =
		json_string(json_member(json_at(volume, "metadata.annotations"), ANNOTATION_MOVED));
	int len = slash && !*moved ? snprintf(out, size, "%s", given)
				   : snprintf(out, size, "%s/%s",
					      *moved ? moved : json_text(volume, "spec.claimRef.namespace"),
					      slash ? slash + 1 : given);

	return (size_t)len < size;
}
