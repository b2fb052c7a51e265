/* What masters agree on, on three of them: commands, answers, snapshots, and what happens by time alone. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include <errno.h>

#include "metadata/node/group0.h"
#include "metadata/node/slew.h"
#include "metadata/node/test_group.h"
#include "metadata/state/command.h"
#include "metadata/state/fields.h"

#define HOUR (3600 * NS_PER_S)

static int64_t set_by[MEMBERS + 1]; /* how far somebody has set the clock of a member ahead */

static int64_t read_wall(void *arg)
{
	return 1000000 * NS_PER_S + now + *(const int64_t *)arg;
}

struct asked {
	struct node_request r;
	uint8_t entry[1024];
	bool done;
	int status;
	struct answer answer;
};

static void on_answered(struct node_request *r, int status, const struct machine_answer *a)
{
	struct asked *k = CONTAINER_OF(r, struct asked, r);

	k->done = true;
	k->status = status;
	if (status == 0)
		assert_int_equal(answer_decode(a->bytes, a->len, &k->answer), 0);
}

/* Whoever leads gets the command; what it is answered. */
static struct answer ask_leader(const struct command *c)
{
	struct asked k;

	do {
		size_t len = 0;
		k = (struct asked){.r = {.done = on_answered}};
		AFTER_A_WHILE(leader());
		assert_int_equal(command_encode(c, k.entry, sizeof k.entry, &len), 0);
		assert_int_equal(group0_propose(places[leader()].node, &k.r, k.entry, (uint32_t)len,
						read_wall(&set_by[leader()])),
				 0);
		AFTER_A_WHILE(k.done);
	} while (k.status == -EAGAIN || k.status == -EBUSY);
	assert_int_equal(k.status, 0);
	return k.answer;
}

static bool states_are_equal(void)
{
	struct state_status first = {0};

	for (uint64_t id = 1; id <= 3; id++) {
		if (!places[id].node)
			continue;
		struct state_status s = state_status(node_state(places[id].node));
		if (s.records == 0)
			return false;
		if (first.records == 0)
			first = s;
		if (s.hash != first.hash || s.records != first.records || s.index != first.index)
			return false;
	}
	return first.records > 0;
}

static struct command dataset(const char *name, uint64_t generation)
{
	return (struct command){
		.kind = COMMAND_DATASET_PUT,
		.dataset_put = {.dataset = slice_of(name), .generation = generation, .keep_versions = 2}};
}

static void masters_agree_also_after_a_restart(void **state)
{
	struct command c;
	char name[64];

	for (uint64_t i = 1; i <= 2 * ENTRIES; i++) {
		(void)snprintf(name, sizeof name, "vision/set-%u", (unsigned)i);
		c = dataset(name, 1);
		assert_int_equal(ask_leader(&c).code, 0);
	}
	c = dataset("vision/set-7", 1);
	c.dataset_put.generation = 0;
	assert_int_equal(ask_leader(&c).code, -ESTALE);
	AFTER_A_WHILE(states_are_equal());
	struct state_status before = state_status(node_state(places[1].node));
	for (uint64_t id = 1; id <= 3; id++)
		stop(id);
	for (uint64_t id = 1; id <= 3; id++)
		start(id);
	AFTER_A_WHILE(leader() && states_are_equal() &&
		      state_status(node_state(places[1].node)).index > before.index);
	assert_int_equal(state_status(node_state(places[1].node)).hash, before.hash);
	assert_true(node_status(places[1].node).raft.snapshot_index > ENTRIES / 2);
}

static struct command lease(int64_t ttl_ns)
{
	struct command take = {.kind = COMMAND_LEASE_TAKE};

	take.lease_take.dataset = slice_of("vision/set");
	take.lease_take.holder = slice_of("node-1");
	take.lease_take.ttl_ns = (uint64_t)ttl_ns;
	return take;
}

