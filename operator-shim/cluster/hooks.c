/*
 * The jobs that the chart runs.
 *
 * Helm deletes the operator and the definitions of its objects at once: finalizers would then stay for ever, and with them volumes
 * and labels. So all of that goes first, by the operator that still runs.
 */
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/kube/quantity.h"
#include "operator-shim/cluster/internal.h"

#define WAIT_NS  (120 * NS_PER_S)
#define CALL_NS  (10 * NS_PER_S)
#define SWEEP_NS (240 * NS_PER_S)  /* for a node to begin; helm waits for five minutes */
#define WIPE_NS  (7200 * NS_PER_S) /* for one that is at it: a full tier has 12 million files */
#define PINS_NS  (600 * NS_PER_S)  /* that the masters keep the mounts of a silent node */
#define LOOK_MS  200

#define LABEL_POD_SECURITY "pod-security.kubernetes.io/enforce"

/* ---- before the end ---- */

struct sweep {
	struct controller *c;
	enum kind kind;
	bool is_used, has_pending, has_retained, has_scratch, has_snapshots, has_orphans, has_writable;
	struct err *err;
};

static int check_unused(void *ctx, const cJSON *dataset)
{
	struct sweep *s = ctx;
	const struct key k = key_of_object(KIND_DATASET, dataset);
	char name[sizeof k];
	struct users users;

	(void)snprintf(name, sizeof name, "%s/%s", k.namespace_, k.name);
	int r = users_find(s->c->kube, s->c->store, name, NULL, &users, s->err);
	if (!r && users.count)
		(void)printf("%s is mounted by %s\n", name, users.names);
	if (json_number(dataset, "status.write.pendingChanges") && !writable_is_discarded(dataset)) {
		(void)printf("%s has writes that are not uploaded\n", name);
		s->has_pending = true;
	}
	if (retention_applies(dataset) ||
	    (writable_volume_retains(s->c, dataset) && !writable_is_discarded(dataset))) {
		(void)printf("%s has Scratch files that are to be retained\n", name);
		s->has_retained = true;
	}
	if (writable_has_scratch_files(dataset)) {
		(void)printf("%s has Scratch files%s\n", name,
			     writable_has_bound_claim(s->c, dataset) ? " of a Bound claim" : "");
		s->has_scratch = true;
	}
	if (!r && (r = snapshot_users_check(s->c, dataset, s->err)) == -EBUSY) {
		(void)printf("%s: %s\n", name, s->err->text);
		s->has_snapshots = true;
		r = 0;
	}
	s->is_used = s->is_used || users.count;
	s->has_writable = s->has_writable || json_at(dataset, "status.write");
	return r;
}

/* Every CacheNode has the same list. */
static int check_retained(void *ctx, const cJSON *cache_node)
{
	struct sweep *s = ctx;

	json_for_each (name, json_at(cache_node, "status.retainedDatasets")) {
		(void)printf("%s is retained without a Dataset\n", json_string(name));
		s->has_retained = true;
	}
	return 1;
}

static int check_orphans(void *ctx, const cJSON *cache_node)
{
	struct sweep *s = ctx;

	if (json_number(cache_node, "status.orphanedBytes")) {
		(void)printf("node %s has orphaned writes\n", json_text(cache_node, "metadata.name"));
		s->has_orphans = true;
	}
	return 0;
}

static int check_not_away(void *ctx, const cJSON *cache_node)
{
	const struct sweep *s = ctx;
	const cJSON *ready = condition_find(json_at(cache_node, "status"), "Ready");

	if (!s->has_writable || !json_is(ready, "status", "False") ||
	    clock_wall_ns() - json_time(ready, "lastTransitionTime") > PINS_NS)
		return 0;
	return err_set(s->err, -EBUSY,
		       "uninstall refused, and nothing was deleted: node %s is away, and "
		       "may have a Dataset mounted. Bring it back, delete its Node "
		       "or wait ten minutes, and run helm uninstall again",
		       json_text(cache_node, "metadata.name"));
}

