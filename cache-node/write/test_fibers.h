/*
 * test_fibers - runs threaded code on one thread, in a seeded order and in virtual time.
 *
 * The test is linked with --wrap for the calls below (WRITE_SIM_WRAPS in mk/parts.mk). Each thread becomes a fiber, which runs
 * until it waits, or is preempted where it takes a lock. The clock jumps to the next deadline whenever no fiber can run.
 *
 * ThreadSanitizer is told that only the test's own fibers (group 0) synchronize at a switch, so it sees the others as threads.
 * The test itself is not instrumented, since it shares its state without locks.
 */
#ifndef CACHE_NODE_WRITE_TEST_FIBERS_H
#define CACHE_NODE_WRITE_TEST_FIBERS_H

#include <errno.h>
#include <pthread.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <ucontext.h>
#include <unistd.h>

#include "common/base/attr.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/rng.h"

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/asan_interface.h>
#include <sanitizer/common_interface_defs.h>
#endif
#ifdef FIBERS_WITH_TSAN
#include <link.h>
#include <sanitizer/tsan_interface.h>
#endif

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,bugprone-macro-parentheses): the linker's names */
#define WRAP(name) typeof(name) __wrap_##name, __real_##name

#ifdef FIBERS_WITH_TSAN
/* Parts of its runtime that the header lacks. */
void __tsan_ignore_thread_begin(void);
void __tsan_ignore_thread_end(void);
const char *__tsan_default_options(void);
void AnnotateBenignRaceSized(const char *file, int line, const void *p, size_t size, const char *why);

const char *__tsan_default_options(void)
{
	return "ignore_interceptors_accesses=1:halt_on_error=1:report_thread_leaks=0";
}

/* All fibers share the thread-local variables of their one thread. */
static int ignore_thread_locals(struct dl_phdr_info *module, UNUSED size_t size, UNUSED void *ctx)
{
	for (size_t i = 0; module->dlpi_tls_data && i < module->dlpi_phnum; i++)
		if (module->dlpi_phdr[i].p_type == PT_TLS)
			AnnotateBenignRaceSized(__FILE__, __LINE__, module->dlpi_tls_data,
						module->dlpi_phdr[i].p_memsz, "thread-local");
	return 0;
}
#else
#define __tsan_ignore_thread_begin() ((void)0)
#define __tsan_ignore_thread_end()   ((void)0)
#define __tsan_acquire(object)       ((void)0)
#define __tsan_release(object)       ((void)0)
#endif

#ifdef FIBERS_MANY
#define FIBERS_MAX 32768u
#define GROUPS_MAX 1024u
#else
#define FIBERS_MAX 4096u
#define GROUPS_MAX 8u
#endif
#define FIBERS_START_NS (1800000000 * NS_PER_S)
#define STACK_BYTES     ((size_t)1 << 20)

struct fiber {
	ucontext_t context;
	void *stack, *sanitizer;
	void *(*run)(void *arg);
	void *arg;
	bool alive;
	unsigned group;        /* inherited from its creator */
	const void *waits_for; /* a lock or condition; NULL: only for its time */
	int64_t wake_ns;
	bool is_detached;
	struct list link; /* this and the next: see test_many_fibers.h */
	size_t heap_place;
};

static struct {
	struct fiber all[FIBERS_MAX], *current; /* NULL: the simulation has not begun */
	struct fiber *live[FIBERS_MAX];         /* and those that have ended since the last switch */
	size_t used, live_count;
	struct rng rng;
	int64_t now_ns;
	int64_t frozen_until_ns[GROUPS_MAX];
} fibers;

static uint64_t below(uint64_t n)
{
	return rng_below(&fibers.rng, n);
}

static int64_t fiber_due_ns(const struct fiber *f)
{
	return f->alive ? MAX(f->wake_ns, fibers.frozen_until_ns[f->group]) : INT64_MAX;
}

#ifdef FIBERS_MANY
#include "cache-node/write/test_many_fibers.h"
#else
/* Slots are not used again, because the sanitizers keep state for each stack. */
static struct fiber *fiber_new_slot(void)
{
	CHECK(fibers.used < FIBERS_MAX);
	return &fibers.all[fibers.used++];
}

static void fiber_add(struct fiber *f)
{
	fibers.live[fibers.live_count++] = f;
}

