#include "cli/kubectl/findings.h"

#include <errno.h>
#include <string.h>

#include "api/claim_pool.h"
#include "api/kinds.h"
#include "api/volume.h"
#include "cli/kubectl/pods.h"
#include "cli/kubectl/report.h"
#include "cli/output/terminal.h"
#include "common/master/differing.h"

#define NAMES_SHOWN 6
#define TEXT_MAX    1400
#define PROVISIONER "larder-provisioner"
#define INSTALL     "Install Larder's chart, or run helm upgrade to recreate it."

/* @of: NULL, or a name. */
static void add(struct findings *f, const char *finding, const char *check, const char *of,
		const char *detail, const char *remedy)
{
	cJSON *same = NULL;

	for (cJSON *one = f->list ? f->list->child : NULL; one && !same; one = one->next)
		if (json_is(one, "finding", finding) && json_is(one, "check", check) &&
		    json_is(one, "detail", detail) && json_is(one, "remedy", remedy))
			same = one;
	if (!same) {
		same = json_make("{'finding': $s, 'check': $s, 'of': [], 'detail': $s, 'remedy': $s}",
				 finding, check, detail, remedy);
		if (!json_put(f->list, NULL, same)) {
			f->lacks_memory = true;
			return;
		}
	}
	if (of && !json_lists(json_at(same, "of"), of) &&
	    !json_put(cJSON_GetObjectItemCaseSensitive(same, "of"), NULL, json_make("$s", of)))
		f->lacks_memory = true;
}

void findings_not_made(struct findings *f, const char *check, const char *of, int code, const struct err *err)
{
	if (code == -ENOPKG)
		add(f, "skipped", check, of, "the CRD is not installed", "");
	else if (code == -EACCES)
		add(f, "skipped", check, of, err_words(err, code), "");
	else
		add(f, "failed", check, of, err_words(err, code),
		    "Try again. If this persists, check the API server and its connection to the kubelets.");
}

/* ---- what the chart installs ---- */

static bool has_line(const char *lines, const char *wanted)
{
	for (size_t len; *lines; lines += len + (lines[len] != 0)) {
		len = strcspn(lines, "\n");
		if (len == strlen(wanted) && strncmp(lines, wanted, len) == 0)
			return true;
	}
	return false;
}

void findings_kinds(struct findings *f, const char *served)
{
	static const struct {
		const char *kind, *resource;
	} kinds[] = {
#define X(kind, plural, ...) {#kind, plural ".larder.dev"},
		KINDS(X)
#undef X
	};

	for (size_t i = 0; i < LENGTH(kinds); i++)
		if (has_line(served, kinds[i].resource))
			add(f, "ok", "CRDs", kinds[i].kind, "served", "");
		else
			add(f, "failed", "CRDs", kinds[i].kind, "not served", INSTALL);
}

void findings_driver(struct findings *f, const cJSON *driver)
{
	bool gets_tokens = false;

	json_for_each (request, json_at(driver, "spec.tokenRequests"))
		gets_tokens = gets_tokens || json_is(request, "audience", "larder");
	if (f->is_restricted)
		add(f, "ok", "CSIDriver", VOLUME_DRIVER,
		    "left out by podSecurity.restricted, so Datasets have no claims", "");
	else if (!driver)
		add(f, "failed", "CSIDriver", VOLUME_DRIVER, "missing, so no pod can mount a dataset",
		    INSTALL);
	else if (!gets_tokens || !cJSON_IsTrue(json_at(driver, "spec.podInfoOnMount")))
		add(f, "failed", "CSIDriver", VOLUME_DRIVER, "podInfoOnMount or tokenRequests is not set",
		    "Delete it, and run helm upgrade to recreate it.");
	else
		add(f, "ok", "CSIDriver", VOLUME_DRIVER, "there", "");
}

