/*
 * Two works may be under way, one of each kind: WORK_SAVE writes new.part from a view, WORK_TAKE reads what another
 * member sent. Each is asked for by the loop, done by the thread, and told by a task on the loop; its fields belong to
 * whoever has its turn.
 */
#include "metadata/node/snapshots.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/failpoint.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "metadata/node/snapshot_file.h"

#define KEPT           2
#define NEW_PART       "new.part"
#define DAMAGED        "damaged" /* the last such one, for whoever wants to know why */
#define NAME_MAX_BYTES (HASH256_HEX + 8)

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
	const struct machine *machine;
	const struct snapshots_ops *ops;
	void *owner;
	char part[NAME_MAX_BYTES]; /* what is received; "": nothing */
	struct loop_task ended;
	pthread_t thread;
	bool running;

	pthread_mutex_t lock;
	pthread_cond_t wake;
	struct work works[WORKS];
	bool stop; /* guarded by lock */
};

/* ---- files ---- */

static void name_of(const struct raft_snapshot *s, char out[NAME_MAX_BYTES])
{
	(void)snprintf(out, NAME_MAX_BYTES, "%016" PRIx64 "-%016" PRIx64 ".snap", s->index, s->term);
}

static bool has_end(const char *name, const char *end)
{
	size_t len = strlen(name), end_len = strlen(end);

	return len >= end_len && strcmp(name + len - end_len, end) == 0;
}

/* The names of all snapshots, the newest (at most @max) in falling order. Returns how many there are, or -errno. */
static int list_names(int dir_fd, char (*ret)[NAME_MAX_BYTES], int max)
{
	int fd = openat(dir_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC), count = 0, kept = 0;
	DIR *d = fd < 0 ? NULL : fdopendir(fd);

	if (!d)
		return -errno;
	for (const struct dirent *e; (e = readdir(d));) {
		if (strlen(e->d_name) >= NAME_MAX_BYTES || !has_end(e->d_name, ".snap"))
			continue;
		count++;
		int at = kept;
		for (; at > 0 && strcmp(ret[at - 1], e->d_name) < 0; at--)
			if (at < max)
				memcpy(ret[at], ret[at - 1], NAME_MAX_BYTES);
		if (at < max)
			(void)snprintf(ret[at], NAME_MAX_BYTES, "%s", e->d_name);
		kept = MIN(kept + 1, max);
	}
	(void)closedir(d);
	return count;
}

/* Removes all with @end but those in @keep. */
static void prune(int dir_fd, const char *end, char (*keep)[NAME_MAX_BYTES], int count)
{
	int fd = openat(dir_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *d = fd < 0 ? NULL : fdopendir(fd);

	if (!d)
		return; /* next time */
	for (const struct dirent *e; (e = readdir(d));) {
		bool kept = !has_end(e->d_name, end);
		for (int i = 0; i < count; i++)
			kept = kept || strcmp(e->d_name, keep[i]) == 0;
		if (!kept)
			(void)unlinkat(dir_fd, e->d_name, 0);
	}
	(void)closedir(d);
}

/* Gives a whole and durable file its name, durably, and lets the old ones go. */
static int publish(int dir_fd, const char *part, const struct raft_snapshot *what)
{
	char names[KEPT][NAME_MAX_BYTES], name[NAME_MAX_BYTES];

	name_of(what, name);
	FAILPOINT(SNAPSHOT_NAME);
	if (renameat(dir_fd, part, dir_fd, name) < 0)
		return -errno;
	FAILPOINT(SNAPSHOT_NAMED);
	if (fsync(dir_fd) < 0)
		return -errno;
	FAILPOINT(SNAPSHOT_KEPT);
	int count = list_names(dir_fd, names, KEPT);
	if (count > KEPT)
		prune(dir_fd, ".snap", names, KEPT);
	return 0;
}

/* ---- works ---- */

static int save(struct snapshots *s, const struct raft_snapshot *what, void *view, struct err *err)
{
	CLEANUP(fd_close)
	int fd = openat(s->dir_fd, NEW_PART, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	int r = fd < 0 ? -errno : 0;

	if (r) {
		(void)s->machine->view_free(view);
		return err_set(err, r, "making a snapshot: %s", err_text(r));
	}
	r = snapshot_write(fd, s->machine, what, view, err);
	if (r == 0) {
		r = publish(s->dir_fd, NEW_PART, what);
		if (r)
			r = err_set(err, r, "naming a snapshot: %s", err_text(r));
	}
	if (r)
		(void)unlinkat(s->dir_fd, NEW_PART, 0);
	return r;
}

static bool is_same(const struct raft_snapshot *a, const struct raft_snapshot *b)
{
	uint8_t x[SNAPSHOT_HEADER_BYTES], y[SNAPSHOT_HEADER_BYTES];

	snapshot_header_encode(a, x);
	snapshot_header_encode(b, y);
	return memcmp(x, y, sizeof x) == 0;
}

static int take(struct snapshots *s, struct work *w)
{
	CLEANUP(fd_close) int fd = openat(s->dir_fd, s->part, O_RDONLY | O_CLOEXEC);
	struct raft_snapshot is;
	int r = fd < 0 ? err_set(&w->err, -errno, "%s", err_text(-errno)) : 0;

	if (r == 0)
		r = snapshot_read(fd, s->machine, &is, &w->taken, &w->err);
	if (r == 0 && !is_same(&is, &w->what))
		r = err_set(&w->err, -ERR_CORRUPT, "it is another one than its message says");
	if (r == 0) {
		r = fsync(fd) < 0 ? -errno : publish(s->dir_fd, s->part, &is);
		if (r)
			r = err_set(&w->err, r, "keeping a snapshot: %s", err_text(r));
	}
	if (r) {
		(void)unlinkat(s->dir_fd, s->part, 0);
		w->taken = s->machine->free(w->taken);
	}
	return r;
}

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
		w->status = w == &s->works[WORK_SAVE] ? save(s, &w->what, w->view, &w->err) : take(s, w);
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
	s->machine = m;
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
		return err_set(err, r, "the folder of snapshots: %s", err_text(r));
	}
	(void)unlinkat(s->dir_fd, NEW_PART, 0);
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
	(void)s->machine->free(s->works[WORK_TAKE].taken);
	(void)fd_close(s->dir_fd);
	(void)pthread_cond_destroy(&s->wake);
	(void)pthread_mutex_destroy(&s->lock);
	return mem_free(s);
}

