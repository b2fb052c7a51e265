/* Tasks, timers and refusals of the loop. Transfers are tested against a server by common/source/s3/s3_test. */
#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <semaphore.h>
#include <stdio.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>
#include <cmocka.h>

#include "common/base/clock.h"
#include "common/base/err.h"
#include "common/http/http.h"

struct probe {
	struct http_task task;
	struct http_timer timers[3];
	struct http_loop *loop;
	int64_t start_ns, fired_ns[3]; /* 0: not yet */
	int fired_count;
	int runs;
	sem_t done;
};

static struct probe *probe_of(struct http_task *task)
{
	return CONTAINER_OF(task, struct probe, task);
}

static void probe_init(struct probe *p, void (*run)(struct http_task *))
{
	*p = (struct probe){0};
	assert_int_equal(sem_init(&p->done, 0, 0), 0);
	http_task_init(&p->task, run);
	assert_int_equal(http_loop_new("test", &p->loop), 0);
}

static void probe_done(struct probe *p)
{
	assert_null(http_loop_free(p->loop));
	sem_destroy(&p->done);
}

static void wait_done(struct probe *p)
{
	struct timespec at;

	clock_gettime(CLOCK_REALTIME, &at);
	at.tv_sec += 30;
	assert_int_equal(sem_timedwait(&p->done, &at), 0);
}

static void run_again(struct http_task *task)
{
	struct probe *p = probe_of(task);

	if (++p->runs < 1000)
		http_post(p->loop, task); /* from the loop itself */
	else
		sem_post(&p->done);
}

static void a_task_may_post_itself_again(void **state)
{
	struct probe p;

	probe_init(&p, run_again);
	http_post(p.loop, &p.task);
	wait_done(&p);
	probe_done(&p);
	assert_int_equal(p.runs, 1000);
}

static void run_count(struct http_task *task)
{
	probe_of(task)->runs++;
}

static void tasks_posted_before_the_end_still_run_and_only_once(void **state)
{
	struct probe p;

	for (int i = 0; i < 20; i++) {
		probe_init(&p, run_count);
		http_post(p.loop, &p.task);
		probe_done(&p);
		assert_int_equal(p.runs, 1);
	}
}

static void note(struct probe *p, int which)
{
	p->fired_ns[which] = clock_mono_ns();
	if (++p->fired_count == 2)
		sem_post(&p->done);
}

static void fire_0(struct http_timer *t)
{
	note(CONTAINER_OF(t, struct probe, timers[0]), 0);
}

static void fire_1(struct http_timer *t)
{
	struct probe *p = CONTAINER_OF(t, struct probe, timers[1]);

	http_timer_set(p->loop, &p->timers[2], HTTP_NEVER); /* due at the same moment */
	note(p, 1);
}

static void fire_2(struct http_timer *t)
{
	note(CONTAINER_OF(t, struct probe, timers[2]), 2);
}

static void set_timers(struct http_task *task)
{
	struct probe *p = probe_of(task);

	p->start_ns = http_now_ns(p->loop);
	http_timer_init(&p->timers[0], fire_0);
	http_timer_init(&p->timers[1], fire_1);
	http_timer_init(&p->timers[2], fire_2);
	http_timer_set(p->loop, &p->timers[0], p->start_ns + 40 * NS_PER_MS);
	http_timer_set(p->loop, &p->timers[1], HTTP_NEVER);
	http_timer_set(p->loop, &p->timers[1], p->start_ns + 10 * NS_PER_MS);
	http_timer_set(p->loop, &p->timers[2], p->start_ns + 10 * NS_PER_MS);
}

/* In which order is not said: on a busy machine all are due in one turn. */
static void timers_fire_once_not_early_and_not_once_cleared(void **state)
{
	struct probe p;

	probe_init(&p, set_timers);
	http_post(p.loop, &p.task);
	wait_done(&p);
	probe_done(&p);
	assert_int_equal(p.fired_count, 2);
	assert_true(p.fired_ns[0] - p.start_ns >= 40 * NS_PER_MS);
	assert_true(p.fired_ns[1] - p.start_ns >= 10 * NS_PER_MS);
	assert_int_equal(p.fired_ns[2], 0);
}

