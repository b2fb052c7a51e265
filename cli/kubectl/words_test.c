#include "cli/kubectl/test_words.h"

static void options_stand_anywhere_and_some_are_passed_on(void **state)
{
	static const char *const passed[] = {"--context", "-far", "--as-group", "a", "--as-group", "b"};
	struct words w;

	assert_int_equal(
		test_words(
			"--context -far -n vision load data:/a --as-group=a //b/* -ojson --as-group b -- -c",
			&w, NULL),
		0);
	assert_int_equal(w.verb, VERB_load);
	assert_true(w.json);
	assert_string_equal(w.namespace_, "vision");
	assert_string_equal(w.dataset, "data");
	assert_int_equal(w.path_count, 3);
	assert_string_equal(w.paths[0], "a");
	assert_string_equal(w.paths[1], "b/*");
	assert_string_equal(w.paths[2], "-c");
	assert_int_equal(w.passed_count, LENGTH(passed));
	for (size_t i = 0; i < LENGTH(passed); i++)
		assert_string_equal(w.passed[i], passed[i]);
}

static void a_dataset_without_a_namespace_is_of_the_context(void **state)
{
	struct words w;

	assert_int_equal(test_words("ls -lR data:/a/b", &w, NULL), 0);
	assert_string_equal(w.namespace_, "");
	assert_true(w.given[WORD_LONG] && w.given[WORD_RECURSIVE]);
	assert_int_equal(test_words("status default/data", &w, NULL), 0);
	assert_string_equal(w.namespace_, "default");
}

static void diff_takes_two_states_of_one_dataset(void **state)
{
	struct words w;

	assert_int_equal(test_words("diff vision/data@first:/a data@7", &w, NULL), 0);
	assert_string_equal(w.when, "first");
	assert_string_equal(w.later, "7");
	assert_string_equal(w.paths[0], "a");
	assert_int_equal(test_words("diff data@first", &w, NULL), 0);
	assert_string_equal(w.later, "");
	assert_int_equal(test_words("diff data 1 2", &w, NULL), 0);
	assert_int_equal(w.path_count, 2);
	assert_int_equal(test_words("diff data", &w, NULL), -EINVAL);
	assert_int_equal(test_words("diff data@1 other@2", &w, NULL), -EINVAL);
	assert_int_equal(test_words("diff a/data@1 b/data@2", &w, NULL), -EINVAL);
	assert_int_equal(test_words("evict data@1", &w, NULL), -EINVAL);
}

static void wrong_words_are_refused_word_for_word(void **state)
{
	static const struct {
		const char *line, *sentence;
	} rows[] = {
		{"-n a", "a command is missing; kubectl larder --help lists them"},
		{"evict data@1", "\"data@1\": evict takes no @WHEN"},
		{"load data@1 --detach",
		 "a load of @WHEN creates no DataLoad, so of its options it takes only --bandwidth"},
		{"stauts", "unknown command \"stauts\"; did you mean \"status\"?"},
		{"frobnicate", "unknown command \"frobnicate\"; kubectl larder --help lists them"},
		{"load data --bandwith 1", "unknown option \"--bandwith\"; did you mean \"--bandwidth\"?"},
		{"evict data --bandwidth 1", "unknown option \"--bandwidth\""},
		{"--contxt a status", "unknown option \"--contxt\"; did you mean \"--context\"?"},
		{"ls", "ls needs DATASET [PATH|GLOB]; see: kubectl larder ls --help"},
		{"ls data:/a b", "unexpected argument \"b\"; see --help"},
		{"top data", "unexpected argument \"data\"; see --help"},
		{"status data:/a", "\"data:/a\" must be a name alone, without a path"},
		{"evict data ", "a path is empty; omit it, or use /, for the whole dataset"},
		{"status -o yaml", "--output \"yaml\" must be text or json"},
		{"status -n *", "--namespace \"*\" must be lower-case letters, digits and \"-\""},
		{"status a/data -n b", "the dataset's namespace a conflicts with --namespace b"},
		{"status data -A", "--all-namespaces cannot be used with a dataset; write NAMESPACE/data"},
		{"load data a --list b", "paths and --list cannot be used together"},
		{"tag data Run_1",
		 "\"Run_1\" is not a valid tag; use at most 63 lower-case letters and digits, "
		 "with a single \"-\" or \".\" between them"},
		{"tag data v1", "\"v1\" cannot be a tag, because numbers, vN and latest stand for versions"},
		{"tag data run-1 Old", "\"Old\" is not a tag or the number of a version"},
		{"diff data 1 run/2", "\"run/2\" is not a version number, a tag, a snapshot or a time"},
	};

	for (size_t i = 0; i < LENGTH(rows); i++) {
		struct words w;
		struct err err = {0};
		assert_int_equal(test_words(rows[i].line, &w, &err), -EINVAL);
		assert_string_equal(err.text, rows[i].sentence);
	}
}

