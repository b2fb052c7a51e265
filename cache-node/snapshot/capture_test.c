/*
 * A writer changes a small tree between any two entries that the capture reads. Every state of the tree is recorded, and the
 * result must be one of them.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/snapshot/capture.h"
#include "common/base/rng.h"

enum {
	FAN = 3,
	NODES = 1 + FAN + FAN * FAN + FAN * FAN * FAN,
	STATES_MAX = 400,
	READS_MAX = 40,
	HISTORIES = 4000
};

/* Node n has the children FAN * n + 1 to FAN * n + FAN. A version is odd for a directory, and 0 if the node is absent. */
struct state {
	uint64_t version[NODES];
};

struct world {
	struct rng rng;
	struct capture *capture;
	struct state now, history[STATES_MAX];
	size_t states, states_max;
	uint64_t clock, one_in; /* the writer acts before one of so many steps */
	int only;               /* it changes only this file; 0: anything */
	struct capture_entry *waiting[NODES];
	uint64_t wanted[NODES];
	char paths[NODES][8];
	struct state before_move; /* of the directory `away`, which is outside the tree */
	int away;
};

static int parent_of(int node)
{
	return (node - 1) / FAN;
}

static int first_child(int node)
{
	return FAN * node + 1;
}

static bool is_directory(uint64_t version)
{
	return version % 2;
}

static void remove_tree(struct state *s, int top)
{
	s->version[top] = 0;
	for (int n = top + 1; n < NODES; n++)
		s->version[n] = is_directory(s->version[parent_of(n)]) ? s->version[n] : 0;
}

/* Renames a directory out of the tree, or the last such one back. Its entries keep their versions. */
static void move_directory(struct world *w, int n)
{
	bool is_below[NODES] = {false};

	if (w->away && !w->now.version[w->away] && is_directory(w->now.version[parent_of(w->away)])) {
		for (int i = w->away; i < NODES; i++)
			if ((is_below[i] = i == w->away || is_below[parent_of(i)]))
				w->now.version[i] = w->before_move.version[i];
		w->now.version[w->away] = w->clock + 1;
		w->away = 0;
	} else if (is_directory(w->now.version[n])) {
		w->before_move = w->now;
		w->away = n;
		remove_tree(&w->now, n);
	}
}

static void change_once(struct world *w)
{
	int n = w->only ? w->only : 1 + (int)rng_below(&w->rng, NODES - 1),
	    other = 1 + (int)rng_below(&w->rng, NODES - 1);
	uint64_t *version = &w->now.version[n], kind = w->only ? 0 : rng_below(&w->rng, 12);

	if (!is_directory(w->now.version[parent_of(n)]))
		return;
	w->clock += 2;
	if (kind == 7 && *version && !is_directory(*version) && other != n &&
	    !is_directory(w->now.version[other]) &&
	    is_directory(w->now.version[parent_of(other)])) { /* a rename */
		w->now.version[other] = w->clock;
		*version = 0;
	} else if (kind > 7) {
		move_directory(w, n);
	} else if (kind == 6) {
		remove_tree(&w->now, n);
	} else {
		*version =
			w->clock + (*version ? is_directory(*version) : kind > 2 && first_child(n) < NODES);
	}
}

/* A directory gets a new ctime with its names. Without that, a name could come and go unnoticed between two walks. */
static void touch_directories(struct world *w, const struct state *before)
{
	for (int n = 1; n < NODES; n++) {
		uint64_t *parent = &w->now.version[parent_of(n)];

		if (!before->version[n] != !w->now.version[n] && *parent && before->version[parent_of(n)])
			*parent = w->clock + 1;
	}
}

static void let_writer_act(struct world *w)
{
	while (w->states < w->states_max && rng_below(&w->rng, w->one_in) == 0) {
		change_once(w);
		touch_directories(w, &w->history[w->states - 1]);
		w->history[w->states++] = w->now;
	}
}