static void a_pool_without_connections_or_patience_is_refused(void **state)
{
	struct probe p;
	struct http_pool *pool = NULL;
	struct http_pool_config c = {.connections_max = 0, .connect_timeout_ns = NS_PER_S};

	probe_init(&p, run_count);
	assert_int_equal(http_pool_new(p.loop, &c, &pool), -EINVAL);
	c.connections_max = HTTP_CONNECTIONS_MAX + 1;
	assert_int_equal(http_pool_new(p.loop, &c, &pool), -EINVAL);
	c = (struct http_pool_config){.connections_max = 1, .connect_timeout_ns = 1};
	assert_int_equal(http_pool_new(p.loop, &c, &pool), -EINVAL);
	assert_null(pool);
	probe_done(&p);
}

/* ---- a transfer whose request cannot be built, then one to a closed port ---- */

struct try {
	struct probe probe;
	struct http_pool *pool;
	struct http_transfer t;
	bool inside_start;
	int rc, statuses[2], count;
};

static int try_request(struct http_transfer *t, struct http_request *ret)
{
	struct try *y = CONTAINER_OF(t, struct try, t);

	ret->url = "http://127.0.0.1:1/";
	return y->rc;
}

static void try_done(struct http_transfer *t, int status, const char *words)
{
	struct try *y = CONTAINER_OF(t, struct try, t);

	assert_false(y->inside_start);
	y->statuses[y->count++] = status;
	if (y->count == 2) {
		assert_true(words[0] != '\0');
		sem_post(&y->probe.done);
		return;
	}
	y->rc = 0;
	y->inside_start = true;
	http_transfer_start(y->pool, t);
	y->inside_start = false;
}

static void try_start(struct http_task *task)
{
	static const struct http_transfer_ops ops = {.request = try_request, .done = try_done};
	struct try *y = CONTAINER_OF(probe_of(task), struct try, probe);

	http_transfer_init(&y->t, &ops);
	y->inside_start = true;
	http_transfer_start(y->pool, &y->t);
	y->inside_start = false;
}

static void a_transfer_that_fails_ends_later_and_may_start_again_from_done(void **state)
{
	const struct http_pool_config c = {.connections_max = 1, .connect_timeout_ns = NS_PER_S};
	struct try y = {.rc = -ENOMEM};

	probe_init(&y.probe, try_start);
	assert_int_equal(http_pool_new(y.probe.loop, &c, &y.pool), 0);
	http_post(y.probe.loop, &y.probe.task);
	wait_done(&y.probe);
	assert_int_equal(y.statuses[0], -ENOMEM);
	assert_int_equal(y.statuses[1], -ERR_UNREACHABLE);
	assert_int_equal(y.t.stage, HTTP_STAGE_CONNECT);
	assert_null(http_pool_free(y.pool));
	probe_done(&y.probe);
}

/* ---- transfers that others go before ---- */

enum { AT_ONCE = 8, BEHIND = 10 };

struct turn {
	struct http_transfer t;
	struct turns *turns;
};

struct turns {
	struct probe probe;
	struct http_pool *pool;
	struct turn behind[BEHIND], first, second, third;
	const struct turn *asked[BEHIND + 3]; /* in the order of their turns */
	size_t count;
	char url[64];
};

static int turn_request(struct http_transfer *t, struct http_request *ret)
{
	struct turn *one = CONTAINER_OF(t, struct turn, t);
	struct turns *all = one->turns;

	ret->url = all->url;
	all->asked[all->count++] = one;
	return 0;
}

static void turn_done(struct http_transfer *t, int status, const char *words)
{
	fail_msg("nobody answers: %d %s", status, words);
}

static void turn_start(struct turns *all, struct turn *one, bool behind)
{
	static const struct http_transfer_ops ops = {.request = turn_request, .done = turn_done};

	http_transfer_init(&one->t, &ops);
	one->turns = all;
	one->t.behind = behind;
	http_transfer_start(all->pool, &one->t);
}

static void take_turns(struct http_task *task)
{
	struct turns *all = CONTAINER_OF(probe_of(task), struct turns, probe);

	for (size_t i = 0; i < BEHIND; i++)
		turn_start(all, &all->behind[i], true);
	assert_int_equal(all->count, AT_ONCE - 1); /* one connection stays free, ... */
	turn_start(all, &all->first, false);
	assert_ptr_equal(all->asked[AT_ONCE - 1], &all->first); /* ... for whoever comes */
	turn_start(all, &all->second, false);
	http_transfer_hurry(&all->behind[9].t); /* somebody waits for it now */
	assert_int_equal(all->count, AT_ONCE);
	for (size_t i = 0; i < 4; i++)
		http_transfer_cancel(&all->behind[i].t);
	/* Beside others they may have half: three still run, and the next of them comes when one more ended. */
	assert_int_equal(all->count, AT_ONCE + 3);
	assert_ptr_equal(all->asked[AT_ONCE], &all->second);
	assert_ptr_equal(all->asked[AT_ONCE + 1], &all->behind[9]);
	assert_ptr_equal(all->asked[AT_ONCE + 2], &all->behind[7]);
	http_transfer_hurry(&all->behind[4].t);
	assert_ptr_equal(all->asked[AT_ONCE + 3], &all->behind[8]);
	for (size_t i = 0; i < BEHIND; i++)
		http_transfer_cancel(&all->behind[i].t);
	http_transfer_cancel(&all->first.t);
	http_transfer_cancel(&all->second.t);
	http_pool_free(all->pool);
	sem_post(&all->probe.done);
}

