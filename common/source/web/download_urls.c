#include "common/source/web/download_urls.h"

#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

/* The resolver may be held up, or have a later deadline. A read then goes on alone. */
#define WAIT_MAX_NS (5 * NS_PER_S)

struct url_waiter {
	struct url_waiter *next;
	struct download_url *awaited; /* NULL once it was woken */
	struct web_op *op;
	struct http_timer timer;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards all tables and their waiters */

static struct download_url *find(struct download_urls *all, const struct web_op *op)
{
	for (struct download_url *u = all->items; u < all->items + LENGTH(all->items); u++)
		if ((u->url || u->resolver) && validator_equal(&u->hash, &op->want.read.validator))
			return u;
	return NULL;
}

static void wake_waiters(struct download_url *u)
{
	for (struct url_waiter *w = TAKE(u->waiters); w; w = w->next) {
		w->awaited = NULL;
		source_op_resume(&w->op->base);
	}
	u->resolver = NULL;
}

/* NULL for a file that is read in one piece. */
static struct download_url *find_or_add(struct download_urls *all, const struct web_op *op)
{
	if (op->want.read.length == op->want.read.object_size)
		return NULL;
	struct download_url *u = find(all, op);
	if (u)
		return u;
	u = &all->items[all->replaced++ % LENGTH(all->items)];
	wake_waiters(u);
	u->url = mem_free(u->url);
	u->hash = op->want.read.validator;
	return u;
}

char *download_urls_get(struct download_urls *all, const struct web_op *op)
{
	LOCK_GUARD(&lock);
	const struct download_url *u = find(all, op);

	return u && u->url ? mem_strdup(u->url) : NULL;
}

void download_urls_set(struct download_urls *all, const struct web_op *op, const char *url)
{
	LOCK_GUARD(&lock);
	struct download_url *u = url ? find_or_add(all, op) : find(all, op);

	if (!u)
		return;
	(void)mem_free(u->url);
	u->url = url ? mem_strdup(url) : NULL;
	if (url)
		wake_waiters(u);
}

static void stop_waiting(struct web_op *op)
{
	struct url_waiter *w = op->data;

	http_timer_set(op->base.source->loop->http, &w->timer, HTTP_NEVER);
	LOCK_GUARD(&lock);
	for (struct url_waiter **at = w->awaited ? &w->awaited->waiters : NULL; at && *at; at = &(*at)->next)
		if (*at == w) {
			*at = w->next;
			break;
		}
	op->data = mem_free(w);
}

static void start_alone(struct http_timer *timer)
{
	struct web_op *op = CONTAINER_OF(timer, struct url_waiter, timer)->op;

	stop_waiting(op);
	web_fetch_start(&op->fetch, op->want.read.deadline_ns);
}

static bool is_woken(const struct url_waiter *w)
{
	LOCK_GUARD(&lock);
	return !w->awaited;
}

void download_urls_resume(struct web_op *op)
{
	struct url_waiter *w = op->data;

	if (is_woken(w))
		start_alone(&w->timer);
}

bool download_urls_join(struct download_urls *all, struct web_op *op)
{
	int64_t now_ns = clock_mono_ns(), deadline_ns = op->want.read.deadline_ns;

	LOCK_GUARD(&lock);
	struct download_url *u = find_or_add(all, op);
	if (!u || u->url)
		return false;
	if (!u->resolver) {
		u->resolver = op;
		return false;
	}
	struct url_waiter *w = op->data = mem_alloc(sizeof *w);
	if (!w)
		return false;
	*w = (struct url_waiter){.next = u->waiters, .awaited = u, .op = op};
	u->waiters = w;
	http_timer_init(&w->timer, start_alone);
	http_timer_set(op->base.source->loop->http, &w->timer,
		       now_ns + (deadline_ns ? MIN((deadline_ns - now_ns) / 2, WAIT_MAX_NS) : WAIT_MAX_NS));
	if (!op->want.read.behind)
		source_op_hurry(&u->resolver->base);
	return true;
}

void download_urls_stop(struct download_urls *all, struct web_op *op)
{
	if (op->data)
		stop_waiting(op);
	LOCK_GUARD(&lock);
	struct download_url *u = find(all, op);
	if (u && u->resolver == op)
		wake_waiters(u);
}

void download_urls_done(struct download_urls *all)
{
	for (size_t i = 0; i < LENGTH(all->items); i++)
		(void)mem_free(all->items[i].url);
}
