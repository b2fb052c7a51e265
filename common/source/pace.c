#include "common/source/pace.h"

#include "common/base/clock.h"

#define RATE_BYTES_MIN (UINT64_C(256) << 10) /* what is shorter came in one burst and tells no rate */
#define LARGE_BYTES    (UINT64_C(1) << 20)
#define HOLD_NS        (60 * NS_PER_S)

/* Multiples of the time that a read would take alone. At 2, half as many concurrent reads would just keep the rate. */
enum { QUEUED_FACTOR = 4, STILL_QUEUED_FACTOR = 3, UNQUEUED_FACTOR = 2 };
enum { FACTOR_MAX = 8 }; /* of one read, so that a few stragglers are no queue */
enum { SERIES_READS = 16, JUDGED_READS = 4, DOUBLINGS_MAX = 3 };

static void turn(struct pace *p, int64_t now_ns)
{
	int64_t age = now_ns - p->began_ns;
	if (age < PACE_WINDOW_NS)
		return;
	bool next = age < 2 * PACE_WINDOW_NS;
	p->rate[1] = next ? p->rate[0] : 0;
	p->first_ns[1] = next ? p->first_ns[0] : 0;
	if (!next) {
		p->doublings = 0;
		p->queued = p->before = (struct pace_series){0};
	}
	p->rate[0] = 0;
	p->first_ns[0] = 0;
	p->began_ns = now_ns;
}

static int64_t shortest_first(const struct pace *p)
{
	if (p->first_ns[0] && p->first_ns[1])
		return MIN(p->first_ns[0], p->first_ns[1]);
	return MAX(p->first_ns[0], p->first_ns[1]);
}

/* Undoes a doubling that made reads slower. The same bytes are in flight after it, so in a queue they take as long as before.
 * A window that was still opening makes them slower too. So the last reads before it count if they were the slower ones, and only a
 * second failure in a row stops the attempts. */
static void judge_doubling(struct pace *p, int64_t now_ns)
{
	int64_t before_ns = MAX(p->before.ns / p->before.count, p->before.recent_ns);
	bool is_slower = p->queued.ns / JUDGED_READS > before_ns / 4 * 5;

	if (is_slower)
		p->doublings -= p->doublings > 0;
	if (is_slower && p->was_slower)
		p->hold_until_ns = now_ns + HOLD_NS;
	p->was_slower = is_slower;
	p->queued = p->before = (struct pace_series){0};
}

/* The mean decides, because some reads overtake even a long queue. */
static void end_series(struct pace *p, int64_t now_ns)
{
	double factor = p->queued.factors / p->queued.count;

	if (factor < (double)UNQUEUED_FACTOR) {
		p->doublings -= p->doublings > 0;
	} else if (factor >= (p->doublings ? STILL_QUEUED_FACTOR : QUEUED_FACTOR) &&
		   p->doublings < DOUBLINGS_MAX && now_ns >= p->hold_until_ns) {
		p->doublings++;
		p->before = p->queued;
	}
	p->queued = (struct pace_series){0};
}

static void note_queueing(struct pace *p, int64_t now_ns, uint64_t bytes, int64_t whole_ns)
{
	uint64_t rate = MAX(MAX(p->rate[0], p->rate[1]), UINT64_C(1));
	double factor =
		(double)whole_ns / ((double)shortest_first(p) + (double)bytes * NS_PER_S / (double)rate);
	bool judges = p->before.count > 0;

	if (judges && bytes <= p->before.bytes / p->before.count && factor >= (double)UNQUEUED_FACTOR)
		return; /* it was sent before the doubling */
	p->queued =
		(struct pace_series){p->queued.count + 1, p->queued.bytes + bytes, p->queued.ns + whole_ns,
				     p->queued.recent_ns + (whole_ns - p->queued.recent_ns) / JUDGED_READS,
				     p->queued.factors + MIN(factor, (double)FACTOR_MAX)};
	if (judges && p->queued.count == JUDGED_READS)
		judge_doubling(p, now_ns);
	else if (!judges && p->queued.count >= (p->doublings > 1 ? SERIES_READS / 2 : SERIES_READS))
		end_series(p, now_ns);
}

void pace_took(struct pace *p, int64_t now_ns, uint64_t bytes, int64_t first_ns, int64_t whole_ns)
{
	CHECK(bytes > 0);
	turn(p, now_ns);
	first_ns = MAX(first_ns, 1);
	p->first_ns[0] = p->first_ns[0] ? MIN(p->first_ns[0], first_ns) : first_ns;
	if (bytes < RATE_BYTES_MIN)
		return;
	/* Not from the first byte on: what a slow reader left in the socket comes at the speed of memory. */
	int64_t took_ns = MAX(whole_ns - shortest_first(p), NS_PER_MS / 10);
	uint64_t rate = (uint64_t)((double)bytes * NS_PER_S / (double)took_ns);
	p->rate[0] = MAX(p->rate[0], rate);
	if (bytes >= LARGE_BYTES)
		note_queueing(p, now_ns, bytes, whole_ns);
}

uint64_t pace_bytes(const struct pace *p, uint64_t least, uint64_t most)
{
	uint64_t rate = MAX(p->rate[0], p->rate[1]);
	double worth = (double)PACE_UNKNOWN_BYTES;
	if (rate)
		worth = (double)rate * (double)MAX(shortest_first(p), PACE_LEAST_NS) / NS_PER_S;
	uint64_t bytes = least;
	while (bytes < most && (double)bytes * 1.5 < worth) /* the power of two that is nearest */
		bytes *= 2;
	return bytes;
}

unsigned pace_doublings(const struct pace *p)
{
	return p->doublings;
}

bool pace_is_far(const struct pace *p)
{
	return shortest_first(p) >= PACE_LEAST_NS;
}
