/* A reader's judgement of simulated nodes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cache-node/peer/health.h"
#include "common/base/rng.h"

#define NODES 12u
#define READS 2000

struct world {
	struct peer_health health;
	struct rng rng;
	int64_t now_ns, usual_ns;
	uint64_t sick; /* takes a hundred times as long; 0: none does */
	unsigned moves, sick_reads;
};

static int64_t duration(struct world *w, uint64_t node)
{
	return w->usual_ns * (int64_t)(50 + rng_below(&w->rng, 100)) / (node == w->sick ? 1 : 100);
}

static void read_once(struct world *w)
{
	uint64_t node = 1 + rng_below(&w->rng, NODES), next = node % NODES + 1;
	struct health_suspect s = {.node = 0};

	if (health_avoids(&w->health, node, w->now_ns))
		node = next;
	int64_t took_ns = duration(w, node), patience_ns = health_patience(&w->health, node, 2 * NS_PER_S);
	w->sick_reads += node == w->sick;
	if (took_ns > patience_ns && health_hedge(&w->health, node, w->now_ns, &s.hedged)) {
		s.node = node;
		s.waited_ns = patience_ns;
		w->now_ns += patience_ns;
		w->moves++;
		node = next;
		took_ns = duration(w, node);
	}
	w->now_ns += took_ns;
	health_answered(&w->health, node, took_ns);
	if (s.node)
		health_judge(&w->health, &s, took_ns, w->now_ns);
}

static void run(struct world *w, int reads)
{
	w->moves = w->sick_reads = 0;
	for (int i = 0; i < reads; i++)
		read_once(w);
}

static void assert_only_reported(const struct world *w, uint64_t sick)
{
	for (uint64_t node = 1; node <= NODES; node++)
		assert_int_equal(health_state_of(&w->health, node, w->now_ns),
				 node == sick ? HEALTH_SLOW : HEALTH_GOOD);
}

static void a_slow_node_is_avoided_and_used_again_when_it_recovers(void **state)
{
	for (uint64_t seed = 1; seed <= 100; seed++) {
		struct world w = {.rng = rng_seeded(seed), .now_ns = NS_PER_S, .sick = 1 + seed % NODES};
		print_message("seed %llu\n", (unsigned long long)seed);
		w.usual_ns = (int64_t)(10 + rng_below(&w.rng, 50)) * NS_PER_MS;
		run(&w, READS);
		assert_in_range(w.sick_reads, 2, 10);
		assert_only_reported(&w, w.sick);
		w.sick = 0;
		w.now_ns += 60 * NS_PER_S;
		run(&w, READS);
		assert_int_equal(w.moves, 0);
		assert_only_reported(&w, 0);
	}
}

static void when_all_get_slow_few_reads_move_and_nobody_is_blamed(void **state)
{
	for (uint64_t seed = 1; seed <= 100; seed++) {
		struct world w = {.rng = rng_seeded(seed), .now_ns = NS_PER_S, .usual_ns = 5 * NS_PER_MS};
		print_message("seed %llu\n", (unsigned long long)seed);
		run(&w, 100);
		w.usual_ns = 3 * NS_PER_S;
		run(&w, READS);
		assert_in_range(w.moves, 1, HEALTH_HEDGE_BURST + 2);
		assert_only_reported(&w, 0);
	}
}

static void a_node_that_fails_at_once_is_reported_but_still_asked(void **state)
{
	struct peer_health h = {.debt = 0};

	for (int i = 0; i < 20; i++)
		health_defer(&h, &(struct health_suspect){.node = 7, .waited_ns = NS_PER_MS, .failed = true});
	assert_int_equal(health_state_of(&h, 7, NS_PER_S), HEALTH_GOOD); /* the store may fail too */
	health_store_answered(&h, 30 * NS_PER_MS, NS_PER_S);
	assert_int_equal(health_state_of(&h, 7, NS_PER_S), HEALTH_FAILING);
	assert_false(health_avoids(&h, 7, NS_PER_S));
	assert_int_equal(health_state_of(&h, 7, 100 * NS_PER_S), HEALTH_GOOD);
}

