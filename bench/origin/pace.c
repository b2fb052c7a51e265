#include "bench/origin/pace.h"

#include <errno.h>
#include <time.h>

#include "common/base/attr.h"
#include "common/base/clock.h"

enum { SLICE_MS = 2, SLICE_LEAST = 4096 };

static uint32_t slice_ms(const struct pace *p)
{
	return p->slice_ms ? p->slice_ms : SLICE_MS;
}

size_t pace_slice(const struct pace *p, size_t len)
{
	return p->rate ? MIN(len, (size_t)MAX(p->rate * slice_ms(p) / 1000, (uint64_t)SLICE_LEAST)) : len;
}

void pace_wait(struct pace *p, size_t len)
{
	if (!p->rate)
		return;
	int64_t cost_ns = (int64_t)((double)len * 1e9 / (double)p->rate);
	/* A sender that woke late may catch up so much, or the mean rate would be below the one asked for. */
	int64_t catch_up_ns = slice_ms(p) * NS_PER_MS * 5 / 2;
	int64_t start_ns, now_ns = clock_mono_ns(), old_ns = atomic_load(&p->free_ns);
	do
		start_ns = MAX(old_ns, now_ns - catch_up_ns);
	while (!atomic_compare_exchange_weak(&p->free_ns, &old_ns, start_ns + cost_ns));
	if (start_ns <= now_ns)
		return;
	struct timespec at = {.tv_sec = start_ns / NS_PER_S, .tv_nsec = start_ns % NS_PER_S};
	while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &at, NULL) == EINTR)
		;
}