static int delete_one(void *ctx, const cJSON *object)
{
	const struct sweep *s = ctx;
	const struct key k = key_of_object(s->kind, object);
	int r = 0;

	if (s->kind == KIND_DATASET &&
	    writable_has_bound_claim(s->c, object)) /* it is empty, and would wait for the claim */
		r = api_merge(s->c, &k,
			      json_make("{'metadata': {'uid': $s, 'annotations': {$s: 'true'}}}",
					json_text(object, "metadata.uid"), ANNOTATION_DISCARD),
			      s->err);
	return r ? r : api_delete(s->c, s->kind, object, s->err);
}

/* -EAGAIN with words: this one has to go yet, or its labels. A volume that is being deleted goes without anybody of Larder. */
static int check_gone(void *ctx, const cJSON *object)
{
	const struct sweep *s = ctx;
	bool stays =
		s->kind == KIND_DATASET || s->kind == KIND_GRANT ||
		(s->kind == KIND_VOLUME && json_lists(json_at(object, "metadata.finalizers"), FINALIZER));

	json_for_each (label, json_at(object, "metadata.labels"))
		stays = stays || strstr(label->string, LABEL_HOME) ||
			(strcmp(label->string, LABEL_OWNER) == 0 && !resource_is_leaving(object));
	return stays ? err_set(s->err, -EAGAIN, "%s %s", resources[s->kind].kind,
			       json_text(object, "metadata.name"))
		     : 0;
}

static int visit_all(struct sweep *s, const enum kind *kinds, size_t count,
		     int (*visit)(void *ctx, const cJSON *object))
{
	int r = 0;

	for (size_t i = 0; !r && i < count; i++) {
		s->kind = kinds[i];
		r = store_each(s->c->store, s->kind, NULL, visit, s);
	}
	return r;
}

/* Deletes an object of the core API group. 0 also if it is gone. */
static int delete_named(struct controller *c, const char *namespace_, const char *plural, const char *name,
			struct err *err)
{
	CLEANUP(kube_json_free) cJSON *answer = NULL;
	char path[RESOURCE_PATH_MAX];

	(void)snprintf(path, sizeof path, "/api/v1/namespaces/%s/%s/%s", namespace_, plural, name);
	int r = kube_ask(c->kube,
			 &(struct kube_request){.path = path, .timeout_ns = CALL_NS, .verb = KUBE_DELETE},
			 &answer, err);
	return r == -ENOENT ? 0 : r;
}

/* The CA and the masters' claims, which Helm does not own. Kubernetes keeps a claim until its pod is gone. */
static int delete_masters_state(struct controller *c, const char *authority, struct err *err)
{
	const struct key k = key_of_dataset(authority);
	char claim[32];
	int r = delete_named(c, k.namespace_, "secrets", k.name, err);

	if (!r)
		r = delete_named(c, k.namespace_, "configmaps", k.name, err);
	for (int number = 1; !r && number <= MASTERS_MAX; number++) {
		(void)snprintf(claim, sizeof claim, MASTER_CLAIM "%d", number);
		r = delete_named(c, k.namespace_, "persistentvolumeclaims", claim, err);
	}
	return r;
}

static int check_pruned(void *ctx, const cJSON *cache_node)
{
	const struct sweep *s = ctx;
	const cJSON *status = json_at(cache_node, "status");

	if (!condition_holds(status, "Ready") ||
	    !(json_number(status, "stagedBytes") || json_number(status, "orphanedBytes")))
		return 0;
	return err_set(s->err, -EAGAIN,
		       "node %s still has written data of the deleted Datasets; run helm uninstall again",
		       json_text(cache_node, "metadata.name"));
}

/* Only a node deletes its staged data, and it needs the masters for that. The sweep keeps whatever is left. */
static int await_pruning(struct sweep *s)
{
	int64_t until_ns = clock_mono_ns() + WAIT_NS;
	int r;

	if (s->has_writable) /* until the statuses show the last writes */
		(void)poll(NULL, 0, (int)(REPORT_AGE_NS / NS_PER_MS));
	while ((r = store_each(s->c->store, KIND_CACHE_NODE, NULL, check_pruned, s)) == -EAGAIN &&
	       clock_mono_ns() < until_ns)
		(void)poll(NULL, 0, LOOK_MS);
	return r;
}

