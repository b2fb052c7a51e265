#include "cli/kubectl/findings.h"

#include "cli/kubectl/pods.h"
#include "cli/kubectl/test_words.h"

#define READY "'conditions': [{'type': 'Ready', 'status': 'True'}]"
#define UNSCHEDULED \
	"'conditions': [{'type': 'PodScheduled', 'status': 'False', 'reason': 'Unschedulable', 'message': 'no disk'}]"
#define CRASHING "'containerStatuses': [{'state': {'waiting': {'reason': 'CrashLoopBackOff'}}}]"
#define POD(name, component, node, status)                                                          \
	"{'metadata': {'name': '" name "', 'labels': {'app.kubernetes.io/name': 'larder-" component \
	"'}}, 'spec': {'nodeName': '" node "'}, 'status': {" status "}}"

static bool has_failed;

static const char *judged(void (*judge)(struct findings *, const cJSON *), const char *form)
{
	struct findings f = {.list = cJSON_CreateArray(), .home = "home"};
	cJSON *objects = json_make(form);
	FILE *out = test_catch();

	assert_non_null(objects);
	judge(&f, objects);
	findings_print(out, &f);
	has_failed = findings_failed(&f);
	cJSON_Delete(objects);
	cJSON_Delete(f.list);
	return test_close(out);
}

static void assert_has(const char *text, const char *part)
{
	if (!strstr(text, part))
		fail_msg("\"%s\" is not in:\n%s", part, text);
}

static void pods_that_are_missing_or_not_ready_say_why(void **state)
{
	static const char *const pods[] = {
		POD("m", "master", "", UNSCHEDULED),
		POD("o", "operator", "a", READY),
		POD("old", "operator", "a", "'phase': 'Failed'"),
		POD("n", "node", "a", CRASHING),
		POD("c", "csi", "a", READY),
		POD("t", "test", "a", ""),
	};
	char form[2048];

	(void)snprintf(form, sizeof form, "[%s, %s, %s, %s, %s, %s]", pods[0], pods[1], pods[2], pods[3],
		       pods[4], pods[5]);
	const char *text = judged(findings_pods, form);
	assert_true(has_failed);
	assert_has(
		text,
		"m: not ready: Unschedulable: no disk\n                     -> kubectl -n home describe pod m\n");
	assert_has(text, "ok       pods        larder-operator, larder-csi: 1 ready\n");
	assert_has(text, "-> kubectl -n home logs --all-containers n\n");
	assert_has(text, "failed   pods        larder-mounter: none in the namespace home\n");
	assert_has(text, "enforce=privileged");
	assert_null(strstr(text, "provisioner"));

	assert_has(judged(findings_pods, "[]"),
		   "-> See kubectl -n home get events. If the workload was deleted, run helm upgrade.");
}

static void judge_classes(struct findings *f, const cJSON *cluster)
{
	findings_pods(f, json_at(cluster, "pods"));
	findings_storage_classes(f, json_at(cluster, "classes"));
}

#define CLASSES                                                                                        \
	"'classes': [{'metadata': {'name': 'kv'}, 'provisioner': 'csi.larder.dev', 'parameters': {}}," \
	"{'metadata': {'name': 'static'}, 'provisioner': 'csi.larder.dev'},"                           \
	"{'metadata': {'name': 'ebs'}, 'provisioner': 'other', 'parameters': {}}]"

static void a_class_needs_the_provisioner(void **state)
{
	assert_has(judged(judge_classes, "{'pods': [], " CLASSES "}"),
		   "failed   classes     kv: new claims of this StorageClass stay Pending");
	assert_null(strstr(
		judged(judge_classes, "{'pods': [" POD("p", "provisioner", "a", READY) "], " CLASSES "}"),
		"StorageClass"));
}

static void a_node_without_the_driver_is_a_warning_while_another_has_it(void **state)
{
	assert_has(
		judged(findings_csi_nodes,
		       "[{'metadata': {'name': 'a'}, 'spec': {'drivers': [{'name': 'csi.larder.dev'}]}},"
		       "{'metadata': {'name': 'b'}, 'spec': {'drivers': [{'name': 'other'}]}}, {'metadata': {'name': 'c'}}]"),
		"warning  driver      b, c: not registered with the kubelet");
	assert_false(has_failed);
	assert_has(judged(findings_csi_nodes, "[{'metadata': {'name': 'c'}}]"), "failed   driver      c: ");
	assert_has(judged(findings_driver, "{'spec': {'podInfoOnMount': true}}"), "failed   CSIDriver");
}

