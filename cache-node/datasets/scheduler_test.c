#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cache-node/datasets/scheduler.h"
#include "common/base/clock.h"

struct job {
	struct scheduled_task task;
	int runs_left;
	bool hangs;
	int64_t started_ns;
};

static struct task_scheduler scheduler;
static sem_t started, released;

static void *run(void *arg)
{
	struct job *j = arg;

	j->started_ns = clock_mono_ns();
	sem_post(&started);
	if (j->hangs)
		sem_wait(&released);
	task_scheduler_ended(&scheduler, &j->task, --j->runs_left ? clock_mono_ns() + NS_PER_MS : 0);
	return NULL;
}

static void schedule(struct job *j, int64_t at_ns)
{
	list_init(&j->task.link);
	task_scheduler_set(&scheduler, &j->task, at_ns);
}

static void a_task_runs_when_it_is_due_and_as_often_as_it_asks(void **state)
{
	struct job later = {.runs_left = 1}, soon = {.runs_left = 3};
	int64_t now_ns = clock_mono_ns();

	schedule(&later, now_ns + 3600 * NS_PER_S);
	schedule(&soon, now_ns + 20 * NS_PER_MS);
	for (int i = 0; i < 3; i++)
		sem_wait(&started);
	task_scheduler_cancel(&scheduler, &soon.task);
	task_scheduler_cancel(&scheduler, &later.task);
	assert_int_equal(soon.runs_left, 0);
	assert_true(soon.started_ns >= now_ns + 22 * NS_PER_MS);
	assert_int_equal(later.runs_left, 1);
}

static void tasks_that_hang_delay_the_next_one_only_for_a_second(void **state)
{
	struct job jobs[SCHEDULER_STARTING_MAX + 1];
	int64_t now_ns = clock_mono_ns();

	for (size_t i = 0; i < LENGTH(jobs); i++) {
		jobs[i] = (struct job){.runs_left = 1, .hangs = true};
		schedule(&jobs[i], 1);
	}
	for (size_t i = 0; i < LENGTH(jobs); i++)
		sem_wait(&started);
	assert_true(jobs[SCHEDULER_STARTING_MAX].started_ns >= now_ns + NS_PER_S);
	for (size_t i = 0; i < LENGTH(jobs); i++)
		sem_post(&released);
	for (size_t i = 0; i < LENGTH(jobs); i++)
		task_scheduler_cancel(&scheduler, &jobs[i].task);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_task_runs_when_it_is_due_and_as_often_as_it_asks),
		cmocka_unit_test(tasks_that_hang_delay_the_next_one_only_for_a_second),
	};

	if (sem_init(&started, 0, 0) || sem_init(&released, 0, 0) || task_scheduler_start(&scheduler, run))
		return 1;
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	task_scheduler_stop(&scheduler);
	return failed;
}
