#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/human.h"
#include "common/base/mem.h"
#include "common/kube/claim_pool.h"
#include "operator-shim/cluster/internal.h"

#define PACE_NS        (15 * NS_PER_S)
#define OUT_OF_SERVICE "node.kubernetes.io/out-of-service"
#define LABELS_MAX     100 /* of one node: every component of the cluster has all of them in its memory */

/* ---- CacheNodes ---- */

static void tell_tiers(struct status *s, const Larder__V1__StatusReply *report)
{
	const Larder__V1__TierStatus *bad = NULL;
	cJSON *tiers = cJSON_CreateArray(), *without = cJSON_CreateArray();
	uint64_t bytes = 0, used = 0;

	for (size_t i = 0; i < report->n_tiers; i++) {
		const Larder__V1__TierStatus *t = report->tiers[i];
		cJSON *one = json_make(
			"{'name': $s, 'kind': $s, 'bytes': $u, 'usedBytes': $u, 'state': $s, 'message': $s}",
			t->name, strcmp(t->kind, "dram") == 0 ? "DRAM" : "NVMe", t->bytes_max, t->bytes_used,
			t->failed      ? "Failed"
			: t->read_only ? "ReadOnly"
				       : "Good",
			t->error);
		s->failed = !json_put(tiers, NULL, one) || s->failed;
		bytes += t->bytes_max;
		used += t->bytes_used;
		bad = t->failed || t->read_only ? t : bad;
	}
	for (size_t i = 0; i < report->node->n_without; i++)
		s->failed = !json_put(without, NULL, json_make("$s", report->node->without[i])) || s->failed;
	status_put(s, "tiers", tiers);
	status_put(s, "without", without);
	status_text(s, "version", report->node->version);
	status_number(s, "bytes", bytes);
	status_size(s, "size", bytes);
	status_number(s, "usedBytes", used);
	status_number(s, "usedPercent", bytes ? human_percent(used, bytes) : 0);
	if (bad)
		status_condition(s, "Degraded", true, REASON_TierFailed, "%s: %s", bad->name, bad->error);
	else
		status_condition(s, "Degraded", false, REASON_Healthy, "%s", "");
}

static void tell_advice(struct status *s, const Larder__V1__NodeStatus *node)
{
	cJSON *advice = cJSON_CreateArray();

	for (size_t i = 0; i < node->n_advice; i++)
		s->failed = !json_put(advice, NULL,
				      json_make("{'message': $s, 'remedy': $s}", node->advice[i]->message,
						node->advice[i]->remedy)) ||
			    s->failed;
	status_put(s, "advice", advice);
}

static void tell_writes(struct status *s, const Larder__V1__NodeStatus *node)
{
	status_number(s, "stagedBytes", node->staged_bytes);
	status_number(s, "stagingLimitBytes", node->staging_limit_bytes);
	status_number(s, "orphanedBytes", node->orphaned_bytes);
	if (node->stranded_disk[0])
		status_condition(s, "Degraded", true, REASON_DiskStranded,
				 "%s has written data; add it to node.retiredDisks", node->stranded_disk);
	if (!node->draining)
		status_no_condition(s, "Drained");
	else if (node->writes_drained)
		status_condition(s, "Drained", true, REASON_Drained, "the node has no written data left");
	else if (node->orphaned_bytes && !node->drain_waits_for[0])
		status_condition(
			s, "Drained", false, REASON_DrainWaiting,
			"the node has orphaned writes; save and discard them with larder pending --orphan in its larder-node pod");
	else if (node->drain_waits_for[0])
		status_condition(s, "Drained", false, REASON_DrainWaiting,
				 "the node mounts or holds written data of %s", node->drain_waits_for);
	else
		status_condition(
			s, "Drained", false, REASON_DrainWaiting,
			"the node cannot yet rule out that it holds written data; if this lasts, see its larder-node log");
}

/* The uninstall waits for the nodes that have staged data, so it must learn of them at once. */
static bool has_begun_staging(const cJSON *cache_node, const cJSON *new_status)
{
	return !json_number(cache_node, "status.stagedBytes") && json_number(new_status, "stagedBytes");
}

