/*
 * Which key the restrictions of a keys file belong to.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/access_keys.h"
#include "common/base/mem.h"

#define KEY(id)   "AWS_ACCESS_KEY_ID=" id "\nAWS_SECRET_ACCESS_KEY=s\n"
#define DATASETS  "LARDER_DATASETS=default/data\n"
#define NAMESPACE "LARDER_NAMESPACE=team\n"

static void ambiguous_and_malformed_restrictions_are_refused(void **state)
{
	static const char *const files[][2] = {
		{KEY("a") "\n# Analysts\n" DATASETS KEY("b"), "line 6: the restriction"},
		{KEY("a") DATASETS KEY("b"), "line 4: the restriction"},
		{KEY("a") "\n" DATASETS "\n" KEY("b") KEY("c") NAMESPACE, "line 6: the restriction"},
		{KEY("a") DATASETS KEY("b") "[c]\n" KEY("c"), "line 4: the restriction"},
		{NAMESPACE KEY("a") "\n" DATASETS KEY("b") NAMESPACE, "line 6: the restriction"},
		{KEY("a") "LARDER_DATASETS=a/b,data\n", "line 3: LARDER_DATASETS"},
		{KEY("a") "LARDER_DATASETS=default.data\n", "line 3: LARDER_DATASETS"},
		{KEY("a") "LARDER_DATASETS=default/*\n", "line 3: LARDER_DATASETS"},
		{KEY("a") "LARDER_DATASETS=default/data:RW\n", "line 3: LARDER_DATASETS"},
		{KEY("a") "LARDER_DATASETS=default/:rw\n", "line 3: LARDER_DATASETS"},
		{KEY("a") "LARDER_NAMESPACE=a,b\n", "line 3: LARDER_NAMESPACE"},
		{KEY("a") "\nAWS_ACCESS_KEY_ID=b\n" KEY("c"), "line 4: key 2 needs both"},
		{KEY("a") KEY("b") "AWS_ACCESS_KEY_ID=c\n", "line 5: key 3 needs both"},
	};

	for (size_t i = 0; i < LENGTH(files); i++) {
		CLEANUP(free_str) char *text = mem_strdup(files[i][0]);
		struct access_key *keys = NULL;
		struct err err = {0};
		size_t count;
		assert_int_equal(access_keys_parse(text, &keys, &count, &err), -EINVAL);
		assert_non_null(strstr(err.text, files[i][1]));
	}
}

static void clear_restrictions_belong_to_their_key(void **state)
{
	static const struct {
		const char *text;
		bool a_writes, b_writes;
	} files[] = {
		{KEY("a") "# Optional\n" DATASETS "\n" KEY("b"), false, true},
		{KEY("a") KEY("b") "\n" DATASETS, true, false},
		{KEY("a") DATASETS KEY("b") NAMESPACE, false, false},
		{DATASETS KEY("a") KEY("b"), false, true},
		{KEY("a") "[b]\n" DATASETS KEY("b"), true, false},
		{"[a]\n" KEY("a") "\n" DATASETS "[b]\n" KEY("b"), false, true},
	};

	for (size_t i = 0; i < LENGTH(files); i++) {
		CLEANUP(free_str) char *text = mem_strdup(files[i].text);
		struct access_key *keys = NULL;
		size_t count;
		assert_int_equal(access_keys_parse(text, &keys, &count, NULL), 0);
		assert_int_equal(count, 2);
		assert_int_equal(access_key_allows_write(&keys[0], "default/payroll"), files[i].a_writes);
		assert_int_equal(access_key_allows_write(&keys[1], "default/payroll"), files[i].b_writes);
		mem_free(keys);
	}
}

static void a_mistake_keeps_only_unchanged_keys(void **state)
{
	static const struct access_key known[] = {
		{"a", "s", NULL, NULL},         {"broken", "s", NULL, NULL},    {"revoked", "s", NULL, NULL},
		{"rotated", "old", NULL, NULL}, {"widened", "s", "team", NULL}, {"z", "s", "team", NULL}};
	char text[] = "[1]\n" KEY("z") NAMESPACE "[2]\n" KEY("broken") "LARDER_DATASET=a/b\n [3]\n" KEY("a")
		KEY("new") KEY("rotated") KEY("widened");
	struct access_key *keys = NULL;
	size_t count = 0;

	assert_int_equal(access_keys_parse_unchanged(text, known, LENGTH(known), &keys, &count), 0);
	assert_int_equal(count, 2);
	assert_string_equal(keys[0].id, "a");
	assert_string_equal(keys[1].id, "z");
	assert_string_equal(keys[1].namespace_, "team");
	mem_free(keys);
}

#define ADMIN "[a]\n" KEY("a")
#define TEAM  "[t]\n" KEY("t") NAMESPACE
#define TYPO  "LARDER_DATASET=default/data\n"

static void a_mistake_at_startup_widens_no_rights(void **state)
{
	/* The file, and the ids that work. */
	static const char *const files[][2] = {
		/* Mistakes that stay within their section */
		{ADMIN TEAM "[b]\n" KEY("b") TYPO, "at"},
		{"[b]\n" KEY("b") TYPO TEAM ADMIN, "at"},
		{KEY("a") "[b]\n" KEY("b") "LARDER_DATASETS default/data\n", "a"},
		{ADMIN "[b]\n" KEY("b") NAMESPACE "region=x\nLARDER_DATASETS=data\n" TEAM, "at"},
		{ADMIN "[b]\nAWS_ACCESS_KEY_ID=b\n" TEAM, "at"},
		{KEY("a") KEY("b") TYPO, ""},
		/* Lost and damaged section lines */
		{ADMIN DATASETS KEY("b") TEAM, "t"},
		{ADMIN "b]\n" KEY("b") DATASETS TEAM, "t"},
		{TEAM DATASETS KEY("c") NAMESPACE ADMIN "[b]\n" KEY("b") TYPO, "a"},
		/* A restriction in the wrong section */
		{ADMIN "[b]\n" DATASETS TEAM, "t"},
		{ADMIN "[b]\n" TYPO KEY("b") TEAM, "t"},
		{ADMIN "[b]\n" DATASETS KEY("b") DATASETS TEAM, "t"},
		{"[b]\n" KEY("b") DATASETS DATASETS ADMIN TEAM, "t"},
		{"[b]\n" KEY("b") DATASETS TYPO ADMIN TEAM, "t"},
		{DATASETS ADMIN TEAM, "t"},
		/* An id in several sections */
		{ADMIN ADMIN NAMESPACE TEAM, "t"},
		{ADMIN ADMIN ADMIN TEAM, "t"},
		{ADMIN TEAM ADMIN TYPO, "t"},
		{ADMIN TEAM "[b]\n" KEY("b") KEY("t"), "a"},
		{TEAM "[t]\nexport AWS_ACCES_KEY_ID = 't' # new\nAWS_SECRET_ACCESS_KEY=s\n" ADMIN, "a"},
	};

	for (size_t i = 0; i < LENGTH(files); i++) {
		CLEANUP(free_str) char *whole = mem_strdup(files[i][0]);
		CLEANUP(free_str) char *text = mem_strdup(files[i][0]);
		struct access_key *keys = NULL;
		char ids[8] = "";
		size_t count = 0;
		assert_int_equal(access_keys_parse(whole, &keys, &count, NULL), -EINVAL);
		assert_int_equal(access_keys_parse_intact(text, &keys, &count), 0);
		for (size_t k = 0; k < count; k++) {
			ids[k] = keys[k].id[0];
			assert_int_equal(access_key_allows(&keys[k], "default/data"), ids[k] == 'a');
		}
		if (strcmp(ids, files[i][1]) != 0)
			fail_msg("the keys \"%s\" work in:\n%s", ids, files[i][0]);
		mem_free(keys);
	}
}