static int reports_orphans(UNUSED void *ctx, const cJSON *cache_node)
{
	return json_number(cache_node, "status.orphanedBytes") != 0;
}

/* A status can be older than the restore, discard or deletion that has ended its orphans. */
static void await_current_orphans(const struct controller *c)
{
	int64_t until_ns = clock_mono_ns() + REPORT_AGE_NS;

	while (store_each(c->store, KIND_CACHE_NODE, NULL, reports_orphans, NULL) > 0 &&
	       clock_mono_ns() < until_ns)
		(void)poll(NULL, 0, LOOK_MS);
}

static int is_scratch_to_keep(UNUSED void *ctx, const cJSON *dataset)
{
	return json_is(dataset, "spec.write.mode", "Scratch") && !writable_is_discarded(dataset);
}

static int read_operator_lease(struct controller *c, const char *home, cJSON **ret, struct err *err)
{
	CLEANUP(free_str)
	char *path = mem_printf("/apis/coordination.k8s.io/v1/namespaces/%s/leases/larder-operator", home);

	return path ? kube_ask(c->kube, &(struct kube_request){.path = path, .timeout_ns = CALL_NS}, ret, err)
		    : -ENOMEM;
}

/* Waits until the statuses count the last files, which takes a running operator. */
static int await_current_counts(struct controller *c, const char *home, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *before = NULL;
	CLEANUP(kube_json_free) cJSON *after = NULL;

	int r = read_operator_lease(c, home, &before, err);
	if (r)
		return r;
	(void)poll(NULL, 0, (int)(2 * REPORT_AGE_NS / NS_PER_MS));
	r = read_operator_lease(c, home, &after, err);
	if (r || !json_is(after, "spec.renewTime", json_text(before, "spec.renewTime")))
		return r;
	return err_set(
		err, -EBUSY,
		"uninstall refused, and nothing was deleted: larder-operator is not running, so it is unknown whether Scratch "
		"Datasets have files. Start it, and run helm uninstall again");
}

/* 0 if the uninstall would lose nothing and disturb nobody; else -EBUSY or another -errno with a message. */
static int check_uninstall(struct controller *c, const char *home, bool *ret_has_writable, struct err *err)
{
	struct sweep s = {.c = c, .err = err};

	await_current_orphans(c);
	int r = store_each(c->store, KIND_DATASET, NULL, is_scratch_to_keep, NULL) != 0
			? await_current_counts(c, home, err)
			: 0;
	if (!r)
		r = store_each(c->store, KIND_DATASET, NULL, check_unused, &s);
	*ret_has_writable = s.has_writable;
	if (!r && s.is_used)
		return err_set(
			err, -EBUSY,
			"uninstall refused, and nothing was deleted: pods have datasets mounted. Delete those pods and run "
			"helm uninstall again");
	if (!r && s.has_pending)
		return err_set(
			err, -EBUSY,
			"uninstall refused, and nothing was deleted: Datasets have pending writes. Run kubectl larder flush, "
			"or annotate them with " ANNOTATION_DISCARD "=true, and run helm uninstall again");
	if (!r && s.has_snapshots)
		return err_set(
			err, -EBUSY,
			"uninstall refused, and nothing was deleted: VolumeSnapshots need Larder for their deletion. Delete them, "
			"or set deletionPolicy: Retain in their VolumeSnapshotContents, and run helm uninstall again");
	if (!r)
		r = store_each(c->store, KIND_CACHE_NODE, NULL, check_retained, &s);
	r = MIN(r, 0);
	if (!r && s.has_retained)
		return err_set(
			err, -EBUSY,
			"uninstall refused, and nothing was deleted: data is to be retained. To delete it, create the Datasets "
			"that are missing, annotate all with " ANNOTATION_DISCARD
			"=true, and run helm uninstall again");
	if (!r && s.has_scratch)
		return err_set(
			err, -EBUSY,
			"uninstall refused, and nothing was deleted: Datasets have Scratch "
			"files, which are in no store. Copy them out "
			"and delete the Datasets or their claims, or annotate them with " ANNOTATION_DISCARD
			"=true, and run helm uninstall again");
	if (!r)
		r = store_each(c->store, KIND_CACHE_NODE, NULL, check_orphans, &s);
	if (!r && s.has_orphans)
		return err_set(
			err, -EBUSY,
			"uninstall refused, and nothing was deleted: nodes have orphaned writes. Save and discard them with "
			"larder pending --orphan in their larder-node pods, and run helm uninstall again");
	return r ? r : store_each(c->store, KIND_CACHE_NODE, NULL, check_not_away, &s);
}

