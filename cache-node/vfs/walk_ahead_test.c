/* Programs walk a made-up tree in which each directory has FANOUT subdirectories, down to DEPTH. */
#include "cache-node/vfs/walk_ahead.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <cmocka.h>

#include "common/base/rng.h"

enum { FANOUT = 8, DEPTH = 3, DIRECTORIES = 1 + 8 + 64 + 512, PATH_BYTES = 16 };

struct tree {
	struct walk_ahead *walk;
	atomic_uint fetches[DIRECTORIES];
	unsigned listed, stalls;
	bool fails;
	atomic_int postponements; /* that are left */
};

/* Names are digits from 1 on, and the cookies run against them. */
static size_t index_of(const char *path)
{
	size_t index = 0;

	for (; *path; path++)
		index = *path == '/' ? index : index * FANOUT + (size_t)(*path - '0');
	return index;
}

static struct subdirectories children_of(const char *path)
{
	struct subdirectories s = {0};

	for (unsigned i = 1; (strlen(path) + 1) / 2 < DEPTH && i <= FANOUT; i++)
		subdirectories_add(&s, &(char){(char)('0' + i)}, 1, FANOUT - i);
	return s;
}

static bool fetch(void *tree, struct walk_ahead *w, const char *path)
{
	struct tree *t = tree;

	if (t->postponements-- > 0) {
		walk_ahead_postpone(w, path);
		return false;
	}
	t->fetches[index_of(path)]++;
	if (t->fails)
		return false;
	struct subdirectories children = children_of(path);
	walk_ahead_fetched(w, path, &children);
	return true;
}

static void list(struct tree *t, const char *path)
{
	struct subdirectories children = children_of(path);
	bool stalls = t->fails || !t->fetches[index_of(path)];

	walk_ahead_listed(t->walk, path, &children);
	if (stalls)
		walk_ahead_stalled(t->walk);
	t->listed++;
	t->stalls += stalls;
	while (walk_ahead_is_busy(t->walk))
		(void)nanosleep(&(struct timespec){.tv_nsec = 20000}, NULL);
}

/* NOLINTNEXTLINE(misc-no-recursion): DEPTH bounds it */
static void walk(struct tree *t, const char *path, unsigned levels, bool by_name)
{
	char below[PATH_BYTES];

	list(t, path);
	for (unsigned i = 1; levels && i <= FANOUT; i++) {
		(void)snprintf(below, sizeof below, "%s%s%u", path, *path ? "/" : "",
			       by_name ? i : FANOUT + 1 - i);
		walk(t, below, levels - 1, by_name);
	}
}

static void begin(struct tree *t)
{
	*t = (struct tree){.walk = walk_ahead_new(fetch, t, 4)};
	assert_non_null(t->walk);
}

/* Returns the number of fetches. */
static unsigned end(struct tree *t)
{
	unsigned all = 0;

	t->walk = walk_ahead_free(t->walk);
	for (size_t i = 0; i < DIRECTORIES; i++) {
		assert_in_range(t->fetches[i], 0, 1);
		all += t->fetches[i];
	}
	return all;
}

static void a_walk_in_either_order_waits_only_at_its_start(UNUSED void **state)
{
	for (int by_name = 0; by_name < 2; by_name++) {
		struct tree t;

		begin(&t);
		walk(&t, "", DEPTH, by_name);
		assert_int_equal(t.listed, DIRECTORIES);
		assert_in_range(t.stalls, 3, 8);
		(void)end(&t);
	}
}

static void postponed_directories_are_fetched_later(UNUSED void **state)
{
	struct tree t;

	begin(&t);
	t.postponements = 1000;
	list(&t, "");
	walk(&t, "1", DEPTH - 1, true);
	assert_in_range(t.postponements, 1, 999);
	t.postponements = 0;
	t.stalls = 0;
	for (char name[] = "2"; name[0] <= '0' + FANOUT; name[0]++)
		walk(&t, name, DEPTH - 1, true);
	assert_in_range(t.stalls, 0, 3);
	(void)end(&t);
}

static void single_listings_fetch_nothing(UNUSED void **state)
{
	static const char *const paths[] = {"", "1/1", "2/1", "2/2", "2/3", "3/4/5"};
	struct tree t;

	begin(&t);
	for (size_t i = 0; i < LENGTH(paths); i++)
		list(&t, paths[i]);
	assert_int_equal(end(&t), 0);
}

static void nothing_is_fetched_below_the_depth_of_a_walk(UNUSED void **state)
{
	struct tree t;

	begin(&t);
	walk(&t, "", 2, true);
	assert_in_range(end(&t), 1, FANOUT + FANOUT * FANOUT);
}

static void a_walk_stays_in_its_tree_until_it_has_walked_two(UNUSED void **state)
{
	struct tree t;

	begin(&t);
	walk(&t, "1", 2, true);
	assert_int_equal(t.fetches[index_of("")] + t.fetches[index_of("3")], 0);
	walk(&t, "2", 2, true);
	assert_int_equal(t.fetches[index_of("3")], 1);
	(void)end(&t);
}

static void any_program_causes_at_most_four_fetches_for_each_listing(UNUSED void **state)
{
	print_message("seeds 1 to 40\n");
	for (uint64_t seed = 1; seed <= 40; seed++) {
		struct rng rng = rng_seeded(seed);
		bool was_listed[DIRECTORIES] = {false};
		char path[PATH_BYTES] = "";
		struct tree t;

		begin(&t);
		t.fails = seed % 4 == 0;
		for (int step = 0; step < 30; step++) {
			size_t len = strlen(path);

			if (!was_listed[index_of(path)])
				list(&t, path);
			was_listed[index_of(path)] = true;
			if (len && (len == 2 * DEPTH - 1 || rng_next(&rng) % 4 == 0))
				path[len < 2 ? 0 : len - 2] = '\0';
			else
				(void)snprintf(path + len, sizeof path - len, "%s%u", len ? "/" : "",
					       (unsigned)(1 + rng_next(&rng) % FANOUT));
		}
		assert_in_range(end(&t), 0, 4 * t.listed);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_walk_in_either_order_waits_only_at_its_start),
		cmocka_unit_test(postponed_directories_are_fetched_later),
		cmocka_unit_test(single_listings_fetch_nothing),
		cmocka_unit_test(nothing_is_fetched_below_the_depth_of_a_walk),
		cmocka_unit_test(a_walk_stays_in_its_tree_until_it_has_walked_two),
		cmocka_unit_test(any_program_causes_at_most_four_fetches_for_each_listing),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