int snapshots_load(struct snapshots *s, struct raft_snapshot *ret, void **ret_state, struct err *err)
{
	char names[KEPT][NAME_MAX_BYTES];
	int count = list_names(s->dir_fd, names, KEPT), r = -ENOENT, damaged = 0;

	if (count < 0)
		return err_set(err, count, "the folder of snapshots: %s", err_text(count));
	for (int i = 0; i < MIN(count, KEPT); i++) {
		CLEANUP(fd_close) int fd = openat(s->dir_fd, names[i], O_RDONLY | O_CLOEXEC);
		r = fd < 0 ? err_set(err, -errno, "%s", err_text(-errno))
			   : snapshot_read(fd, s->machine, ret, ret_state, err);
		if (r != -ERR_CORRUPT && r != -EIO)
			break;
		damaged++;
		log_write(LOG_ERROR, "a snapshot is damaged", LOG_STR("file", names[i]),
			  LOG_STR("why", err_words(err, r)), NULL);
	}
	/* As the newest it would be handed to others, and be kept in place of a good one. */
	for (int i = 0; r == 0 && i < damaged; i++)
		(void)renameat(s->dir_fd, names[i], s->dir_fd, DAMAGED);
	return r && count ? err_wrap(err, r, "snapshot %s", names[0]) : r;
}

int snapshots_begin(struct snapshots *s, const struct raft_snapshot *first, void *state, struct err *err)
{
	void *empty = NULL, *view = NULL;
	int r = state ? 0 : s->machine->make(&empty);

	if (r == 0)
		r = s->machine->view(state ? state : empty, &view);
	if (r)
		r = err_set(err, r, "%s", err_text(r));
	else
		r = save(s, first, view, err);
	(void)s->machine->free(empty);
	return r;
}

int snapshots_save(struct snapshots *s, const struct raft_snapshot *what, void *view)
{
	if (state_of(s, WORK_SAVE) != WORK_IDLE) {
		(void)s->machine->view_free(view);
		return -EBUSY;
	}
	s->works[WORK_SAVE].what = *what;
	s->works[WORK_SAVE].view = view;
	set_state(s, WORK_SAVE, WORK_ASKED);
	return 0;
}

int snapshots_newest(struct snapshots *s, struct stream_file *ret, struct raft_snapshot *ret_what)
{
	char names[1][NAME_MAX_BYTES];
	uint8_t header[SNAPSHOT_HEADER_BYTES];
	struct stream_file f = {0};
	int count = list_names(s->dir_fd, names, 1);

	if (count <= 0)
		return count ? count : -ENOENT;
	CLEANUP(fd_close) int fd = openat(s->dir_fd, names[0], O_RDONLY | O_CLOEXEC);
	int r = fd < 0 ? -errno : snapshot_measure(fd, &f.bytes, &f.digest);
	if (r == 0)
		r = fd_pread_full(fd, header, sizeof header, 0);
	if (r == 0)
		r = snapshot_header_decode(header, ret_what);
	if (r)
		return r;
	f.fd = fd_take(&fd);
	*ret = f;
	return 0;
}

int snapshots_receive(struct snapshots *s, const struct wire_offer *o, int *ret_fd, uint64_t *ret_have)
{
	char part[1][NAME_MAX_BYTES], hex[HASH256_HEX];

	if (state_of(s, WORK_TAKE) != WORK_IDLE)
		return -EBUSY;
	hash256_hex(&o->digest, hex);
	(void)snprintf(part[0], NAME_MAX_BYTES, "%s.part", hex);
	if (strcmp(s->part, part[0]) != 0 && state_of(s, WORK_SAVE) == WORK_IDLE)
		prune(s->dir_fd, ".part", part, 1);
	CLEANUP(fd_close) int fd = openat(s->dir_fd, part[0], O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	off_t have = fd < 0 ? -1 : lseek(fd, 0, SEEK_END);
	if (have < 0)
		return -errno;
	if ((uint64_t)have > o->bytes && ftruncate(fd, have = 0) < 0)
		return -errno;
	memcpy(s->part, part[0], NAME_MAX_BYTES);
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
