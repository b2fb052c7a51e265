/*
 * What a pod is told that no answer of the driver can tell it: there is no driver, or the answer was yes.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "operator-shim/cluster/internal.h"

#define COMPLAINT_NS (180 * NS_PER_S) /* a kubelet that still waits has said so again by then */
#define STARTED_NS   (60 * NS_PER_S)  /* since a pod got its volumes, while that is news */
#define PAUSE_NS     (5 * NS_PER_S)   /* between two lists of the pods of one dataset */
#define NESTED_NS    (600 * NS_PER_S) /* between two looks for nested mounts in a writable dataset */
#define SHARED_NS    (20 * NS_PER_S)  /* for which all datasets share a list of pods with nested mounts */
#define CALL_NS      (10 * NS_PER_S)
#define SCHEDULE_NS  (10 * NS_PER_S)
#define TOLD_MAX     50 /* pods that are told at a time: nothing else is done meanwhile */

/* The larder-csi pods on @node, as a list owned by the caller. */
static int list_drivers(struct controller *c, const char *node, cJSON **ret, struct err *err)
{
	char path[RESOURCE_PATH_MAX];

	(void)snprintf(path, sizeof path,
		       "/api/v1/namespaces/%s/pods?resourceVersion=0&labelSelector=" LABEL_COMPONENT
		       "%%3Dlarder-csi&fieldSelector=spec.nodeName%%3D%.253s",
		       key_of_dataset(c->config->lease).namespace_, node);
	return kube_ask(c->kube,
			&(struct kube_request){.path = path, .timeout_ns = CALL_NS, .metadata_alone = true},
			ret, err);
}

int reconcile_complaint(struct controller *c, struct work *w, struct err *err)
{
	const struct key pod = key_of(KIND_POD, w->key.namespace_,
				      json_text(w->object, "involvedObject.name")),
			 own = key_of_dataset(c->config->lease);
	const char *node = json_text(w->object, "source.host");
	CLEANUP(kube_json_free) cJSON *drivers = NULL;
	char note[700];

	if (w->object && resource_reports_no_grant(w->object))
		return reconcile_refused_pod(c, w, err);
	if (!w->object || clock_wall_ns() - json_time(w->object, "lastTimestamp") > COMPLAINT_NS ||
	    !dataset_subdomain_valid(node))
		return 0;
	int r = list_drivers(c, node, &drivers, err);
	if (r)
		return r;
	const cJSON *driver = json_first(json_at(drivers, "items"));
	/* A DaemonSet takes a moment to put its pod on a new node, or to replace one. */
	if (!driver && clock_wall_ns() - json_time(w->object, "firstTimestamp") < SCHEDULE_NS) {
		work_again(w, SCHEDULE_NS / 2);
		return 0;
	}
	if (driver)
		(void)snprintf(
			note, sizeof note,
			"Larder's CSI driver is starting on node %.253s; if this takes more than a few minutes, see "
			"kubectl -n %s describe pod %.100s",
			node, own.namespace_, json_text(driver, "metadata.name"));
	else
		(void)snprintf(
			note, sizeof note,
			"Larder's CSI driver does not run on node %.253s (see kubectl -n %s get pods -o wide); include the node "
			"with the chart's node.nodeSelector, node.affinity and node.tolerations, or schedule this pod elsewhere",
			node, own.namespace_);
	api_event(c, &(struct event){&pod, json_text(w->object, "involvedObject.uid"),
				     driver ? "DriverStarting" : "NoDriver", note, true});
	return 0;
}

struct telling {
	struct controller *c;
	const struct work *w;
	size_t told;
};

static void tell(struct telling *t, const cJSON *pod, const char *reason, const char *note)
{
	const struct key k = key_of_object(KIND_POD, pod);

	if (t->told < TOLD_MAX)
		t->told += api_event(t->c,
				     &(struct event){&k, json_text(pod, "metadata.uid"), reason, note, true});
}

static int tell_pod(void *ctx, const cJSON *pod, UNUSED const cJSON *volumes)
{
	struct telling *t = ctx;
	const struct fleet_node *n = fleet_find(&t->c->fleet, json_text(pod, "spec.nodeName"));
	const Larder__V1__DatasetStatus *says = n ? fleet_dataset(n, &t->w->key) : NULL;
	int64_t since_ns = json_time(condition_find(json_at(pod, "status"), "PodReadyToStartContainers"),
				     "lastTransitionTime");
	char note[1000];

	if (!says || (!json_is(pod, "status.phase", "Pending") && clock_wall_ns() - since_ns > STARTED_NS))
		return 0;
	if (says->unreached[0]) {
		(void)snprintf(note, sizeof note,
			       "dataset %s: only what node %.253s has cached can be read: %.500s",
			       t->w->dataset, n->member->name, says->unreached);
		tell(t, pod, "SourceUnreachable", note);
	}
	if (says->slow_publishes) {
		(void)snprintf(
			note, sizeof note,
			"node %.253s mounts %s without FUSE passthrough, so cached reads are slower; passthrough "
			"needs Linux 6.9 and must not be listed in the chart's node.without",
			n->member->name, t->w->dataset);
		tell(t, pod, "NoPassthrough", note);
	}
	return 0;
}