static const cJSON *first_waiting(const cJSON *containers)
{
	json_for_each (container, containers)
		if (json_at(container, "state.waiting"))
			return json_at(container, "state.waiting");
	return NULL;
}

static void look_at_unready(struct findings *f, const cJSON *pod)
{
	const cJSON *status = json_at(pod, "status"), *why = condition_find(status, "PodScheduled");
	const char *name = json_text(pod, "metadata.name");
	char detail[TEXT_MAX], remedy[TEXT_MAX];

	if (!json_is(why, "status", "False"))
		why = first_waiting(json_at(status, "initContainerStatuses"));
	why = why ? why : first_waiting(json_at(status, "containerStatuses"));
	const char *reason = why ? json_text(why, "reason") : json_text(status, "phase");
	/* When a kubelet is silent, the pod is marked as not ready, and its containers keep their last status. */
	if (strcmp(reason, "Running") == 0 && condition_holds(status, "ContainersReady"))
		reason = "the kubelet of its node has stopped reporting";
	bool has_run = strcmp(reason, "CrashLoopBackOff") == 0 || strcmp(reason, "Running") == 0;
	(void)snprintf(detail, sizeof detail, "not ready: %s%s%s",
		       strcmp(reason, "Running") == 0 ? "its readiness probe fails" : reason,
		       *json_text(why, "message") ? ": " : "", json_text(why, "message"));
	(void)snprintf(remedy, sizeof remedy, "kubectl -n %s %s %s", f->home,
		       has_run ? "logs --all-containers" : "describe pod", name);
	if (pod_is_of(pod, "larder-master") &&
	    (strstr(detail, "PersistentVolumeClaim") || strstr(detail, "persistent volume")))
		(void)snprintf(remedy, sizeof remedy,
			       "The masters need persistent volumes. Mark a StorageClass as the default, "
			       "or reinstall with master.storageClassName.");
	add(f, "failed", "pods", name, detail, remedy);
}

/* Those that have ended for good, as by an eviction, are replaced already. */
static void look_at_component(struct findings *f, const cJSON *pods, const char *component, bool is_needed)
{
	size_t count = 0, ready = 0;
	char detail[160], remedy[TEXT_MAX];

	json_for_each (pod, pods) {
		if (!pod_is_of(pod, component) || json_is(pod, "status.phase", "Failed") ||
		    json_is(pod, "status.phase", "Succeeded"))
			continue;
		count++;
		if (condition_holds(json_at(pod, "status"), "Ready"))
			ready++;
		else
			look_at_unready(f, pod);
	}
	if (count && ready == count) {
		(void)snprintf(detail, sizeof detail, "%zu ready", ready);
		add(f, "ok", "pods", component, detail, "");
	} else if (!count && is_needed) {
		bool needs_host = !f->is_restricted && strcmp(component, "larder-master") != 0 &&
				  strcmp(component, "larder-operator") != 0;
		(void)snprintf(detail, sizeof detail, "none in the namespace %s", f->home);
		(void)snprintf(
			remedy, sizeof remedy,
			"See kubectl -n %s get events%s. If the workload was deleted, run helm upgrade. "
			"If Larder is in another namespace, use --larder-namespace.",
			f->home,
			needs_host
				? "; the namespace needs the label pod-security.kubernetes.io/enforce=privileged"
				: "");
		add(f, "failed", "pods", component, detail, remedy);
	}
}

void findings_pods(struct findings *f, const cJSON *pods)
{
	static const char *const on_hosts[] = {"larder-node", "larder-csi", "larder-mounter"};

	json_for_each (pod, pods) {
		f->has_provisioner |= pod_is_of(pod, PROVISIONER);
		json_for_each (container, json_at(pod, "spec.containers"))
			f->uses_rdma |= json_lists(json_at(container, "args"), "--rdma");
	}
	look_at_component(f, pods, "larder-master", true);
	look_at_component(f, pods, "larder-operator", true);
	for (size_t i = 0; i < LENGTH(on_hosts); i++)
		look_at_component(f, pods, on_hosts[i], !f->is_restricted);
	look_at_component(f, pods, POOL_NAME, f->is_restricted);
	look_at_component(f, pods, PROVISIONER, false);
	look_at_component(f, pods, BROWSER_NAME, false);
}

