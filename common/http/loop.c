/*
 * The loop's thread: tasks, timers, sockets that are ready, and a sleep in epoll that http_post() cuts short.
 *
 * Sockets are handed to curl one by one (curl_multi_socket_action), and what ended is told after each: what a transfer that ended
 * starts is on its way while the next socket's bytes are worked on, which may take a while. With curl_multi_perform a hundred
 * pages of a listing came, were parsed, and were asked for in waves, and the store had nothing to do in between. For the same
 * reason what other threads posted meanwhile is done after each socket.
 */
#include "common/http/internal.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/plug.h"

enum { SLEEP_MAX_MS = 60000, TASKS_A_STEP = 256, SOCKETS_A_STEP = 64 };
#define PLUGGED_NS NS_PER_MS /* while more sockets are ready, a wake may be put off so long (plug.h) */

static void wake(const struct http_loop *loop)
{
	uint64_t one = 1;

	(void)!write(loop->wake, &one, sizeof one); /* fails only where it is awake already */
}

void http_task_init(struct http_task *task, void (*run)(struct http_task *task))
{
	list_init(&task->node);
	task->run = run;
}

void http_post(struct http_loop *loop, struct http_task *task)
{
	pthread_mutex_lock(&loop->lock);
	bool asleep = loop->asleep;
	loop->asleep = false;
	if (list_empty(&task->node))
		list_push_back(&loop->tasks, &task->node);
	pthread_mutex_unlock(&loop->lock);
	if (asleep)
		wake(loop);
}

void http_unpost(struct http_loop *loop, struct http_task *task)
{
	pthread_mutex_lock(&loop->lock);
	list_remove(&task->node);
	pthread_mutex_unlock(&loop->lock);
}

static struct http_task *next_task(struct http_loop *loop)
{
	struct http_task *task = NULL;

	pthread_mutex_lock(&loop->lock);
	loop->asleep = false;
	if (!list_empty(&loop->tasks)) {
		task = LIST_ENTRY(loop->tasks.next, struct http_task, node);
		list_remove(&task->node);
	}
	pthread_mutex_unlock(&loop->lock);
	return task;
}

void http_timer_init(struct http_timer *timer, void (*fire)(struct http_timer *timer))
{
	list_init(&timer->node);
	timer->at_ns = HTTP_NEVER;
	timer->fire = fire;
}

void http_timer_set(struct http_loop *loop, struct http_timer *timer, int64_t at_ns)
{
	list_remove(&timer->node);
	timer->at_ns = at_ns;
	if (at_ns == HTTP_NEVER)
		return;
	list_push_back(&loop->timers, &timer->node);
	loop->timer_least_ns = MIN(loop->timer_least_ns, at_ns);
}

/* Timers are few (two per running operation) and rarely due, so a scan when the least is due beats a heap. Those due are
 * moved aside first: a callback may set or clear any timer, also one that is due. */
static void run_timers(struct http_loop *loop)
{
	struct list due;

	if (loop->now_ns < loop->timer_least_ns)
		return;
	list_init(&due);
	loop->timer_least_ns = HTTP_NEVER;
	list_for_each_safe (pos, tmp, &loop->timers) {
		struct http_timer *timer = LIST_ENTRY(pos, struct http_timer, node);
		if (timer->at_ns <= loop->now_ns) {
			list_remove(pos);
			list_push_back(&due, pos);
		} else {
			loop->timer_least_ns = MIN(loop->timer_least_ns, timer->at_ns);
		}
	}
	while (!list_empty(&due)) {
		struct http_timer *timer = LIST_ENTRY(due.next, struct http_timer, node);
		list_remove(&timer->node);
		timer->at_ns = HTTP_NEVER;
		timer->fire(timer);
	}
}

/* Tasks may post tasks: a bound, so that transfers and timers get their turn. */
static void run_tasks(struct http_loop *loop)
{
	struct http_task *task;

	for (int i = 0; i < TASKS_A_STEP && (task = next_task(loop)); i++)
		task->run(task);
}

/* ---- what curl waits for ---- */