static int clear(struct controller *c, const char *home, struct err *err)
{
	static const enum kind kinds[] = {KIND_DATASET, KIND_GRANT, KIND_VOLUME, KIND_NODE};
	int64_t until_ns = clock_mono_ns() + WAIT_NS;
	struct sweep s = {.c = c, .err = err};

	while (!store_is_whole(c->store)) {
		if (clock_mono_ns() > until_ns)
			return err_set(err, -ETIMEDOUT, "timed out listing Larder's objects");
		(void)poll(NULL, 0, LOOK_MS);
	}
	struct err refusal = {};
	int r = check_uninstall(c, home, &s.has_writable, &refusal);
	if (r)
		return err_set(
			err, r,
			"%.370s. To keep Larder instead, run helm rollback RELEASE REVISION with the newest "
			"revision in helm history; helm upgrade fails until then",
			err_words(&refusal, r));
	until_ns = clock_mono_ns() + WAIT_NS;
	r = visit_all(&s, kinds, 2, delete_one);
	if (r)
		return r;
	while ((r = visit_all(&s, kinds, LENGTH(kinds), check_gone)) == -EAGAIN && clock_mono_ns() < until_ns)
		(void)poll(NULL, 0, LOOK_MS);
	if (!r)
		return await_pruning(&s);
	return r == -EAGAIN
		       ? err_wrap(
				 err, -ETIMEDOUT,
				 "is larder-operator running? Timed out waiting for uploads or for it to clean up")
		       : r;
}

static int check_released(UNUSED void *ctx, cJSON *pod)
{
	return json_lists(json_at(pod, "metadata.finalizers"), FINALIZER) ? -EAGAIN : 0;
}

/* Their finalizers need the operator. */
static int await_drain_guards(struct kube *kube, const char *namespace_, struct err *err)
{
	const struct key all = key_of(KIND_GUARD, namespace_, "");
	int64_t until_ns = clock_mono_ns() + WAIT_NS;
	char version[32];
	int r;

	while ((r = reflector_list(kube, &all, true, check_released, NULL, version, err)) == -EAGAIN &&
	       clock_mono_ns() < until_ns)
		(void)poll(NULL, 0, LOOK_MS);
	return r == -EAGAIN
		       ? err_set(err, -ETIMEDOUT, "is larder-operator running? Its drain guard pods remain")
		       : r;
}

int controller_uninstall(const struct kube_config *kubernetes, const char *authority, struct err *err)
{
	struct controller c = {0};
	int r = kube_new(kubernetes, &c.kube, err);

	if (r)
		return r;
	r = store_new(&c.store);
	if (!r)
		r = reflectors_new(c.kube, c.store, KIND_POD, "", &c.reflectors);
	if (!r)
		r = clear(&c, key_of_dataset(authority).namespace_, err);
	if (!r)
		r = await_drain_guards(c.kube, key_of_dataset(authority).namespace_, err);
	if (!r)
		r = delete_masters_state(&c, authority, err);
	kube_stop(c.kube);
	(void)reflectors_free(c.reflectors);
	(void)store_free(c.store);
	(void)kube_free(c.kube);
	return r;
}

/* ---- after the end ---- */

struct unswept {
	const char *sweepers;
	char nodes[200]; /* the first of them */
	bool one_is_at_it;
};