static void what_is_due_by_time_happens_though_nobody_asks(void **state)
{
	struct group0_ticker *tickers[4] = {NULL};
	struct command put = dataset("vision/set", 1), take = lease(2 * NS_PER_S);

	for (uint64_t id = 1; id <= 3; id++)
		assert_int_equal(
			group0_ticker_new(loop, places[id].node, read_wall, &set_by[id], &tickers[id]), 0);
	assert_int_equal(ask_leader(&put).code, 0);
	assert_int_equal(ask_leader(&take).code, 0);
	AFTER_A_WHILE(states_are_equal() && state_due_ns(node_state(places[1].node)) == INT64_MAX);
	/* The machine sleeps for a minute. That it has passed is told to all, though nothing is due. */
	int64_t told = state_status(node_state(places[1].node)).time_ns;
	now += 60 * NS_PER_S;
	AFTER_A_WHILE(state_status(node_state(places[1].node)).time_ns >= told + 60 * NS_PER_S);
	for (uint64_t id = 1; id <= 3; id++)
		(void)group0_ticker_free(tickers[id]);
}

static int64_t time_of_group(void)
{
	AFTER_A_WHILE(leader());
	return state_status(node_state(places[leader()].node)).time_ns;
}

/* A lease of ten minutes is renewed while the clock of whoever leads is @ahead_ns of where it was. */
static void renew_under(uint64_t token, int64_t ahead_ns)
{
	struct command renew = {.kind = COMMAND_LEASE_RENEW};

	renew.lease_renew.dataset = slice_of("vision/set");
	renew.lease_renew.token = token;
	renew.lease_renew.ttl_ns = 600 * (uint64_t)NS_PER_S;
	int64_t began = loop_now_ns(loop); /* commands are stamped by it; @now is ahead by a turn */
	assert_int_equal(ask_leader(&renew).code, 0);
	int64_t from = time_of_group();
	for (uint64_t id = 1; id <= 3; id++)
		set_by[id] += ahead_ns;
	for (int i = 0; i < 20; i++)
		assert_int_equal(ask_leader(&renew).code, 0);
	assert_in_range(time_of_group() - from, 0, (now - began) * 11 / 10);
	AFTER_A_WHILE(states_are_equal());
}

static void leases_hold_when_the_clock_of_a_leader_is_set(void **state)
{
	struct command put = dataset("vision/set", 1), take = lease(600 * NS_PER_S);

	assert_int_equal(ask_leader(&put).code, 0);
	struct answer token = ask_leader(&take);
	assert_int_equal(token.code, 0);
	renew_under(token.value, HOUR);
	renew_under(token.value, -2 * HOUR);
	/* Another leader, whose clock says something else. */
	uint64_t old = leader();
	stop(old);
	renew_under(token.value, 3 * HOUR);
	start(old);
	AFTER_A_WHILE(states_are_equal());
	/* Where nobody knows how long it was, the clock does. */
	int64_t last = time_of_group();
	for (uint64_t id = 1; id <= 3; id++)
		stop(id);
	for (uint64_t id = 1; id <= 3; id++)
		start(id);
	assert_int_equal(ask_leader(&take).code, 0);
	assert_true(time_of_group() > last + HOUR);
}

/* All sleep for an hour with the second of two commands on its way. False: an election came between the two. */
static bool sleep_between(const struct command *c, int64_t *ret_before)
{
	struct asked k = {.r = {.done = on_answered}};
	size_t len = 0;

	AFTER_A_WHILE(leader());
	struct node *n = places[leader()].node;
	uint64_t term = node_status(n).raft.term;
	assert_int_equal(ask_leader(c).code, 0);
	AFTER_A_WHILE(states_are_equal());
	*ret_before = state_status(node_state(n)).time_ns;
	assert_int_equal(command_encode(c, k.entry, sizeof k.entry, &len), 0);
	assert_int_equal(group0_propose(n, &k.r, k.entry, (uint32_t)len, read_wall(&set_by[1])), 0);
	now += HOUR;
	AFTER_A_WHILE(k.done && leader() && states_are_equal());
	return k.status == 0 && k.r.term == term;
}

