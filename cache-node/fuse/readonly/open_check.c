/*
 * On a mount that follows its dataset, the open of a file with nothing cached waits for the store's first response. If the object
 * has been replaced, the open waits for the sync that this starts, and then fails with ESTALE. The kernel hides that error once: it
 * looks the name up again, and opens the new file.
 *
 * The first response is that of the fetch which the first read would start. Such an OPEN is parked, so a successor checks again.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/fuse/readonly/internal.h"
#include "cache-node/profile/profile.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/task.h"

#define RESPONSE_NS (2 * NS_PER_S)
#define SYNC_NS     (10 * NS_PER_S) /* covers the pause after the previous such sync */
#define POLL_NS     (5 * NS_PER_MS)
#define CHECKS_MAX  (SHM_PARKED / 4) /* further opens are not checked */
#define REFETCH_MAX (UINT64_C(16) << 20)

struct check {
	struct list link;
	struct open_checks *all;
	struct cache_object *object; /* one reference; NULL until a load has begun */
	struct cache_read probe;
	struct cache_load load; /* in place of the probe and the OPEN, if it has a callback */
	char *path;             /* of the load; owned */
	int status;
	bool is_done; /* guarded by all->lock, with status: the cache has let go of it */

	fuse_req_t req; /* NULL once it is answered */
	fuse_ino_t id;
	struct fuse_file_info fi;
	struct open_file *file; /* one reference; NULL while it waits for the sync */
	struct profile_op *profile;
	uint32_t holder;
	uint64_t replacements;
	int64_t until_ns;
};

struct open_checks {
	struct session *session;
	open_answer_fn *answer_open;
	struct task task;
	pthread_mutex_t lock;
	pthread_cond_t done;
	struct list added;  /* guarded by lock */
	struct list checks; /* the task's */
	_Atomic uint32_t count;
};

/* ---- answers ---- */

static void answer_open(void *check)
{
	struct check *c = check;
	struct session *s = c->all->session;
	int r = c->file ? 0 : open_file_get(s, c->id, &c->file);

	if (r)
		session_reply_error(s, c->req, r);
	else
		c->all->answer_open(s, c->req, c->id, TAKE(c->file), &c->fi);
}

static void answer_stale(void *check)
{
	(void)fuse_reply_err(((struct check *)check)->req, ESTALE);
}

static void answer(struct check *c, void (*how)(void *check))
{
	slots_answer_held(c->all->session, c->holder, how, c);
	profile_end(TAKE(c->profile));
	c->req = NULL;
}

/* A covered node can become the new file only if nobody uses the old one. */
static void release_file(struct session *s, struct check *c)
{
	(void)pthread_mutex_lock(&s->opens_lock);
	const struct shm_node *node = nodes_get(s->nodes, c->id);
	if (!node || (!atomic_load(&node->opens_cached) && !atomic_load(&node->opens_passthrough)))
		open_file_let_go(s, c->file);
	c->replacements = s->replacements;
	(void)pthread_mutex_unlock(&s->opens_lock);
	open_file_put(s, TAKE(c->file));
}

/* Where no sync helps, the file is opened, and its reads fail. */
static void await_sync(struct session *s, struct check *c)
{
	(void)pthread_rwlock_rdlock(&s->tree);
	const struct shm_node *node = nodes_get(s->nodes, c->id);
	bool has_changed = !node || node->flags & SHM_NODE_DETACHED || s->replacements != c->replacements;
	uint64_t shown = s->shm.h->versions[atomic_load(&s->shm.h->current)].number;
	(void)pthread_rwlock_unlock(&s->tree);

	if (has_changed)
		answer(c, answer_stale);
	else if (clock_mono_ns() >= c->until_ns || !s->view.expects_version(s->view.ctx, shown, c->until_ns))
		answer(c, answer_open);
}

/* Returns when to look at @c again. */
static int64_t advance(struct session *s, struct check *c, bool is_done)
{
	bool is_stale = is_done && c->status == -ESTALE;

	if (c->req && c->file && is_stale) {
		release_file(s, c);
		c->until_ns = clock_mono_ns() + SYNC_NS;
		if (s->live && live_forget(s, c->id))
			answer(c, answer_stale);
	} else if (c->req && c->file && (is_done || clock_mono_ns() >= c->until_ns)) {
		answer(c, answer_open);
	}
	if (c->req && !c->file)
		await_sync(s, c);
	if (c->req)
		return c->file ? c->until_ns : clock_mono_ns() + POLL_NS;
	if (is_done || c->load.done)
		return TASK_NEVER;
	if (clock_mono_ns() < c->until_ns + RESPONSE_NS) /* the opener's first read takes over the fetch */
		return c->until_ns + RESPONSE_NS;
	cache_read_cancel(&c->probe);
	return TASK_NEVER;
}

static void check_free(struct check *c)
{
	list_remove(&c->link);
	c->all->count--;
	(void)cache_put(c->object);
	(void)mem_free(c->path);
	(void)mem_free(c);
}

static void take_added(struct open_checks *all)
{
	LOCK_GUARD(&all->lock);
	list_for_each_safe (l, next, &all->added) {
		list_remove(l);
		list_push_back(&all->checks, l);
	}
}

static void end_fetch(struct check *c, int status)
{
	struct open_checks *all = c->all;

	LOCK_GUARD(&all->lock);
	c->status = status;
	c->is_done = true;
	(void)pthread_cond_broadcast(&all->done);
	task_wake(&all->task);
}

