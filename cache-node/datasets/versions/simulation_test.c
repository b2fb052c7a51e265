/*
 * A simulation of syncs in virtual time. Another client changes a bucket, while nodes list it slowly or in vain, and jobs start and
 * end. The decisions are those of schedule.c and sync/changes.c; the store, the lease and the leader's memory are models.
 *
 * SEED=N runs one seed, and with SEEDS=COUNT so many from there on.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "cache-node/datasets/versions/schedule.h"
#include "common/base/rng.h"

#define S       NS_PER_S
#define TICK_NS (250 * NS_PER_MS)

enum { DIRS = 4, FILES = 4, LATEST = DIRS * FILES, KEYS, NODES_MAX = 30, OPS_MAX = 64, STATES_MAX = 512 };

/* The bucket, a listing or a version. */
struct state {
	int64_t mtime_ns[KEYS];
	uint32_t content[KEYS]; /* 0: absent */
};

struct node {
	struct schedule schedule;
	uint64_t stamp;
	struct first_use use;
	bool waits;
	bool is_owed_the_bucket; /* the bucket was finished and a sync was due when its job started */
	int64_t follows_until_ns;
};

static struct world {
	uint64_t seed;
	struct rng rng;
	int64_t now_ns;

	struct state bucket, finished[STATES_MAX];
	size_t finished_count, op_count, next_op;
	struct op {
		int64_t at_ns;
		unsigned key;
		bool deletes;
	} ops[OPS_MAX];
	uint32_t contents;
	int64_t changed_ns, failed_ns;

	uint64_t cost; /* requests of a listing */
	int64_t duration_ns;
	unsigned failures; /* of 100 listings */

	struct node nodes[NODES_MAX], leader;
	size_t node_count;
	struct state head;
	bool is_protected; /* the head is a finished state, and no sync is known to have published a young object */

	struct node *lister; /* it has the lease */
	struct sync_run run;
	struct state listing;
	size_t listed;
	int64_t listed_ns, held_since_ns;
	uint64_t stamps, listings, requests;
	int64_t debt_ns; /* the test's own account of the budget */
} w;