static void conditions_bring_the_remedy_of_their_reason(void **state)
{
	assert_string_equal(
		judged(findings_cache_nodes,
		       "[{'metadata': {'name': 'a'}, 'status': {'conditions': "
		       "[{'type': 'Ready', 'status': 'False', 'reason': 'Lost', 'message': '\\u001b'}]}}]"),
		"failed   CacheNodes  a: Lost: ?\n"
		"                     -> Check its larder-node pod. If the node will not return, delete its CacheNode.\n");
	assert_has(
		judged(findings_datasets,
		       "[{}, {'status': {'conditions': [{'type': 'Ready', 'reason': 'Listing'}]}}, {'status': {'conditions':"
		       "[{'type': 'Ready', 'status': 'True'}, {'type': 'Degraded', 'status': 'True', 'reason': 'ClaimTaken'}]}}]"),
		"-> Delete that claim");
	assert_false(has_failed);
}

static void orphans_are_a_warning(void **state)
{
	assert_has(judged(findings_cache_nodes,
			  "[{'metadata': {'name': 'a'}, 'status': {'orphanedBytes': 0, " READY "}},"
			  "{'metadata': {'name': 'b'}, 'status': {'orphanedBytes': 6, " READY "}}]"),
		   "warning  orphans     b: has written data");
	assert_false(has_failed);
}

static void of_two_machines(struct findings *f, const cJSON *rows)
{
	findings_machine(f, "a", rows);
	findings_machine(f, "b", rows);
}

static void masters_that_differ_are_a_failure(void **state)
{
	assert_has(
		judged(findings_masters,
		       "{'problems': [{'message': 'other'}, {'message': 'the state differs between masters'}]}"),
		"failed   masters");
}

static void what_a_pod_need_not_have_is_not_held_against_its_machine(void **state)
{
	assert_string_equal(
		judged(of_two_machines,
		       "[{'name': 'FUSE', 'required': true, 'finding': 'missing'}, {'name': 'free disk', 'finding': 'limited'},"
		       "{'name': 'FUSE passthrough', 'finding': 'limited'}]"),
		"ok       machines    a, b: larder doctor found no problems\n");
	assert_has(
		judged(of_two_machines,
		       "[{'name': 'FUSE passthrough', 'finding': 'missing', 'detail': 'old', 'cost': 'slow'}]"),
		"warning  machines    a, b: FUSE passthrough: old\n                     -> slow\n");
	assert_has(judged(of_two_machines, "[{'name': 'openat2', 'required': true, 'finding': 'missing'}]"),
		   "failed ");
}

static void a_ready_pod_on_a_home_is_chosen(void **state)
{
	cJSON *pods = json_make(
		"[" POD("--kubeconfig", "node", "c", READY) "," POD("csi", "csi", "c", READY) "," POD(
			"sick", "node", "c", "") "," POD("one", "node", "a", READY) "," POD("two", "node",
											    "b", READY) "]");
	cJSON *homes = json_make("[{'metadata': {'name': 'c'}}, {'metadata': {'name': 'b'}}]");

	assert_true(json_is(pods_choose(pods, homes, NULL, NULL), "metadata.name", "two"));
	assert_true(json_is(pods_choose(pods, NULL, NULL, NULL), "metadata.name", "one"));
	assert_true(json_is(pods_choose(pods, homes, NULL, "a"), "metadata.name", "one"));
	assert_null(pods_choose(pods, homes, NULL, "c"));
	for (unsigned silent_s = 9; silent_s <= 11; silent_s += 2) {
		char renewed[32];

		(void)snprintf(renewed, sizeof renewed, "2027-01-04T15:04:%02u.000000Z", 30 - silent_s);
		cJSON *leases = json_make(
			"[{'metadata': {'name': 'a'}, 'spec': {'renewTime': '2027-01-04T15:04:30Z'}},"
			"{'metadata': {'name': 'b'}, 'spec': {'renewTime': $s}}]",
			renewed);
		assert_true(json_is(pods_choose(pods, homes, leases, NULL), "metadata.name",
				    silent_s > 10 ? "one" : "two"));
		cJSON_Delete(leases);
	}
	cJSON_Delete(pods);
	cJSON_Delete(homes);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(pods_that_are_missing_or_not_ready_say_why),
		cmocka_unit_test(a_class_needs_the_provisioner),
		cmocka_unit_test(a_node_without_the_driver_is_a_warning_while_another_has_it),
		cmocka_unit_test(conditions_bring_the_remedy_of_their_reason),
		cmocka_unit_test(orphans_are_a_warning),
		cmocka_unit_test(masters_that_differ_are_a_failure),
		cmocka_unit_test(what_a_pod_need_not_have_is_not_held_against_its_machine),
		cmocka_unit_test(a_ready_pod_on_a_home_is_chosen),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
