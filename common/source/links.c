#include "common/source/links.h"

#include <stdatomic.h>

#include "common/base/lock.h"
#include "common/source/share_plan.h"

#define ACTIVE_MAX        256u                /* further datasets are not limited, and limit nobody */
#define FOREGROUND_FACTOR 20u                 /* by which a dataset of weight 1 outweighs the background */
#define PACE_MIN          (UINT64_C(1) << 20) /* bytes a second; a store closes silent connections */
#define PACE_STEPS        50u                 /* in a second */

struct flow {
	_Atomic uint64_t bytes;         /* in this period */
	_Atomic uint32_t allowed;       /* 0: any number */
	_Atomic uint32_t pause_percent; /* of the duration of a call */
	atomic_bool is_excused;
	/* Guarded by the link's lock. */
	bool is_listed, has_called;
	uint32_t running, calls; /* requests, and those of them that go to other nodes */
	uint32_t running_before; /* at the start of the period */
	int64_t busy_ns, busy_since_ns;
	double limit;
};

static struct party {
	_Atomic uint32_t weight;
	atomic_bool has_limits;
	struct flow flows[SHARE_LINKS];
} parties[SHARE_PARTIES_MAX];

static struct link_state {
	pthread_mutex_t lock; /* guards the rest */
	_Atomic int64_t began_ns;
	_Atomic uint64_t pace; /* of the background, in bytes a second; 0: any */
	int64_t paced_until_ns;
	struct share_plan plan;
	uint32_t active[ACTIVE_MAX];
	struct share_sample samples[ACTIVE_MAX];
	size_t count;
} links[SHARE_LINKS] = {{.lock = PTHREAD_MUTEX_INITIALIZER}, {.lock = PTHREAD_MUTEX_INITIALIZER}};

static enum share_link direction_of(enum share_link link)
{
	return link == SHARE_PEERS ? SHARE_DOWNLOADS : link;
}

void links_configure(uint32_t party, uint32_t weight, bool has_limits)
{
	parties[party].weight = weight;
	parties[party].has_limits = has_limits;
}

bool links_has_limits(uint32_t party)
{
	return parties[party].has_limits;
}

/* The link's lock is held. */
static void end_period(enum share_link link, int64_t now_ns)
{
	struct link_state *l = &links[link];
	int64_t period_ns = now_ns - l->began_ns;
	const struct flow *background = &parties[SHARE_BACKGROUND].flows[link];
	bool has_background = background->running && background->running_before;
	size_t kept = 0;

	for (size_t i = 0; i < l->count; i++) {
		struct flow *f = &parties[l->active[i]].flows[link];
		int64_t busy_ns = f->busy_ns + (f->running ? now_ns - f->busy_since_ns : 0);
		uint32_t weight = parties[l->active[i]].weight;
		uint32_t scale = l->active[i] == SHARE_BACKGROUND ? 1 : FOREGROUND_FACTOR;
		bool is_excused = atomic_exchange(&f->is_excused, false);

		l->samples[kept] = (struct share_sample){
			.rate = (double)atomic_exchange(&f->bytes, 0) * NS_PER_S / (double)period_ns,
			.weight = MAX(weight, 1u) * scale,
			.running = MAX(f->calls, f->running - f->calls),
			.is_busy = busy_ns > period_ns / 2 && !is_excused,
			.is_paced = l->active[i] == SHARE_BACKGROUND && l->pace,
			.can_pause = f->has_called,
			.limit = f->limit};
		f->has_called = f->calls > 0;
		f->pause_percent = 0;
		l->samples[kept].is_inflated = link == SHARE_UPLOADS && has_background &&
					       l->active[i] != SHARE_BACKGROUND &&
					       f->running > f->running_before;
		f->running_before = f->running;
		f->busy_ns = 0;
		f->busy_since_ns = now_ns;
		/* A limited dataset can look idle while HEAD or list requests use its few connections. */
		f->is_listed =
			f->running || ((busy_ns > 0 || f->limit > 0) && period_ns < 4 * LINKS_PERIOD_NS);
		f->limit = 0;
		if (f->is_listed)
			l->active[kept++] = l->active[i];
		else
			f->allowed = 0;
	}
	l->count = kept;
	l->began_ns = now_ns;
	share_plan_step(&l->plan, l->samples, kept);
	double pace = 0;
	for (size_t i = 0; i < kept; i++) {
		struct flow *f = &parties[l->active[i]].flows[link];
		f->limit = l->samples[i].limit;
		f->allowed = share_plan_requests(f->limit);
		if (f->limit > 0 && f->limit < 1)
			f->pause_percent = (uint32_t)(100 / f->limit) - 100;
		if (l->active[i] == SHARE_BACKGROUND)
			pace = share_plan_rate(&l->plan, l->samples, kept, &l->samples[i]);
	}
	l->pace = pace > 0 ? MAX((uint64_t)pace, PACE_MIN) : 0;
}

