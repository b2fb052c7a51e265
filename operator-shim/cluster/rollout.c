/*
 * Replaces outdated larder-mounter pods. Their DaemonSet is OnDelete because Kubernetes cannot order the rollouts of three
 * DaemonSets on one node. Pods are listed only while that DaemonSet reports outdated ones.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/mem.h"
#include "operator-shim/cluster/internal.h"
#include "operator-shim/cluster/rollout_plan.h"

#define POLL_NS      (2 * NS_PER_S)
#define POLL_NODE_NS (10 * NS_PER_MS) /* added for each node */
#define FAILING_NS   (120 * NS_PER_S)
#define LABEL_HASH   "controller-revision-hash"

struct rollout {
	cJSON *revisions; /* by DaemonSet uid: its newest, as {revision, hash} */
	cJSON *index;     /* by node name: {at: position in .nodes, metadata: of its mounter pod} */
	struct rollout_node *nodes;
	size_t count;
};

static const char *owner_uid(const cJSON *object)
{
	return json_text(json_first(json_at(object, "metadata.ownerReferences")), "uid");
}

static int add_revision(void *ctx, cJSON *revision)
{
	const struct rollout *o = ctx;
	uint64_t number = json_number(revision, "revision");

	if (number <= json_number(json_member(o->revisions, owner_uid(revision)), "revision"))
		return 0;
	cJSON *newest =
		json_make("{'revision': $u, 'hash': $s}", number, resource_label(revision, LABEL_HASH));
	return json_put(o->revisions, owner_uid(revision), newest) ? 0 : -ENOMEM;
}

static struct rollout_pod describe(const cJSON *pod, const cJSON *revision)
{
	const cJSON *status = json_at(pod, "status");
	int64_t since_ns = json_time(condition_find(status, "Ready"), "lastTransitionTime");
	bool ready = condition_holds(status, "Ready");
	bool runs = json_at(json_first(json_at(status, "containerStatuses")), "state.running");
	bool is_mounter = strcmp(resource_label(pod, LABEL_COMPONENT), "larder-mounter") == 0;

	return (struct rollout_pod){
		.exists = true,
		.current = json_is(revision, "hash", resource_label(pod, LABEL_HASH)),
		.ready = ready,
		.failing = !ready &&
			   ((is_mounter && !runs) || (since_ns && clock_wall_ns() - since_ns > FAILING_NS))};
}

/* The entry of @node in the index, added if it is new. NULL: out of memory. */
static cJSON *entry_for(struct rollout *o, const char *node)
{
	cJSON *entry = cJSON_GetObjectItemCaseSensitive(o->index, node);

	if (entry)
		return entry;
	struct rollout_node *nodes = mem_resize(o->nodes, o->count + 1, sizeof *nodes);
	if (!nodes)
		return NULL;
	o->nodes = nodes;
	nodes[o->count] = (struct rollout_node){0};
	entry = json_make("{'at': $u}", (uint64_t)o->count++);
	return json_put(o->index, node, entry) ? entry : NULL;
}

static int add_pod(void *ctx, cJSON *pod)
{
	struct rollout *o = ctx;
	const cJSON *revision = json_member(o->revisions, owner_uid(pod));
	const char *component = resource_label(pod, LABEL_COMPONENT);

	if (!revision || !*resource_daemon_node(pod) || resource_is_leaving(pod))
		return 0;
	cJSON *entry = entry_for(o, resource_daemon_node(pod));
	if (!entry)
		return -ENOMEM;
	struct rollout_node *n = &o->nodes[json_number(entry, "at")];
	if (strcmp(component, "larder-node") == 0)
		n->node = describe(pod, revision);
	if (strcmp(component, "larder-csi") == 0)
		n->csi = describe(pod, revision);
	if (strcmp(component, "larder-mounter") != 0)
		return 0;
	n->mounter = describe(pod, revision);
	cJSON *metadata =
		json_make("{'namespace': $s, 'name': $s, 'uid': $s}", json_text(pod, "metadata.namespace"),
			  json_text(pod, "metadata.name"), json_text(pod, "metadata.uid"));
	return json_put(entry, "metadata", metadata) ? 0 : -ENOMEM;
}

static int replace_mounters(struct controller *c, const char *namespace_, struct rollout *o, struct err *err)
{
	const struct key revisions = key_of(KIND_REVISION, namespace_, ""),
			 pods = key_of(KIND_POD, namespace_, ""),
			 node_set = key_of(KIND_DAEMON_SET, namespace_, "larder-node");
	CLEANUP(kube_json_free) cJSON *set = NULL;
	char version[32];
	int r = store_get(c->store, &node_set, &set);

	if (!r)
		r = reflector_list(c->kube, &revisions, false, add_revision, o, version, err);
	if (!r)
		r = reflector_list(c->kube, &pods, false, add_pod, o, version, err);
	if (r || !o->nodes)
		return r;
	rollout_plan(
		o->nodes, o->count,
		rollout_budget(json_at(set, "spec.updateStrategy.rollingUpdate.maxUnavailable"), o->count));
	json_for_each (entry, o->index) {
		if (r || !o->nodes[json_number(entry, "at")].replace)
			continue;
		log_write(LOG_INFO, "replacing an outdated larder-mounter", LOG_STR("node", entry->string),
			  NULL);
		r = api_delete(c, KIND_POD, entry, err);
	}
	return r;
}

/* Until the DaemonSet controller has seen a new template, the newest revision is the previous one. */
static int is_unobserved(UNUSED void *ctx, const cJSON *set)
{
	return json_number(set, "status.observedGeneration") < json_number(set, "metadata.generation");
}

int reconcile_daemon_set(struct controller *c, struct work *w, struct err *err)
{
	if (strcmp(resource_label(w->object, LABEL_COMPONENT), "larder-mounter") != 0 ||
	    json_number(w->object, "status.updatedNumberScheduled") >=
		    json_number(w->object, "status.currentNumberScheduled")) {
		w->memo->rollout_ns = 0;
		return 0;
	}
	work_again(w, POLL_NS);
	if (!w->memo->rollout_ns) /* the other DaemonSets are being applied at about this moment */
		w->memo->rollout_ns = clock_mono_ns() + POLL_NS;
	if (clock_mono_ns() < w->memo->rollout_ns ||
	    store_each(c->store, KIND_DAEMON_SET, NULL, is_unobserved, NULL) != 0)
		return 0;
	w->memo->rollout_ns = clock_mono_ns() + POLL_NS / 2 + (int64_t)c->fleet.count * POLL_NODE_NS;

	struct rollout o = {.revisions = cJSON_CreateObject(), .index = cJSON_CreateObject()};
	int r = o.revisions && o.index ? replace_mounters(c, w->key.namespace_, &o, err) : -ENOMEM;
	cJSON_Delete(o.revisions);
	cJSON_Delete(o.index);
	(void)mem_free(o.nodes);
	return r;
}
