/*
 * kubectl larder doctor - asks the cluster, and has findings.c judge the answers.
 */
#include <errno.h>

#include "api/claim_pool.h"
#include "cli/kubectl/findings.h"
#include "cli/kubectl/plugin.h"
#include "cli/kubectl/pods.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/doctor/print.h"

#define MACHINES_AT_ONCE 8
#define MACHINE_NS       (30 * NS_PER_S)

/* By discovery, which everybody may read. That fails when any other group of the cluster does, and lists ours all the same. */
static int look_at_kinds(const struct words *w, struct findings *f, struct err *err)
{
	const struct kubectl_call call = {
		.args = {"api-resources", "--api-group=larder.dev", "--output=name"}};
	CLEANUP(free_str) char *served = NULL;
	int r = kubectl_text(w, &call, &served, err);

	if (!served || (r && !served[0]))
		return r;
	findings_kinds(f, served);
	return 0;
}

/* Returns the list, the caller's; NULL: it could not be had. */
static cJSON *look_at_list(const struct words *w, struct findings *f, const char *check, const char *resource,
			   const char *namespace_, const char *selector,
			   void (*judge)(struct findings *, const cJSON *))
{
	cJSON *list = NULL;
	struct err err = {0};
	int r = plugin_list(w, resource, namespace_, selector ? "--selector" : NULL, selector, &list, &err);

	if (r)
		findings_not_made(f, check, NULL, r, &err);
	else
		judge(f, list);
	return list;
}

/* Pods are listed only if an event reports a lost mount. */
static void look_at_mounts(const struct words *w, struct findings *f)
{
	CLEANUP(cJSON_Delete) cJSON *events = NULL;
	CLEANUP(cJSON_Delete) cJSON *pods = NULL;
	struct err err = {0};
	int r = plugin_list(w, "events", plugin_scope(w), "--field-selector", "reason=FailedMount", &events,
			    &err);

	json_for_each (event, events) {
		if (!findings_is_lost_mount(event))
			continue;
		if (!r && !pods)
			r = plugin_list(w, "pods", plugin_scope(w), "--field-selector",
					"status.phase=Running", &pods, &err);
		json_for_each (pod, pods)
			findings_lost_mount(f, event, pod);
	}
	if (r)
		findings_not_made(f, "mounts", NULL, r, &err);
}

/* ---- machines ---- */

struct machine {
	const char *node;  /* borrowed */
	struct kubectl *k; /* owned; NULL: it has not started */
	int code;
	struct err err;
};

/* `larder doctor` fails in a pod for what it need not have there, so its rows count and not its exit status. Frees its kubectl.
 * Returns whether it was allowed. */
static bool hear_machine(struct findings *f, struct machine *m, int64_t deadline_ns)
{
	const char *text = "";
	int r = m->k ? kubectl_finish(m->k, deadline_ns, &text, &m->err) : m->code;
	CLEANUP(cJSON_Delete) cJSON *rows = cJSON_Parse(text);

	m->k = kubectl_free(m->k);
	if (cJSON_IsArray(rows))
		findings_machine(f, m->node, rows);
	else
		findings_not_made(f, "machines", r == -EACCES ? NULL : m->node,
				  r ? r : err_set(&m->err, -EPROTO, "larder doctor did not return a list"),
				  &m->err);
	return r != -EACCES;
}

static void look_at_machines(const struct words *w, struct findings *f, const cJSON *pods)
{
	static const char *const args[] = {"doctor", "--output=json", NULL};
	struct machine machines[MACHINES_AT_ONCE];
	const cJSON *pod = json_first(pods);

	for (bool allowed = true; pod && allowed;) {
		size_t count = 0;
		for (; pod && count < LENGTH(machines); pod = pod->next) {
			if (pod_is_of(pod, POOL_NAME) || !pod_can_run(pod, w->given[WORD_NODE]))
				continue;
			struct kubectl_call call = plugin_exec(f->home, pod, args);
			struct machine *m = &machines[count++];
			call.quiet = true;
			*m = (struct machine){.node = json_text(pod, "spec.nodeName")};
			m->code = kubectl_start(w, &call, &m->k, &m->err);
		}
		int64_t deadline_ns = clock_mono_ns() + MACHINE_NS;
		for (size_t i = 0; i < count; i++)
			allowed = hear_machine(f, &machines[i], deadline_ns) && allowed;
	}
}

/* If @pod cannot be asked, the check of its machine reports that. */
static void look_at_masters(const struct words *w, struct findings *f, const cJSON *pod)
{
	static const char *const args[] = {"top", "--raw", NULL};
	struct kubectl_call call = plugin_exec(f->home, pod, args);
	CLEANUP(free_str) char *text = NULL;
	struct err err = {0};

	call.quiet = true;
	call.timeout_ns = MACHINE_NS;
	if (kubectl_text(w, &call, &text, &err) != 0)
		return;
	CLEANUP(cJSON_Delete) cJSON *overview = cJSON_Parse(text);
	findings_masters(f, overview);
}

