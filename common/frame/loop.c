#include "common/frame/loop.h"

#include <errno.h>
#include <pthread.h>
#include <sys/eventfd.h>

#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"

#define EVENTS_MAX 64 /* of one turn; others come with the next */
#define WAIT_MS    60000

struct loop {
	int epoll;
	struct loop_clock clock;
	int64_t now_ns;
	struct list timers; /* by time */
	uint32_t watched;
	struct epoll_event events[EVENTS_MAX]; /* of this turn, from .next on not told yet */
	int next, count;

	struct loop_watch mail;
	int mail_fd;
	pthread_mutex_t lock;   /* of the following */
	struct list tasks, due; /* posted; those of them that run in this turn */
};

static int64_t read_boottime(void *arg)
{
	(void)arg;
	return clock_boot_ns();
}

static void read_clock(struct loop *l)
{
	int64_t now = l->clock.now_ns(l->clock.arg);

	l->now_ns = MAX(l->now_ns, now);
}

static void on_mail(struct loop_watch *w, uint32_t events);

int loop_new(const struct loop_clock *clock, struct loop **ret)
{
	struct loop *l = mem_calloc(1, sizeof *l);

	if (!l)
		return -ENOMEM;
	l->clock = clock ? *clock : (struct loop_clock){read_boottime, NULL};
	list_init(&l->timers);
	list_init(&l->tasks);
	list_init(&l->due);
	(void)pthread_mutex_init(&l->lock, NULL);
	loop_watch_init(&l->mail, on_mail);
	l->epoll = epoll_create1(EPOLL_CLOEXEC);
	l->mail_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	int r = l->epoll < 0 || l->mail_fd < 0 ? -errno : loop_watch(l, &l->mail, l->mail_fd, LOOP_BELL);
	if (r) {
		(void)loop_free(l);
		return r;
	}
	read_clock(l);
	*ret = l;
	return 0;
}

struct loop *loop_free(struct loop *l)
{
	if (!l)
		return NULL;
	loop_unwatch(l, &l->mail);
	CHECK(l->watched == 0 && list_empty(&l->timers) && list_empty(&l->tasks) && list_empty(&l->due));
	(void)fd_close(l->mail_fd);
	(void)fd_close(l->epoll);
	(void)pthread_mutex_destroy(&l->lock);
	return mem_free(l);
}

int64_t loop_now_ns(const struct loop *l)
{
	return l->now_ns;
}

/* ---- descriptors ---- */

void loop_watch_init(struct loop_watch *w, void (*ready)(struct loop_watch *w, uint32_t events))
{
	*w = (struct loop_watch){.fd = -1, .ready = ready};
}

int loop_watch(struct loop *l, struct loop_watch *w, int fd, uint32_t events)
{
	struct epoll_event e = {.events = events, .data.ptr = w};
	bool is_new = w->fd < 0;

	CHECK(is_new || w->fd == fd);
	if (!is_new && w->events == events)
		return 0;
	if (epoll_ctl(l->epoll, is_new ? EPOLL_CTL_ADD : EPOLL_CTL_MOD, fd, &e) < 0)
		return -errno;
	l->watched += is_new;
	w->fd = fd;
	w->events = events;
	return 0;
}

void loop_unwatch(struct loop *l, struct loop_watch *w)
{
	if (w->fd < 0)
		return;
	CHECK(epoll_ctl(l->epoll, EPOLL_CTL_DEL, w->fd, NULL) == 0);
	l->watched--;
	w->fd = -1;
	for (int i = l->next; i < l->count; i++)
		if (l->events[i].data.ptr == w)
			l->events[i].data.ptr = NULL;
}

/* ---- tasks ---- */

void loop_task_init(struct loop_task *t, void (*run)(struct loop_task *t))
{
	list_init(&t->node);
	t->run = run;
}

void loop_post(struct loop *l, struct loop_task *t)
{
	(void)pthread_mutex_lock(&l->lock);
	bool is_new = list_empty(&t->node), is_first = is_new && list_empty(&l->tasks);
	if (is_new)
		list_push_back(&l->tasks, &t->node);
	(void)pthread_mutex_unlock(&l->lock); /* who is woken wants it at once */
	if (is_first)
		(void)eventfd_write(l->mail_fd, 1);
}

