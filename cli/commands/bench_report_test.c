#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "cli/commands/bench_report.h"
#include "common/base/attr.h"

#define MIB (UINT64_C(1) << 20)

/* Rates in MiB a second. */
struct cluster {
	uint64_t disk, store, cold, peer, first_byte_ms, read_ahead_mib, cold_files;
	double busy_cpus;
};

static size_t findings_of(struct cluster c, struct bench_finding *ret)
{
	static Larder__V1__BenchStep steps[6];
	Larder__V1__BenchStep *all[6];
	const uint64_t rates[] = {c.disk, c.disk, c.peer, c.store, c.cold, 10000};

	for (size_t i = 0; i < LENGTH(steps); i++) {
		larder__v1__bench_step__init(all[i] = &steps[i]);
		steps[i].kind = (Larder__V1__BenchStep__Kind)(i + 1);
		steps[i].bytes = rates[i] * MIB;
		steps[i].elapsed_ns = 1000000000;
		steps[i].cpus = 8;
		steps[i].parallel = 8;
		steps[i].read_ahead_bytes = c.read_ahead_mib * MIB;
	}
	steps[3].first_byte_ns = (int64_t)c.first_byte_ms * 1000000;
	steps[4].cpu_ns = (int64_t)(c.busy_cpus * 1e9);
	steps[4].files = c.cold_files;
	return bench_findings(all, LENGTH(all), ret);
}

static void each_limit_of_cold_reads_is_named_with_its_setting(void **state)
{
	static const struct {
		struct cluster cluster;
		const char *bottleneck, *setting;
	} cases[] = {
		{{3000, 500, 480, 0, 20, 192, 4, 1}, "store", "spec.preload"},
		{{3000, 5000, 3000, 0, 20, 768, 4, 7.5}, "cpu", "more CPUs"},
		{{200, 2000, 250, 0, 20, 192, 4, 1}, "disk", "node.disks"},
		{{9000, 5000, 500, 0, 60, 32, 4, 1}, "buffers", "node.buffers to 1856Mi"},
		{{9000, 2000, 110, 110, 5, 192, 4, 1}, "network", "between the nodes"},
		{{9000, 2000, 100, 0, 60, 32, 4000, 1}, "latency", "more files at once"},
	};
	struct bench_finding found[BENCH_FINDINGS_MAX];

	for (size_t i = 0; i < LENGTH(cases); i++) {
		assert_int_equal(findings_of(cases[i].cluster, found), 2);
		assert_string_equal(found[0].bottleneck, cases[i].bottleneck);
		assert_non_null(strstr(found[0].text, cases[i].setting));
		assert_string_equal(found[1].bottleneck, cases[i].cluster.peer ? "network" : "disk");
	}
}

static void steps_that_moved_nothing_give_no_finding_and_no_rate(void **state)
{
	struct bench_finding found[BENCH_FINDINGS_MAX];
	Larder__V1__BenchStep step = LARDER__V1__BENCH_STEP__INIT;
	char text[BENCH_TEXT_BYTES];

	assert_int_equal(findings_of((struct cluster){0}, found), 0);
	step.kind = LARDER__V1__BENCH_STEP__KIND__STORE;
	step.finished = true;
	bench_step_text(&step, text);
	assert_non_null(strstr(text, "not measured: no bytes arrived in time"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_limit_of_cold_reads_is_named_with_its_setting),
		cmocka_unit_test(steps_that_moved_nothing_give_no_finding_and_no_rate),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
