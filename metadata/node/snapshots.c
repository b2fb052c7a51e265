/*
 * Two works may be under way, one of each kind: WORK_SAVE writes new.part from a view, WORK_TAKE reads what another
 * member sent. Each is asked for by the loop, done by the thread, and told by a task on the loop; its fields belong to
 * whoever has its turn.
 */
#include "metadata/node/snapshots.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "metadata/node/snapshot_folder.h"

enum work_kind { WORK_SAVE, WORK_TAKE, WORKS };
enum work_state { WORK_IDLE, WORK_ASKED, WORK_ENDED };

struct work {
	enum work_state state; /* guarded by lock */
	struct raft_snapshot what;
	void *view;  /* SAVE: to be written */
	void *taken; /* TAKE: the state that was loaded */
	int status;
	struct err err;
};

struct snapshots {
	int dir_fd;
	struct loop *loop;
	struct snapshot_folder folder;
	const struct snapshots_ops *ops;
	void *owner;
	char part[SNAPSHOT_NAME_MAX]; /* what is received; "": nothing */
	struct loop_task ended;
	pthread_t thread;
	bool running;

	pthread_mutex_t lock;
	pthread_cond_t wake;
	struct work works[WORKS];
	bool stop; /* guarded by lock */
};

/* ---- works ---- */

static void *snapshots_main(void *arg)
{
	struct snapshots *s = arg;

	(void)pthread_mutex_lock(&s->lock);
	for (;;) {
		struct work *w = NULL;
		for (int i = 0; i < WORKS && !w; i++)
			w = s->works[i].state == WORK_ASKED ? &s->works[i] : NULL;
		if (!w && s->stop)
			break;
		if (!w) {
			(void)pthread_cond_wait(&s->wake, &s->lock);
			continue;
		}
		(void)pthread_mutex_unlock(&s->lock);
		w->err = (struct err){0};
		w->status = w == &s->works[WORK_SAVE]
				    ? snapshot_folder_save(&s->folder, &w->what, w->view, &w->err)
				    : snapshot_folder_take(&s->folder, s->part, &w->what, &w->taken, &w->err);
		(void)pthread_mutex_lock(&s->lock);
		w->state = WORK_ENDED;
		loop_post(s->loop, &s->ended);
	}
	(void)pthread_mutex_unlock(&s->lock);
	return NULL;
}

static enum work_state state_of(struct snapshots *s, enum work_kind kind)
{
	(void)pthread_mutex_lock(&s->lock);
	enum work_state state = s->works[kind].state;
	(void)pthread_mutex_unlock(&s->lock);
	return state;
}

static void set_state(struct snapshots *s, enum work_kind kind, enum work_state state)
{
	(void)pthread_mutex_lock(&s->lock);
	s->works[kind].state = state;
	(void)pthread_cond_signal(&s->wake);
	(void)pthread_mutex_unlock(&s->lock);
}

static void on_ended(struct loop_task *t)
{
	struct snapshots *s = CONTAINER_OF(t, struct snapshots, ended);

	if (state_of(s, WORK_SAVE) == WORK_ENDED) {
		const struct work w = s->works[WORK_SAVE];
		set_state(s, WORK_SAVE, WORK_IDLE);
		s->ops->saved(s->owner, w.status, &w.what, &w.err);
	}
	if (state_of(s, WORK_TAKE) == WORK_ENDED) {
		const struct work w = s->works[WORK_TAKE];
		s->works[WORK_TAKE].taken = NULL;
		s->part[0] = 0;
		set_state(s, WORK_TAKE, WORK_IDLE);
		s->ops->taken(s->owner, w.status, w.taken, &w.err);
	}
}

/* ---- for the owner ---- */

int snapshots_open(int dir_fd, struct loop *l, const struct machine *m, const struct snapshots_ops *ops,
		   void *owner, struct snapshots **ret, struct err *err)
{
	struct snapshots *s = mem_calloc(1, sizeof *s);

	if (!s)
		return err_set(err, -ENOMEM, "out of memory");
	s->loop = l;
	s->folder = (struct snapshot_folder){&snapshot_dir_ops, &s->dir_fd, m, NULL};
	s->ops = ops;
	s->owner = owner;
	(void)pthread_mutex_init(&s->lock, NULL);
	(void)pthread_cond_init(&s->wake, NULL);
	loop_task_init(&s->ended, on_ended);
	s->dir_fd = fcntl(dir_fd, F_DUPFD_CLOEXEC, 0);
	int r = s->dir_fd < 0 ? -errno : -pthread_create(&s->thread, NULL, snapshots_main, s);
	s->running = r == 0;
	if (r) {
		(void)snapshots_free(s);
		return err_set(err, r, "the snapshots directory: %s", err_text(r));
	}
	(void)unlinkat(s->dir_fd, SNAPSHOT_NEW_PART, 0);
	*ret = s;
	return 0;
}

