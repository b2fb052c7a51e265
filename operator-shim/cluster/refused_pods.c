/*
 * Tells a pod that it waits behind another one, which a DatasetGrant does not admit. The kubelet has one backoff for each volume
 * and node, and reports a failure only to the pod whose turn it was.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "operator-shim/cluster/internal.h"

#define LOOK_NS \
	(15 * NS_PER_S) /* for which all refused pods of a namespace share a list of its pending pods */
#define TOLD_MAX 50     /* pods that are told at a time */

/* Keeps what is needed of a pod that waits for claims on its node. */
static int keep_if_waiting(void *list, cJSON *pod)
{
	CLEANUP(kube_json_free) cJSON *claims = cJSON_CreateArray();

	json_for_each (volume, json_at(pod, "spec.volumes")) {
		const char *claim = json_text(volume, "persistentVolumeClaim.claimName");
		if (*claim && !json_put(claims, NULL, json_make("$s", claim)))
			return -ENOMEM;
	}
	if (!json_first(claims) || !*json_text(pod, "spec.nodeName") ||
	    condition_holds(json_at(pod, "status"), "PodReadyToStartContainers"))
		return 0;
	cJSON *trimmed =
		json_make("{'name': $s, 'uid': $s, 'node': $s, 'account': $s, 'claims': $j}",
			  json_text(pod, "metadata.name"), json_text(pod, "metadata.uid"),
			  json_text(pod, "spec.nodeName"), json_text(pod, "spec.serviceAccountName"), claims);
	return json_put(list, NULL, trimmed) ? 0 : -ENOMEM;
}

/* *ret is borrowed until the next call. */
static int list_waiting_pods(struct controller *c, const char *namespace_, const cJSON **ret, struct err *err)
{
	const struct key all = key_of(KIND_PENDING_POD, namespace_, "");
	char version[32];

	if (clock_mono_ns() >= c->waiting_pods_ns) {
		(void)kube_json_free(c->waiting_pods);
		c->waiting_pods = cJSON_CreateObject();
		c->waiting_pods_ns = clock_mono_ns() + LOOK_NS;
	}
	*ret = json_member(c->waiting_pods, namespace_);
	if (*ret)
		return 0;
	CLEANUP(kube_json_free) cJSON *pods = cJSON_CreateArray();
	int r = reflector_list(c->kube, &all, false, keep_if_waiting, pods, version, err);
	if (!r && !json_put(c->waiting_pods, namespace_, TAKE(pods)))
		r = -ENOMEM;
	*ret = json_member(c->waiting_pods, namespace_);
	return r;
}

/* A claim for which @pod shares the kubelet's backoff with @refused, or NULL. A pod of the same account has its own refusal. */
static const char *shared_claim(const cJSON *pod, const cJSON *refused)
{
	if (!json_is(pod, "node", json_text(refused, "node")) ||
	    json_is(pod, "account", json_text(refused, "account")))
		return NULL;
	json_for_each (claim, json_at(pod, "claims"))
		if (json_lists(json_at(refused, "claims"), json_string(claim)))
			return json_string(claim);
	return NULL;
}

static void tell_delayed(struct controller *c, const char *namespace_, const cJSON *pods,
			 const cJSON *refused)
{
	size_t told = 0;
	char note[1000];

	json_for_each (pod, pods) {
		const char *claim = shared_claim(pod, refused);
		if (!claim || told == TOLD_MAX)
			continue;
		const struct key k = key_of(KIND_POD, namespace_, json_text(pod, "name"));
		(void)snprintf(
			note, sizeof note,
			"pods of service account %.200s on node %.200s also use claim %.200s, and no DatasetGrant admits them; "
			"the kubelet has one backoff for all pods of a volume, so this pod can wait for minutes; delete those "
			"pods, or add their service account to the grant",
			json_text(refused, "account"), json_text(pod, "node"), claim);
		told += api_event(c, &(struct event){&k, json_text(pod, "uid"), "MountDelayed", note, true});
	}
}

/* It looks again for as long as the refused pod waits, because the kubelet soon stops repeating its event. */
int reconcile_refused_pod(struct controller *c, struct work *w, struct err *err)
{
	bool is_new = !w->memo->pods_told_ns; /* the shared list may then be older than the pod */
	const cJSON *pods = NULL;
	int r = list_waiting_pods(c, w->key.namespace_, &pods, err);

	if (r)
		return r;
	w->memo->pods_told_ns = clock_mono_ns();
	if (is_new)
		work_again(w, LOOK_NS);
	json_for_each (pod, pods) {
		if (!json_is(pod, "uid", json_text(w->object, "involvedObject.uid")))
			continue;
		tell_delayed(c, w->key.namespace_, pods, pod);
		work_again(w, LOOK_NS);
	}
	return 0;
}
