#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/base/attr.h"
#include "common/base/rng.h"
#include "common/source/share_plan.h"

enum { PERIODS = 400, SEEDS = 50 };

struct reader {
	uint32_t wanted, weight; /* connections; 0: it has stopped */
	double got;              /* its mean rate */
};

/* The link carries 100, equally for each connection, and a connection at most @each. Measurements are off by up to a tenth. */
static void simulate(struct share_plan *plan, struct share_sample s[2], struct reader r[2], double each,
		     struct rng *rng)
{
	r[0].got = r[1].got = 0;
	for (int period = 0; period < PERIODS; period++) {
		for (int i = 0; i < 2; i++)
			s[i].running = MIN(r[i].wanted, share_plan_requests(s[i].limit));
		for (int i = 0; i < 2; i++) {
			double rate = s[i].running * MIN(each, 100.0 / (s[0].running + s[1].running));
			r[i].got += rate / PERIODS;
			s[i].rate = rate * (0.9 + (double)rng_below(rng, 200) / 1000);
			s[i].weight = r[i].weight;
			s[i].is_busy = r[i].wanted;
		}
		share_plan_step(plan, s, 2);
	}
}

static void a_full_link_is_divided_by_weight_and_an_idle_share_is_used(UNUSED void **state)
{
	for (uint64_t seed = 0; seed < SEEDS; seed++) {
		struct rng rng = rng_seeded(seed);
		struct share_plan plan = {0};
		struct share_sample samples[2] = {0};
		struct reader r[2] = {{64, 1, 0}, {3 + (uint32_t)rng_below(&rng, 12), 1 + 2 * (seed % 2), 0}};

		simulate(&plan, samples, r, 100, &rng);
		assert_in_range(r[1].got, seed % 2 ? 68 : 45, seed % 2 ? 81 : 55);
		r[1].wanted = 0;
		simulate(&plan, samples, r, 2, &rng);
		assert_in_range(r[0].got, 99, 101);
	}
}

static void a_slow_dataset_costs_little_if_the_link_is_not_full(UNUSED void **state)
{
	for (uint64_t seed = 0; seed < SEEDS; seed++) {
		struct rng rng = rng_seeded(seed);
		struct reader r[2] = {{64, 1, 0}, {4, 1, 0}};

		simulate(&(struct share_plan){0}, (struct share_sample[2]){0}, r, 1, &rng);
		assert_in_range(r[0].got, 60, 65);
	}
}

static void a_limit_does_not_keep_a_growing_demand_from_an_idle_link(UNUSED void **state)
{
	struct share_sample s[] = {{.weight = 1, .rate = 2, .running = 1, .is_busy = true},
				   {.weight = 1, .is_busy = true}};
	struct share_plan plan = {0};
	double sum = 0;

	for (int period = 0; period < 2 * PERIODS; period++) {
		s[1].running = MIN(period < PERIODS ? 1 : 64, share_plan_requests(s[1].limit));
		s[1].rate = 80.0 * s[1].running;
		sum += period < PERIODS ? 0 : s[1].running;
		share_plan_step(&plan, s, 2);
	}
	assert_in_range(sum / PERIODS, 50, 64);
}

static void a_short_pause_of_the_store_lifts_no_limit(void **state)
{
	struct share_sample samples[] = {{.rate = 90, .weight = 1, .running = 16, .is_busy = true},
					 {.rate = 10, .weight = 1, .running = 2, .is_busy = true}};
	struct share_plan plan = {0};

	(void)state;
	share_plan_step(&plan, samples, 2);
	samples[0].rate = samples[1].rate = 5;
	share_plan_step(&plan, samples, 2);
	samples[0].rate = samples[1].rate = 50;
	share_plan_step(&plan, samples, 2);
	assert_true(samples[0].limit > 0);
}