int nodes_remove(struct controller *c, struct key k, bool only_if_empty, struct err *err)
{
	Larder__V1__RemoveNodeRequest q = LARDER__V1__REMOVE_NODE_REQUEST__INIT;

	q.node = k.name;
	q.only_if_empty = only_if_empty;
	int r = ask_masters(c, "RemoveNode", &q.base, &larder__v1__empty__descriptor, NULL, err);
	return r == -ENOENT || r == -EBUSY ? 0 : r;
}

/* It goes with its Node, which owns it; the masters then forget a node that does not live. */
int reconcile_cache_node(struct controller *c, struct work *w, struct err *err)
{
	const struct fleet_node *n = fleet_find(&c->fleet, w->key.name);
	struct status s;

	if (!c->fleet.is_known)
		return 0;
	if (!n || !w->object)
		return w->object ? api_delete(c, KIND_CACHE_NODE, w->object, err) : 0;
	status_init(&s, w->object, clock_wall_ns());
	status_condition(&s, "Ready", n->member->live, n->member->live ? REASON_Serving : REASON_Lost, "%s",
			 n->member->live ? "the node sends heartbeats"
			 : pool_is_member(w->key.name)
				 ? "no heartbeat from this node; check its larder-pool pod"
				 : "no heartbeat from this node; check its larder-node pod");
	if (n->report) {
		tell_tiers(&s, n->report);
		tell_writes(&s, n->report->node);
		tell_advice(&s, n->report->node);
	}
	const char *why_unguarded = json_string(json_member(c->unguarded, w->key.name));
	if (*why_unguarded)
		status_condition(&s, "Unguarded", true, REASON_DrainGuardMissing,
				 "cannot create the drain guard: %s", why_unguarded);
	else
		status_no_condition(&s, "Unguarded");
	blocked_report(c, w->key.name, &s);
	retention_list(c, &s);
	int r = api_status(c, w, &s, has_begun_staging(w->object, s.json) ? 0 : PACE_NS, err);
	return MIN(r, 0);
}

static int tend_cache_node(struct controller *c, const struct fleet_node *n, struct err *err)
{
	const struct key own = key_of(KIND_CACHE_NODE, "", n->member->name),
			 machine = key_of(KIND_NODE, "", n->member->name);
	CLEANUP(kube_json_free) cJSON *node = NULL;

	if (pool_is_member(own.name) || (n->member->live && store_has(c->store, &own)))
		return 0;
	int r = store_get(c->store, &machine, &node);
	/* Silence alone is no evidence that a node is gone. An administrator can say so by deleting its CacheNode. */
	if (!n->member->live && (r == -ENOENT || !store_has(c->store, &own) ||
				 resource_list_has(json_at(node, "spec.taints"), "key", OUT_OF_SERVICE)))
		return nodes_remove(c, own, false, err);
	if (r || store_has(c->store, &own))
		return r == -ENOENT ? 0 : r;
	return api_apply(
		c, &own,
		json_make(
			"{'metadata': {'ownerReferences': [{'apiVersion': 'v1', 'kind': 'Node', 'name': $s, 'uid': $s}]}}",
			machine.name, json_text(node, "metadata.uid")),
		err);
}

/* ---- labels ---- */

struct home {
	char label[2 * DATASET_LABEL_MAX + sizeof LABEL_HOME];
	const struct memo *dataset;
};

struct labelling {
	struct controller *c;
	struct home *homes; /* of all claims; the busiest first */
	size_t count;
	struct err *err;
};

static int note_home(void *ctx, const cJSON *volume)
{
	struct labelling *l = ctx;
	const char *home = json_text(volume, "spec.claimRef.namespace"),
		   *claim = json_text(volume, "spec.claimRef.name");
	char dataset[DATASET_FULL_MAX];

	if (!resource_trim(KIND_VOLUME, (cJSON *)(uintptr_t)volume, dataset) || !*claim ||
	    strlen(claim) > DATASET_LABEL_MAX || resource_is_leaving(volume) ||
	    json_is(volume, "status.phase", "Released"))
		return 0;
	const struct key k = key_of_dataset(dataset);
	const struct memo *memo = store_has(l->c->store, &k) ? store_memo(l->c->store, &k) : NULL;
	if (!memo || !memo->homes)
		return 0;
	struct home *more = mem_resize(l->homes, l->count + 1, sizeof *more);
	if (!more)
		return -ENOMEM;
	l->homes = more;
	more[l->count].dataset = memo;
	(void)snprintf(more[l->count++].label, sizeof more->label, "%.63s" LABEL_HOME "%.63s", home, claim);
	return 0;
}