static int node_of(const struct world *w, const char *path)
{
	int n = 0;

	while (strcmp(w->paths[n], path) != 0)
		assert_true(++n < NODES);
	return n;
}

static int see(struct world *w, int n)
{
	struct capture_entry *e;

	let_writer_act(w);
	uint64_t version = w->now.version[n];
	int found = version ? capture_see(w->capture, w->paths[n], is_directory(version), version, &e) : 0;
	assert_true(found >= 0);
	if (found & CAPTURE_CHANGED) {
		w->waiting[n] = e;
		w->wanted[n] = version;
		e->held = &w->wanted[n];
	}
	return found;
}

static int walk(void *world)
{
	bool descends[NODES] = {false};

	for (int n = 0; n < NODES; n++)
		descends[n] = (!n || descends[parent_of(n)]) && see(world, n) & CAPTURE_DESCEND;
	return 0;
}

static int stat_path(void *world, const char *path)
{
	(void)see(world, node_of(world, path));
	return 0;
}

static int list_path(void *world, const char *path)
{
	int first = first_child(node_of(world, path));

	for (int n = first; n < MIN(first + FAN, NODES); n++)
		(void)see(world, n);
	return 0;
}

/* A file can be secured only while it has the version that was seen. `position` is the version that is kept. */
static int secure(void *world)
{
	struct world *w = world;

	for (int n = 0; n < NODES; n++) {
		struct capture_entry *e = TAKE(w->waiting[n]);

		if (!e)
			continue;
		if (!capture_is_present(w->capture, e)) {
			capture_forget(e);
			continue;
		}
		let_writer_act(w);
		if (is_directory(w->wanted[n]) || w->now.version[n] == w->wanted[n])
			e->position = w->wanted[n];
		else
			assert_int_equal(capture_retry(w->capture, w->paths[n]), 0);
	}
	return 0;
}

static bool may_retry(UNUSED void *world, uint32_t reads)
{
	return reads < READS_MAX;
}

static bool may_repeat(UNUSED void *world, uint32_t rounds)
{
	return rounds < NODES;
}

static struct world *new_world(uint64_t seed)
{
	static struct world w;

	w = (struct world){
		.rng = rng_seeded(seed), .now.version[0] = 1, .states = 1, .states_max = STATES_MAX};
	for (int n = 1; n < NODES; n++) {
		size_t len = strlen(w.paths[parent_of(n)]);

		memcpy(w.paths[n], w.paths[parent_of(n)], len);
		(void)snprintf(w.paths[n] + len, 3, "%s%c", len ? "/" : "", 'a' + (n - 1) % FAN);
	}
	for (int i = 0; i < 4 * NODES; i++)
		change_once(&w);
	w.history[0] = w.now;
	return &w;
}

static int capture(struct world *w, bool per_file, struct state *ret, struct err *err)
{
	static const struct capture_ops ops = {walk, stat_path, list_path, secure, may_retry, may_repeat};
	struct capture_entry *e;

	w->capture = capture_new(&ops, w, (const uint8_t *)"0123456789abcdef");
	int r = capture_run(w->capture, per_file, err);
	*ret = (struct state){0};
	for (uint32_t i = 0; !r && (e = capture_at(w->capture, i)); i++)
		if (capture_is_present(w->capture, e))
			ret->version[(uint64_t *)e->held - w->wanted] = e->position;
	(void)capture_free(w->capture);
	return r;
}

static uint64_t first_seed(void)
{
	const char *given = getenv("SEED");
	uint64_t seed = given ? strtoull(given, NULL, 0) : 20270104;

	printf("seed %llu (repeat: SEED=%llu)\n", (unsigned long long)seed, (unsigned long long)seed);
	return seed;
}

