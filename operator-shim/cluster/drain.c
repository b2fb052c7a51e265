/*
 * kubectl drain ignores DaemonSets, but waits until all other pods are gone. While the cluster can have written data, each cache
 * node therefore has an idle pod with a finalizer, which stays until the node has handed over its share.
 *
 * Karpenter ignores finalizers, and waits only for pods that still run. So the pod also ignores SIGTERM and has a
 * long grace period, which its release cuts short.
 *
 * A drain waits only for the pods that it listed at its start, so a guard is replaced by creating the new one first.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/kube/claim_pool.h"
#include "operator-shim/cluster/internal.h"

#define NOTICE_NS       (30 * NS_PER_S) /* for a cordon to arrive after the eviction */
#define CREATE_MAX      20              /* in one round, so that other work goes on */
#define NUMBER_SIZE     24
#define DEFAULT_GRACE_S 30 /* of Kubernetes */

struct guards {
	struct controller *c;
	bool wanted;
	char grace_s[NUMBER_SIZE]; /* of the template */
	const char *image;         /* of the template */
	cJSON *nodes;              /* that have one that is not outdated, as members */
	cJSON *outdated;           /* copies of the pods that wait for a replacement, by node */
	int failure;               /* of a release; it must not keep other nodes from getting their guards */
	struct err *err;
};

static int is_writable(UNUSED void *ctx, const cJSON *dataset)
{
	return json_at(dataset, "spec.write") != NULL;
}

static int has_orphans(UNUSED void *ctx, const cJSON *cache_node)
{
	return json_number(cache_node, "status.orphanedBytes") != 0;
}

static const Larder__V1__NodeStatus *status_of(const struct fleet_node *n)
{
	return n->member->live && n->report ? n->report->node : NULL;
}

/* Orphans outlive their Dataset. */
static bool may_have_written_data(struct controller *c)
{
	return json_first(retention_datasets(c)) ||
	       store_each(c->store, KIND_DATASET, NULL, is_writable, NULL) ||
	       store_each(c->store, KIND_CACHE_NODE, NULL, has_orphans, NULL);
}

/* The deletionTimestamp of a pod is the end of its grace period. */
static int64_t deleted_at_ns(const cJSON *pod)
{
	return json_time(pod, "metadata.deletionTimestamp") -
	       (int64_t)json_number(pod, "metadata.deletionGracePeriodSeconds") * NS_PER_S;
}

static void format_grace(const cJSON *pod, char ret[NUMBER_SIZE])
{
	const char *path = "spec.terminationGracePeriodSeconds";

	(void)snprintf(ret, NUMBER_SIZE, "%" PRIu64,
		       json_at(pod, path) ? json_number(pod, path) : DEFAULT_GRACE_S);
}

static const char *image_of(const cJSON *pod)
{
	return json_text(json_first(json_at(pod, "spec.containers")), "image");
}

/* A webhook may have changed the spec, and would change that of a replacement too. */
static bool is_of_template(const struct guards *g, const cJSON *pod)
{
	return strcmp(resource_annotation(pod, ANNOTATION_GRACE), g->grace_s) == 0 &&
	       strcmp(resource_annotation(pod, ANNOTATION_IMAGE), g->image) == 0;
}

enum verdict { KEEP, REPLACE, RELEASE };

static enum verdict release_if(bool is_unneeded)
{
	return is_unneeded ? RELEASE : KEEP;
}

static enum verdict judge_guard(const struct guards *g, const cJSON *pod)
{
	const struct key key = key_of(KIND_NODE, "", json_text(pod, "spec.nodeName"));
	const struct fleet_node *n = fleet_find(&g->c->fleet, key.name);
	CLEANUP(kube_json_free) cJSON *node = NULL;

	int r = g->c->config->drain_guard ? store_get(g->c->store, &key, &node) : -ENOENT;
	if (r)
		return release_if(r == -ENOENT);
	/* A node that has just restarted has not counted its orphans yet. */
	if (!g->wanted)
		return release_if(!n || !status_of(n) || status_of(n)->writes_drained ||
				  !kube_node_is_leaving(node));
	if (!n)
		return release_if(g->c->fleet.is_known);
	const Larder__V1__NodeStatus *status = status_of(n);
	if (!status || g->c->masters_away.code)
		return KEEP;
	int64_t evicted_for_ns = resource_is_leaving(pod) ? clock_wall_ns() - deleted_at_ns(pod) : 0;
	/* A report from before the eviction may be about an earlier cordon. */
	if (status->draining || kube_node_is_leaving(node))
		return release_if(status->writes_drained && evicted_for_ns > REPORT_AGE_NS);
	/* It was made from an older template, or deleted without a drain. */
	return !is_of_template(g, pod) || evicted_for_ns > NOTICE_NS ? REPLACE : KEEP;
}