/* A class without parameters can serve only static volumes. */
void findings_storage_classes(struct findings *f, const cJSON *classes)
{
	json_for_each (one, classes)
		if (!f->has_provisioner && json_is(one, "provisioner", VOLUME_DRIVER) &&
		    json_at(one, "parameters"))
			add(f, "failed", "classes", json_text(one, "metadata.name"),
			    "new claims of this StorageClass stay Pending, because " PROVISIONER
			    " does not run",
			    f->is_restricted
				    ? "Use the S3 gateway, or install without podSecurity.restricted."
				    : "Run helm upgrade with a class in csi.storageClasses, or with csi.provisionerImage.");
}

void findings_daemon_sets(struct findings *f, const cJSON *sets)
{
	char detail[160];

	json_for_each (set, sets) {
		unsigned long long all = json_number(set, "status.currentNumberScheduled"),
				   updated = json_number(set, "status.updatedNumberScheduled");
		(void)snprintf(detail, sizeof detail, "%llu of %llu pods run an outdated version or settings",
			       all - updated, all);
		if (updated < all)
			add(f, "warning", "rollout", json_text(set, "metadata.name"), detail,
			    "Wait for the upgrade. A mounter is replaced once larder-node and larder-csi on its node are ready.");
	}
}

bool findings_is_lost_mount(const cJSON *event)
{
	return json_is(event, "involvedObject.kind", "Pod") &&
	       strstr(json_text(event, "message"), VOLUME_LOST_MARKER);
}

static bool mounts_a_claim(const cJSON *pod, const cJSON *container)
{
	json_for_each (mount, json_at(container, "volumeMounts"))
		json_for_each (volume, json_at(pod, "spec.volumes"))
			if (json_is(volume, "name", json_text(mount, "name")) &&
			    (json_at(volume, "persistentVolumeClaim") || json_at(volume, "ephemeral") ||
			     json_at(volume, "csi")))
				return true;
	return false;
}

/* RFC 3339 times in UTC sort as text. */
static bool started_before(const cJSON *pod, const cJSON *container, const char *time)
{
	json_for_each (status, json_at(pod, "status.containerStatuses")) {
		const char *started = json_text(status, "state.running.startedAt");
		if (json_is(status, "name", json_text(container, "name")))
			return *started && strncmp(started, time, strlen(started)) < 0;
	}
	return false;
}

void findings_lost_mount(struct findings *f, const cJSON *event, const cJSON *pod)
{
	const char *marker = strstr(json_text(event, "message"), VOLUME_LOST_MARKER);
	char name[320];

	if (!marker || !json_is(pod, "metadata.uid", json_text(event, "involvedObject.uid")))
		return;
	(void)snprintf(name, sizeof name, "%.63s/%.253s", json_text(pod, "metadata.namespace"),
		       json_text(pod, "metadata.name"));
	json_for_each (container, json_at(pod, "spec.containers"))
		if (mounts_a_claim(pod, container) &&
		    started_before(pod, container, marker + strlen(VOLUME_LOST_MARKER)))
			add(f, "failed", "mounts", name, "a dataset mount was lost while the pod was running",
			    "Restart these pods.");
}

static bool has_driver(const cJSON *csi_node)
{
	json_for_each (driver, json_at(csi_node, "spec.drivers"))
		if (json_is(driver, "name", VOLUME_DRIVER))
			return true;
	return false;
}