/* The path of a mount of @container that lies inside one of @volumes (NULL: any), or NULL. */
static const char *find_nested_mount(const cJSON *container, const cJSON *volumes)
{
	const cJSON *mounts = json_at(container, "volumeMounts");

	json_for_each (outer, mounts) {
		const char *top = json_text(outer, "mountPath");
		size_t len = strlen(top);
		len -= len && top[len - 1] == '/';
		json_for_each (inner,
			       !volumes || json_lists(volumes, json_text(outer, "name")) ? mounts : NULL) {
			const char *path = json_text(inner, "mountPath");
			if (inner != outer && strncmp(path, top, len) == 0 && path[len] == '/')
				return path;
		}
	}
	return NULL;
}

static int warn_of_nested_mount(void *ctx, const cJSON *pod, const cJSON *volumes)
{
	struct telling *t = ctx;
	char note[700];

	json_for_each (container, json_at(pod, "spec.containers")) {
		const char *path = find_nested_mount(container, volumes);
		if (!path)
			continue;
		(void)snprintf(
			note, sizeof note,
			"%.300s is mounted inside the writable dataset %s; a change of that name in the dataset "
			"detaches the mount until the container restarts",
			path, t->w->dataset);
		tell(t, pod, "NestedMount", note);
	}
	return 0;
}

static int keep_if_nested(void *list, cJSON *pod)
{
	CLEANUP(kube_json_free) cJSON *containers = cJSON_CreateArray();

	json_for_each (container, json_at(pod, "spec.containers"))
		if (find_nested_mount(container, NULL) &&
		    !json_put(containers, NULL,
			      json_make("{'volumeMounts': $j}", json_at(container, "volumeMounts"))))
			return -ENOMEM;
	if (!json_first(containers))
		return 0;
	cJSON *trimmed = json_make("{'metadata': {'namespace': $s, 'name': $s, 'uid': $s},"
				   " 'spec': {'volumes': $j, 'containers': $j}}",
				   json_text(pod, "metadata.namespace"), json_text(pod, "metadata.name"),
				   json_text(pod, "metadata.uid"), json_at(pod, "spec.volumes"), containers);
	return json_put(list, NULL, trimmed) ? 0 : -ENOMEM;
}

static int list_nested_pods(struct controller *c, const char *namespace_, const cJSON **ret)
{
	const struct key all = key_of(KIND_POD, namespace_, "");
	char version[32];

	if (clock_mono_ns() >= c->nested_pods_ns) {
		(void)kube_json_free(c->nested_pods);
		c->nested_pods = cJSON_CreateObject();
		c->nested_pods_ns = clock_mono_ns() + SHARED_NS;
	}
	*ret = json_member(c->nested_pods, namespace_);
	if (*ret)
		return 0;
	CLEANUP(kube_json_free) cJSON *pods = cJSON_CreateArray();
	int r = reflector_list(c->kube, &all, false, keep_if_nested, pods, version, NULL);
	if (!r && !json_put(c->nested_pods, namespace_, TAKE(pods)))
		r = -ENOMEM;
	*ret = json_member(c->nested_pods, namespace_);
	return r;
}

/* On a writable mount, the kernel detaches what is mounted on a name that another node changes, and tells nobody. */
static void check_nested_mounts(struct controller *c, struct work *w)
{
	int64_t now_ns = clock_mono_ns();

	if (!json_at(w->object, "spec.write"))
		return;
	int64_t due_ns = now_ns + (w->memo->has_checked_pods ? NESTED_NS : SHARED_NS);
	if (!w->memo->pods_due_ns || due_ns < w->memo->pods_due_ns)
		w->memo->pods_due_ns = due_ns;
	int64_t wait_ns = w->memo->pods_due_ns - now_ns;
	work_again(w, wait_ns > 0 ? wait_ns : PAUSE_NS);
	if (wait_ns > 0)
		return;
	w->memo->pods_due_ns = 0;
	if (users_each_listed(c, w->dataset, list_nested_pods, warn_of_nested_mount,
			      &(struct telling){c, w, 0}) == 0)
		w->memo->has_checked_pods = true;
}

void pods_tell(struct controller *c, struct work *w)
{
	int64_t wait_ns = w->memo->pods_told_ns + PAUSE_NS - clock_mono_ns();

	check_nested_mounts(c, w);
	if (!w->memo->has_pods_to_tell)
		return;
	if (wait_ns <= 0) {
		struct telling t = {c, w, 0};
		w->memo->pods_told_ns = clock_mono_ns();
		w->memo->has_pods_to_tell =
			users_each(c->kube, c->store, w->dataset, NULL, tell_pod, &t, NULL) != 0 ||
			t.told == TOLD_MAX;
	}
	if (w->memo->has_pods_to_tell)
		work_again(w, wait_ns > 0 ? wait_ns : PAUSE_NS);
}
