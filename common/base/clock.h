/*
 * clock - the one place that reads a clock. Cores never include it: time comes to them in their events.
 */
#ifndef COMMON_BASE_CLOCK_H
#define COMMON_BASE_CLOCK_H

#include <pthread.h>
#include <semaphore.h>
#include <stdint.h>
#include <time.h>

#define NS_PER_S  1000000000LL
#define NS_PER_MS 1000000LL

/* Nanoseconds of CLOCK_MONOTONIC: for deadlines and durations. */
static inline int64_t clock_mono_ns(void)
{
	struct timespec t;
	(void)clock_gettime(CLOCK_MONOTONIC, &t); /* cannot fail for this clock */
	return (int64_t)t.tv_sec * NS_PER_S + t.tv_nsec;
}

/* The same, but of CLOCK_BOOTTIME, which goes on while the machine sleeps: for what others count on meanwhile. */
static inline int64_t clock_boot_ns(void)
{
	struct timespec t;
	(void)clock_gettime(CLOCK_BOOTTIME, &t); /* cannot fail for this clock */
	return (int64_t)t.tv_sec * NS_PER_S + t.tv_nsec;
}

/* Nanoseconds since 1970 of CLOCK_REALTIME: for time stamps that people read. */
static inline int64_t clock_wall_ns(void)
{
	struct timespec t;
	(void)clock_gettime(CLOCK_REALTIME, &t);
	return (int64_t)t.tv_sec * NS_PER_S + t.tv_nsec;
}

/* Nanoseconds of processors that all threads of this process used, its own and the kernel's for it. */
static inline int64_t clock_cpu_ns(void)
{
	struct timespec t;
	(void)clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t); /* cannot fail for this clock */
	return (int64_t)t.tv_sec * NS_PER_S + t.tv_nsec;
}

/* Makes @cond for clock_cond_wait_until(). */
static inline void clock_cond_init(pthread_cond_t *cond)
{
	pthread_condattr_t mono;

	/* None of these can fail with these attributes. */
	(void)pthread_condattr_init(&mono);
	(void)pthread_condattr_setclock(&mono, CLOCK_MONOTONIC);
	(void)pthread_cond_init(cond, &mono);
	(void)pthread_condattr_destroy(&mono);
}

/* Waits on @cond (clock_cond_init(); @lock held) until @at_ns of that clock, INT64_MAX: for ever. Wakes for no reason
 * too. */
static inline void clock_cond_wait_until(pthread_cond_t *cond, pthread_mutex_t *lock, int64_t at_ns)
{
	struct timespec t = {.tv_sec = at_ns / NS_PER_S, .tv_nsec = at_ns % NS_PER_S};

	if (at_ns == INT64_MAX)
		(void)pthread_cond_wait(cond, lock);
	else
		(void)pthread_cond_timedwait(cond, lock, &t);
}

/* ThreadSanitizer does not know the calls that take a clock, so its builds convert the deadline to the wall clock. */
static inline struct timespec clock_deadline(int64_t at_ns)
{
#ifdef __SANITIZE_THREAD__
	at_ns += clock_wall_ns() - clock_mono_ns();
#endif
	return (struct timespec){.tv_sec = at_ns / NS_PER_S, .tv_nsec = at_ns % NS_PER_S};
}

/* Locks @lock, unless @at_ns of CLOCK_MONOTONIC comes first. Returns whether it did. */
static inline bool clock_mutex_lock_until(pthread_mutex_t *lock, int64_t at_ns)
{
	const struct timespec t = clock_deadline(at_ns);

#ifdef __SANITIZE_THREAD__
	return pthread_mutex_timedlock(lock, &t) == 0;
#else
	return pthread_mutex_clocklock(lock, CLOCK_MONOTONIC, &t) == 0;
#endif
}

/* The same for a semaphore. A signal ends the wait too. */
static inline bool clock_sem_wait_until(sem_t *sem, int64_t at_ns)
{
	const struct timespec t = clock_deadline(at_ns);

#ifdef __SANITIZE_THREAD__
	return sem_timedwait(sem, &t) == 0;
#else
	return sem_clockwait(sem, CLOCK_MONOTONIC, &t) == 0;
#endif
}

#endif