static void the_result_is_a_state_that_existed(void **state)
{
	uint64_t first = first_seed();
	unsigned results = 0;

	for (uint64_t seed = first; seed < first + HISTORIES; seed++) {
		struct world *w = new_world(seed);
		struct state found;
		size_t i = 0;

		w->one_in = 3 + rng_below(&w->rng, 80);
		w->states_max = 1 + rng_below(&w->rng, STATES_MAX);
		int r = capture(w, false, &found, NULL);
		assert_true(r == 0 || r == -EBUSY);
		while (!r && memcmp(&found, &w->history[i], sizeof found) != 0)
			if (++i == w->states)
				fail_msg("seed %llu: that state never existed", (unsigned long long)seed);
		results += !r && w->states > 1;
	}
	assert_true(results > HISTORIES / 4);
}

static void per_file_keeps_versions_that_existed_and_all_that_never_changed(void **state)
{
	uint64_t first = first_seed();

	for (uint64_t seed = first; seed < first + HISTORIES; seed++) {
		struct world *w = new_world(seed);
		struct state found;

		w->one_in = 3 + rng_below(&w->rng, 80);
		assert_int_equal(capture(w, true, &found, NULL), 0);
		for (int n = 0; n < NODES; n++) {
			size_t i = 0;

			while (w->history[i].version[n] != found.version[n])
				if (++i == w->states)
					fail_msg("seed %llu: %s never was that way", (unsigned long long)seed,
						 w->paths[n]);
		}
	}
}

static struct world *world_with_log(uint64_t seed, uint64_t one_in)
{
	struct world *w = new_world(seed);

	remove_tree(&w->now, 1);
	w->now.version[1] = 2;
	w->only = 1;
	w->one_in = one_in;
	return w;
}

static void a_log_that_grows_during_every_walk_does_not_prevent_a_result(void **state)
{
	for (uint64_t seed = 0; seed < 100; seed++)
		assert_int_equal(capture(world_with_log(seed, 12), false, &(struct state){0}, NULL), 0);
}

static int stat_changed(void *world, const char *path)
{
	change_once(world);
	return stat_path(world, path);
}

static int secure_changed(void *world)
{
	change_once(world);
	return secure(world);
}

static void a_file_that_is_never_still_is_named(void **state)
{
	static const struct capture_ops ops = {walk,           stat_changed, list_path,
					       secure_changed, may_retry,    may_repeat};
	struct world *w = world_with_log(1, UINT64_MAX);
	struct err err = {0};

	w->capture = capture_new(&ops, w, (const uint8_t *)"0123456789abcdef");
	assert_int_equal(capture_run(w->capture, false, &err), -EBUSY);
	assert_non_null(strstr(err.text, "keep changing, last a;"));
	(void)capture_free(w->capture);
}

/* Each walk finds a changed file in another directory. */
static int walk_after_change(void *world)
{
	struct world *w = world;

	w->only += FAN;
	if (w->only < NODES)
		change_once(w);
	return walk(w);
}

static void a_writer_that_visits_many_directories_does_not_prevent_a_result(void **state)
{
	static const struct capture_ops ops = {walk_after_change, stat_path, list_path, secure,
					       may_retry,         may_repeat};
	struct world *w = new_world(1);

	for (int n = 0; n < NODES; n++)
		w->now.version[n] = first_child(n) < NODES ? 1 : 2;
	w->one_in = UINT64_MAX;
	w->clock = 2;
	w->only = FAN * FAN + 1; /* FAN before the first file */
	w->capture = capture_new(&ops, w, (const uint8_t *)"0123456789abcdef");
	assert_int_equal(capture_run(w->capture, false, NULL), 0);
	assert_true(w->only >= NODES);
	(void)capture_free(w->capture);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_result_is_a_state_that_existed),
		cmocka_unit_test(per_file_keeps_versions_that_existed_and_all_that_never_changed),
		cmocka_unit_test(a_log_that_grows_during_every_walk_does_not_prevent_a_result),
		cmocka_unit_test(a_writer_that_visits_many_directories_does_not_prevent_a_result),
		cmocka_unit_test(a_file_that_is_never_still_is_named),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
