#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "cache-node/worker/overview.h"
#include "common/message.h"
#include "common/workload.h"

/* The overview of one node with this @report. */
static cJSON *overview_of(Larder__V1__PeerReport report)
{
	Larder__V1__StatusReply status = LARDER__V1__STATUS_REPLY__INIT;
	Larder__V1__NodeStatus node = LARDER__V1__NODE_STATUS__INIT;
	struct overview o;

	status.node = &node;
	report.status = &status;
	overview_init(&o, &status, 2);
	overview_add_report(&o, "n1", &report);
	return overview_finish(&o);
}

static int count(const cJSON *overview, const char *list)
{
	return cJSON_GetArraySize(json_at(overview, list));
}

static void assert_shown(Larder__V1__JobSpec spec, Larder__V1__JobProgress progress, int jobs, int problems)
{
	Larder__V1__PeerReport report = LARDER__V1__PEER_REPORT__INIT;
	Larder__V1__JobsReply list = LARDER__V1__JOBS_REPLY__INIT;
	Larder__V1__Job job = LARDER__V1__JOB__INIT, *all[] = {&job};

	spec.namespace_ = spec.dataset = message_text("a");
	job.spec = &spec;
	job.progress = &progress;
	job.ended_ns = 1;
	list.jobs = all;
	list.n_jobs = 1;
	report.jobs = &list;
	cJSON *overview = overview_of(report);
	assert_int_equal(count(overview, "jobs"), jobs);
	assert_int_equal(count(overview, "problems"), problems);
	cJSON_Delete(overview);
}

static void a_failed_job_is_a_problem_only_if_no_requester_learns_of_it(UNUSED void **state)
{
	Larder__V1__SnapshotSpec snapshot = LARDER__V1__SNAPSHOT_SPEC__INIT;
	Larder__V1__JobProgress p = LARDER__V1__JOB_PROGRESS__INIT;
	Larder__V1__JobSpec spec = LARDER__V1__JOB_SPEC__INIT;

	p.state = LARDER__V1__JOB_PROGRESS__STATE__FAILED;
	assert_shown(spec, p, 0, 0);
	p.objects_total = p.objects_failed = 1;
	assert_shown(spec, p, 1, 0);
	spec.detached = true;
	assert_shown(spec, p, 1, 1);
	spec.owner = message_text("a DataLoad");
	assert_shown(spec, p, 1, 0);
	spec.remove_directory = message_text("pvc-1");
	assert_shown(spec, p, 1, 1);

	spec = (Larder__V1__JobSpec)LARDER__V1__JOB_SPEC__INIT;
	spec.snapshot = &snapshot;
	snapshot.action = LARDER__V1__SNAPSHOT_SPEC__ACTION__CREATE;
	snapshot.is_scheduled = true;
	p.objects_total = p.objects_failed = 0;
	assert_shown(spec, p, 1, 1);
}

static void a_finished_list_of_snapshots_is_not_shown_but_a_restore_is(UNUSED void **state)
{
	Larder__V1__SnapshotSpec snapshot = LARDER__V1__SNAPSHOT_SPEC__INIT;
	Larder__V1__JobProgress p = LARDER__V1__JOB_PROGRESS__INIT;
	Larder__V1__JobSpec spec = LARDER__V1__JOB_SPEC__INIT;
	Larder__V1__CopySpec copy = LARDER__V1__COPY_SPEC__INIT;

	p.state = LARDER__V1__JOB_PROGRESS__STATE__COMPLETE;
	spec.snapshot = &snapshot;
	assert_shown(spec, p, 0, 0);
	spec.copy = &copy;
	assert_shown(spec, p, 1, 0);
}

static void the_container_runtime_is_no_workload_unless_it_moves_data(UNUSED void **state)
{
	static const struct {
		const char *namespace_, *name;
		uint64_t bytes;
		int shown;
	} rows[] = {{"", "containerd", 0, 0},    {"", "containerd.service", 0, 0},
		    {"", "runc:[2:INIT]", 0, 0}, {"", "containerd", 1, 1},
		    {"", "crunch", 0, 1},        {"team", "containerd", 0, 1}};

	for (size_t i = 0; i < LENGTH(rows); i++) {
		uint64_t counters[WORKLOAD_COUNTERS] = {[WORKLOAD_STORE_BYTES] = rows[i].bytes,
							[WORKLOAD_STORE_REQUESTS] = 1};
		Larder__V1__WorkloadUse use = LARDER__V1__WORKLOAD_USE__INIT, *all[] = {&use};
		Larder__V1__PeerReport report = LARDER__V1__PEER_REPORT__INIT;
		use.namespace_ = message_text(rows[i].namespace_);
		use.name = message_text(rows[i].name);
		use.counters = counters;
		use.n_counters = LENGTH(counters);
		report.workloads = all;
		report.n_workloads = 1;
		cJSON *overview = overview_of(report);
		assert_int_equal(count(overview, "workloads"), rows[i].shown);
		cJSON_Delete(overview);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_failed_job_is_a_problem_only_if_no_requester_learns_of_it),
		cmocka_unit_test(a_finished_list_of_snapshots_is_not_shown_but_a_restore_is),
		cmocka_unit_test(the_container_runtime_is_no_workload_unless_it_moves_data),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