static void a_command_on_its_way_does_not_make_the_time_miss_a_sleep(void **state)
{
	struct command put = dataset("vision/set", 1);
	int64_t before;

	for (int tries = 0; !sleep_between(&put, &before); tries++)
		assert_true(tries < 100);
	stop(leader());
	assert_int_equal(ask_leader(&put).code, 0);
	AFTER_A_WHILE(states_are_equal());
	assert_true(time_of_group() > before + HOUR / 2);
}

static void leases_do_not_end_early_for_a_time_that_an_earlier_leader_lost(void **state)
{
	struct command put = dataset("vision/set", 1);

	assert_int_equal(ask_leader(&put).code, 0);
	AFTER_A_WHILE(states_are_equal());
	int64_t before = time_of_group();
	stop(1);
	now += HOUR;
	for (uint64_t id = 1; id <= 3; id++)
		set_by[id] -= HOUR;
	start(1); /* it asks its wall clock, for which nothing has passed */
	for (uint64_t id = 1; id <= 2; id++) {
		make_leader(id);
		assert_int_equal(ask_leader(&put).code, 0);
		AFTER_A_WHILE(states_are_equal());
	}
	assert_true(time_of_group() < before + HOUR / 2);
}

static void a_late_word_of_the_time_sets_nobody_back_and_a_slow_leader_does(void **state)
{
	struct slew heard = {0, 0};

	slew_hear(&heard, 0, HOUR);
	slew_hear(&heard, 3, 2 * HOUR);
	assert_int_equal(heard.at_ns, HOUR + 4);
	slew_hear(&heard, 3 + HOUR / 4, 2 * HOUR + HOUR / 4); /* a third of what passes is made good */
	assert_int_equal(heard.at_ns, HOUR + 4 + HOUR / 3);
	heard = (struct slew){HOUR, 2 * HOUR};
	for (int64_t passed = 0; passed < 10 * HOUR; passed += NS_PER_S) /* slewed back, on a slow clock */
		slew_hear(&heard, HOUR + passed / 100 * 80, 2 * HOUR + passed);
	assert_int_equal(heard.at_ns, 12 * HOUR - NS_PER_S);
}

static void a_time_nears_its_clock_without_a_jump(void **state)
{
	static const struct {
		int64_t off_ns, rate; /* of the clock at first; so many thousandths as fast as the other */
	} rows[] = {{0, 1000}, {HOUR, 1000}, {-HOUR, 1000}, {0, 1050}, {0, 950}, {HOUR, 950}};

	for (size_t i = 0; i < LENGTH(rows); i++) {
		struct slew s = {0, 0};
		int64_t clock = 0, last = 0;
		for (int64_t at = 0; at <= 24 * HOUR; at += NS_PER_S) {
			clock = rows[i].off_ns + at / 1000 * rows[i].rate;
			int64_t time = slew_to(&s, clock, at);
			assert_in_range(time - last, at ? NS_PER_S * 9 / 10 : 0, NS_PER_S * 11 / 10);
			last = time;
		}
		assert_int_equal(last, clock);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(masters_agree_also_after_a_restart, begin, end),
		cmocka_unit_test_setup_teardown(what_is_due_by_time_happens_though_nobody_asks, begin, end),
		cmocka_unit_test_setup_teardown(leases_hold_when_the_clock_of_a_leader_is_set, begin, end),
		cmocka_unit_test_setup_teardown(a_command_on_its_way_does_not_make_the_time_miss_a_sleep,
						begin, end),
		cmocka_unit_test_setup_teardown(
			leases_do_not_end_early_for_a_time_that_an_earlier_leader_lost, begin, end),
		cmocka_unit_test(a_late_word_of_the_time_sets_nobody_back_and_a_slow_leader_does),
		cmocka_unit_test(a_time_nears_its_clock_without_a_jump),
	};

	group_machine = &group0_machine;
	members_begin();
	int r = cmocka_run_group_tests(tests, NULL, NULL);
	members_end();
	return r;
}