static int release_guard(const struct guards *g, cJSON *pod)
{
	const struct work w = {.key = key_of_object(KIND_GUARD, pod), .object = pod};

	/* Deleted first, so that no live guard lacks its finalizer. */
	if (!resource_is_leaving(pod))
		return api_delete_within(g->c, KIND_GUARD, pod, 1, g->err);
	int r = api_finalizer(g->c, &w, false, g->err);
	return r ? r : api_delete_within(g->c, KIND_GUARD, pod, 0, g->err);
}

/* Only the newest of a node waits for a replacement, so that guards cannot pile up. */
static int note_outdated(const struct guards *g, const char *node, cJSON *pod)
{
	cJSON *other = cJSON_GetObjectItemCaseSensitive(g->outdated, node);

	if (other &&
	    json_time(other, "metadata.creationTimestamp") >= json_time(pod, "metadata.creationTimestamp"))
		return release_guard(g, pod);
	int r = other ? release_guard(g, other) : 0;

	return r || json_put(g->outdated, node, cJSON_Duplicate(pod, true)) ? r : -ENOMEM;
}

static int visit_guard(void *ctx, cJSON *pod)
{
	struct guards *g = ctx;
	const char *node = json_text(pod, "spec.nodeName");
	const enum verdict verdict = judge_guard(g, pod);

	if (verdict != REPLACE && !json_put(g->nodes, node, cJSON_CreateTrue()))
		return -ENOMEM;
	int r = verdict == REPLACE   ? note_outdated(g, node, pod)
		: verdict == RELEASE ? release_guard(g, pod)
				     : 0;
	g->failure = r ? r : g->failure;
	return 0;
}

/* The replacement is from an earlier round, so the cordon of a drain that has not listed it is known by now. */
static int release_replaced(const struct guards *g)
{
	int r = 0;

	for (cJSON *pod = g->outdated->child; !r && pod; pod = pod->next)
		r = json_member(g->nodes, pod->string) ? release_guard(g, pod) : 0;
	return r;
}

/* The patch has no precondition, because the namespace controller changes the pod at the same time. */
static int remove_guard(void *ctx, cJSON *pod)
{
	const struct guards *g = ctx;
	const struct key key = key_of_object(KIND_GUARD, pod);
	int r = api_delete_within(g->c, KIND_GUARD, pod, 0, g->err);

	if (!r)
		r = api_merge(g->c, &key, json_make("{'metadata': {'finalizers': []}}"), g->err);
	return r == -ENOENT ? 0 : r;
}

int drain_guards_finish(struct controller *c, struct err *err)
{
	const struct key all = key_of(KIND_GUARD, key_of_dataset(c->config->lease).namespace_, "");
	CLEANUP(kube_json_free) cJSON *home = NULL;
	struct guards g = {.c = c, .err = err};
	char version[32];

	if (!c->config->drain_guard || c->has_no_guards)
		return 0;
	int r = api_get_namespace(c, all.namespace_, &home, err);
	return r || !resource_is_leaving(home)
		       ? r
		       : reflector_list(c->kube, &all, false, remove_guard, &g, version, err);
}

static bool annotate_template(cJSON *pod)
{
	cJSON *metadata = cJSON_GetObjectItemCaseSensitive(pod, "metadata");
	char grace_s[NUMBER_SIZE];

	format_grace(pod, grace_s);
	return (json_member(metadata, "annotations") ||
		json_put(metadata, "annotations", cJSON_CreateObject())) &&
	       json_put(cJSON_GetObjectItemCaseSensitive(metadata, "annotations"), ANNOTATION_GRACE,
			cJSON_CreateString(grace_s)) &&
	       json_put(cJSON_GetObjectItemCaseSensitive(metadata, "annotations"), ANNOTATION_IMAGE,
			cJSON_CreateString(image_of(pod)));
}

