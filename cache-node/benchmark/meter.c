/*
 * Runs the threads of one step, and reports what they moved.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#include "cache-node/benchmark/internal.h"
#include "common/base/clock.h"
#include "common/base/cpus.h"
#include "common/base/lock.h"

#define PROGRESS_NS (500 * NS_PER_MS)
#define POLL_NS     (50 * NS_PER_MS) /* between two looks at meter.over */

struct run {
	struct meter *meter;
	pthread_mutex_t lock; /* guards the rest */
	pthread_cond_t ended;
	unsigned running;
	struct err err; /* the first failure */
};

static int64_t process_cpu_ns(void)
{
	struct timespec t = {0};

	(void)clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
	return t.tv_sec * NS_PER_S + t.tv_nsec;
}

struct meter meter_of(struct benchmark *b, Larder__V1__BenchStep__Kind kind, char *subject)
{
	struct meter m = {.benchmark = b, .step = LARDER__V1__BENCH_STEP__INIT};
	struct cache_stats stats;

	cache_stats_get(b->config->cache, &stats);
	m.step.kind = kind;
	m.step.subject = subject;
	m.step.cpus = cpus_available();
	m.step.read_ahead_bytes = stats.read_ahead_max;
	return m;
}

static void send_step(struct benchmark *b, const Larder__V1__BenchStep *step)
{
	b->cancelled = b->cancelled || !b->config->send(b->config->ctx, step);
}

void meter_skip(struct meter *m, const char *reason)
{
	Larder__V1__BenchStep step = m->step;
	char text[256];

	(void)snprintf(text, sizeof text, "%s", reason);
	step.skipped = text;
	step.finished = true;
	send_step(m->benchmark, &step);
}

static void *transfer_main(void *arg)
{
	struct run *run = arg;
	struct meter *m = run->meter;
	struct err err = {0};
	uint8_t *buffer =
		mmap(NULL, m->buffer_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	int r = buffer == MAP_FAILED ? -ENOMEM : 1;

	(void)pthread_setname_np(pthread_self(), "benchmark");
	while (r > 0 && !atomic_load(&m->over))
		r = m->transfer(m, buffer, &err);
	if (buffer != MAP_FAILED)
		(void)munmap(buffer, m->buffer_bytes);
	LOCK_GUARD(&run->lock);
	if (r < 0 && !atomic_exchange(&m->over, true)) /* else it was cancelled */
		(void)err_set(&run->err, r, "%s", err_words(&err, r));
	run->running--;
	(void)pthread_cond_signal(&run->ended);
	return NULL;
}

/* True if all threads have ended by @until_ns. */
static bool wait_for_threads(struct run *run, int64_t until_ns)
{
	LOCK_GUARD(&run->lock);
	while (run->running && clock_mono_ns() < until_ns)
		clock_cond_wait_until(&run->ended, &run->lock, until_ns);
	return !run->running;
}

/* Returns how many threads run. */
static unsigned start_threads(struct run *run, pthread_t threads[METER_THREADS_MAX])
{
	unsigned count = 0;

	LOCK_GUARD(&run->lock);
	while (count < MIN(run->meter->step.parallel, METER_THREADS_MAX) &&
	       pthread_create(&threads[count], NULL, transfer_main, run) == 0)
		count++;
	run->running = count;
	if (!count)
		(void)err_set(&run->err, -EAGAIN, "cannot start a thread");
	return count;
}

int meter_run(struct meter *m)
{
	struct run run = {.meter = m, .lock = PTHREAD_MUTEX_INITIALIZER};
	pthread_t threads[METER_THREADS_MAX] = {0};
	Larder__V1__BenchStep step = m->step;

	send_step(m->benchmark, &step);
	if (m->benchmark->cancelled)
		return -ECANCELED;
	int64_t began_ns = clock_mono_ns(), cpu_ns = process_cpu_ns(),
		end_ns = began_ns + m->benchmark->step_ns;
	clock_cond_init(&run.ended);
	step.parallel = start_threads(&run, threads);
	while (!step.finished) {
		int64_t next_ns = clock_mono_ns() + PROGRESS_NS;
		step.finished =
			wait_for_threads(&run, atomic_load(&m->over) ? next_ns : MIN(next_ns, end_ns));
		step.elapsed_ns = clock_mono_ns() - began_ns;
		step.cpu_ns = process_cpu_ns() - cpu_ns;
		step.bytes = atomic_load(&m->bytes);
		step.transfers = atomic_load(&m->transfers);
		step.first_byte_ns = atomic_load(&m->first_byte_ns);
		if (clock_mono_ns() >= end_ns || m->benchmark->cancelled)
			atomic_store(&m->over, true);
		if (!step.finished)
			send_step(m->benchmark, &step);
	}
	for (unsigned i = 0; i < step.parallel; i++)
		(void)pthread_join(threads[i], NULL);
	(void)pthread_cond_destroy(&run.ended);
	if (!run.err.code && !step.bytes && !atomic_load(&m->was_answered) && clock_mono_ns() >= end_ns)
		(void)err_set(&run.err, -ETIMEDOUT, "no bytes arrived in time; see larder status");
	step.error = run.err.text;
	send_step(m->benchmark, &step);
	return run.err.code;
}

void completion_init(struct completion *c, struct err *err)
{
	*c = (struct completion){.lock = PTHREAD_MUTEX_INITIALIZER, .err = err};
	clock_cond_init(&c->changed);
}

void completion_finish(struct completion *c, int status, const struct err *err)
{
	LOCK_GUARD(&c->lock);
	if (status < 0)
		(void)err_set(c->err, status, "%s", err_words(err, status));
	c->status = status;
	c->done = true;
	(void)pthread_cond_signal(&c->changed);
}

bool completion_wait(struct completion *c, const struct meter *m)
{
	LOCK_GUARD(&c->lock);
	while (!c->done && !(m && atomic_load(&m->over)))
		clock_cond_wait_until(&c->changed, &c->lock, clock_mono_ns() + POLL_NS);
	return c->done;
}

int completion_done(struct completion *c)
{
	(void)pthread_cond_destroy(&c->changed);
	(void)pthread_mutex_destroy(&c->lock);
	return c->status;
}