/* That some lack it may be meant. */
void findings_csi_nodes(struct findings *f, const cJSON *csi_nodes)
{
	const char *remedy =
		"To mount datasets there, include the node with the chart's node.nodeSelector and "
		"node.tolerations, and check csi.kubeletDir.";
	bool some_have = false;

	json_for_each (node, csi_nodes)
		some_have = some_have || has_driver(node);
	json_for_each (node, csi_nodes)
		if (has_driver(node))
			add(f, "ok", "driver", json_text(node, "metadata.name"),
			    "registered with the kubelet", "");
		else
			add(f, some_have ? "warning" : "failed", "driver", json_text(node, "metadata.name"),
			    "not registered with the kubelet, so pods there cannot mount a dataset", remedy);
	if (!json_first(csi_nodes))
		add(f, "failed", "driver", NULL, "no CSINode objects found", "kubectl get nodes");
}

/* ---- the objects of Larder ---- */

static void add_condition(struct findings *f, const char *finding, const char *check, const char *of,
			  const cJSON *c)
{
	char detail[TEXT_MAX];

	(void)snprintf(detail, sizeof detail, "%s: %s", json_text(c, "reason"), json_text(c, "message"));
	add(f, finding, check, of, detail,
	    *report_remedy(c) ? report_remedy(c) : "If this persists, kubectl describe shows its events.");
}

static void look_at_object(struct findings *f, const char *check, const char *name, const cJSON *object)
{
	const cJSON *status = json_at(object, "status"), *ready = condition_find(status, "Ready");
	bool is_draining = json_is(condition_find(status, "Drained"), "status", "False");

	if (!ready)
		add(f, "warning", check, name, REPORT_UNSEEN,
		    "If this persists, check the larder-operator pods.");
	else if (condition_holds(status, "InUse") &&
		 json_is(condition_find(status, "Degraded"), "reason", "SecretUnavailable"))
		add_condition(f, "warning", check, name, condition_find(status, "Degraded"));
	else if (condition_holds(status, "InUse"))
		add_condition(f, "warning", check, name, condition_find(status, "InUse"));
	else if (!condition_holds(status, "Ready"))
		add_condition(f,
			      json_is(ready, "reason", "Listing") ||
					      json_is(ready, "reason", "SourceMounting")
				      ? "warning"
				      : "failed",
			      check, name, ready);
	else if (condition_holds(status, "Degraded"))
		add_condition(f,
			      json_is(condition_find(status, "Degraded"), "reason", "DataLost") ? "failed"
												: "warning",
			      check, name, condition_find(status, "Degraded"));
	else if (!is_draining)
		add(f, "ok", check, name, "ready", "");
	if (is_draining)
		add_condition(f, "warning", check, name, condition_find(status, "Drained"));
}

void findings_cache_nodes(struct findings *f, const cJSON *cache_nodes)
{
	json_for_each (node, cache_nodes) {
		const char *name = json_text(node, "metadata.name");
		const cJSON *status = json_at(node, "status");
		look_at_object(f, "CacheNodes", name, node);
		if (json_number(status, "orphanedBytes"))
			add(f, "warning", "orphans", name,
			    "has written data that the masters do not know, which blocks a drain and helm uninstall",
			    "Run larder pending in the larder-node pod there, and save or discard each orphan.");
		json_for_each (advice, json_at(status, "advice"))
			add(f, "warning", "sizes", name, json_text(advice, "message"),
			    json_text(advice, "remedy"));
		if (condition_holds(status, "Unguarded"))
			add_condition(f, "failed", "guards", name, condition_find(status, "Unguarded"));
		if (condition_holds(status, "OperatorBlocked"))
			add_condition(f, "failed", "operator", NULL,
				      condition_find(status, "OperatorBlocked"));
	}
	json_for_each (name, json_at(json_first(cache_nodes), "status.retainedDatasets"))
		add(f, "warning", "retained", json_string(name), "the data is kept, but has no Dataset",
		    "Create a writable Dataset of that name to use the data, and delete it to free the space.");
	if (!json_first(cache_nodes))
		add(f, "failed", "CacheNodes", NULL, "none found",
		    "Check the larder-node and larder-master pods.");
}