/* @known: NULL until the socket is watched. */
static int on_socket(CURL *easy, curl_socket_t fd, int what, void *ctx, void *known)
{
	struct http_loop *loop = ctx;
	struct epoll_event e = {.events = (what & CURL_POLL_IN ? EPOLLIN : 0u) |
					  (what & CURL_POLL_OUT ? EPOLLOUT : 0u),
				.data.fd = fd};

	http_transfer_watches(easy, fd, what);
	if (what == CURL_POLL_REMOVE) {
		(void)epoll_ctl(loop->epoll, EPOLL_CTL_DEL, fd, NULL);
		return 0;
	}
	/* A number may be another socket's by now. Where memory is out the transfer's own deadline ends it. */
	int first = known ? EPOLL_CTL_MOD : EPOLL_CTL_ADD, other = known ? EPOLL_CTL_ADD : EPOLL_CTL_MOD;
	if (epoll_ctl(loop->epoll, first, fd, &e) < 0 && (errno == ENOENT || errno == EEXIST))
		(void)epoll_ctl(loop->epoll, other, fd, &e);
	(void)curl_multi_assign(loop->multi, fd, loop);
	return 0;
}

static int on_curl_timer(CURLM *multi, long ms, void *ctx)
{
	struct http_loop *loop = ctx;

	(void)multi;
	/* At once is in this step: by the clock it would be a moment after it, and the loop would sleep until then. */
	loop->curl_at_ns = ms < 0 ? HTTP_NEVER : ms == 0 ? loop->now_ns : clock_mono_ns() + ms * NS_PER_MS;
	return 0;
}

/* Lets curl act on a socket, or on its timers, and tells what ended. */
static void act(struct http_loop *loop, curl_socket_t fd, int mask)
{
	int running, left;
	CURLMsg *msg;

	(void)curl_multi_socket_action(loop->multi, fd, mask, &running); /* results come as messages */
	loop->now_ns = clock_mono_ns();
	while ((msg = curl_multi_info_read(loop->multi, &left)))
		if (msg->msg == CURLMSG_DONE)
			http_transfer_ended(msg->easy_handle, msg->data.result);
}

/* What was started meanwhile is sent: curl wants to be called for that at once. */
static void run_curl_timer(struct http_loop *loop)
{
	if (loop->curl_at_ns > loop->now_ns)
		return;
	loop->curl_at_ns = HTTP_NEVER;
	act(loop, CURL_SOCKET_TIMEOUT, 0);
}

static void run_sockets(struct http_loop *loop, const struct epoll_event *events, int count)
{
	int64_t plugged_ns = loop->now_ns;

	plug_begin();
	for (int i = 0; i < count; i++) {
		uint32_t e = events[i].events;
		if (events[i].data.fd == loop->wake)
			continue;
		act(loop, events[i].data.fd,
		    (e & EPOLLIN ? CURL_CSELECT_IN : 0) | (e & EPOLLOUT ? CURL_CSELECT_OUT : 0) |
			    (e & (EPOLLERR | EPOLLHUP) ? CURL_CSELECT_ERR : 0));
		run_tasks(loop);
		run_curl_timer(loop);
		if (loop->now_ns - plugged_ns >= PLUGGED_NS) {
			plug_end();
			plug_begin();
			plugged_ns = clock_mono_ns();
		}
	}
	plug_end();
}

/* Milliseconds to sleep; -1: stop was asked for and nothing is left to do. */
static int sleep_ms(struct http_loop *loop)
{
	pthread_mutex_lock(&loop->lock);
	bool busy = !list_empty(&loop->tasks), stop = loop->stop;
	loop->asleep = !busy;
	pthread_mutex_unlock(&loop->lock);
	if (busy)
		return 0;
	if (stop)
		return -1;
	int64_t ns = MIN(loop->timer_least_ns, loop->curl_at_ns) - loop->now_ns;
	if (ns <= 0)
		return 0;
	/* Rounded up, so that the timer is due after the sleep. */
	return ns / NS_PER_MS >= SLEEP_MAX_MS ? SLEEP_MAX_MS : (int)(ns / NS_PER_MS) + 1;
}

