/*
 * kubectl drain ignores DaemonSets, but waits until all other pods are gone. While a writable Dataset exists, each cache node
 * therefore has an idle pod with a finalizer, which stays until the node has handed over its written data.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/bytes.h"
#include "operator-shim/cluster/internal.h"

#define NOTICE_NS  (30 * NS_PER_S) /* for a node to report that it is cordoned */
#define CREATE_MAX 20              /* in one round, so that other work goes on */

struct guards {
	struct controller *c;
	bool wanted;
	cJSON *nodes; /* that have one, as members */
	struct err *err;
};

static int is_writable(UNUSED void *ctx, const cJSON *dataset)
{
	return json_at(dataset, "spec.write") != NULL;
}

static const Larder__V1__NodeStatus *status_of(const struct fleet_node *n)
{
	return n->member->live && n->report ? n->report->node : NULL;
}

static bool can_release(const struct guards *g, const cJSON *pod)
{
	const struct key key = key_of(KIND_NODE, "", json_text(pod, "spec.nodeName"));
	const struct fleet_node *n = fleet_find(&g->c->fleet, key.name);

	if (!g->wanted || !store_has(g->c->store, &key))
		return true;
	if (!n)
		return g->c->fleet.is_known;
	const Larder__V1__NodeStatus *status = status_of(n);
	if (!status || g->c->masters_away.code || !resource_is_leaving(pod))
		return false;
	/* Deleted without a drain, it is replaced. */
	return status->draining ? status->writes_drained != 0
				: clock_wall_ns() - json_time(pod, "metadata.deletionTimestamp") > NOTICE_NS;
}

static int visit_guard(void *ctx, cJSON *pod)
{
	const struct guards *g = ctx;
	const struct work w = {.key = key_of_object(KIND_GUARD, pod), .object = pod};

	if (!json_put(g->nodes, json_text(pod, "spec.nodeName"), cJSON_CreateTrue()))
		return -ENOMEM;
	if (!can_release(g, pod))
		return 0;
	/* Deleted first, so that no live guard lacks its finalizer. */
	return resource_is_leaving(pod) ? api_finalizer(g->c, &w, false, g->err)
					: api_delete(g->c, KIND_GUARD, pod, g->err);
}

/* kubectl drain refuses pods without a controller, so the CacheNode owns it. */
static int create_guard(struct controller *c, const char *node, struct err *err)
{
	const struct key owner_key = key_of(KIND_CACHE_NODE, "", node);
	const struct hash256 hash = hash256_of(node, strlen(node));
	struct key key = key_of(KIND_GUARD, key_of_dataset(c->config->lease).namespace_, "");
	CLEANUP(kube_json_free) cJSON *owner = NULL;
	CLEANUP(kube_json_free) cJSON *pod = cJSON_Parse(c->config->drain_guard);
	cJSON *metadata = cJSON_GetObjectItemCaseSensitive(pod, "metadata");
	char hex[HASH256_HEX];

	if (store_get(c->store, &owner_key, &owner) != 0)
		return 0;
	hex_encode(hash.bytes, 6, hex);
	(void)snprintf(key.name, sizeof key.name, DRAIN_GUARD "-%s", hex);
	if (!json_put(cJSON_GetObjectItemCaseSensitive(pod, "spec"), "nodeName", json_make("$s", node)) ||
	    !json_put(metadata, "finalizers", json_make("['" FINALIZER "']")) ||
	    !json_put(
		    metadata, "ownerReferences",
		    json_make(
			    "[{'apiVersion': $s, 'kind': 'CacheNode', 'name': $s, 'uid': $s, 'controller': true}]",
			    resources[KIND_CACHE_NODE].api_version, node, json_text(owner, "metadata.uid"))))
		return err_set(err, -EINVAL, "--drain-guard needs a JSON object with metadata and spec");
	return api_apply(c, &key, TAKE(pod), err);
}

int drain_guards_reconcile(struct controller *c, struct err *err)
{
	const struct key all = key_of(KIND_GUARD, key_of_dataset(c->config->lease).namespace_, "");
	CLEANUP(kube_json_free) cJSON *nodes = cJSON_CreateObject();
	struct guards g = {
		c, c->config->drain_guard && store_each(c->store, KIND_DATASET, NULL, is_writable, NULL),
		nodes, err};
	char version[32];

	if (!g.wanted && c->has_no_guards)
		return 0;
	int r = nodes ? reflector_list(c->kube, &all, false, visit_guard, &g, version, err) : -ENOMEM;
	c->has_no_guards = !r && !g.wanted && !json_first(nodes);
	for (size_t i = 0, created = 0; !r && g.wanted && i < c->fleet.count && created < CREATE_MAX; i++) {
		const struct fleet_node *n = &c->fleet.nodes[i];
		const Larder__V1__NodeStatus *status = status_of(n);
		if (!status || status->writes_drained || json_member(nodes, n->member->name))
			continue;
		r = create_guard(c, n->member->name, err);
		created++;
	}
	return r;
}
