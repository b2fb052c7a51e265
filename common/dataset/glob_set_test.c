#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "common/dataset/glob_set.h"

#define TEXT_BYTES 80

static struct glob_cache cache;

static void draw(unsigned *seed, const char *const *parts, size_t count, char ret[TEXT_BYTES])
{
	*ret = '\0';
	for (int n = rand_r(seed) % 6; n; n--)
		ret += snprintf(ret, TEXT_BYTES / 5, "%s", parts[(size_t)rand_r(seed) % count]);
}

static void a_set_matches_as_its_patterns_do(void **state)
{
	static const char *const in_patterns[] = {
		"a", "b",  "ab", "/", "*", "**",    "**/",   "/**",    "?",       "[ab]", "[!a]", "[",
		"]", "\\", "{",  "}", ",", "{a,b}", "{,a/}", "{1..3}", "{2..11}", ".",    "1"};
	static const char *const in_paths[] = {"a", "b", "a", "/",     "/",      "1",
					       "2", ".", "*", "{a,b}", "{1..3}", "[ab]"};
	const char *given = getenv("SEED");
	unsigned seed = given ? (unsigned)strtoul(given, NULL, 10) : 1, matches = 0;
	char texts[3][TEXT_BYTES], path[TEXT_BYTES], *patterns[] = {texts[0], texts[1], texts[2]};

	print_message("SEED=%u\n", seed);
	for (size_t round = 0; round < 10000; round++) {
		size_t count = 1 + round % LENGTH(texts);
		for (size_t i = 0; i < count; i++)
			draw(&seed, in_patterns, LENGTH(in_patterns), texts[i]);
		for (unsigned k = 0; k < 40; k++) {
			bool expected = false;
			draw(&seed, in_paths, LENGTH(in_paths), path);
			for (size_t i = 0; i < count; i++)
				expected |= !glob_error(texts[i]) && glob_match(texts[i], path, strlen(path));
			if (glob_cache_match(&cache, patterns, count, path, strlen(path)) != expected)
				fail_msg("round %zu: \"%s\" with \"%s\"", round, path, texts[0]);
			matches += expected;
		}
	}
	assert_true(matches > 10000);
	glob_cache_done(&cache);
}

static void a_list_that_is_too_large_to_compile_still_matches(void **state)
{
	static char many[] = "{a,b}{a,b}{a,b}{a,b}{a,b}{a,b}{a,b}{a,b}", last[] = "**/x";
	char *patterns[32];
	struct glob_set *set = NULL;

	for (size_t i = 0; i < LENGTH(patterns); i++)
		patterns[i] = i + 1 < LENGTH(patterns) ? many : last;
	assert_int_equal(glob_set_new(patterns, LENGTH(patterns), &set), 0);
	assert_true(glob_set_is_valid(set) && set->len < 128u << 10);
	(void)glob_set_free(set);
	assert_true(glob_cache_match(&cache, patterns, LENGTH(patterns), "a/x", 3));
	assert_false(glob_cache_match(&cache, patterns, LENGTH(patterns), "a/y", 3));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_set_matches_as_its_patterns_do),
		cmocka_unit_test(a_list_that_is_too_large_to_compile_still_matches),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
