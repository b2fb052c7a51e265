#include "cli/kubectl/pods.h"

#include <string.h>

#include "api/claim_pool.h"
#include "common/base/clock.h"
#include "common/base/timestamp.h"

#define LEASE_RENEWAL_NS (10 * NS_PER_S) /* of a kubelet */
#define OBJECT_NAME_MAX  253

/* Whether @name is one that an object may have, and so none that kubectl would take for something else. */
static bool object_name_valid(const char *name)
{
	size_t len = strlen(name);

	return len && len <= OBJECT_NAME_MAX && name[0] != '-' && name[0] != '.' &&
	       strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-.") == len;
}

bool pod_is_of(const cJSON *pod, const char *component)
{
	const cJSON *name = json_member(json_at(pod, "metadata.labels"), "app.kubernetes.io/name");

	return strcmp(json_string(name), component) == 0 && !json_at(pod, "metadata.deletionTimestamp");
}

bool pod_can_run(const cJSON *pod, const char *node)
{
	return (pod_is_of(pod, "larder-node") || pod_is_of(pod, POOL_NAME)) &&
	       condition_holds(json_at(pod, "status"), "Ready") &&
	       object_name_valid(json_text(pod, "metadata.name")) &&
	       (!node || json_is(pod, "spec.nodeName", node));
}

static const cJSON *of_node(const cJSON *list, const cJSON *pod)
{
	json_for_each (one, list)
		if (json_is(pod, "spec.nodeName", json_text(one, "metadata.name")))
			return one;
	return NULL;
}

const cJSON *pods_choose(const cJSON *pods, const cJSON *homes, const cJSON *leases, const char *node)
{
	const cJSON *best = NULL;
	int64_t best_ns = -1;

	json_for_each (pod, pods) {
		const char *renewed = json_text(of_node(leases, pod), "spec.renewTime");
		/* A home that is alive is never more than one renewal behind the others. */
		int64_t heard_ns = timestamp_parse(renewed, strlen(renewed)) +
				   (of_node(homes, pod) ? LEASE_RENEWAL_NS : 0);

		if (pod_can_run(pod, node) && heard_ns > best_ns) {
			best = pod;
			best_ns = heard_ns;
		}
	}
	return best;
}