void loop_unpost(struct loop *l, struct loop_task *t)
{
	(void)pthread_mutex_lock(&l->lock);
	list_remove(&t->node);
	(void)pthread_mutex_unlock(&l->lock);
}

static struct loop_task *take_task(struct loop *l)
{
	struct loop_task *t = NULL;

	(void)pthread_mutex_lock(&l->lock);
	if (!list_empty(&l->due)) {
		t = LIST_ENTRY(l->due.next, struct loop_task, node);
		list_remove(&t->node);
	}
	(void)pthread_mutex_unlock(&l->lock);
	return t;
}

static void on_mail(struct loop_watch *w, uint32_t events)
{
	struct loop *l = CONTAINER_OF(w, struct loop, mail);
	struct loop_task *t;

	(void)events;
	/* What they post themselves waits for the next turn. */
	(void)pthread_mutex_lock(&l->lock);
	list_splice(&l->due, &l->tasks);
	(void)pthread_mutex_unlock(&l->lock);
	while ((t = take_task(l)))
		t->run(t);
}

/* ---- timers ---- */

void loop_timer_init(struct loop_timer *t, void (*fire)(struct loop_timer *t))
{
	list_init(&t->node);
	t->at_ns = LOOP_NEVER;
	t->fire = fire;
}

void loop_timer_set(struct loop *l, struct loop_timer *t, int64_t at_ns)
{
	struct list *at = &l->timers;

	list_remove(&t->node);
	t->at_ns = at_ns;
	if (at_ns == LOOP_NEVER)
		return;
	if (at_ns <= l->now_ns) { /* from the start: few are due already */
		do
			at = at->next;
		while (at != &l->timers && LIST_ENTRY(at, struct loop_timer, node)->at_ns <= at_ns);
	} else { /* from the end: what is set last is mostly due last */
		while (at->prev != &l->timers && LIST_ENTRY(at->prev, struct loop_timer, node)->at_ns > at_ns)
			at = at->prev;
	}
	list_add_before(at, &t->node);
}

static struct loop_timer *first_timer(const struct loop *l)
{
	return list_empty(&l->timers) ? NULL : LIST_ENTRY(l->timers.next, struct loop_timer, node);
}

/* Those that are due now; what they set for now waits for the next turn, or a timer could keep all others waiting. */
static void fire_timers(struct loop *l)
{
	struct list due;
	struct loop_timer *t;

	list_init(&due);
	while ((t = first_timer(l)) && t->at_ns <= l->now_ns) {
		list_remove(&t->node);
		list_push_back(&due, &t->node);
	}
	while (!list_empty(&due)) {
		t = LIST_ENTRY(due.next, struct loop_timer, node);
		list_remove(&t->node);
		t->at_ns = LOOP_NEVER;
		t->fire(t);
	}
}

/* ---- turns ---- */

static int wait_ms(const struct loop *l, int64_t until_ns)
{
	const struct loop_timer *t = first_timer(l);
	int64_t at = t ? MIN(t->at_ns, until_ns) : until_ns;

	if (at <= l->now_ns)
		return 0;
	/* Rounded up, or the last millisecond would be spent in turns without end. */
	return at - l->now_ns >= WAIT_MS * NS_PER_MS ? WAIT_MS
						     : (int)((at - l->now_ns + NS_PER_MS - 1) / NS_PER_MS);
}

int loop_turn(struct loop *l, int64_t until_ns)
{
	read_clock(l);
	int n = epoll_wait(l->epoll, l->events, EVENTS_MAX, wait_ms(l, until_ns));
	if (n < 0 && errno != EINTR)
		return -errno;
	read_clock(l);
	l->count = MAX(n, 0);
	for (l->next = 0; l->next < l->count;) {
		const struct epoll_event *e = &l->events[l->next++];
		struct loop_watch *w = e->data.ptr;
		if (w)
			w->ready(w, e->events);
	}
	l->count = l->next = 0;
	fire_timers(l);
	return 0;
}
