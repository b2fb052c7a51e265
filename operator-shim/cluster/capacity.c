/*
 * Volumes of a class with enforceSize: their capacity is the quota of their Dataset, and grows with the claim's request. That takes
 * three patches and no call to the driver, so there is no external-resizer. Claims are polled, because a watch would cover those of
 * every other driver too.
 */
#include <errno.h>

#include "common/base/quantity.h"
#include "operator-shim/cluster/internal.h"

#define POLL_NS (30 * NS_PER_S)

static uint64_t bytes_at(const cJSON *object, const char *path)
{
	uint64_t bytes;

	return bytes_parse(json_text(object, path), &bytes) == 0 ? bytes : 0;
}

const char *capacity_of(const cJSON *volume)
{
	return json_is(volume, "spec.csi.volumeAttributes." VOLUME_ENFORCE_SIZE, "true")
		       ? json_text(volume, "spec.capacity.storage")
		       : NULL;
}

static int set_quota(struct controller *c, const struct work *w, const char *size, struct err *err)
{
	const struct key key = key_of_dataset(w->dataset);
	CLEANUP(kube_json_free) cJSON *dataset = NULL;

	if (store_get(c->store, &key, &dataset) != 0 || json_is(dataset, "spec.cache.quota", size))
		return 0;
	return api_merge(c, &key, json_make("{'spec': {'cache': {'quota': $s}}}", size), err);
}

int capacity_reconcile(struct controller *c, struct work *w, struct err *err)
{
	const struct key key = key_of(KIND_CLAIM, json_text(w->object, "spec.claimRef.namespace"),
				      json_text(w->object, "spec.claimRef.name"));
	const char *size = capacity_of(w->object);
	CLEANUP(kube_json_free) cJSON *claim = NULL;

	if (!size || !json_is(w->object, "status.phase", "Bound"))
		return 0;
	work_again(w, POLL_NS);
	int r = api_get(c, &key, &claim, err);
	if (r || !json_is(claim, "spec.volumeName", w->key.name))
		return r == -ENOENT ? 0 : r;
	if (bytes_at(claim, "spec.resources.requests.storage") >
	    bytes_at(w->object, "spec.capacity.storage")) {
		size = json_text(claim, "spec.resources.requests.storage");
		r = api_merge(c, &w->key, json_make("{'spec': {'capacity': {'storage': $s}}}", size), err);
	}
	if (!r)
		r = set_quota(c, w, size, err);
	if (r || !json_is(claim, "status.phase", "Bound") || json_is(claim, "status.capacity.storage", size))
		return r;
	return api_merge_status(c, &key, json_make("{'status': {'capacity': {'storage': $s}}}", size), err);
}