static void a_burst_before_the_first_limit_lifts_no_limit(UNUSED void **state)
{
	struct share_sample samples[] = {{.rate = 300, .weight = 1, .running = 16, .is_busy = true},
					 {.rate = 10, .weight = 1, .running = 2, .is_busy = true}};
	struct share_plan plan = {0};

	for (int period = 0; period < 8; period++) {
		share_plan_step(&plan, samples, 2);
		assert_true(samples[0].limit > 0);
		samples[0].rate = 90;
	}
}

static void a_dataset_that_its_limit_holds_back_limits_no_other(UNUSED void **state)
{
	struct share_sample samples[] = {{.rate = 20, .weight = 1, .running = 2, .is_busy = true, .limit = 2},
					 {.rate = 80, .weight = 1, .running = 4, .is_busy = true}};

	share_plan_step(&(struct share_plan){.capacity = 100}, samples, 2);
	assert_true(samples[0].limit > 2);
	assert_int_equal(share_plan_requests(samples[1].limit), UINT32_MAX);
}

static void a_limit_outlasts_a_pause_of_the_other_dataset_but_not_its_end(UNUSED void **state)
{
	struct share_sample greedy = {.rate = 100, .weight = 1, .running = 2, .is_busy = true, .limit = 2};
	struct share_plan plan = {.capacity = 100};
	int periods = 0;

	for (; share_plan_requests(greedy.limit) == 2 && periods < PERIODS; periods++)
		share_plan_step(&plan, &greedy, 1);
	assert_in_range(periods, 5, 12);
	assert_int_equal(share_plan_requests(greedy.limit), UINT32_MAX);
}

static void a_limit_outlasts_the_pause_of_a_dataset_that_has_a_limit_too(UNUSED void **state)
{
	struct share_sample samples[] = {{.rate = 95, .weight = 1, .running = 2, .is_busy = true, .limit = 2},
					 {.rate = 5, .weight = 1, .limit = 10}};

	share_plan_step(&(struct share_plan){.capacity = 100}, samples, 2);
	assert_int_equal(share_plan_requests(samples[0].limit), 2);
}

enum { TICKS = 30, FLOOD_REQUESTS = 32, FILE_REQUESTS = 4 }; /* a period has TICKS */

/* A dataset whose requests last for several periods. As in a pool of connections, a new limit applies when one starts or ends. */
struct slow_reader {
	double left[FLOOD_REQUESTS], speed[FLOOD_REQUESTS]; /* of each request; TCP divides a link unevenly */
	uint32_t running, waiting, busy_ticks;
	double got; /* in this period */
};

static void start_requests(struct slow_reader *r, double limit, struct rng *rng)
{
	for (; r->waiting && r->running < share_plan_requests(limit); r->waiting--) {
		r->left[r->running] = 50; /* the link carries 100 in a period */
		r->speed[r->running++] = 1 + (double)rng_below(rng, 300) / 100;
	}
}

/* Returns how many requests have ended. */
static uint32_t receive(struct slow_reader *r, double bytes_per_speed)
{
	uint32_t before = r->running;

	r->busy_ticks += r->running > 0;
	for (uint32_t i = r->running; i--;) {
		r->got += r->speed[i] * bytes_per_speed;
		r->left[i] -= r->speed[i] * bytes_per_speed;
		if (r->left[i] <= 0) {
			r->left[i] = r->left[--r->running];
			r->speed[i] = r->speed[r->running];
		}
	}
	return before - r->running;
}