/* kubectl drain refuses pods without a controller, so the CacheNode owns it. @salt gives a replacement a name of its own. */
static int create_guard(struct controller *c, const char *node, const char *salt, struct err *err)
{
	const struct key owner_key = key_of(KIND_CACHE_NODE, "", node);
	const struct hash_part parts[] = {{node, strlen(node)}, {salt, strlen(salt)}};
	const struct hash256 hash = hash256_of_parts(parts, LENGTH(parts));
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
	    !annotate_template(pod) || !json_put(metadata, "finalizers", json_make("['" FINALIZER "']")) ||
	    !json_put(
		    metadata, "ownerReferences",
		    json_make(
			    "[{'apiVersion': $s, 'kind': 'CacheNode', 'name': $s, 'uid': $s, 'controller': true}]",
			    resources[KIND_CACHE_NODE].api_version, node, json_text(owner, "metadata.uid"))))
		return err_set(err, -EINVAL, "--drain-guard needs a JSON object with metadata and spec");
	return api_apply(c, &key, TAKE(pod), err);
}

/* The report of an uncordoned node says for a few more seconds that it is drained. */
static bool is_drained(struct controller *c, const char *name, const Larder__V1__NodeStatus *status)
{
	const struct key key = key_of(KIND_NODE, "", name);
	CLEANUP(kube_json_free) cJSON *node = NULL;

	return status->writes_drained &&
	       (store_get(c->store, &key, &node) != 0 || kube_node_is_leaving(node));
}

/* After a failure, all nodes that still lack a guard are reported with its message. */
static int create_missing(const struct guards *g, const char *salt)
{
	struct controller *c = g->c;
	CLEANUP(kube_json_free) cJSON *unguarded = cJSON_CreateObject();
	struct err why = {0};
	size_t attempts = 0;

	for (size_t i = 0; g->wanted && i < c->fleet.count; i++) {
		const char *name = c->fleet.nodes[i].member->name;
		const Larder__V1__NodeStatus *status = status_of(&c->fleet.nodes[i]);
		if (!status || pool_is_member(name) || json_member(g->nodes, name) ||
		    is_drained(c, name, status))
			continue;
		bool may_try =
			attempts++ < CREATE_MAX && why.code != -ERR_UNREACHABLE; /* that may be a timeout */
		if (may_try && create_guard(c, name, json_member(g->outdated, name) ? salt : "", &why) == 0)
			continue;
		if (why.code && !json_put(unguarded, name, json_make("$s", why.text)))
			return -ENOMEM;
	}
	if (!cJSON_Compare(unguarded, c->unguarded, true))
		store_want(c->store, KIND_CACHE_NODE, NULL);
	c->figures.unguarded = (uint64_t)cJSON_GetArraySize(unguarded);
	(void)kube_json_free(c->unguarded);
	c->unguarded = TAKE(unguarded);
	return why.code ? err_set(g->err, why.code, "%s", why.text) : 0;
}

int drain_guards_reconcile(struct controller *c, struct err *err)
{
	const struct key all = key_of(KIND_GUARD, key_of_dataset(c->config->lease).namespace_, "");
	CLEANUP(kube_json_free) cJSON *nodes = cJSON_CreateObject();
	CLEANUP(kube_json_free) cJSON *outdated = cJSON_CreateObject();
	CLEANUP(kube_json_free)
	cJSON *template = c->config->drain_guard ? cJSON_Parse(c->config->drain_guard) : NULL;
	struct guards g = {.c = c,
			   .wanted = c->config->drain_guard && may_have_written_data(c),
			   .image = image_of(template),
			   .nodes = nodes,
			   .outdated = outdated,
			   .err = err};
	char version[32];

	if (!g.wanted && c->has_no_guards)
		return 0;
	format_grace(template, g.grace_s);
	int r = nodes && outdated ? reflector_list(c->kube, &all, false, visit_guard, &g, version, err)
				  : -ENOMEM;
	bool is_listed = !r;
	if (!r)
		r = g.failure ? g.failure : release_replaced(&g);
	c->has_no_guards = !r && !g.wanted && !json_first(nodes);
	int created = is_listed ? create_missing(&g, version) : 0;
	return r ? r : created;
}
