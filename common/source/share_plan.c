#include "common/source/share_plan.h"

#include "common/base/attr.h"

#define LEAD_MIN     1.1  /* by which a dataset must lead before it is limited */
#define KEPT_MIN     0.88 /* of the capacity, which limits must leave in use */
#define LIMIT_MAX    4096
#define LIMIT_LEAST  0.25 /* of a dataset that can pause */
#define PROBE_FACTOR 4 /* by which limits are raised for one period, to see whether the link has more room */
#define PROBE_GAIN   1.3 /* of the capacity, beyond which it has */
enum { HOLD_LEAST = 4, HOLD_MOST = 64, SETTLED_PERIODS = 16, PROBE_PERIODS = 32, GRACE_PERIODS = 8 };
enum {
	LOW_PERIODS = 4
}; /* in a row, before limits are lifted; one can be a pause of the store or of this process */

static double level_of(const struct share_sample *s)
{
	return s->rate / s->weight;
}

/* The busy dataset but @own with the lowest level; NULL if there is none. With @skips_held, one that the plan holds back does not
 * count. */
static const struct share_sample *find_lowest(const struct share_sample *samples, size_t count,
					      const struct share_sample *own, bool skips_held)
{
	const struct share_sample *lowest = NULL;

	for (const struct share_sample *s = samples; s < samples + count; s++)
		if (s != own && s->is_busy && !(skips_held && s->is_held) &&
		    (!lowest || level_of(s) < level_of(lowest)))
			lowest = s;
	return lowest;
}

/* A dataset that lags because of its limit gets a higher one, and is no reason to lower another's: with rates that vary, all limits
 * would then sink to one request and leave the link idle. */
static void adjust(const struct share_plan *p, struct share_sample *samples, size_t count,
		   struct share_sample *s)
{
	const struct share_sample *last = find_lowest(samples, count, s, false);
	const struct share_sample *starved = find_lowest(samples, count, s, true);
	double level = level_of(s);

	if (!last || s->limit > LIMIT_MAX) {
		s->limit = 0;
	} else if (starved && level > LEAD_MIN * level_of(starved)) {
		double lowest = level_of(starved);
		/* The last limit has had no effect while more than that are still running. */
		if (p->hold || !s->running || s->running > share_plan_requests(s->limit))
			return;
		double most = s->limit > 0 ? MIN(s->limit, s->running + 0.5) : s->running;
		double cut = (1 - lowest / level) * (s->limit > 0 && lowest > level / 2 ? 0.4 : 0.75);
		s->limit = MAX(most * (1 - cut / (1 + p->failures)), s->can_pause ? LIMIT_LEAST : 1.0);
	} else if (s->limit > 0 && level_of(last) > level) {
		/* A higher limit applies only once a request ends, so it stops at what rounds to twice the running requests. */
		double most = s->is_busy ? MAX(s->limit, 2.0 * MAX(s->running, 1u) + 0.4) : LIMIT_MAX + 1;
		s->limit = MIN(s->limit * (1 + 0.4 * MIN(level_of(last) / MAX(level, 1.0) - 1, 2.0)), most);
	}
}

static void give_up(struct share_plan *p, struct share_sample *samples, size_t count)
{
	for (size_t i = 0; i < count; i++)
		samples[i].limit = 0;
	p->hold = p->next_hold = MIN(MAX(2 * p->next_hold, (uint32_t)HOLD_LEAST), (uint32_t)HOLD_MOST);
	p->failures = MIN(p->failures + 1, 3u);
	p->good = 0;
}

static void scale_limits(struct share_sample *samples, size_t count, double factor)
{
	for (size_t i = 0; i < count; i++)
		samples[i].limit *= factor;
}

/* A job pauses between its files. If the limits ended at once, the others would fill the link with requests that take seconds to
 * drain. So they stay for a while, and rise only as far as the link has room. Returns whether that is all for this period. */
static bool outlasts_pause(struct share_plan *p, struct share_sample *samples, size_t count, double total)
{
	bool is_alone = false;
	double full = MAX(p->capacity, p->total);

	for (const struct share_sample *s = samples; s < samples + count; s++)
		is_alone |= s->limit > 0 && !find_lowest(samples, count, s, false);
	p->uncontested = is_alone ? p->uncontested + 1 : 0;
	if (!p->uncontested || p->uncontested > GRACE_PERIODS)
		return false;
	if (p->is_probing)
		scale_limits(samples, count, 1.0 / PROBE_FACTOR);
	else if (total < KEPT_MIN * full)
		scale_limits(samples, count, full / MAX(total, full / PROBE_FACTOR));
	p->is_probing = false;
	return true;
}

void share_plan_step(struct share_plan *p, struct share_sample *samples, size_t count)
{
	bool has_limit = false, is_draining = false, is_inflated = false;
	double total = 0;

	for (size_t i = 0; i < count; i++) {
		total += samples[i].rate;
		has_limit |= samples[i].limit > 0;
		is_inflated |= samples[i].is_inflated;
		is_draining |=
			!samples[i].is_paced && samples[i].running > share_plan_requests(samples[i].limit);
		samples[i].is_held =
			samples[i].limit > 0 &&
			(samples[i].limit < 1 || samples[i].running >= share_plan_requests(samples[i].limit));
	}
	if (outlasts_pause(p, samples, count, total))
		return;
	if (count < 2)
		*p = (struct share_plan){0};
	if (p->is_probing) {
		p->is_probing = false;
		scale_limits(samples, count, 1.0 / PROBE_FACTOR);
		if (total > PROBE_GAIN * p->capacity) /* the limits stay if they keep that much in use */
			p->capacity = total;
		if (total >= KEPT_MIN * p->capacity) /* else the period counts as a low one */
			return;
	}
	p->total = p->total > 0 ? (p->total + total) / 2 : total;
	p->hold -= p->hold > 0;
	p->low = has_limit && MAX(p->total, total) < KEPT_MIN * p->capacity ? p->low + 1 : 0;
	if (!has_limit) {
		p->capacity = is_inflated && p->capacity > 0 ? MIN(p->capacity, p->total) : p->total;
	} else if (p->low && is_draining) {
		/* The limits have had no effect yet, so the capacity was a burst: uploads count as they enter the socket. */
		p->capacity = (p->capacity + total) / 2;
		p->low = 0;
		return;
	} else if (p->low) {
		if (p->low >= LOW_PERIODS)
			give_up(p, samples, count);
		return;
	} else if (++p->good >= SETTLED_PERIODS) {
		p->failures = p->next_hold = 0;
	}
	for (size_t i = 0; i < count; i++)
		adjust(p, samples, count, &samples[i]);
	/* The capacity was measured with the demand of that time, which may not have filled the link. */
	p->is_probing = has_limit && p->good % PROBE_PERIODS == 0;
	if (p->is_probing)
		scale_limits(samples, count, PROBE_FACTOR);
}

double share_plan_rate(const struct share_plan *p, const struct share_sample *samples, size_t count,
		       const struct share_sample *own)
{
	const struct share_sample *last = find_lowest(samples, count, own, false);

	return own->limit > 0 && last && !p->is_probing ? MAX(level_of(last) * own->weight, 1.0) : 0;
}