static void begin_load(struct session *s, struct check *c)
{
	CLEANUP(free_str) char *path = TAKE(c->path);
	struct vfs_entry f;

	(void)pthread_rwlock_rdlock(&s->tree);
	int r = vfs_resolve(s->trees[atomic_load(&s->shm.h->current)], path, strlen(path), &f);
	(void)pthread_rwlock_unlock(&s->tree);
	if (!r && f.e.type == VFS_FILE && f.e.size && f.e.size <= REFETCH_MAX &&
	    vfs_open(s->view.fs, &f, VFS_READ, &c->object, NULL) == 0)
		cache_load_start(c->object, &c->load);
	else
		end_fetch(c, 0);
}

static int64_t run(void *ctx)
{
	struct open_checks *all = ctx;
	int64_t due_ns = TASK_NEVER;

	take_added(all);
	list_for_each_safe (l, next, &all->checks) {
		struct check *c = LIST_ENTRY(l, struct check, link);
		if (c->path)
			begin_load(all->session, c);
		(void)pthread_mutex_lock(&all->lock);
		bool is_done = c->is_done;
		(void)pthread_mutex_unlock(&all->lock);
		int64_t at_ns = advance(all->session, c, is_done);
		due_ns = MIN(due_ns, at_ns);
		if (is_done && !c->req)
			check_free(c);
	}
	return due_ns;
}

/* ---- the way in ---- */

static void on_response(struct cache_read *r, int status, UNUSED const struct iovec *iov, UNUSED int count,
			UNUSED const struct err *err)
{
	end_fetch(r->ctx, status);
}

static void on_loaded(struct cache_load *l, int status, UNUSED const struct err *err)
{
	end_fetch(l->ctx, status);
}

static struct check *check_new(struct open_checks *all)
{
	struct check *c = all->count < CHECKS_MAX ? mem_calloc(1, sizeof *c) : NULL;

	if (!c)
		return NULL;
	list_init(&c->link);
	c->all = all;
	all->count++;
	return c;
}

static void hand_over(struct check *c)
{
	struct open_checks *all = c->all;

	LOCK_GUARD(&all->lock);
	list_push_back(&all->added, &c->link);
	task_wake_at(&all->task, c->is_done || !c->req ? TASK_NOW : c->until_ns);
}

/* If the file is open and nothing has come, its check has been tried in vain. */
static bool needs_check(struct session *s, fuse_ino_t id, const struct open_file *f)
{
	const struct shm_node *node = nodes_get(s->nodes, id);

	return s->checks && node && !atomic_load(&node->opens_cached) && f->object &&
	       cache_object_state(f->object) != CACHE_COMPLETE && !cache_object_cached_bytes(f->object) &&
	       s->view.expects_version(s->view.ctx, 0, TASK_NEVER);
}

bool open_checks(struct session *s, fuse_req_t req, fuse_ino_t id, struct open_file *f,
		 const struct fuse_file_info *fi)
{
	struct check *c = needs_check(s, id, f) ? check_new(s->checks) : NULL;

	if (!c)
		return false;
	c->probe = (struct cache_read){.length = 1,
				       .stream = (uintptr_t)c,
				       .prefetch = true,
				       .is_probe = true,
				       .done = on_response,
				       .ctx = c};
	c->object = cache_ref(f->object);
	c->req = req;
	c->id = id;
	c->fi = *fi;
	c->file = f;
	c->until_ns = clock_mono_ns() + RESPONSE_NS;
	c->holder = slots_park_held(s, slots_take_holder());
	(void)pthread_mutex_lock(&s->opens_lock);
	open_file_hold(f); /* so that what arrives is kept for the reader */
	(void)pthread_mutex_unlock(&s->opens_lock);
	cache_read_start(c->object, &c->probe);
	c->profile = profile_wait(TAKE(profile_current), WAIT_DATA);
	hand_over(c);
	return true;
}

void open_checks_refetch(struct session *s, const char *path)
{
	CLEANUP(free_str) char *copy = s->checks ? mem_strdup(path) : NULL;
	struct check *c = copy ? check_new(s->checks) : NULL;

	if (!c)
		return;
	c->path = TAKE(copy);
	c->load = (struct cache_load){.done = on_loaded, .ctx = c, .guess = true, .certain = true};
	hand_over(c);
}

/* ---- life ---- */

int open_checks_new(struct session *s, open_answer_fn *answer_open_fn)
{
	if (!s->view.expects_version || s->shm.h->features & SHM_PINNED)
		return 0;
	struct open_checks *all = s->checks = mem_calloc(1, sizeof *all);
	if (!all)
		return -ENOMEM;
	all->session = s;
	all->answer_open = answer_open_fn;
	list_init(&all->added);
	list_init(&all->checks);
	(void)pthread_mutex_init(&all->lock, NULL);
	(void)pthread_cond_init(&all->done, NULL);
	return task_start(&all->task, &(struct task_config){.name = "open-check", .run = run, .ctx = all},
			  TASK_NEVER);
}

void open_checks_free(struct session *s)
{
	struct open_checks *all = s->checks;

	if (!all)
		return;
	task_stop(&all->task);
	take_added(all);
	list_for_each_safe (l, next, &all->checks) {
		struct check *c = LIST_ENTRY(l, struct check, link);
		if (!c->object)
			end_fetch(c, 0);
		else if (c->load.done)
			cache_load_cancel(c->object, &c->load);
		else
			cache_read_cancel(&c->probe);
		(void)pthread_mutex_lock(&all->lock);
		while (!c->is_done)
			(void)pthread_cond_wait(&all->done, &all->lock);
		(void)pthread_mutex_unlock(&all->lock);
		if (c->req)
			answer(c, answer_open);
		check_free(c);
	}
	(void)pthread_cond_destroy(&all->done);
	(void)pthread_mutex_destroy(&all->lock);
	s->checks = mem_free(all);
}