/* Sleeps until something is to be done; the sockets that are ready. */
static int sleep_a_while(const struct http_loop *loop, int ms, struct epoll_event *ret)
{
	int n = epoll_wait(loop->epoll, ret, SOCKETS_A_STEP, ms);
	uint64_t count;

	for (int i = 0; i < n; i++)
		if (ret[i].data.fd == loop->wake)
			(void)!read(loop->wake, &count, sizeof count);
	return MAX(n, 0);
}

static void *loop_main(void *arg)
{
	struct http_loop *loop = arg;
	struct epoll_event events[SOCKETS_A_STEP];

	(void)pthread_setname_np(pthread_self(), loop->name); /* only for people */
	for (int ms; (ms = sleep_ms(loop)) >= 0;) {
		int count = sleep_a_while(loop, ms, events);
		loop->now_ns = clock_mono_ns();
		run_tasks(loop);
		run_timers(loop);
		run_curl_timer(loop);
		run_sockets(loop, events, count);
	}
	return NULL;
}

static void init_curl(void)
{
	(void)curl_global_init(CURL_GLOBAL_DEFAULT); /* if it failed, curl_multi_init() will */
}

static void set_up_curl(struct http_loop *loop)
{
	(void)curl_multi_setopt(loop->multi, CURLMOPT_PIPELINING, (long)CURLPIPE_NOTHING);
	(void)curl_multi_setopt(loop->multi, CURLMOPT_SOCKETFUNCTION, on_socket);
	(void)curl_multi_setopt(loop->multi, CURLMOPT_SOCKETDATA, loop);
	(void)curl_multi_setopt(loop->multi, CURLMOPT_TIMERFUNCTION, on_curl_timer);
	(void)curl_multi_setopt(loop->multi, CURLMOPT_TIMERDATA, loop);
}

/* All but the thread. 0 or -errno. */
static int set_up(struct http_loop *loop)
{
	struct epoll_event e = {.events = EPOLLIN};

	loop->multi = curl_multi_init();
	if (!loop->multi)
		return -ENOMEM;
	set_up_curl(loop);
	loop->epoll = epoll_create1(EPOLL_CLOEXEC);
	loop->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	e.data.fd = loop->wake;
	if (loop->epoll < 0 || loop->wake < 0 || epoll_ctl(loop->epoll, EPOLL_CTL_ADD, loop->wake, &e) < 0)
		return -errno;
	return 0;
}

static void tear_down(struct http_loop *loop)
{
	if (loop->multi)
		(void)curl_multi_cleanup(loop->multi); /* it may still say what sockets it closes */
	loop->epoll = fd_close(loop->epoll);
	loop->wake = fd_close(loop->wake);
	(void)pthread_mutex_destroy(&loop->lock);
	mem_free(loop);
}

int http_loop_new(const char *name, struct http_loop **ret)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	(void)pthread_once(&once, init_curl);
	struct http_loop *loop = mem_calloc(1, sizeof *loop);
	if (!loop)
		return -ENOMEM;
	loop->epoll = loop->wake = -1;
	list_init(&loop->tasks);
	list_init(&loop->timers);
	loop->timer_least_ns = loop->curl_at_ns = HTTP_NEVER;
	loop->now_ns = clock_mono_ns();
	(void)strncpy(loop->name, name, sizeof loop->name - 1);
	(void)pthread_mutex_init(&loop->lock, NULL);
	int rc = set_up(loop);
	if (rc == 0)
		rc = -pthread_create(&loop->thread, NULL, loop_main, loop);
	if (rc < 0) {
		tear_down(loop);
		return rc;
	}
	*ret = loop;
	return 0;
}

struct http_loop *http_loop_free(struct http_loop *loop)
{
	if (!loop)
		return NULL;
	pthread_mutex_lock(&loop->lock);
	loop->stop = true;
	pthread_mutex_unlock(&loop->lock);
	wake(loop);
	(void)pthread_join(loop->thread, NULL);
	CHECK(list_empty(&loop->timers));
	tear_down(loop);
	return NULL;
}

int64_t http_now_ns(const struct http_loop *loop)
{
	return loop->now_ns;
}