/* A socket that listens, and answers nobody. */
static int listen_anywhere(char *ret_url, size_t size)
{
	struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t len = sizeof at;
	int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

	assert_int_equal(bind(fd, (struct sockaddr *)&at, sizeof at), 0);
	assert_int_equal(listen(fd, 64), 0);
	assert_int_equal(getsockname(fd, (struct sockaddr *)&at, &len), 0);
	snprintf(ret_url, size, "http://127.0.0.1:%u/", ntohs(at.sin_port));
	return fd;
}

static void who_is_waited_for_goes_before_who_is_not(void **state)
{
	const struct http_pool_config config = {.connections_max = AT_ONCE,
						.connect_timeout_ns = 30 * NS_PER_S};
	struct turns all = {.count = 0};
	int fd = listen_anywhere(all.url, sizeof all.url);

	probe_init(&all.probe, take_turns);
	assert_int_equal(http_pool_new(all.probe.loop, &config, &all.pool), 0);
	http_post(all.probe.loop, &all.probe.task);
	wait_done(&all.probe);
	probe_done(&all.probe);
	close(fd);
}

/* ---- what was started is on its way before the loop rests ---- */

struct haste {
	struct probe probe;
	struct http_pool *pool;
	struct turn one;
	struct turns turns;
	int listening;
	bool asked_at_once;
};

static void look_whether_asked(struct http_timer *timer)
{
	struct haste *h = CONTAINER_OF(timer, struct haste, probe.timers[1]);
	struct pollfd at = {.fd = h->listening, .events = POLLIN};

	/* The loop stands still meanwhile: who has not connected by now does not. */
	h->asked_at_once = poll(&at, 1, 1000) == 1;
	http_transfer_cancel(&h->one.t);
	http_pool_free(h->pool);
	sem_post(&h->probe.done);
}

static void next_step(struct http_timer *timer)
{
	struct haste *h = CONTAINER_OF(timer, struct haste, probe.timers[0]);

	http_timer_set(h->probe.loop, &h->probe.timers[1], http_now_ns(h->probe.loop));
}

static void start_in_haste(struct http_task *task)
{
	static const struct http_transfer_ops ops = {.request = turn_request, .done = turn_done};
	struct haste *h = CONTAINER_OF(probe_of(task), struct haste, probe);

	http_transfer_init(&h->one.t, &ops);
	h->one.turns = &h->turns;
	http_transfer_start(h->pool, &h->one.t);
	http_timer_init(&h->probe.timers[0], next_step);
	http_timer_init(&h->probe.timers[1], look_whether_asked);
	http_timer_set(h->probe.loop, &h->probe.timers[0], http_now_ns(h->probe.loop));
}

static void a_request_leaves_in_the_step_that_starts_it(void **state)
{
	const struct http_pool_config config = {.connections_max = 1, .connect_timeout_ns = 30 * NS_PER_S};
	struct haste h = {.listening = -1};

	h.listening = listen_anywhere(h.turns.url, sizeof h.turns.url);
	probe_init(&h.probe, start_in_haste);
	assert_int_equal(http_pool_new(h.probe.loop, &config, &h.pool), 0);
	http_post(h.probe.loop, &h.probe.task);
	wait_done(&h.probe);
	probe_done(&h.probe);
	close(h.listening);
	assert_true(h.asked_at_once);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_task_may_post_itself_again),
		cmocka_unit_test(tasks_posted_before_the_end_still_run_and_only_once),
		cmocka_unit_test(timers_fire_once_not_early_and_not_once_cleared),
		cmocka_unit_test(a_pool_without_connections_or_patience_is_refused),
		cmocka_unit_test(a_transfer_that_fails_ends_later_and_may_start_again_from_done),
		cmocka_unit_test(who_is_waited_for_goes_before_who_is_not),
		cmocka_unit_test(a_request_leaves_in_the_step_that_starts_it),
	};
	return cmocka_run_group_tests_name("http", tests, NULL, NULL);
}
