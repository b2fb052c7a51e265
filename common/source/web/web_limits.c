#include "common/source/web/web_limits.h"

#include <string.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/source/links.h"
#include "common/source/web/web.h"

#define PAUSE_MAX_NS NS_PER_S /* the limit may have been raised by then */

static struct source *source_of(const struct web_fetch *f)
{
	return &f->source->base;
}

static int64_t now_of(const struct web_fetch *f)
{
	return http_now_ns(source_of(f)->loop->http);
}

static enum share_link link_of(const struct web_fetch *f)
{
	return f->transfer.writes ? SHARE_UPLOADS : SHARE_DOWNLOADS;
}

static struct throttle *throttle_of(struct source_limits *limits, const struct web_fetch *f)
{
	return f->transfer.writes ? &limits->write_throttle : &limits->throttle;
}

static void set_window(struct web_fetch *f, uint32_t window)
{
	uint32_t share = links_limit(link_of(f), source_of(f)->primary->party);

	http_pool_limit(f->source->pool, f->transfer.writes,
			source_shard_window(source_of(f), MIN(window, share), f->transfer.writes));
}

int64_t web_limits_admit(struct web_fetch *f, int64_t now_ns)
{
	int64_t at_ns = source_rate_take(source_of(f), RATE_REQUESTS, now_ns, 1);

	f->transfer.writes = f->method && strcmp(f->method, "GET") != 0 && strcmp(f->method, "HEAD") != 0;
	f->limits.was_delayed = at_ns > now_ns;
	if (f->retry.deadline_ns && !f->retry.failures)
		f->retry.deadline_ns += at_ns - now_ns;
	const struct throttle throttle = *throttle_of(source_limits_lock(source_of(f)), f);
	source_limits_unlock(source_of(f));
	set_window(f, throttle_window(&throttle));
	return MAX(at_ns, throttle.hold_ns);
}

/* Loads yield to the readers of all datasets anyway, and requests without data say nothing about the link. */
void web_limits_begin(struct web_fetch *f)
{
	web_limits_end(f);
	f->limits.credit = f->limits.sent = 0;
	f->limits.competes = f->transfer.writes
				     ? f->upload_bytes > 0
				     : !f->method && !f->head_only && !f->is_listing && !f->transfer.behind;
	if (f->limits.competes)
		links_begin(link_of(f), source_of(f)->primary->party, now_of(f));
}

void web_limits_end(struct web_fetch *f)
{
	if (f->limits.competes)
		links_end(link_of(f), source_of(f)->primary->party, now_of(f));
	f->limits.competes = false;
}

/* Cloud Storage allows one write a second for each name. Until a second name is refused, only that request waits. */
static bool concerns_one_name(struct source_limits *limits, const struct web_fetch *f)
{
	if (!f->transfer.writes || !f->key)
		return false;
	uint32_t before = limits->refused_key;
	limits->refused_key = crc32c(0, f->key, strlen(f->key)) | 1;
	return !before || before == limits->refused_key;
}

/* A request that is refused again has been to another address, or cannot reach one. */
static bool concerns_one_server(const struct web_fetch *f)
{
	return f->transfer.is_lone_failure && !f->retry.failures;
}

void web_limits_heed(struct web_fetch *f)
{
	struct source_limits *limits = source_limits_lock(source_of(f));
	struct throttle *throttle = throttle_of(limits, f);

	if (web_fetch_succeeded(f))
		throttle_good(throttle);
	else if ((f->head.status == 429 || f->head.status == 503) && !concerns_one_server(f) &&
		 !concerns_one_name(limits, f))
		throttle_slow(throttle, clock_mono_ns(), f->sent_ns,
			      f->source->kind->limits_by_route ? 0 : f->head.retry_after_s * NS_PER_S);
	uint32_t window = throttle_window(throttle);
	source_limits_unlock(source_of(f));
	set_window(f, window);
	if (f->limits.was_delayed && (web_fetch_succeeded(f) || f->head.status == 404))
		source_note_limited(source_of(f), RATE_REQUESTS, now_of(f));
}

bool web_limits_pause_body(struct web_fetch *f)
{
	int64_t now_ns = now_of(f), at_ns = source_rate_take(source_of(f), RATE_DOWNLOAD, now_ns, 0);

	if (at_ns <= now_ns)
		return false;
	at_ns = MIN(at_ns, now_ns + PAUSE_MAX_NS);
	if (f->retry.deadline_ns)
		f->retry.deadline_ns += at_ns - now_ns;
	source_note_limited(source_of(f), RATE_DOWNLOAD, at_ns);
	http_timer_set(source_of(f)->loop->http, &f->pace, at_ns);
	return true;
}

void web_limits_received(struct web_fetch *f, size_t bytes)
{
	(void)source_rate_take(source_of(f), RATE_DOWNLOAD, now_of(f), bytes);
	links_count(SHARE_DOWNLOADS, source_of(f)->primary->party, bytes, now_of(f));
}

/* Uploads take turns with small steps, because a store closes a connection that is silent for long. */
size_t web_limits_may_send(struct web_fetch *f, size_t len)
{
	if (!f->limits.credit) {
		f->limits.credit = source_rate_step(source_of(f), RATE_UPLOAD,
						    MIN(len, f->upload_bytes - f->limits.sent));
		int64_t turn_ns =
			links_pace(SHARE_UPLOADS, source_of(f)->primary->party, now_of(f), &f->limits.credit);

		f->limits.send_ns = source_rate_take(source_of(f), RATE_UPLOAD, now_of(f), f->limits.credit);
		if (f->limits.send_ns > now_of(f))
			source_note_limited(source_of(f), RATE_UPLOAD, f->limits.send_ns);
		f->limits.send_ns = MAX(f->limits.send_ns, turn_ns);
	}
	if (f->limits.send_ns <= now_of(f))
		return MIN(len, f->limits.credit);
	http_timer_set(source_of(f)->loop->http, &f->pace, f->limits.send_ns);
	return 0;
}

void web_limits_sent(struct web_fetch *f, size_t bytes)
{
	f->limits.credit -= bytes;
	f->limits.sent += bytes;
	links_count(SHARE_UPLOADS, source_of(f)->primary->party, bytes, now_of(f));
}