static int note_unswept(void *ctx, cJSON *pod)
{
	struct unswept *u = ctx;
	const char *node = resource_daemon_node(pod);
	size_t len = strlen(u->nodes);

	if (!json_is(json_first(json_at(pod, "metadata.ownerReferences")), "name", u->sweepers) ||
	    condition_holds(json_at(pod, "status"), "Ready"))
		return 0;
	u->one_is_at_it |= resource_init_advances(pod);
	if (len + strlen(node) + sizeof ", " <= sizeof u->nodes)
		(void)snprintf(u->nodes + len, sizeof u->nodes - len, "%s%s", len ? ", " : "", node);
	return 0;
}

/* -ETIMEDOUT with words, unless @may_go_on and a node is still at it, or the API server does not say. */
static int check_late(struct kube *kube, const struct key *sweepers, bool may_go_on, struct err *err)
{
	const struct key pods = key_of(KIND_POD, sweepers->namespace_, "");
	struct unswept u = {.sweepers = sweepers->name};
	char version[32];
	int r = reflector_list(kube, &pods, false, note_unswept, &u, version, err);

	if (may_go_on && (r ? r != -EACCES : u.one_is_at_it))
		return 0;
	if (r)
		return r;
	return err_set(
		err, -ETIMEDOUT,
		"Larder is uninstalled, but its directories remain on these nodes, which may be down or have written data: %s; "
		"docs/guides/kubernetes-install.md lists what to delete",
		*u.nodes ? u.nodes : "nodes where no larder-sweeper pod was created");
}

/* Lifts the node selector that keeps the sweepers off all nodes; repeating that changes nothing. False also after an error. */
static bool is_swept(struct kube *kube, const struct key *sweepers)
{
	CLEANUP(kube_json_free) cJSON *set = NULL;
	CLEANUP(kube_json_free)
	cJSON *patch =
		json_make("{'spec': {'template': {'spec': {'nodeSelector': {'larder.dev/sweeper': $j}}}}}",
			  (const cJSON *)NULL);
	char path[RESOURCE_PATH_MAX];
	const struct kube_request q = {.path = key_path(sweepers, "", path),
				       .body = patch,
				       .timeout_ns = CALL_NS,
				       .verb = KUBE_MERGE};

	return patch && kube_ask(kube, &q, &set, NULL) == 0 &&
	       json_number(set, "status.observedGeneration") == json_number(set, "metadata.generation") &&
	       json_number(set, "status.numberReady") == json_number(set, "status.desiredNumberScheduled");
}

/* Visits all of "NAMESPACE/NAME,...". *ret: one that has not finished. */
static bool find_unswept(struct kube *kube, const char *sweepers, struct key *ret)
{
	struct key k = key_of(KIND_DAEMON_SET, key_of_dataset(sweepers).namespace_, "");
	bool found = false;

	for (const char *at = strchr(sweepers, '/'); at; at = strchr(at + 1, ',')) {
		(void)snprintf(k.name, sizeof k.name, "%.*s", (int)strcspn(at + 1, ","), at + 1);
		if (!is_swept(kube, &k)) {
			*ret = k;
			found = true;
		}
	}
	return found;
}

int controller_await_sweep(const struct kube_config *kubernetes, const char *sweepers, struct err *err)
{
	struct key k;
	CLEANUP(kube_free) struct kube *kube = NULL;
	int64_t due_ns = clock_mono_ns() + SWEEP_NS, last_ns = clock_mono_ns() + WIPE_NS;
	int r = kube_new(kubernetes, &kube, err);

	if (r)
		return r;
	for (; find_unswept(kube, sweepers, &k); (void)poll(NULL, 0, LOOK_MS)) {
		if (r) /* not before this last look: a DaemonSet is behind its pods */
			return r;
		if (clock_mono_ns() < due_ns)
			continue;
		r = check_late(kube, &k, clock_mono_ns() < last_ns, err);
		due_ns = clock_mono_ns() + CALL_NS;
	}
	return 0;
}

/* ---- before an upgrade ---- */

