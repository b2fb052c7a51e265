/*
 * share_plan - divides a link of unknown capacity among datasets by their weights (docs/design/tenants.md). Pure.
 *
 * A full link gives each connection the same rate, so a dataset gets more by opening more. Once in each period, the plan lowers the
 * number of requests that the leading datasets may run, if another one is busy and gets less. If the total rate then falls, the
 * link was not the bottleneck, and the limits are lifted again.
 */
#ifndef COMMON_SOURCE_SHARE_PLAN_H
#define COMMON_SOURCE_SHARE_PLAN_H

#include <stddef.h>
#include <stdint.h>

/* What one dataset did in a period. */
struct share_sample {
	double rate; /* bytes a second */
	uint32_t weight;
	uint32_t running; /* requests, at its end */
	bool is_busy; /* it had a request running nearly all the time, and no limit of its own held it back */
	bool can_pause;   /* it obeys a limit below 1, by pauses between its requests */
	bool is_paced;    /* it was held to share_plan_rate(), which also slows its running requests */
	bool is_inflated; /* its rate includes what new requests have put into socket buffers */
	double limit;     /* requests at once, which the plan changes; 0: any number */
	bool is_held;     /* set by the plan: it runs as many requests as its limit allows */
};

/* Zeroed at first. */
struct share_plan {
	double total;             /* the rate of all, smoothed */
	double capacity;          /* what that was without limits */
	uint32_t hold, next_hold; /* periods until limits are tried again */
	uint32_t failures;        /* in a row; each makes the next attempt gentler */
	uint32_t low;             /* periods in a row in which limits have cost too much of the capacity */
	uint32_t good;            /* periods with limits since the last one */
	uint32_t uncontested;     /* periods in a row in which a limited dataset had no busy competitor */
	bool is_probing;          /* the limits are raised for this period */
};

/* Ends a period, and sets the limits in @samples for the next. */
void share_plan_step(struct share_plan *p, struct share_sample *samples, size_t count);

/* The bytes a second that are due to @own while it has a limit; 0: any rate. It follows share_plan_step(). */
double share_plan_rate(const struct share_plan *p, const struct share_sample *samples, size_t count,
		       const struct share_sample *own);

/* The whole number of requests that a limit allows. */
static inline uint32_t share_plan_requests(double limit)
{
	return limit > 0 ? (uint32_t)((limit > 1 ? limit : 1) + 0.5) : UINT32_MAX;
}

#endif