struct snapshots *snapshots_free(struct snapshots *s)
{
	if (!s)
		return NULL;
	if (s->running) {
		(void)pthread_mutex_lock(&s->lock);
		s->stop = true;
		(void)pthread_cond_signal(&s->wake);
		(void)pthread_mutex_unlock(&s->lock);
		(void)pthread_join(s->thread, NULL);
	}
	loop_unpost(s->loop, &s->ended);
	(void)s->folder.machine->free(s->works[WORK_TAKE].taken);
	(void)fd_close(s->dir_fd);
	(void)pthread_cond_destroy(&s->wake);
	(void)pthread_mutex_destroy(&s->lock);
	return mem_free(s);
}

void snapshots_allow_stores(struct snapshots *s)
{
	s->folder.stores_fd = &s->dir_fd;
}

static void tell_damaged(const char *name, const char *why)
{
	log_write(LOG_ERROR, "a snapshot is damaged", LOG_STR("file", name), LOG_STR("why", why), NULL);
}

int snapshots_load(struct snapshots *s, struct raft_snapshot *ret, void **ret_state, struct err *err)
{
	return snapshot_folder_load(&s->folder, tell_damaged, ret, ret_state, err);
}

int snapshots_begin(struct snapshots *s, const struct raft_snapshot *first, void *state, struct err *err)
{
	void *empty = NULL, *view = NULL;
	int r = state ? 0 : s->folder.machine->make(&empty);

	if (r == 0)
		r = s->folder.machine->view(state ? state : empty, &view);
	if (r)
		r = err_set(err, r, "%s", err_text(r));
	else
		r = snapshot_folder_save(&s->folder, first, view, err);
	(void)s->folder.machine->free(empty);
	return r;
}

int snapshots_save(struct snapshots *s, const struct raft_snapshot *what, void *view)
{
	if (state_of(s, WORK_SAVE) != WORK_IDLE) {
		(void)s->folder.machine->view_free(view);
		return -EBUSY;
	}
	s->works[WORK_SAVE].what = *what;
	s->works[WORK_SAVE].view = view;
	set_state(s, WORK_SAVE, WORK_ASKED);
	return 0;
}

int snapshots_newest(struct snapshots *s, struct stream_file *ret, struct raft_snapshot *ret_what)
{
	struct stream_file f = {0};

	f.fd = snapshot_folder_newest(&s->folder, ret_what, &f.bytes, &f.digest);
	if (f.fd < 0)
		return f.fd;
	*ret = f;
	return 0;
}

int snapshots_receive(struct snapshots *s, const struct wire_offer *o, int *ret_fd, uint64_t *ret_have)
{
	char part[SNAPSHOT_NAME_MAX], hex[HASH256_HEX];

	if (state_of(s, WORK_TAKE) != WORK_IDLE)
		return -EBUSY;
	hash256_hex(&o->digest, hex);
	(void)snprintf(part, SNAPSHOT_NAME_MAX, "%s.part", hex);
	if (strcmp(s->part, part) != 0 && state_of(s, WORK_SAVE) == WORK_IDLE)
		snapshot_folder_drop_parts(&s->folder, part);
	CLEANUP(fd_close) int fd = openat(s->dir_fd, part, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	off_t have = fd < 0 ? -1 : lseek(fd, 0, SEEK_END);
	if (have < 0)
		return -errno;
	if ((uint64_t)have > o->bytes && ftruncate(fd, have = 0) < 0)
		return -errno;
	memcpy(s->part, part, SNAPSHOT_NAME_MAX);
	s->works[WORK_TAKE].what = o->message.snapshot;
	*ret_fd = fd_take(&fd);
	*ret_have = (uint64_t)have;
	return 0;
}

void snapshots_take(struct snapshots *s)
{
	CHECK(s->part[0] && state_of(s, WORK_TAKE) == WORK_IDLE);
	set_state(s, WORK_TAKE, WORK_ASKED);
}