#define REQUIRE(condition)                                                               \
	do {                                                                             \
		if (!(condition))                                                        \
			fail_msg("SEED=%llu, at %lld s: %s", (unsigned long long)w.seed, \
				 (long long)(w.now_ns / S), #condition);                 \
	} while (0)

static int64_t below(int64_t bound)
{
	return (int64_t)rng_below(&w.rng, (uint64_t)bound);
}

static bool is_same(const struct state *a, const struct state *b)
{
	return memcmp(a->content, b->content, sizeof a->content) == 0;
}

/* ---- the other client ---- */

static bool is_uploading(void)
{
	return w.next_op < w.op_count;
}

static void plan(int64_t gap_ns, unsigned key, bool deletes)
{
	if (!is_uploading())
		w.next_op = w.op_count = 0;
	int64_t from_ns = w.op_count ? w.ops[w.op_count - 1].at_ns : w.now_ns;
	w.ops[w.op_count++] = (struct op){from_ns + gap_ns, key, deletes};
}

static void plan_directory(int64_t gap_ns, unsigned dir, bool deletes)
{
	for (unsigned i = 0; i < FILES; i++)
		plan(gap_ns, dir * FILES + i, deletes);
}

static void plan_upload(void)
{
	unsigned dir = (unsigned)below(DIRS), other = (dir + 1 + (unsigned)below(DIRS - 1)) % DIRS;
	int64_t gap_ns = below(20 * S);

	switch (below(4)) {
	case 0: /* a model with two directories */
		plan_directory(gap_ns, dir, false);
		plan_directory(gap_ns, other, false);
		break;
	case 1: /* a checkpoint that replaces another, or a rename */
		plan_directory(gap_ns, dir, false);
		plan(gap_ns, LATEST, false);
		plan_directory(TICK_NS, other, true);
		break;
	case 2: /* emptied, and uploaded again */
		if (w.head.content[dir * FILES] && w.bucket.content[dir * FILES])
			plan_directory(TICK_NS, dir, true);
		plan_directory(gap_ns, dir, false);
		break;
	default:
		plan(0, LATEST, false);
	}
}

static void run_client(void)
{
	while (is_uploading() && w.ops[w.next_op].at_ns <= w.now_ns) {
		const struct op *op = &w.ops[w.next_op++];
		w.bucket.content[op->key] = op->deletes ? 0 : ++w.contents;
		w.bucket.mtime_ns[op->key] = w.now_ns / S * S;
		w.changed_ns = w.now_ns;
		if (!is_uploading())
			w.finished[w.finished_count++ % STATES_MAX] = w.bucket;
	}
}

static bool is_finished(const struct state *state)
{
	for (size_t i = 0; i < MIN(w.finished_count, (size_t)STATES_MAX); i++)
		if (is_same(state, &w.finished[i]))
			return true;
	return false;
}

/* ---- syncs ---- */

static void exchange(struct node *n)
{
	struct node *from = n->stamp > w.leader.stamp ? n : &w.leader, *to = from == n ? &w.leader : n;

	if (from->stamp > to->stamp) {
		to->schedule = from->schedule;
		to->stamp = from->stamp;
	}
}

static struct manifest_entry entry_of(const struct state *state, unsigned key, char path[16])
{
	int len = key == LATEST ? snprintf(path, 16, "latest")
				: snprintf(path, 16, "%u/%u", key / FILES, key % FILES);

	return (struct manifest_entry){.type = MANIFEST_FILE,
				       .size = state->content[key],
				       .mtime_ns = state->mtime_ns[key],
				       .path = path,
				       .path_len = (size_t)len};
}

static struct listing_changes changes_of_listing(void)
{
	struct listing_changes changes = LISTING_UNCHANGED;
	char path[16];

	for (unsigned key = 0; key < KEYS; key++) {
		const struct manifest_entry old = entry_of(&w.head, key, path),
					    new_ = entry_of(&w.listing, key, path);
		if (old.size != new_.size)
			listing_changes_add(&changes, old.size ? &old : NULL, new_.size ? &new_ : NULL,
					    w.run.began_ns);
	}
	return changes;
}

static void begin_listing(struct node *n, enum sync_cause cause)
{
	w.lister = n;
	w.listed = 0;
	w.run = (struct sync_run){.cause = cause,
				  .began_ns = w.now_ns,
				  .requests = w.cost,
				  .has_failed = below(100) < w.failures,
				  .changes = LISTING_UNCHANGED};
	w.listings++;
	w.requests += w.cost;
	if (cause == CAUSE_REQUEST)
		return;
	/* A hold may borrow one listing, and a first use another. */
	w.debt_ns = MAX(w.debt_ns, w.now_ns - SCHEDULE_CREDIT_NS) + (int64_t)w.cost * SCHEDULE_REQUEST_NS;
	REQUIRE(w.debt_ns <= w.now_ns + 3 * (int64_t)w.cost * SCHEDULE_REQUEST_NS);
}

static void publish(const struct state *version)
{
	REQUIRE(is_same(version, &w.listing));
	bool has_waited = w.held_since_ns && w.now_ns + (int64_t)w.cost * 2 * SCHEDULE_REQUEST_NS >=
						     w.held_since_ns + SCHEDULE_HOLD_NS;
	if (w.is_protected && w.run.cause == CAUSE_AUTOMATIC && !has_waited)
		REQUIRE(is_finished(version));
	w.run.made_version = !is_same(&w.head, version);
	w.head = *version;
	w.held_since_ns = 0;
	w.is_protected = !is_uploading() && w.run.began_ns >= w.changed_ns + SCHEDULE_REST_NS &&
			 !w.run.changes.deletions && w.lister->schedule.rest_ns <= w.run.began_ns;
}

static void end_listing(void)
{
	struct node *n = w.lister;

	w.run.ended_ns = w.listed_ns = w.now_ns;
	if (w.run.has_failed) {
		w.failed_ns = w.now_ns;
	} else {
		w.run.changes = changes_of_listing();
		w.run.is_held = !schedule_publishes(&n->schedule, &w.run);
		if (!w.run.is_held)
			publish(&w.listing);
		else if (!w.held_since_ns)
			w.held_since_ns = w.now_ns;
	}
	schedule_record(&n->schedule, &w.run);
	n->stamp = ++w.stamps;
	exchange(n);
	w.lister = NULL;
}

/* A slow listing sees each key at another time. */
static void continue_listing(void)
{
	int64_t elapsed_ns = w.now_ns - w.run.began_ns;
	size_t end = elapsed_ns >= w.duration_ns ? KEYS : (size_t)(KEYS * elapsed_ns / w.duration_ns);

	for (; w.listed < end; w.listed++) {
		w.listing.content[w.listed] = w.bucket.content[w.listed];
		w.listing.mtime_ns[w.listed] = w.bucket.mtime_ns[w.listed];
	}
	if (end == KEYS)
		end_listing();
}

/* ---- jobs ---- */

static void start_job(struct node *n, bool is_pin, int64_t length_ns)
{
	int64_t pause_ns = MAX(SCHEDULE_PAUSE_NS, 4 * (int64_t)w.cost * SCHEDULE_REQUEST_NS);

	n->use = (struct first_use){w.now_ns, w.now_ns + SCHEDULE_WAIT_NS, is_pin, false};
	n->waits = true;
	n->is_owed_the_bucket = !is_uploading() && !w.lister && w.now_ns >= w.listed_ns + pause_ns &&
				w.failed_ns < w.listed_ns && w.duration_ns < 25 * S;
	if (!is_pin)
		n->follows_until_ns = w.now_ns + length_ns;
}

static struct use_plan plan_of(const struct node *n)
{
	return n->waits ? schedule_plan_use(&n->schedule, &n->use) : (struct use_plan){.verdict = USE_GO};
}

static bool is_due(const struct node *n)
{
	const struct use_plan plan = plan_of(n);

	return (plan.verdict == USE_WAIT && plan.list_ns <= w.now_ns) ||
	       (n->follows_until_ns > w.now_ns && n->schedule.due_ns <= w.now_ns);
}

static void run_node(struct node *n)
{
	if (is_due(n) || (n->follows_until_ns > w.now_ns && w.now_ns % (5 * S) == 0))
		exchange(n);
	const struct use_plan plan = plan_of(n);
	if (!w.lister && is_due(n))
		begin_listing(n, plan.verdict == USE_WAIT && plan.publish_ns <= w.now_ns ? CAUSE_FIRST_USE
											 : CAUSE_AUTOMATIC);
	if (!n->waits || (plan.verdict == USE_WAIT && w.now_ns < n->use.deadline_ns))
		return;
	n->waits = false;
	if (n->is_owed_the_bucket && w.changed_ns <= n->use.began_ns && w.failed_ns < n->use.began_ns)
		REQUIRE(is_same(&w.head, &w.bucket));
}

/* ---- the world ---- */

static void tick(void)
{
	w.now_ns += TICK_NS;
	run_client();
	if (w.lister)
		continue_listing();
	for (size_t i = 0; i < w.node_count; i++)
		run_node(&w.nodes[i]);
}

static void run_for(int64_t duration_ns)
{
	for (int64_t end_ns = w.now_ns + duration_ns; w.now_ns < end_ns;)
		tick();
}

static void run_sync(enum sync_cause cause)
{
	while (w.lister)
		tick();
	exchange(w.nodes);
	begin_listing(w.nodes, cause);
	while (w.lister)
		tick();
}

/* An old bucket with directories 0 and 1, and its first version. */
static void begin(uint64_t seed, size_t nodes, uint64_t cost, int64_t duration_ns)
{
	memset(&w, 0, sizeof w);
	w.seed = seed;
	w.rng = rng_seeded(seed);
	w.now_ns = 100000 * S;
	w.node_count = nodes;
	w.cost = cost;
	w.duration_ns = duration_ns;
	for (unsigned key = 0; key < KEYS; key++)
		w.bucket.content[key] = key < 2 * FILES || key == LATEST ? ++w.contents : 0;
	w.finished[w.finished_count++] = w.bucket;
	for (size_t i = 0; i < nodes; i++)
		w.nodes[i].schedule = schedule_guess(w.now_ns, 1000 * cost - 1, w.now_ns);
	run_sync(CAUSE_REQUEST);
	w.listings = w.requests = 0;
}

static void follow(void)
{
	w.nodes[0].follows_until_ns = INT64_MAX;
}

static void run_seed(uint64_t seed)
{
	static const uint64_t costs[] = {1, 1, 1, 2, 6, 20, 100};
	static const int64_t durations_ms[] = {250, 250, 1000, 8000, 20000, 70000};
	struct rng rng = rng_seeded(~seed);
	uint64_t cost = costs[rng_below(&rng, LENGTH(costs))];

	begin(seed, 3, cost, durations_ms[rng_below(&rng, LENGTH(durations_ms))] * NS_PER_MS);
	w.failures = below(3) ? 0 : 15;
	const int64_t upload_odds = 20 + below(400), job_odds = 10 + below(600);
	for (int second = 0; second < 3600; second++) {
		struct node *n = &w.nodes[below(3)];
		if (!is_uploading() && !below(upload_odds))
			plan_upload();
		if (!n->waits && !below(job_odds))
			start_job(n, !below(3), below(900 * S));
		if (!w.lister && !below(20))
			exchange(n);
		if (!w.lister && !n->waits && n->stamp == w.leader.stamp && !below(2000) &&
		    schedule_repairs_all(&n->schedule, w.now_ns))
			begin_listing(n, CAUSE_REPAIR);
		run_for(S);
	}
	w.failures = 0;
	follow();
	run_for(2 * SCHEDULE_PAUSE_MAX_NS + 6 * (int64_t)cost * SCHEDULE_REQUEST_NS);
	REQUIRE(is_same(&w.head, &w.bucket));
}

static void versions_are_finished_listings_and_jobs_see_the_last_upload(UNUSED void **state)
{
	const char *seed = getenv("SEED"), *seeds = getenv("SEEDS");
	uint64_t first = seed ? strtoull(seed, NULL, 10) : 1;
	uint64_t count = seeds ? strtoull(seeds, NULL, 10) : seed ? 1 : 100;

	print_message("SEED=%llu SEEDS=%llu\n", (unsigned long long)first, (unsigned long long)count);
	for (uint64_t i = 0; i < count; i++)
		run_seed(first + i);
}

/* ---- single stories ---- */

static void a_mount_has_a_checkpoint_while_the_next_replaces_it(UNUSED void **state)
{
	begin(1, 1, 1, TICK_NS);
	follow();
	run_for(45 * S);
	plan_directory(TICK_NS, 2, false);
	plan(TICK_NS, LATEST, false);
	plan_directory(TICK_NS, 1, true);
	for (int second = 0; second < 60; second++) {
		run_for(S);
		REQUIRE(w.head.content[1 * FILES] || w.head.content[2 * FILES]);
	}
	REQUIRE(is_same(&w.head, &w.bucket));
}

static void neighboring_directories_change_together(UNUSED void **state)
{
	begin(1, 1, 1, TICK_NS);
	follow();
	plan(25 * S, 0, false);
	plan(20 * S, FILES, false);
	for (int second = 0; second < 80; second++) {
		run_for(S);
		REQUIRE(is_finished(&w.head));
	}
	REQUIRE(is_same(&w.head, &w.bucket));
}

static void start_30_pods(int64_t since_upload_ns, bool is_pin)
{
	begin(1, 30, 1, 2 * S);
	run_for(3600 * S);
	plan_directory(TICK_NS, 0, false);
	run_for(S + since_upload_ns);
	for (size_t i = 0; i < w.node_count; i++) {
		start_job(&w.nodes[i], is_pin, 3600 * S);
		REQUIRE(w.nodes[i].is_owed_the_bucket);
	}
	run_for(SCHEDULE_WAIT_NS);
}

static void pods_that_start_together_see_the_upload_and_share_its_listing(UNUSED void **state)
{
	for (int is_pin = 0; is_pin < 2; is_pin++) {
		start_30_pods(150 * S, is_pin);
		assert_int_equal(w.listings, 1);
		start_30_pods(S, is_pin);
		assert_int_equal(w.listings, 2);
	}
}

static void only_a_pin_causes_a_listing_that_is_not_due(UNUSED void **state)
{
	begin(1, 1, 1, TICK_NS);
	run_for(10 * S);
	start_job(w.nodes, false, S);
	assert_int_equal(plan_of(w.nodes).verdict, USE_GO);
	start_job(w.nodes, true, S);
	run_for(S);
	assert_int_equal(w.listings, 1);
	assert_false(w.nodes->waits);
}

static void nobody_waits_after_a_failed_or_slow_listing(UNUSED void **state)
{
	begin(1, 1, 1, 61 * S);
	run_for(3600 * S);
	start_job(w.nodes, true, S);
	assert_int_equal(plan_of(w.nodes).verdict, USE_GO_SLOW);
	begin(1, 1, 1, TICK_NS);
	w.failures = 100;
	follow();
	run_for(130 * S);
	start_job(w.nodes, true, S);
	assert_int_equal(plan_of(w.nodes).verdict, USE_GO_FAILED);
	w.nodes->use.must_succeed = true;
	assert_int_equal(plan_of(w.nodes).verdict, USE_WAIT);
}

static void a_key_that_always_changes_delays_the_others_once(UNUSED void **state)
{
	int64_t delays_ns[2] = {0};

	begin(1, 1, 1, TICK_NS);
	follow();
	for (int second = 0; second < 3600; second++) {
		if (second % 1800 == 0)
			plan(0, 0, false);
		plan(0, LATEST, false);
		run_for(S);
		delays_ns[second / 1800] += w.head.content[0] != w.bucket.content[0] ? S : 0;
	}
	print_message("%llu requests in an hour\n", (unsigned long long)w.requests);
	assert_in_range(w.requests, 60, 200);
	assert_in_range(delays_ns[0], SCHEDULE_HOLD_NS, SCHEDULE_HOLD_NS + 62 * S);
	assert_in_range(delays_ns[1], 0, 61 * S);
}

static void the_rest_of_a_partly_shown_upload_follows_within_two_seconds(UNUSED void **state)
{
	for (int64_t gap_ns = S; gap_ns < 9 * S; gap_ns += TICK_NS) {
		begin(1, 1, 1, TICK_NS);
		follow();
		plan_directory(gap_ns, 0, false);
		plan_directory(gap_ns, 1, false);
		run_for(gap_ns);
		run_sync(CAUSE_REPAIR);
		REQUIRE(!is_finished(&w.head));
		while (is_uploading())
			tick();
		run_for(2 * S);
		REQUIRE(is_same(&w.head, &w.bucket));
	}
}

static void an_unchanged_bucket_is_listed_after_a_minute_and_then_less_often(UNUSED void **state)
{
	static const int64_t minutes[] = {1, 2, 4, 8, 15, 15};

	begin(1, 1, 1, TICK_NS);
	for (size_t i = 0; i < LENGTH(minutes); i++) {
		assert_int_equal(w.nodes->schedule.due_ns - w.now_ns, minutes[i] * 60 * S);
		run_for(minutes[i] * 60 * S);
		run_sync(CAUSE_AUTOMATIC);
	}
	begin(1, 1, 100, TICK_NS);
	follow();
	run_for(3600 * S);
	assert_int_equal(w.listings, 2);
}

/* How many repairs an hour of continuous stale reads causes. */
static int repairs_in_an_hour(int64_t duration_ns, bool finds_changes)
{
	struct schedule s = schedule_guess(0, 1, 0);
	int count = 0;

	for (int64_t now_ns = 0; now_ns < 3600 * S; now_ns = s.repair_ns, count++)
		schedule_record(&s, &(struct sync_run){.cause = CAUSE_REPAIR,
						       .began_ns = now_ns,
						       .ended_ns = now_ns + duration_ns,
						       .requests = 1,
						       .is_partial = true,
						       .made_version = finds_changes,
						       .changes = LISTING_UNCHANGED});
	assert_true(s.due_ns <= SCHEDULE_PAUSE_NS + duration_ns);
	return count;
}

static void repairs_are_rate_limited_and_delay_no_automatic_sync(UNUSED void **state)
{
	assert_int_equal(repairs_in_an_hour(0, true), 720);
	assert_int_equal(repairs_in_an_hour(0, false), 17);
	assert_int_equal(repairs_in_an_hour(60 * S, true), 6);
}

static void the_pause_after_failures_grows_with_the_outage(UNUSED void **state)
{
	struct schedule s = schedule_guess(0, 1, 0);

	s.idle_ns = SCHEDULE_PAUSE_MAX_NS;
	for (int64_t now_ns = 0; now_ns < 24 * 3600 * S; now_ns = s.due_ns) {
		schedule_record(&s, &(struct sync_run){.cause = CAUSE_AUTOMATIC,
						       .began_ns = now_ns,
						       .ended_ns = now_ns,
						       .requests = 1,
						       .has_failed = true});
		int64_t expected_ns = MIN(SCHEDULE_PAUSE_NS + now_ns / 10, SCHEDULE_PAUSE_MAX_NS);
		assert_true(llabs(s.due_ns - now_ns - expected_ns) < S);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_mount_has_a_checkpoint_while_the_next_replaces_it),
		cmocka_unit_test(neighboring_directories_change_together),
		cmocka_unit_test(pods_that_start_together_see_the_upload_and_share_its_listing),
		cmocka_unit_test(only_a_pin_causes_a_listing_that_is_not_due),
		cmocka_unit_test(nobody_waits_after_a_failed_or_slow_listing),
		cmocka_unit_test(a_key_that_always_changes_delays_the_others_once),
		cmocka_unit_test(the_rest_of_a_partly_shown_upload_follows_within_two_seconds),
		cmocka_unit_test(an_unchanged_bucket_is_listed_after_a_minute_and_then_less_often),
		cmocka_unit_test(the_pause_after_failures_grows_with_the_outage),
		cmocka_unit_test(repairs_are_rate_limited_and_delay_no_automatic_sync),
		cmocka_unit_test(versions_are_finished_listings_and_jobs_see_the_last_upload),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
