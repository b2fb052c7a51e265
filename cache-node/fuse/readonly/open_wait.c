/*
 * Opens that wait for the rest of their file (spec.volume.openWait). A model server maps a file once and keeps the map: made
 * while the file is complete, the map is passed through for as long as it lives.
 *
 * An OPEN that waits is parked, so a successor finds it and waits again; WAITERS_MAX of them leave most parking places to
 * READs. Life of a waiter: free -> waits, with a load of its file -> taken by the thread, which ends the load and answers ->
 * free. Whether it is worth waiting for is reckoned from what came meanwhile: a file that will not be complete in time is opened
 * at once.
 */
#include <errno.h>

#include "cache-node/cache/fill/prefetcher.h"
#include "cache-node/fuse/readonly/internal.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

enum { WAITERS_MAX = SHM_PARKED / 8 };
#define TICK_NS (100 * NS_PER_MS)
#define SURE_NS NS_PER_S /* before that a rate says nothing: the first byte may take long */

struct waiter {
	struct prefetcher
		prefetcher; /* reserves nothing: the file is open, and may be part of a model that has */
	struct cache_load load;
	struct open_waits *all;
	fuse_req_t req;
	fuse_ino_t id;
	struct fuse_file_info fi;
	struct open_file *file; /* one reference; NULL: the place is free */
	uint32_t holder;
	int64_t since_ns;
	uint64_t had; /* bytes, then */
	bool begun;   /* else the thread leaves it alone: its request is still being handed over */
	bool loaded, interrupted;
};

struct open_waits {
	struct session *session;
	open_answer_fn *answer_open;
	pthread_mutex_t lock; /* guards all below */
	pthread_cond_t change;
	struct waiter waiters[WAITERS_MAX];
	pthread_t thread;
	bool started, stop;
};

/* ---- whether it goes on waiting ---- */

/* At the rate at which bytes came, the rest would come too late. */
static bool is_hopeless(const struct waiter *w, int64_t now_ns)
{
	int64_t waited_ns = now_ns - w->since_ns, most_ns = w->all->session->view.open_wait_ns;
	uint64_t has = cache_object_cached_bytes(w->file->object), came = has > w->had ? has - w->had : 0;

	if (waited_ns >= most_ns)
		return true;
	if (waited_ns < SURE_NS || !came) /* a store that is asked for much may begin late */
		return false;
	double left = w->file->size > has ? (double)(w->file->size - has) : 0;
	return left * (double)waited_ns > (double)came * (double)(most_ns - waited_ns);
}

/* all->lock is held. */
static struct waiter *find_ready(struct open_waits *all, bool *ret_any)
{
	int64_t now_ns = clock_mono_ns();

	*ret_any = false;
	for (size_t i = 0; i < LENGTH(all->waiters); i++) {
		struct waiter *w = &all->waiters[i];
		if (!w->file || !w->begun)
			continue;
		*ret_any = true;
		if (w->loaded || w->interrupted || all->stop || is_hopeless(w, now_ns))
			return w;
	}
	return NULL;
}

/* ---- the answer ---- */

static void answer(void *ctx)
{
	struct waiter *w = ctx;
	struct session *s = w->all->session;

	fuse_req_interrupt_func(w->req, NULL, NULL);
	if (w->interrupted) {
		session_reply_error(s, w->req, -EINTR);
		open_file_put(s, w->file);
	} else {
		w->all->answer_open(s, w->req, w->id, w->file, &w->fi);
	}
}

/* all->lock is held, but not meanwhile. */
static void finish(struct open_waits *all, struct waiter *w)
{
	struct cache_object *object = w->file->object;

	(void)pthread_mutex_unlock(&all->lock);
	cache_load_cancel(object, &w->load);
	(void)pthread_mutex_lock(&all->lock);
	while (!w->loaded)
		(void)pthread_cond_wait(&all->change, &all->lock);
	(void)pthread_mutex_unlock(&all->lock);
	cache_close(object);
	slots_answer_held(all->session, w->holder, answer, w);
	(void)pthread_mutex_lock(&all->lock);
	w->file = NULL;
}