static void no_node_is_blamed_for_reads_that_the_store_failed_too(void **state)
{
	struct peer_health h = {.debt = 0};

	for (int i = 0; i < 4; i++) {
		health_defer(&h, &(struct health_suspect){.node = 7, .waited_ns = NS_PER_MS, .failed = true});
		health_defer(&h, &(struct health_suspect){.node = 8, .waited_ns = NS_PER_S});
	}
	health_store_failed(&h);
	for (int i = 0; i < 8; i++)
		health_store_answered(&h, 30 * NS_PER_MS, NS_PER_S);
	assert_int_equal(health_state_of(&h, 7, NS_PER_S), HEALTH_GOOD);
	assert_int_equal(health_state_of(&h, 8, NS_PER_S), HEALTH_GOOD);
}

static void a_node_that_others_overtake_in_silence_gets_less_patience(void **state)
{
	struct peer_health h = {.answers = 0};

	health_answered(&h, 1, NS_PER_S);
	uint64_t since = h.answers;
	assert_int_equal(health_patience_in_silence(&h, 1, since, NS_PER_S),
			 INT64_MAX); /* the store may be slow */
	health_answered(&h, 2, NS_PER_S);
	health_answered(&h, 3, NS_PER_S);
	assert_int_equal(health_patience(&h, 1, 0), 4 * NS_PER_S);
	assert_int_equal(health_patience_in_silence(&h, 1, since, NS_PER_S), NS_PER_S);
	assert_int_equal(health_patience_in_silence(&h, 2, since, NS_PER_S), INT64_MAX);
}

/* When a read becomes late at a node that sends @rate bytes a second, after quick reads from the store. */
static int64_t late_after_ms(uint64_t rate)
{
	struct peer_health h = {0};
	int64_t ms = 0;

	health_store_answered(&h, 5 * NS_PER_MS, 0);
	while (ms * NS_PER_MS <
	       health_patience(&h, 1, 0) + health_progress_credit(rate * (uint64_t)ms / 1000))
		ms++;
	return ms;
}

static void a_node_that_keeps_sending_has_time_for_a_whole_window(void **state)
{
	assert_int_equal(late_after_ms(0), 250);
	assert_in_range(late_after_ms(1 << 20), 250, 300);
	assert_in_range(late_after_ms(32 << 20), 2000, 2500);
	assert_in_range(late_after_ms(UINT64_C(10) << 30), 2000, 2500);
}

static void errors_in_a_row_are_timed_for_each_node(void **state)
{
	struct peer_health h = {0};

	for (int64_t second = 1; second <= 40; second++)
		for (uint64_t node = 1; node <= 1 + HEALTH_TROUBLES; node += HEALTH_TROUBLES)
			assert_int_equal(health_note_error(&h, node, second * NS_PER_S),
					 (second - 1) * NS_PER_S);
	health_answered(&h, 1, NS_PER_MS);
	assert_int_equal(health_note_error(&h, 1, 41 * NS_PER_S), 0);
	assert_int_equal(health_note_error(&h, 1, 3600 * NS_PER_S), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_slow_node_is_avoided_and_used_again_when_it_recovers),
		cmocka_unit_test(when_all_get_slow_few_reads_move_and_nobody_is_blamed),
		cmocka_unit_test(a_node_that_keeps_sending_has_time_for_a_whole_window),
		cmocka_unit_test(a_node_that_fails_at_once_is_reported_but_still_asked),
		cmocka_unit_test(no_node_is_blamed_for_reads_that_the_store_failed_too),
		cmocka_unit_test(a_node_that_others_overtake_in_silence_gets_less_patience),
		cmocka_unit_test(errors_in_a_row_are_timed_for_each_node),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
