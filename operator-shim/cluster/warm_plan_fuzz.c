/*
 * Any JSON as a gated pod and as the Dataset of its volume.
 *
 * Decoders: operator-shim/cluster/warm_plan.c
 */
#include "common/base/text.h"
#include "operator-shim/cluster/warm_plan.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(kube_json_free) cJSON *pod = cJSON_ParseWithLength((const char *)data, size);
	CLEANUP(kube_json_free) cJSON *entries = cJSON_CreateObject();
	CLEANUP(kube_json_free) cJSON *globs = cJSON_CreateObject();
	const struct warm_volume v = {pod, pod, "data", json_at(pod, "claim") ? "own" : "", false};

	if (warm_entries_read(pod, entries, NULL) != 0)
		return 0;
	CHECK(cJSON_GetArraySize(entries) <= WARM_ENTRIES_MAX);
	(void)!warm_plan(&v, entries, globs, NULL);
	json_for_each (glob, *v.directory ? globs : NULL)
		CHECK(strcmp(glob->string, "own") == 0 || text_after(glob->string, "own/"));
	return 0;
}
