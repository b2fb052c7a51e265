#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/dataset/snapshot_policy.h"

#define SPEC "apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: d}\nspec:\n"
#define WRITABLE \
	SPEC "  sources: [{s3: {bucket: data, prefix: team/}, anonymous: true}]\n  write: {}\n  snapshots:\n"
#define POLICY(method, store, more) \
	"    - {method: " method ", destination: {" store ", anonymous: true}, maxBytes: 1Gi" more "}\n"
#define BACKUPS "s3: {bucket: backups}"

static void policies_survive_the_way_through_a_message(void **state)
{
	static const char text[] =
		WRITABLE POLICY("Copy", BACKUPS, ", schedule: \"0 3 * * *\", keep: 7, path: runs")
			POLICY("Versions", "s3: {bucket: data, prefix: team-backups/}",
			       ", name: quick, consistency: PerFile");
	struct dataset_file *f = NULL;
	struct dataset *d = NULL;
	Larder__V1__Dataset *m = NULL;

	assert_int_equal(dataset_file_parse("d.yaml", text, strlen(text), &f, NULL), 0);
	assert_int_equal(dataset_to_message(f->datasets[0], &m), 0);
	assert_int_equal(dataset_from_message(m, &d, NULL), 0);
	assert_int_equal(d->snapshot_count, 2);
	const struct snapshot_policy *nightly = &d->snapshots[0], *quick = &d->snapshots[1];
	assert_string_equal(nightly->name, "default");
	assert_string_equal(nightly->store->sources->s3.bucket, "backups");
	assert_string_equal(nightly->schedule, "0 3 * * *");
	assert_string_equal(nightly->path, "runs");
	assert_true(nightly->keep == 7 && nightly->max_bytes == 1 << 30 && !nightly->by_versions &&
		    !nightly->per_file);
	assert_true(quick->by_versions && quick->per_file && !quick->schedule);
	larder__v1__dataset__free_unpacked(m, NULL);
	(void)dataset_free(d);
	(void)dataset_file_free(f);
}

static void mistakes_are_named(void **state)
{
	static const struct {
		const char *text, *message;
	} rows[] = {
		{WRITABLE POLICY("Copy", "s3: {bucket: data, prefix: team/backups}", ""),
		 "spec.snapshots[0].destination overlaps"},
		{WRITABLE POLICY("Copy", "s3: {bucket: data}", ""), "spec.snapshots[0].destination overlaps"},
		{WRITABLE POLICY("Copy", "http: {url: \"http://h/\"}", ""), "http"},
		{WRITABLE POLICY("Versions", BACKUPS, ""), "same bucket"},
		{WRITABLE POLICY("Copy", BACKUPS, ", keep: 3"), "keep needs a schedule"},
		{WRITABLE POLICY("Copy", BACKUPS, ", schedule: nightly"), "spec.snapshots[0].schedule"},
		{WRITABLE POLICY("Copy", BACKUPS, "") POLICY("Copy", BACKUPS, ""), "both called default"},
		{WRITABLE "    - {method: Copy, destination: {" BACKUPS "}}\n", "maxBytes"},
		{WRITABLE "    - {maxBytes: 1Gi, destination: {" BACKUPS "}}\n", "method"},
		{WRITABLE "    - {method: Copy, maxBytes: 1Gi}\n", "destination"},
		{SPEC "  sources: [{" BACKUPS ", snapshot: first}]\n  write: {}\n",
		 "needs a read-only Dataset"},
	};

	for (size_t i = 0; i < LENGTH(rows); i++) {
		struct dataset_file *f = NULL;
		struct err err = {0};

		assert_int_not_equal(
			dataset_file_parse("d.yaml", rows[i].text, strlen(rows[i].text), &f, &err), 0);
		if (!strstr(err.text, rows[i].message))
			fail_msg("row %zu: %s", i, err.text);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(policies_survive_the_way_through_a_message),
		cmocka_unit_test(mistakes_are_named),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