static int enlarge_claim(struct kube *kube, const struct key *claim, const char *size, uint64_t bytes,
			 struct err *err)
{
	CLEANUP(kube_json_free) cJSON *now = NULL;
	CLEANUP(kube_json_free) cJSON *answer = NULL;
	CLEANUP(kube_json_free)
	cJSON *patch = json_make("{'spec': {'resources': {'requests': {'storage': $s}}}}", size);
	char path[RESOURCE_PATH_MAX];
	struct kube_request q = {.path = key_path(claim, "", path), .timeout_ns = CALL_NS};
	uint64_t requested;

	int r = patch ? kube_ask(kube, &q, &now, err) : -ENOMEM;
	if (r || (kube_quantity_parse(json_text(now, "spec.resources.requests.storage"), QUANTITY_UP,
				      &requested) == 0 &&
		  requested >= bytes))
		return r == -ENOENT ? 0 : r;
	q.body = patch;
	q.verb = KUBE_MERGE;
	r = kube_ask(kube, &q, &answer, err);
	return r ? err_wrap(err, r, "cannot enlarge claim %s; its StorageClass needs allowVolumeExpansion",
			    claim->name)
		 : 0;
}

int controller_enlarge_claims(const struct kube_config *kubernetes, const char *wanted, struct err *err)
{
	const struct key parts = key_of_dataset(wanted);
	struct key claim = key_of(KIND_CLAIM, parts.namespace_, "");
	CLEANUP(kube_free) struct kube *kube = NULL;
	uint64_t bytes;

	if (kube_quantity_parse(parts.name, QUANTITY_UP, &bytes) != 0)
		return err_set(err, -EINVAL, "master.storage is \"%s\"; write a size like 20Gi", parts.name);
	int r = kube_new(kubernetes, &kube, err);
	for (int number = 1; !r && number <= MASTERS_MAX; number++) {
		(void)snprintf(claim.name, sizeof claim.name, MASTER_CLAIM "%d", number);
		r = enlarge_claim(kube, &claim, parts.name, bytes, err);
	}
	return r;
}

/* ---- Pod Security ---- */

/* Makes @labels (NULL: no memory) all that Larder has on that namespace. Not by force: what somebody else has set stays. */
static int apply_labels(const struct kube_config *kubernetes, const char *namespace_, const cJSON *labels,
			struct err *err)
{
	CLEANUP(kube_free) struct kube *kube = NULL;
	CLEANUP(kube_json_free) cJSON *answer = NULL;
	CLEANUP(kube_json_free)
	cJSON *labelled =
		labels ? json_make(
				 "{'apiVersion': 'v1', 'kind': 'Namespace', 'metadata': {'name': $s, 'labels': $j}}",
				 namespace_, labels)
		       : NULL;
	char path[RESOURCE_PATH_MAX];
	const struct kube_request q = {
		.path = path, .body = labelled, .timeout_ns = CALL_NS, .verb = KUBE_APPLY};
	int r = labelled ? kube_new(kubernetes, &kube, err) : -ENOMEM;

	(void)snprintf(path, sizeof path, "/api/v1/namespaces/%s?fieldManager=" FIELD_MANAGER, namespace_);
	return r ? r : kube_ask(kube, &q, &answer, err);
}

int controller_end_privilege(const struct kube_config *kubernetes, const char *namespace_, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *none = json_make("{}");

	return apply_labels(kubernetes, namespace_, none, err);
}

int controller_allow_privilege(const struct kube_config *kubernetes, const char *namespace_, struct err *err)
{
	CLEANUP(kube_json_free) cJSON *labels = json_make("{'" LABEL_POD_SECURITY "': 'privileged'}");
	int r = apply_labels(kubernetes, namespace_, labels, err);

	if (r != -ERR_CONFLICT)
		return r;
	return err_set(err, r,
		       "Pod Security in namespace %s forbids the privileged larder-mounter pod; use another "
		       "namespace, or run: kubectl label --overwrite namespace %s " LABEL_POD_SECURITY
		       "=privileged",
		       namespace_, namespace_);
}