/* What a job that pauses for about a period after each file gets of the link beside a flood, in percent. */
static double job_beside_flood(struct rng *rng)
{
	struct slow_reader readers[2] = {{.waiting = FLOOD_REQUESTS}}, *flood = &readers[0],
			   *job = &readers[1];
	struct share_sample s[2] = {{.weight = 1}, {.weight = 1}};
	struct share_plan plan = {0};
	uint64_t pause = 1;
	double sum = 0;

	start_requests(flood, 0, rng);
	for (int period = 0; period < PERIODS; period++) {
		for (int tick = 0; tick < TICKS; tick++) {
			double speeds = 0;

			if (!job->running && !job->waiting && !--pause) {
				job->waiting = FILE_REQUESTS;
				pause = TICKS / 2 + rng_below(rng, TICKS * 3 / 2);
				start_requests(job, s[1].limit, rng);
			}
			for (int i = 0; i < 2; i++)
				for (uint32_t k = 0; k < readers[i].running; k++)
					speeds += readers[i].speed[k];
			for (int i = 0; i < 2; i++)
				if (receive(&readers[i], 100.0 / TICKS / speeds)) {
					flood->waiting = FLOOD_REQUESTS - flood->running;
					start_requests(&readers[i], s[i].limit, rng);
				}
		}
		sum += job->got;
		size_t count = job->busy_ticks ? 2 : 1;
		for (int i = 0; i < 2; i++) {
			s[i].rate = readers[i].got;
			s[i].running = readers[i].running;
			s[i].is_busy = readers[i].busy_ticks > TICKS / 2;
			readers[i].got = readers[i].busy_ticks = 0;
		}
		s[1].limit = count == 2 ? s[1].limit : 0;
		share_plan_step(&plan, s, count);
	}
	return sum / PERIODS;
}

static void a_job_that_pauses_between_files_keeps_its_share_beside_a_flood(UNUSED void **state)
{
	for (uint64_t seed = 0; seed < SEEDS; seed++) {
		struct rng rng = rng_seeded(seed);

		/* With half of the link while it reads, the job would get 38. */
		assert_in_range(job_beside_flood(&rng), 35, 50);
	}
}

/* The background could use @link alone. A writer then fills its socket buffers, and takes what is left, up to @wanted.
 * Returns the background's mean rate from then on. */
static double pace_beside_writer(double link, double wanted)
{
	struct share_sample s[] = {
		{.rate = link, .weight = 1, .running = 2, .is_busy = true},
		{.rate = 2 * wanted, .weight = 20, .running = 8, .is_busy = true, .is_inflated = true}};
	struct share_plan plan = {0};
	double sum = 0;

	share_plan_step(&plan, s, 1);
	for (int period = 0; period < PERIODS; period++) {
		share_plan_step(&plan, s, 2);
		double pace = share_plan_rate(&plan, s, 2, &s[0]);
		s[0].rate = pace > 0 ? pace : MAX(link - wanted, link / 5);
		s[0].is_paced = pace > 0;
		s[0].is_busy = !s[0].is_paced;
		s[1].rate = MIN(wanted, link - s[0].rate);
		s[1].is_inflated = false;
		sum += s[0].rate;
	}
	return sum / PERIODS;
}

static void a_paced_background_leaves_a_writer_the_link_but_uses_what_is_idle(UNUSED void **state)
{
	assert_in_range(pace_beside_writer(1000, 1000), 40, 60);
	assert_in_range(pace_beside_writer(1000, 10), 880, 1000);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_limit_does_not_keep_a_growing_demand_from_an_idle_link),
		cmocka_unit_test(a_burst_before_the_first_limit_lifts_no_limit),
		cmocka_unit_test(a_dataset_that_its_limit_holds_back_limits_no_other),
		cmocka_unit_test(a_limit_outlasts_a_pause_of_the_other_dataset_but_not_its_end),
		cmocka_unit_test(a_limit_outlasts_the_pause_of_a_dataset_that_has_a_limit_too),
		cmocka_unit_test(a_job_that_pauses_between_files_keeps_its_share_beside_a_flood),
		cmocka_unit_test(a_paced_background_leaves_a_writer_the_link_but_uses_what_is_idle),
		cmocka_unit_test(a_short_pause_of_the_store_lifts_no_limit),
		cmocka_unit_test(a_full_link_is_divided_by_weight_and_an_idle_share_is_used),
		cmocka_unit_test(a_slow_dataset_costs_little_if_the_link_is_not_full)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