static void fibers_wake(const void *object)
{
	for (size_t i = 0; i < fibers.live_count; i++)
		if (fibers.live[i]->waits_for == object)
			fibers.live[i]->wake_ns = 0;
}

static struct fiber *fiber_pick(void)
{
	struct fiber *picked = NULL;
	int64_t earliest_ns = INT64_MAX;
	uint64_t ready = 0;

	size_t kept = 0;
	for (size_t i = 0; i < fibers.live_count; i++) {
		earliest_ns = MIN(earliest_ns, fiber_due_ns(fibers.live[i]));
		if (fibers.live[i]->alive)
			fibers.live[kept++] = fibers.live[i];
	}
	fibers.live_count = kept;
	CHECK(earliest_ns != INT64_MAX); /* a deadlock */
	fibers.now_ns = MAX(fibers.now_ns + 1000, earliest_ns);
	for (size_t i = 0; i < fibers.live_count; i++)
		if (fiber_due_ns(fibers.live[i]) <= fibers.now_ns && below(++ready) == 0)
			picked = fibers.live[i];
	return picked;
}
#endif

static void fiber_arrived(void)
{
#ifdef __SANITIZE_ADDRESS__
	__sanitizer_finish_switch_fiber(fibers.current->sanitizer, NULL, NULL);
#endif
#ifdef FIBERS_WITH_TSAN
	if (!fibers.current->group)
		__tsan_acquire(&fibers);
#endif
}

/* ThreadSanitizer does not look at @statement, which stands for the work of another process. */
#define ELSEWHERE(statement)                  \
	do {                                  \
		__tsan_ignore_thread_begin(); \
		statement;                    \
		__tsan_ignore_thread_end();   \
	} while (0)

/* Lets the others run until @at_ns, or until fibers_wake(@object). */
static void fiber_wait(const void *object, int64_t at_ns)
{
	struct fiber *self = fibers.current;
	int saved_errno = errno;

	self->waits_for = object;
	self->wake_ns = at_ns;
	struct fiber *next = fibers.current = fiber_pick();
	if (next != self) {
#ifdef __SANITIZE_ADDRESS__
		__sanitizer_start_switch_fiber(&self->sanitizer, next->stack, STACK_BYTES);
#endif
#ifdef FIBERS_WITH_TSAN
		if (!self->group)
			__tsan_release(&fibers);
		__tsan_switch_to_fiber(next->sanitizer, __tsan_switch_to_fiber_no_sync);
#endif
		CHECK(swapcontext(&self->context, &next->context) == 0);
		fiber_arrived();
	}
	self->waits_for = NULL;
	errno = saved_errno;
}

static void fiber_sleep(int64_t ns)
{
	fiber_wait(NULL, fibers.now_ns + ns);
}

static void fiber_main(void)
{
	fiber_arrived();
	(void)fibers.current->run(fibers.current->arg);
	__tsan_release(fibers.current);
	fibers.current->alive = false;
	fibers_wake(fibers.current);
	fiber_wait(NULL, INT64_MAX);
}

static struct fiber *fiber_start(unsigned group, void *(*run)(void *arg), void *arg)
{
	struct fiber *f = fiber_new_slot();

