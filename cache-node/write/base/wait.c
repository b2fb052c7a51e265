/*
 * The one way to wait for a condition. Most depend on other nodes, which send no signal, so every sleep is short.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/write/base/private.h"

#define SLEEP_MAX_NS (100 * NS_PER_MS)
#define KILLED_WAIT_NS \
	NS_PER_S /* even a dying process sees a quick upload through, and undoes a refused one */

static thread_local const struct volume_waiter *current_waiter;

void volume_set_waiter(const struct volume_waiter *waiter)
{
	current_waiter = waiter;
}

const struct volume_waiter *volume_current_waiter(void)
{
	return current_waiter;
}

static bool is_canceled(int64_t waited_ns)
{
	const struct volume_waiter *w = current_waiter;

	if (!w || waited_ns < KILLED_WAIT_NS)
		return false;
	return (w->patience_ns && waited_ns >= w->patience_ns && w->is_interrupted(w->ctx)) ||
	       w->is_killed(w->ctx);
}

struct wait wait_begin(struct volume *v, unsigned event, int64_t timeout_ns)
{
	int64_t now_ns = clock_mono_ns();

	return (struct wait){v, event, now_ns, now_ns + timeout_ns, v->base->signals};
}

int wait_next(struct wait *w)
{
	struct volume_base *b = w->volume->base;
	struct event *e = &b->events[w->event];
	int64_t now_ns = clock_mono_ns(), waited_ns = now_ns - w->began_ns;
	int64_t until_ns = now_ns + (w->event ? SLEEP_MAX_NS : MIN(NS_PER_MS + waited_ns / 4, SLEEP_MAX_NS));

	if (is_canceled(waited_ns))
		return -EINTR;
	if (w->volume->stopping || now_ns >= w->deadline_ns)
		return -ETIMEDOUT;
	PROFILE_WAIT(w->event == EVENT_ROOM     ? WAIT_STAGING
		     : w->event == EVENT_IMPORT ? WAIT_NAMES
						: WAIT_OTHER_CALLS);
	LOCK_GUARD(&b->lock);
	while (e->last_signal <= w->seen && clock_mono_ns() < until_ns)
		clock_cond_wait_until(&e->wake, &b->lock, until_ns);
	w->seen = b->signals;
	return 0;
}

bool wait_is_canceled(void *wait)
{
	return is_canceled(clock_mono_ns() - ((struct wait *)wait)->began_ns);
}

void outage_begin(struct outage *o, struct volume *v)
{
	int64_t ns = current_waiter ? dataset_outage_ns(volume_spec(v)) : 0;

	o->wait = wait_begin(v, EVENT_NONE, ns);
	o->storage = (struct source_caller){wait_is_canceled, &o->wait, ns ? o->wait.deadline_ns : 0};
	o->caller = current_waiter ? &o->storage : NULL;
}

bool outage_retries(struct outage *o, int *result)
{
	bool may_pass = *result == -ERR_UNREACHABLE || *result == -ETIMEDOUT;
	int r = may_pass || *result == -ECANCELED ? wait_next(&o->wait) : 0;

	if (r == -EINTR)
		*result = r;
	return may_pass && !r;
}

void wait_signal(struct volume *v, unsigned event)
{
	CHECK(event != EVENT_NONE && event < EVENT_COUNT);
	LOCK_GUARD(&v->base->lock);
	v->base->events[event].last_signal = ++v->base->signals;
	(void)pthread_cond_broadcast(&v->base->events[event].wake);
}

unsigned wait_event_of_path(const char *path)
{
	return EVENT_FIRST_PATH + crc32c(0, path, strlen(path)) % (EVENT_COUNT - EVENT_FIRST_PATH);
}