void findings_datasets(struct findings *f, const cJSON *datasets)
{
	char name[160];

	json_for_each (dataset, datasets) {
		(void)snprintf(name, sizeof name, "%.63s/%.63s", json_text(dataset, "metadata.namespace"),
			       json_text(dataset, "metadata.name"));
		look_at_object(f, "Datasets", name, dataset);
	}
	if (!json_first(datasets))
		add(f, "ok", "Datasets", NULL, "none found", "");
}

void findings_grants(struct findings *f, const cJSON *grants)
{
	char name[320];

	json_for_each (grant, grants) {
		const cJSON *status = json_at(grant, "status"), *ready = condition_find(status, "Ready");
		(void)snprintf(name, sizeof name, "%.63s/%.253s", json_text(grant, "metadata.namespace"),
			       json_text(grant, "metadata.name"));
		if (condition_holds(status, "ExposesClaims"))
			add_condition(f, "warning", "grants", name, condition_find(status, "ExposesClaims"));
		if (json_is(ready, "reason", "ClaimRejected"))
			add_condition(f, "failed", "grants", name, ready);
	}
}

/* ---- machines ---- */

/* That pod has neither /dev/fuse nor the disks, which the mounter opens for it, and without root it only guesses at passthrough. */
static bool says_nothing_in_a_pod(const cJSON *row, bool uses_rdma)
{
	return (!uses_rdma && json_is(row, "name", "RDMA")) || json_is(row, "name", "FUSE") ||
	       json_is(row, "name", "free disk") || json_is(row, "name", "privileges") ||
	       (json_is(row, "name", "FUSE passthrough") && json_is(row, "finding", "limited"));
}

void findings_machine(struct findings *f, const char *node, const cJSON *rows)
{
	char detail[TEXT_MAX];
	bool is_good = true;

	json_for_each (row, rows) {
		if (json_is(row, "finding", "ok") || says_nothing_in_a_pod(row, f->uses_rdma))
			continue;
		bool fails = cJSON_IsTrue(json_at(row, "required")) && json_is(row, "finding", "missing");
		(void)snprintf(detail, sizeof detail, "%s: %s", json_text(row, "name"),
			       json_text(row, "detail"));
		add(f, fails ? "failed" : "warning", "machines", node, detail, json_text(row, "cost"));
		is_good = false;
	}
	if (is_good)
		add(f, "ok", "machines", node, "larder doctor found no problems", "");
}

void findings_masters(struct findings *f, const cJSON *overview)
{
	json_for_each (problem, json_at(overview, "problems"))
		if (json_is(problem, "message", MASTERS_DIFFER))
			add(f, "failed", "masters", NULL, MASTERS_DIFFER, json_text(problem, "remedy"));
}

void findings_no_machine(struct findings *f, const char *node)
{
	if (node)
		add(f, "failed", "machines", node, "no larder-node pod is ready on this node",
		    "kubectl get cachenodes shows the nodes.");
	else
		add(f, "skipped", "machines", NULL, "no ready larder-node pod was found", "");
}

/* ---- all of them ---- */

bool findings_failed(const struct findings *f)
{
	json_for_each (one, f->list)
		if (json_is(one, "finding", "failed"))
			return true;
	return false;
}

void findings_print(FILE *out, const struct findings *f)
{
	char names[TEXT_MAX];

	json_for_each (one, f->list) {
		(void)report_names(json_at(one, "of"), NAMES_SHOWN, names, sizeof names);
		term_line(out, "%-8s %-11s %s%s%s", json_text(one, "finding"), json_text(one, "check"), names,
			  names[0] ? ": " : "", json_text(one, "detail"));
		if (*json_text(one, "remedy"))
			term_line(out, "%-20s -> %s", "", json_text(one, "remedy"));
	}
}