static void *waits_main(void *arg)
{
	struct open_waits *all = arg;
	bool any;

	(void)pthread_setname_np(pthread_self(), "fuse-open"); /* only for people */
	(void)pthread_mutex_lock(&all->lock);
	for (;;) {
		struct waiter *w = find_ready(all, &any);
		if (w) {
			finish(all, w);
		} else if (any) {
			clock_cond_wait_until(&all->change, &all->lock, clock_mono_ns() + TICK_NS);
		} else if (all->stop) {
			break;
		} else {
			(void)pthread_cond_wait(&all->change, &all->lock);
		}
	}
	(void)pthread_mutex_unlock(&all->lock);
	return NULL;
}

/* ---- the way in ---- */

static void on_loaded(struct cache_load *l, int status, const struct err *err)
{
	struct waiter *w = l->ctx;

	(void)status, (void)err; /* the reads will say what is wrong */
	(void)pthread_mutex_lock(&w->all->lock);
	w->loaded = true;
	(void)pthread_cond_broadcast(&w->all->change);
	(void)pthread_mutex_unlock(&w->all->lock);
}

static void on_interrupt(fuse_req_t req, void *arg)
{
	struct waiter *w = arg;

	(void)req; /* libfuse holds a lock of it: it is answered by the thread */
	(void)pthread_mutex_lock(&w->all->lock);
	w->interrupted = true;
	(void)pthread_cond_broadcast(&w->all->change);
	(void)pthread_mutex_unlock(&w->all->lock);
}

/* Whether the kernel would read the file itself if it were complete, and it is not. */
static bool is_worth_it(struct session *s, fuse_ino_t id, const struct open_file *f)
{
	if (!s->waits || !backing_is_worth_it(s, f) || cache_object_state(f->object) == CACHE_COMPLETE ||
	    f->size > cache_object_room(f->object))
		return false;
	(void)pthread_mutex_lock(&s->opens_lock);
	const struct shm_node *node = nodes_get(s->nodes, id);
	bool cached = !node || atomic_load(&node->opens_cached);
	(void)pthread_mutex_unlock(&s->opens_lock);
	return !cached;
}

/* all->lock is held. NULL: as many wait as may, or there is no thread. */
static struct waiter *take_place(struct open_waits *all)
{
	if (!all->started)
		all->started = pthread_create(&all->thread, NULL, waits_main, all) == 0;
	for (size_t i = 0; i < LENGTH(all->waiters) && all->started && !all->stop; i++)
		if (!all->waiters[i].file)
			return &all->waiters[i];
	return NULL;
}

bool open_waits(struct session *s, fuse_req_t req, fuse_ino_t id, struct open_file *f,
		const struct fuse_file_info *fi)
{
	if (!is_worth_it(s, id, f))
		return false;
	(void)pthread_mutex_lock(&s->waits->lock);
	struct waiter *w = take_place(s->waits);
	if (w)
		*w = (struct waiter){.load = {.done = on_loaded, .ctx = w},
				     .prefetcher.kind = PREFETCH_OPEN_WAIT,
				     .all = s->waits,
				     .req = req,
				     .id = id,
				     .fi = *fi,
				     .file = f,
				     .holder = slots_take_holder(),
				     .since_ns = clock_mono_ns(),
				     .had = cache_object_cached_bytes(f->object)};
	(void)pthread_mutex_unlock(&s->waits->lock);
	if (!w)
		return false;
	w->holder = slots_park_held(s, w->holder);
	cache_open(f->object);
	fuse_req_interrupt_func(req, on_interrupt, w);
	prefetcher_load(&w->prefetcher, f->object, &w->load);
	(void)pthread_mutex_lock(&s->waits->lock);
	w->begun = true;
	(void)pthread_cond_broadcast(&s->waits->change);
	(void)pthread_mutex_unlock(&s->waits->lock);
	return true;
}

/* ---- life ---- */

int open_waits_new(struct session *s, open_answer_fn *answer_open)
{
	if (s->view.open_wait_ns <= 0 || !s->passthrough)
		return 0;
	struct open_waits *all = mem_calloc(1, sizeof *all);
	if (!all)
		return -ENOMEM;
	all->session = s;
	all->answer_open = answer_open;
	(void)pthread_mutex_init(&all->lock, NULL);
	clock_cond_init(&all->change);
	s->waits = all;
	return 0;
}

void open_waits_free(struct session *s)
{
	struct open_waits *all = s->waits;

	if (!all)
		return;
	(void)pthread_mutex_lock(&all->lock);
	all->stop = true;
	(void)pthread_cond_broadcast(&all->change);
	(void)pthread_mutex_unlock(&all->lock);
	if (all->started)
		(void)pthread_join(all->thread, NULL);
	s->waits = mem_free(all);
}