static int read_repeated(const char *start, const char *word, int times)
{
	struct words w;
	FILE *f = test_catch();

	(void)fputs(start, f);
	while (times--)
		(void)fputs(word, f);
	return test_words(test_close(f), &w, NULL);
}

static void lists_of_words_have_their_ends(void **state)
{
	assert_int_equal(read_repeated("load data", " a", WORDS_PATHS_MAX), 0);
	assert_int_equal(read_repeated("load data", " a", WORDS_PATHS_MAX + 1), -EINVAL);
	assert_int_equal(read_repeated("load data:/a", " a", WORDS_PATHS_MAX), -EINVAL);
	assert_int_equal(read_repeated("status", " --as-group=a", WORDS_PASSED_MAX / 2), 0);
	assert_int_equal(read_repeated("status", " --as-group=a", WORDS_PASSED_MAX / 2 + 1), -EINVAL);
}

static void help_has_the_options_of_its_command_and_no_others(void **state)
{
	for (enum verb verb = 0; verb <= VERB_NONE; verb++) {
		FILE *f = test_catch();
		words_help(verb, f);
		assert_non_null(strstr(test_close(f), "--kubeconfig FILE"));
		assert_int_equal(strstr(test_caught, "--bandwidth") != NULL, verb == VERB_load);
		assert_int_equal(strstr(test_caught, "--ttl") != NULL,
				 verb == VERB_load || verb == VERB_evict);
	}
}

static void words_are_completed(void **state)
{
	static const struct {
		const char *line, *written, *what, *begun;
	} rows[] = {
		{"-n a statu", "status\tshow datasets, running loads and cache nodes\n", "", "statu"},
		{"ls --rec", "--recursive\tlist subdirectories recursively\n", "", "--rec"},
		{"evict --band", "", "", "--band"},
		{"status -o ", "text\njson\n", "", ""},
		{"status --output=j", "json\n", "", "j"},
		{"load ", "", "datasets.larder.dev", ""},
		{"load --detach da", "", "datasets.larder.dev", "da"},
		{"load data ", "", "", ""},
		{"top ", "", "", ""},
		{"load data --list ", "", "files", ""},
		{"load data --ttl ", "", "", ""},
		{"--context=k", "", "contexts", "k"},
		{"ls -n v", "", "namespaces", "v"},
		{"nonsense ", "", "", ""},
	};

	for (size_t i = 0; i < LENGTH(rows); i++) {
		struct test_line *l = test_line(rows[i].line);
		struct words w;
		const char *begun;
		FILE *f = test_catch();
		assert_string_equal(words_complete(l->argc, l->argv, f, &w, &begun), rows[i].what);
		assert_string_equal(test_close(f), rows[i].written);
		assert_string_equal(begun, rows[i].begun);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(options_stand_anywhere_and_some_are_passed_on),
		cmocka_unit_test(a_dataset_without_a_namespace_is_of_the_context),
		cmocka_unit_test(diff_takes_two_states_of_one_dataset),
		cmocka_unit_test(wrong_words_are_refused_word_for_word),
		cmocka_unit_test(lists_of_words_have_their_ends),
		cmocka_unit_test(help_has_the_options_of_its_command_and_no_others),
		cmocka_unit_test(words_are_completed),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