static int compare_homes(const void *a, const void *b)
{
	const struct home *x = a, *y = b;

	return x->dataset->traffic != y->dataset->traffic
		       ? (x->dataset->traffic > y->dataset->traffic ? -1 : 1)
		       : strcmp(x->label, y->label);
}

static bool is_among(const char *lines, const char *name)
{
	size_t len = strlen(name);

	for (; *lines; lines = strchr(lines, '\n') + 1)
		if (strncmp(lines, name, len) == 0 && lines[len] == '\n')
			return true;
	return false;
}

static int label_node(void *ctx, const cJSON *node)
{
	const struct labelling *l = ctx;
	const struct key k = key_of_object(KIND_NODE, node);
	CLEANUP(kube_json_free) cJSON *wanted = cJSON_CreateObject();
	size_t count = 0, there = 0;
	bool same = true;

	for (size_t i = 0; i < l->count && count < LABELS_MAX; i++) {
		if (!is_among(l->homes[i].dataset->homes, k.name) || json_member(wanted, l->homes[i].label))
			continue;
		if (!json_put(wanted, l->homes[i].label, json_make("'true'")))
			return -ENOMEM;
		count++;
	}
	json_for_each (label, json_at(node, "metadata.labels")) {
		there += strstr(label->string, LABEL_HOME) != NULL;
		same = same && (!strstr(label->string, LABEL_HOME) || json_member(wanted, label->string));
	}
	if (same && there == count)
		return 0;
	return api_apply(l->c, &k,
			 wanted ? json_make("{'metadata': {'uid': $s, 'labels': $j}}",
					    json_text(node, "metadata.uid"), wanted)
				: NULL,
			 l->err);
}

static bool is_tolerated(const struct controller *c, const char *key)
{
	size_t len = strlen(key);

	for (const char *at = c->config->tolerated_taints; at; at = strchr(at, ',')) {
		at += *at == ',';
		if (strncmp(at, key, len) == 0 && (!at[len] || at[len] == ','))
			return true;
	}
	return false;
}

struct closing {
	const struct controller *c;
	cJSON *closed;
	size_t open; /* cache nodes */
};

static int note_closed(void *ctx, const cJSON *node)
{
	struct closing *k = ctx;
	const char *name = json_text(node, "metadata.name");
	bool is_closed = cJSON_IsTrue(json_at(node, "spec.unschedulable"));

	if (!fleet_find(&k->c->fleet, name))
		return 0;
	json_for_each (taint, json_at(node, "spec.taints"))
		is_closed |= !json_is(taint, "effect", "PreferNoSchedule") &&
			     !is_tolerated(k->c, json_text(taint, "key"));
	k->open += !is_closed;
	return !is_closed || json_put(k->closed, name, cJSON_CreateTrue()) ? 0 : -ENOMEM;
}

/* A label on a node that pods cannot use would steer none. If all cache nodes are tainted, their pods must tolerate that. */
static int find_closed_nodes(struct controller *c)
{
	CLEANUP(kube_json_free) cJSON *closed = cJSON_CreateObject();
	struct closing k = {.c = c, .closed = closed};

	int r = closed ? store_each(c->store, KIND_NODE, NULL, note_closed, &k) : -ENOMEM;
	if (r)
		return r;
	if (!k.open || !json_first(closed))
		closed = kube_json_free(closed);
	if ((closed || c->closed_nodes) && !cJSON_Compare(closed, c->closed_nodes, true))
		store_want(c->store, KIND_DATASET, NULL);
	(void)kube_json_free(c->closed_nodes);
	c->closed_nodes = TAKE(closed);
	return 0;
}

int nodes_tend(struct controller *c, bool labels, struct err *err)
{
	struct labelling l = {.c = c, .err = err};
	int r = find_closed_nodes(c);

	for (size_t i = 0; !r && i < c->fleet.count; i++)
		r = tend_cache_node(c, &c->fleet.nodes[i], err);
	if (r || !labels)
		return r;
	r = store_each(c->store, KIND_VOLUME, NULL, note_home, &l);
	if (l.count)
		qsort(l.homes, l.count, sizeof *l.homes, compare_homes);
	if (!r)
		r = store_each(c->store, KIND_NODE, NULL, label_node, &l);
	(void)mem_free(l.homes);
	return r;
}