static void a_directory_opens_nothing_else(UNUSED void **state)
{
	const struct access_key key = {.datasets = "p/homes/a/b/:rw,p/homes/shown/"};
	static const char *const refused[] = {"",         "a/",        "a/b",   "a/bc/d",
					      "a/b/../c", "a/b/..\\c", "a/b//", "a/b/."};

	assert_false(access_key_allows(&key, "p/homes") ||
		     access_key_allows_path(&key, "p/home", NULL, false));
	for (size_t i = 0; i < LENGTH(refused); i++)
		assert_false(access_key_allows_path(&key, "p/homes", refused[i], false));
	assert_true(access_key_allows_path(&key, "p/homes", "a/b/..c/d/", true));
	assert_true(access_key_allows_path(&key, "p/homes", "shown/", false));
	assert_false(access_key_allows_path(&key, "p/homes", "shown/x", true));
	assert_false(access_key_allows_path(&key, "p/homes", "a/b/", true));
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(ambiguous_and_malformed_restrictions_are_refused),
					   cmocka_unit_test(a_directory_opens_nothing_else),
					   cmocka_unit_test(a_mistake_keeps_only_unchanged_keys),
					   cmocka_unit_test(a_mistake_at_startup_widens_no_rights),
					   cmocka_unit_test(clear_restrictions_belong_to_their_key)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