void links_begin(enum share_link link, uint32_t party, int64_t now_ns)
{
	struct link_state *l = &links[direction_of(link)];
	struct flow *f = &parties[party].flows[direction_of(link)];

	if (!party)
		return;
	LOCK_GUARD(&l->lock);
	if (now_ns - l->began_ns >= LINKS_PERIOD_NS)
		end_period(direction_of(link), now_ns);
	f->calls += link == SHARE_PEERS;
	f->has_called |= link == SHARE_PEERS;
	if (!f->running++)
		f->busy_since_ns = now_ns;
	if (f->is_listed || l->count == ACTIVE_MAX)
		return;
	f->is_listed = true;
	f->bytes = 0;
	f->busy_ns = 0;
	l->active[l->count++] = party;
}

void links_end(enum share_link link, uint32_t party, int64_t now_ns)
{
	struct flow *f = &parties[party].flows[direction_of(link)];

	if (!party)
		return;
	LOCK_GUARD(&links[direction_of(link)].lock);
	f->calls -= link == SHARE_PEERS;
	if (!--f->running)
		f->busy_ns += now_ns - f->busy_since_ns;
}

void links_count(enum share_link link, uint32_t party, uint64_t bytes, int64_t now_ns)
{
	struct link_state *l = &links[direction_of(link)];

	if (!party)
		return;
	atomic_fetch_add_explicit(&parties[party].flows[direction_of(link)].bytes, bytes,
				  memory_order_relaxed);
	if (now_ns - l->began_ns < LINKS_PERIOD_NS)
		return;
	LOCK_GUARD(&l->lock);
	if (now_ns - l->began_ns >= LINKS_PERIOD_NS)
		end_period(direction_of(link), now_ns);
}

void links_excuse(enum share_link link, uint32_t party)
{
	parties[party].flows[direction_of(link)].is_excused = true;
}

uint32_t links_limit(enum share_link link, uint32_t party)
{
	uint32_t allowed = parties[party].flows[direction_of(link)].allowed;

	return allowed ? allowed : UINT32_MAX;
}

int64_t links_pause_ns(uint32_t party, int64_t took_ns)
{
	return MIN(took_ns / 100 * parties[party].flows[SHARE_DOWNLOADS].pause_percent, LINKS_PERIOD_NS);
}

int64_t links_pace(enum share_link link, uint32_t party, int64_t now_ns, size_t *len)
{
	struct link_state *l = &links[link];
	uint64_t pace = party == SHARE_BACKGROUND ? l->pace : 0;

	if (!pace)
		return now_ns;
	links_excuse(link, party);
	*len = (size_t)MIN((uint64_t)*len, pace / PACE_STEPS);
	LOCK_GUARD(&l->lock);
	int64_t at_ns = MAX(l->paced_until_ns, now_ns);
	l->paced_until_ns = at_ns + (int64_t)(*len * NS_PER_S / pace);
	return at_ns;
}