	*f = (struct fiber){.run = run, .arg = arg, .alive = true, .group = group, .stack = f->stack};
	fiber_add(f);
	if (!f->stack)
		f->stack = mmap(NULL, STACK_BYTES, PROT_READ | PROT_WRITE,
				MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
	CHECK(f->stack != MAP_FAILED && getcontext(&f->context) == 0);
#ifdef __SANITIZE_ADDRESS__
	ASAN_UNPOISON_MEMORY_REGION(f->stack, STACK_BYTES); /* the last fiber's frames never returned */
#endif
	f->context.uc_stack = (stack_t){.ss_sp = f->stack, .ss_size = STACK_BYTES};
	makecontext(&f->context, fiber_main, 0);
#ifdef FIBERS_WITH_TSAN
	f->sanitizer = __tsan_create_fiber(0);
#endif
	return f;
}

UNUSED static void fiber_join(const struct fiber *f)
{
	while (f->alive)
		fiber_wait(f, INT64_MAX);
}

/* Ends the other fibers of @group where they stand, as kill -9 does. */
UNUSED static void fibers_kill(unsigned group)
{
	for (size_t i = 0; i < fibers.used; i++)
		if (fibers.all[i].group == group && &fibers.all[i] != fibers.current)
			fibers.all[i].alive = false;
}

/* Never returns: @run has to end the process. */
static void fibers_run(uint64_t seed, void *(*run)(void *arg), void *arg)
{
	static struct fiber origin;

	fibers.rng = rng_seeded(seed);
	fibers.now_ns = FIBERS_START_NS;
	fibers.current = &origin;
#ifdef FIBERS_WITH_TSAN
	(void)dl_iterate_phdr(ignore_thread_locals, NULL);
	AnnotateBenignRaceSized(__FILE__, __LINE__, &fibers.rng, sizeof fibers.rng,
				"one fiber runs at a time");
#endif
	(void)fiber_start(0, run, arg);
	fiber_wait(NULL, INT64_MAX);
}

/* ---- the calls that the code under test makes ---- */

/* Each is replaced below. */
WRAP(pthread_create);
WRAP(pthread_detach);
WRAP(pthread_join);
WRAP(pthread_setname_np);
WRAP(pthread_mutex_lock);
WRAP(pthread_mutex_unlock);
WRAP(pthread_cond_wait);
WRAP(pthread_cond_timedwait);
WRAP(pthread_cond_signal);
WRAP(pthread_cond_broadcast);
WRAP(usleep);
WRAP(clock_gettime);
WRAP(getrandom);

int __wrap_pthread_create(pthread_t *ret, UNUSED const pthread_attr_t *attributes, void *(*run)(void *),
			  void *arg)
{
	*ret = (pthread_t)fiber_start(fibers.current->group, run, arg);
	return 0;
}

/* NOLINTBEGIN(performance-no-int-to-ptr): see above */
int __wrap_pthread_detach(pthread_t thread)
{
	((struct fiber *)thread)->is_detached = true;
	return 0;
}

int __wrap_pthread_join(pthread_t thread, UNUSED void **ret)
{
	fiber_join((struct fiber *)thread);
	__tsan_acquire((void *)thread);
	return 0;
}
/* NOLINTEND(performance-no-int-to-ptr) */

int __wrap_pthread_setname_np(UNUSED pthread_t thread, UNUSED const char *name)
{
	return 0;
}

int __wrap_pthread_mutex_lock(pthread_mutex_t *lock)
{
	if (!fibers.current)
		return __real_pthread_mutex_lock(lock);
	if (below(16) == 0)
		fiber_sleep(0);
	while (pthread_mutex_trylock(lock) != 0)
		fiber_wait(lock, INT64_MAX);
	return 0;
}

int __wrap_pthread_mutex_unlock(pthread_mutex_t *lock)
{
	fibers_wake(lock);
	return __real_pthread_mutex_unlock(lock);
}

static int fiber_await_condition(pthread_cond_t *condition, pthread_mutex_t *lock, int64_t at_ns)
{
	(void)__wrap_pthread_mutex_unlock(lock);
	fiber_wait(condition, at_ns);
	(void)__wrap_pthread_mutex_lock(lock);
	return fibers.now_ns >= at_ns ? ETIMEDOUT : 0;
}

int __wrap_pthread_cond_wait(pthread_cond_t *condition, pthread_mutex_t *lock)
{
	return fiber_await_condition(condition, lock, INT64_MAX);
}

int __wrap_pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *lock, const struct timespec *at)
{
	return fiber_await_condition(condition, lock, at->tv_sec * NS_PER_S + at->tv_nsec);
}

/* Waking more than one is allowed. */
int __wrap_pthread_cond_signal(pthread_cond_t *condition)
{
	fibers_wake(condition);
	return 0;
}

int __wrap_pthread_cond_broadcast(pthread_cond_t *condition)
{
	fibers_wake(condition);
	return 0;
}

int __wrap_usleep(useconds_t us)
{
	fiber_sleep((int64_t)us * 1000);
	return 0;
}

int __wrap_clock_gettime(clockid_t clock, struct timespec *ret)
{
	if (!fibers.current)
		return __real_clock_gettime(clock, ret);
	*ret = (struct timespec){fibers.now_ns / NS_PER_S, fibers.now_ns % NS_PER_S};
	return 0;
}

ssize_t __wrap_getrandom(void *buffer, size_t len, UNUSED unsigned flags)
{
	for (size_t i = 0; i < len; i++)
		((uint8_t *)buffer)[i] = (uint8_t)below(256);
	return (ssize_t)len;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,bugprone-macro-parentheses) */

#endif
