#include "common/source/rates.h"

#include <errno.h>
#include <poll.h>

#include "common/base/clock.h"
#include "common/source/kind.h"
#include "common/source/links.h"

#define CANCEL_POLL_MS   50
#define STEPS_PER_SECOND 50u

int64_t source_rate_take(struct source *s, enum source_rate rate, int64_t now_ns, uint64_t units)
{
	if (!s->primary->limits.has_rate[rate])
		return now_ns;
	int64_t at_ns = bucket_take(&source_limits_lock(s)->rates[rate], now_ns, units);
	source_limits_unlock(s);
	return at_ns;
}

size_t source_rate_step(struct source *s, enum source_rate rate, size_t len)
{
	if (!s->primary->limits.has_rate[rate])
		return len;
	uint64_t step = source_limits_lock(s)->rates[rate].rate / STEPS_PER_SECOND;
	source_limits_unlock(s);
	return (size_t)MIN((uint64_t)len, MAX(step, UINT64_C(1)));
}

int64_t source_rate_wait(struct source *s, enum source_rate rate, uint64_t units,
			 bool (*is_canceled)(void *ctx), void *ctx)
{
	int64_t began_ns = clock_mono_ns(), until_ns = source_rate_take(s, rate, began_ns, units);

	if (until_ns > began_ns)
		source_note_limited(s, rate, until_ns);
	for (int64_t left_ns = until_ns - began_ns; left_ns > 0; left_ns = until_ns - clock_mono_ns()) {
		if (is_canceled(ctx))
			return -ECANCELED;
		(void)poll(NULL, 0, (int)MIN(left_ns / NS_PER_MS + 1, (int64_t)CANCEL_POLL_MS));
	}
	return until_ns - began_ns;
}

void source_note_limited(struct source *s, enum source_rate rate, int64_t until_ns)
{
	s = s->primary;
	if (rate != RATE_DOWNLOAD)
		links_excuse(SHARE_UPLOADS, s->party);
	if (rate == RATE_UPLOAD)
		return;
	links_excuse(SHARE_DOWNLOADS, s->party);
	s->limits.limited_until_ns = until_ns;
}

int64_t source_limited_until_ns(const struct source *s)
{
	return s->primary ? s->primary->limits.limited_until_ns : 0;
}

int64_t source_silence_ns(const struct source *s, int64_t now_ns)
{
	int64_t since_ns =
		s->primary && s->primary->limits.open_requests ? s->primary->limits.silent_since_ns : 0;

	return since_ns ? now_ns - since_ns : 0;
}

void source_rates_copy(struct source *s, struct source *from)
{
	for (enum source_rate i = 0; i < SOURCE_RATES; i++) {
		const struct bucket wanted = source_limits_lock(from)->rates[i];
		source_limits_unlock(from);
		struct source_limits *limits = source_limits_lock(s);
		if (limits->rates[i].rate != wanted.rate)
			bucket_init(&limits->rates[i], wanted.rate, wanted.burst_ns);
		limits->has_rate[i] = wanted.rate != 0;
		source_limits_unlock(s);
	}
}
