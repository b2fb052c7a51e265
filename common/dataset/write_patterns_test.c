#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/base/mem.h"
#include "common/dataset/assign.h"
#include "common/dataset/write_patterns.h"

static struct err error;

/* NULL if it is refused. */
static struct dataset_file *parse(const char *fields)
{
	CLEANUP(free_str)
	char *text = mem_printf("{apiVersion: larder.dev/v1alpha1, kind: Dataset, metadata: {name: d}, "
				"spec: {sources: [{s3: {bucket: b}}], write: {%s}}}",
				fields);
	struct dataset_file *file = NULL;

	error = (struct err){0};
	return dataset_file_parse("f", text, strlen(text), &file, &error) == 0 ? file : NULL;
}

/* As a node gets it. */
static struct dataset *resolved(const struct dataset *given)
{
	Larder__V1__Dataset *message = NULL;
	struct dataset *d = NULL;

	assert_int_equal(dataset_to_message(given, &message), 0);
	assert_int_equal(dataset_from_message(message, &d, NULL), 0);
	larder__v1__dataset__free_unpacked(message, NULL);
	assert_int_equal(write_patterns_resolve(d), 0);
	return d;
}

static struct dataset *spec_of(const char *fields)
{
	CLEANUP(dataset_file_free) struct dataset_file *file = parse(fields);

	CHECK(file);
	return resolved(file->datasets[0]);
}

static bool matches(const struct dataset *d, const char *path)
{
	const struct dataset_list *l = d->write.scopes.count ? &d->write.scopes : &d->write.commit_files;

	return l->count ? glob_cache_match(NULL, l->items, l->count, path, strlen(path))
			: write_patterns_match_stream(d, NULL, path);
}

static void patterns_are_resolved(void **state)
{
	static const char *const rows[][3] = {
		{"scopes: ['runs/**']", "runs", "runs/7"},
		{"scopes: ['runs/*/**/**/', '**']", "runs/7", "runs/7/step"},
		{"scopes: ['{a/**,b/*}']", "b/1", "a/1"},
		{"scopes: ['a**']", "ab", "a/b"},
		{"commitFiles: ['**/_log/']", "t/_log/0.json", "_SUCCESS"},
		{"commitFiles: [+defaults, DONE]", "a/_delta_log/1", "a/DONE"},
		{"commitFiles: [+defaults, DONE]", "DONE", "+defaults"},
		{"", "runs/1/train.log", "table.csv"},
		{"streamFiles: [logs/]", "logs/a/b", "train.log"},
		{"streamFiles: [x, +defaults]", "tb/events.out.tfevents.1.host", "model.pt"},
		{"streamFiles: [+defaults]", "job/log_rank0.txt", "catalog.txt"},
		{"streamFiles: [+defaults]", "job/logs/rank0.txt", "job/train.log.1.gz"},
	};

	for (size_t i = 0; i < LENGTH(rows); i++) {
		CLEANUP(dataset_free) struct dataset *d = spec_of(rows[i][0]);
		if (!matches(d, rows[i][1]) || matches(d, rows[i][2]))
			fail_msg("%s", rows[i][0]);
	}
}

static void mistakes_get_a_warning(void **state)
{
	static const char *const rows[][3] = {
		{"scopes: ['runs/*, jobs/*']", NULL, "comma"},
		{"scopes: ['../runs/*']", NULL, "matches nothing"},
		{"scopes: ['./{runs/*,jobs/*}/'], commitFiles: [+defaults]", NULL, NULL},
		{"scopes: ['/data/runs/*']", "runs/7/f", "mount point"},
		{"scopes: ['/runs/*']", "other/7/f", NULL},
		{"scopes: ['*/*'], commitDirectories: ['*/step-*']", "a/step-1/f",
		 "directory a/step-1 a scope"},
		{"scopes: ['*'], commitDirectories: ['*/step-*']", "a/step-1/f", NULL},
		{"commitFiles: ['**/_log']", "t/_log/0", "commitFiles matches the directory t/_log,"},
		{"commitFiles: ['**/_log/']", "t/_log/a/0", NULL},
		{"commitFiles: [+defaults, DONE]", "latest/f", NULL},
		{"atomicFiles: ['*.bin']", "job/a.bin", "atomicFiles matches a.bin"},
		{"streamFiles: [logs]", "logs/a", "streamFiles matches"},
		{"streamFiles: ['*.log']", "job/a.log", "begin the pattern with"},
		{"streamFiles: ['**/*.log']", "job/a.log", NULL},
		{"commitFiles: [+default]", NULL, "only special item"},
		{"commitDirectories: ['step-*/**']", NULL, "inside a checkpoint"},
		{"scopes: ['runs/*/*']", "runs/7/latest", "each directory in /runs/7/ "},
		{"scopes: ['runs/*']", "runs/7/latest", NULL},
	};

	for (size_t i = 0; i < LENGTH(rows); i++) {
		CLEANUP(dataset_free) struct dataset *d = spec_of(rows[i][0]);
		CLEANUP(free_str)
		char *text = rows[i][1] ? write_patterns_warning_for(d, NULL, rows[i][1])
					: write_patterns_warning(d);
		if (text ? !rows[i][2] || !strstr(text, rows[i][2]) : rows[i][2] != NULL)
			fail_msg("%s: %s", rows[i][0], text ? text : "no warning");
	}
}

#define ALTERNATIVES_256 "{a,b,c,d}{a,b,c,d}{a,b,c,d}{a,b,c,d}"

static void limits_apply_only_to_new_specs(void **state)
{
	CLEANUP(dataset_free) struct dataset *d = spec_of("commitFiles: ['" ALTERNATIVES_256 "']");

	assert_null(parse("scopes: [a,b,c,d,e,f,g,h,i,j,k,l,m,n,o,p,q]"));
	assert_non_null(strstr(error.text, "spec.write.scopes has more than 16"));
	assert_null(parse("streamFiles: ['a/long/directory/name/for/each/" ALTERNATIVES_256 "']"));
	assert_non_null(strstr(error.text, "spec.write.streamFiles is too large"));
	assert_int_equal(dataset_list_add(&d->write.commit_files, ALTERNATIVES_256, 2), 0);
	assert_int_equal(dataset_check_pattern_limits(d, NULL), -EINVAL);
	(void)dataset_free(resolved(d));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(patterns_are_resolved),
		cmocka_unit_test(mistakes_get_a_warning),
		cmocka_unit_test(limits_apply_only_to_new_specs),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