/* ---- all of it ---- */

/* 1, 0, or -errno with a message. */
static int is_restricted(const struct words *w, const char *home, struct err *err)
{
	const struct kubectl_call call = {.namespace_ = home,
					  .args = {"get", "statefulsets.apps", POOL_NAME}};
	CLEANUP(cJSON_Delete) cJSON *pool = NULL;

	int r = kubectl_json(w, &call, &pool, err);
	return r == -EACCES ? r : json_member(json_at(pool, "metadata.annotations"), POOL_RESTRICTED) != NULL;
}

static int look(const struct words *w, struct findings *f, struct err *err)
{
	CLEANUP(cJSON_Delete) cJSON *driver = NULL;
	int r = look_at_kinds(w, f, err);

	if (r)
		return r;
	r = plugin_driver(w, &driver, err);
	f->home = plugin_home(w, driver);
	int restricted = r == -ENOENT ? is_restricted(w, f->home, err) : 0;
	f->is_restricted = restricted != 0;
	r = restricted < 0 ? restricted
			   : r; /* a tenant cannot tell whether the driver is missing on purpose */
	if (r && r != -ENOENT)
		findings_not_made(f, "CSIDriver", NULL, r, err);
	else
		findings_driver(f, driver);
	CLEANUP(cJSON_Delete)
	cJSON *pods = look_at_list(w, f, "pods", "pods", f->home, PODS_OF_LARDER, findings_pods);
	if (!f->is_restricted)
		cJSON_Delete(look_at_list(w, f, "driver", "csinodes.storage.k8s.io", NULL, NULL,
					  findings_csi_nodes));
	cJSON_Delete(
		look_at_list(w, f, "CacheNodes", "cachenodes.larder.dev", NULL, NULL, findings_cache_nodes));
	cJSON_Delete(look_at_list(w, f, "Datasets", "datasets.larder.dev", plugin_scope(w), NULL,
				  findings_datasets));
	cJSON_Delete(look_at_list(w, f, "grants", "datasetgrants.larder.dev", plugin_scope(w), NULL,
				  findings_grants));
	if (pods) {
		cJSON_Delete(look_at_list(w, f, "classes", "storageclasses.storage.k8s.io", NULL, NULL,
					  findings_storage_classes));
		cJSON_Delete(look_at_list(w, f, "rollout", "daemonsets.apps", f->home, PODS_OF_LARDER,
					  findings_daemon_sets));
	}
	look_at_mounts(w, f);
	CLEANUP(cJSON_Delete) cJSON *leases = plugin_node_leases(w, pods);
	const cJSON *pod = pods_choose(pods, NULL, leases, w->given[WORD_NODE]);
	if (pod) {
		look_at_masters(w, f, pod);
		look_at_machines(w, f, pods);
	} else {
		findings_no_machine(f, pods ? w->given[WORD_NODE] : NULL);
	}
	f->home = NULL;
	return f->lacks_memory ? err_set(err, -ENOMEM, "out of memory") : 0;
}

static int check_store(const struct words *w)
{
	CLEANUP(cJSON_Delete) cJSON *dataset = NULL;
	CLEANUP(cJSON_Delete) cJSON *reports = NULL;
	char name[2 * NAME_LABEL_MAX + 2];
	struct err err = {0};

	struct words named;
	struct target t;
	int r = plugin_dataset_or_claim(w, &named, &t, &dataset, &err);
	(void)snprintf(name, sizeof name, "%s/%s", t.namespace_, t.name);
	if (r || (r = plugin_ask_node(w, &t, (const char *[]){"doctor", name, "--output=json", NULL},
				      &reports, &err)) != 0)
		return plugin_fail(EXIT_FAILED, &err, r);
	int status = doctor_all_good(reports) ? EXIT_GOOD : EXIT_FAILED;
	if (w->json)
		return plugin_print_json(status, reports);
	json_for_each (report, reports)
		doctor_print_report(report, stdout);
	return status;
}

static int check_installation(const struct words *w)
{
	CLEANUP(cJSON_Delete) cJSON *list = cJSON_CreateArray();
	struct findings f = {.list = list};
	struct err err = {0};
	int r = look(w, &f, &err);

	if (r)
		return plugin_fail(EXIT_FAILED, &err, r);
	int status = findings_failed(&f) ? EXIT_FAILED : EXIT_GOOD;
	if (w->json)
		return plugin_print_json(status, list);
	findings_print(stdout, &f);
	return status;
}

int plugin_doctor(const struct words *w)
{
	return *w->dataset ? check_store(w) : check_installation(w);
}
