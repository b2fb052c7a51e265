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
#define TOLD_MAX     50               /* pods that are told at a time: nothing else is done meanwhile */

int reconcile_complaint(struct controller *c, struct work *w, UNUSED struct err *err)
{
	const struct key pod =
		key_of(KIND_POD, w->key.namespace_, json_text(w->object, "involvedObject.name"));
	const char *lease = c->config->lease;
	char note[600];

	if (!w->object || clock_wall_ns() - json_time(w->object, "lastTimestamp") > COMPLAINT_NS)
		return 0;
	(void)snprintf(
		note, sizeof note,
		"Larder's driver does not run on node %.253s; see kubectl -n %.*s get pods -o wide, and "
		"add the node by node.nodeSelector and node.tolerations of the chart, or keep this pod "
		"away from it",
		json_text(w->object, "source.host"), (int)strcspn(lease, "/"), lease);
	api_event(c,
		  &(struct event){&pod, json_text(w->object, "involvedObject.uid"), "NoDriver", note, true});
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

static int tell_pod(void *ctx, const cJSON *pod)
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
			       "of %s only what node %.253s has cached can be read: %.500s", t->w->dataset,
			       n->member->name, says->unreached);
		tell(t, pod, "SourceUnreachable", note);
	}
	if (says->slow_publishes) {
		(void)snprintf(
			note, sizeof note,
			"node %.253s mounts %s without FUSE passthrough, so each first read of a cached byte "
			"goes through larder-node; it needs Linux 6.9, and no passthrough in node.without of "
			"the chart",
			n->member->name, t->w->dataset);
		tell(t, pod, "NoPassthrough", note);
	}
	return 0;
}

void pods_tell(struct controller *c, struct work *w)
{
	int64_t wait_ns = w->memo->pods_told_ns + PAUSE_NS - clock_mono_ns();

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
