/*
 * Checkpoints take the place of snapshot files for a machine with a store. The file SNAPSHOT_POINTER names the store in use. A
 * snapshot file is exported only when another member needs one. All of this runs on threads beside the loop.
 */
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/fd.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "metadata/node/internal.h"
#include "metadata/node/snapshot_folder.h"

#define POINTER_VERSION 2u /* of the snapshot format: releases without a store refuse it, and touch nothing */
#define AT_NAME         8u
#define EXPORT_FILE     "export"
#define EXPORT_KEPT_NS  (30 * NS_PER_S) /* after its last use; also the wait after a failure */

/* ---- the pointer ---- */

static void encode_pointer(const char *name, uint8_t out[SNAPSHOT_BYTES_MIN])
{
	snapshot_header_encode(&(struct raft_snapshot){0}, out);
	put_le32(out + 4, POINTER_VERSION);
	(void)snprintf((char *)out + AT_NAME, MACHINE_STORE_NAME_BYTES, "%s", name);
	const struct hash256 digest = hash256_of(out, SNAPSHOT_HEADER_BYTES);
	memcpy(out + SNAPSHOT_HEADER_BYTES, digest.bytes, HASH256_BYTES);
}

/* 0; -ENOENT: there is no store; or another error with a message. */
static int read_pointer(int dir_fd, char ret[MACHINE_STORE_NAME_BYTES], struct err *err)
{
	CLEANUP(free_str) char *file = NULL;
	uint8_t expected[SNAPSHOT_BYTES_MIN];
	size_t len = 0;
	int r = fd_read_file(dir_fd, SNAPSHOT_POINTER, sizeof expected, &file, &len);

	if (r && r != -EFBIG)
		return r == -ENOENT ? r : err_set(err, r, SNAPSHOT_POINTER ": %s", err_text(r));
	if (!r && len == sizeof expected) {
		(void)snprintf(ret, MACHINE_STORE_NAME_BYTES, "%s", file + AT_NAME);
		encode_pointer(ret, expected);
		if (memcmp(file, expected, len) == 0)
			return 0;
	}
	return err_set(err, -ERR_CORRUPT, SNAPSHOT_POINTER " is damaged, or requires a newer larder-master");
}

static int write_pointer(int dir_fd, const char *name, struct err *err)
{
	uint8_t file[SNAPSHOT_BYTES_MIN];

	encode_pointer(name, file);
	int r = fd_write_file(dir_fd, SNAPSHOT_POINTER, file, sizeof file, 0600);
	return r ? err_set(err, r, "writing " SNAPSHOT_POINTER ": %s", err_text(r)) : 0;
}

/* ---- starting ---- */

static struct snapshot_folder folder_of(struct node *n)
{
	return (struct snapshot_folder){&snapshot_dir_ops, &n->checkpoints.dir_fd, n->c.machine, NULL};
}

/* The index of the newest snapshot file; 0 if there is none with a valid header. */
static uint64_t newest_file(struct node *n)
{
	const struct snapshot_folder f = folder_of(n);
	struct raft_snapshot s;
	struct hash256 digest;
	uint64_t bytes;
	CLEANUP(fd_close) int fd = snapshot_folder_newest(&f, &s, &bytes, &digest);

	return fd < 0 ? 0 : s.index;
}

/* A snapshot file is newer than the store if the process ended between receiving it and the next checkpoint. */
static int prefer_newer_file(struct node *n, struct raft_snapshot *s, struct err *err)
{
	struct raft_snapshot newer;
	void *state = NULL;

	if (newest_file(n) <= s->index)
		return 0;
	int r = snapshots_load(n->snapshots, &newer, &state, err);
	if (!r && newer.index > s->index) {
		(void)n->c.machine->free(n->state);
		n->state = TAKE(state);
		*s = newer;
	}
	(void)n->c.machine->free(state);
	if (r == -ERR_CORRUPT && err)
		*err = (struct err){0};
	return r == -ERR_CORRUPT ? 0 : r;
}

int checkpoints_load(struct node *n, int dir_fd, struct raft_snapshot *ret, struct err *err)
{
	const struct machine_store *store = n->c.machine->store;
	struct checkpoints *c = &n->checkpoints;
	uint8_t label[SNAPSHOT_HEADER_BYTES];

	c->dir_fd = fcntl(dir_fd, F_DUPFD_CLOEXEC, 0);
	if (c->dir_fd < 0)
		return err_set(err, -errno, "the snapshots directory: %s", err_text(-errno));
	int r = read_pointer(dir_fd, c->current, err);
	if (r && r != -ENOENT)
		return r;
	/* The last process may have ended before the pointer's name was durable. */
	if (!n->read_only && fsync(dir_fd) < 0)
		return err_set(err, -errno, "the snapshots directory: %s", err_text(-errno));
	/* With neither pointer nor snapshot, a store could be the only copy of the state. */
	if (!n->read_only && (!r || newest_file(n)))
		store->remove_others(dir_fd, c->current);
	if (r)
		return snapshots_load(n->snapshots, ret, &n->state, err);
	r = store->open(dir_fd, c->current, n->read_only, label, sizeof label, &n->state, err);
	if (!r && snapshot_header_decode(label, ret) != 0)
		r = err_set(err, -ERR_CORRUPT, "the label of %s is damaged", c->current);
	return r ? r : prefer_newer_file(n, ret, err);
}

bool node_uses_store(const struct node *n)
{
	return n->c.machine->store && n->c.machine->store->is_used(n->state);
}

/* ---- freeing ---- */

struct disposal {
	void *(*free)(void *garbage);
	void *garbage;
	pthread_t previous;
	bool has_previous;
};

static void *disposal_main(void *arg)
{
	struct disposal *d = arg;

	if (d->has_previous)
		(void)pthread_join(d->previous, NULL);
	(void)d->free(d->garbage);
	return mem_free(d);
}

void node_dispose(struct node *n, void *(*free_garbage)(void *garbage), void *garbage)
{
	struct checkpoints *c = &n->checkpoints;
	struct disposal *d = garbage && n->c.machine->store ? mem_alloc(sizeof *d) : NULL;
	pthread_t thread;

	if (d)
		*d = (struct disposal){free_garbage, garbage, c->disposer, c->has_disposer};
	if (d && pthread_create(&thread, NULL, disposal_main, d) == 0) {
		c->disposer = thread;
		c->has_disposer = true;
		return;
	}
	(void)mem_free(d);
	(void)free_garbage(garbage);
}

/* A group's first checkpoint can free a gigabyte, which the allocator would keep. */
static void *trim_heap(void *unused)
{
	(void)unused;
	(void)malloc_trim(0);
	return NULL;
}

/* ---- jobs ---- */

/* Takes @view. */
static int start_job(struct node *n, struct store_job *j, void *(*run)(void *node),
		     void (*ended)(struct loop_task *t), const struct raft_snapshot *what, void *view)
{
	*j = (struct store_job){.what = *what, .view = view};
	loop_task_init(&j->ended, ended);
	int r = -pthread_create(&j->thread, NULL, run, n);
	j->running = r == 0;
	if (r)
		j->view = n->c.machine->view_free(view);
	return r;
}

static void join_job(struct node *n, struct store_job *j)
{
	if (!j->running)
		return;
	(void)pthread_join(j->thread, NULL);
	loop_unpost(n->c.loop, &j->ended);
	j->running = false;
}

/* ---- checkpoints ---- */

static int switch_store(struct node *n, const char *name, struct err *err)
{
	struct checkpoints *c = &n->checkpoints;
	int r = write_pointer(c->dir_fd, name, err);

	if (r)
		return r;
	if (c->current[0])
		n->c.machine->store->remove(c->dir_fd, c->current);
	memcpy(c->current, name, sizeof c->current);
	return 0;
}

static void *checkpoint_main(void *node)
{
	struct node *n = node;
	struct checkpoints *c = &n->checkpoints;
	struct store_job *j = &c->checkpoint;
	const struct snapshot_folder f = folder_of(n);
	char name[MACHINE_STORE_NAME_BYTES] = "";
	uint8_t label[SNAPSHOT_HEADER_BYTES];

	snapshot_header_encode(&j->what, label);
	j->status = n->c.machine->store->checkpoint(j->view, c->dir_fd, label, sizeof label, name, &j->err);
	c->is_written = j->status == 0;
	c->is_first = c->is_written && strcmp(name, c->current) != 0;
	if (c->is_first)
		j->status = switch_store(n, name, &j->err);
	if (!j->status)
		snapshot_folder_drop_until(&f, j->what.index);
	loop_post(n->c.loop, &j->ended);
	return NULL;
}

static void on_checkpoint_ended(struct loop_task *t)
{
	struct node *n = CONTAINER_OF(t, struct node, checkpoints.checkpoint.ended);
	struct checkpoints *c = &n->checkpoints;
	struct store_job *j = &c->checkpoint;

	join_job(n, j);
	int r = c->is_written && !c->is_overtaken ? n->c.machine->store->adopt(n->state, j->view) : 0;
	if (r)
		driver_fail(n, r, "finishing a checkpoint");
	node_dispose(n, n->c.machine->view_free, TAKE(j->view));
	if (c->is_first)
		node_dispose(n, trim_heap, n);
	const struct store_job ended = *j; /* the callback may start the next one */
	node_snapshots_ops.saved(n, ended.status, &ended.what, &ended.err);
}

int checkpoint_start(struct node *n, const struct raft_snapshot *what, void *view)
{
	n->checkpoints.is_overtaken = false;
	return start_job(n, &n->checkpoints.checkpoint, checkpoint_main, on_checkpoint_ended, what, view);
}

/* ---- exports ---- */

static int append_unless_cancelled(void *folder, int file, const void *bytes, size_t len)
{
	const struct checkpoints *c = CONTAINER_OF(folder, struct checkpoints, dir_fd);

	return c->cancel ? -ECANCELED : snapshot_dir_ops.append(folder, file, bytes, len);
}

/* The file has no name, so its space is free again as soon as it is closed. */
static void *export_main(void *node)
{
	struct node *n = node;
	struct checkpoints *c = &n->checkpoints;
	struct store_job *j = &c->export;
	struct snapshot_ops ops = snapshot_dir_ops;
	struct snapshot_folder f = folder_of(n);
	CLEANUP(fd_close)
	int fd = openat(c->dir_fd, EXPORT_FILE, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);

	ops.append = append_unless_cancelled;
	f.ops = &ops;
	j->status = fd < 0 || unlinkat(c->dir_fd, EXPORT_FILE, 0) < 0
			    ? -errno
			    : snapshot_write(&f, fd, &j->what, TAKE(j->view), &j->err);
	j->view = n->c.machine->view_free(j->view);
	if (!j->status)
		j->status = snapshot_measure(&f, fd, &c->file.bytes, &c->file.digest);
	if (!j->status)
		c->file.fd = fd_take(&fd);
	loop_post(n->c.loop, &j->ended);
	return NULL;
}

static void on_export_ended(struct loop_task *t)
{
	struct node *n = CONTAINER_OF(t, struct node, checkpoints.export.ended);
	struct checkpoints *c = &n->checkpoints;

	join_job(n, &c->export);
	c->export_used_ns = loop_now_ns(n->c.loop);
	if (!c->export.status)
		return;
	c->export_not_before_ns = c->export_used_ns + EXPORT_KEPT_NS;
	log_write(LOG_ERROR, "cannot export a snapshot for another master",
		  LOG_STR("why", err_words(&c->export.err, c->export.status)), NULL);
}

static void *close_file(void *fd)
{
	(void)fd_close(*(int *)fd);
	return mem_free(fd);
}

void export_drop(struct node *n)
{
	struct checkpoints *c = &n->checkpoints;

	if (c->export.running || c->file.fd < 0)
		return;
	int *fd = mem_dup(&c->file.fd, sizeof *fd);
	if (fd)
		node_dispose(n, close_file, fd);
	else
		(void)fd_close(c->file.fd);
	c->file.fd = -1;
}

uint64_t export_index(const struct node *n)
{
	const struct checkpoints *c = &n->checkpoints;

	return c->export.running || c->file.fd >= 0 ? c->export.what.index : 0;
}

int export_open(struct node *n, struct stream_file *ret, struct raft_snapshot *ret_what)
{
	struct checkpoints *c = &n->checkpoints;
	struct raft_snapshot what;
	void *view = NULL;

	if (export_index(n) + 1 < raft_status(n->core).first)
		export_drop(n); /* the log no longer continues it */
	if (c->export.running || loop_now_ns(n->c.loop) < c->export_not_before_ns)
		return -EINPROGRESS;
	if (c->file.fd >= 0) {
		c->export_used_ns = loop_now_ns(n->c.loop);
		*ret = c->file;
		*ret_what = c->export.what;
		ret->fd = fcntl(c->file.fd, F_DUPFD_CLOEXEC, 0);
		return ret->fd < 0 ? -errno : 0;
	}
	int r = node_describe_applied(n, &what) ? n->c.machine->view(n->state, &view) : -EINPROGRESS;
	if (!r)
		r = start_job(n, &c->export, export_main, on_export_ended, &what, view);
	return r ? r : -EINPROGRESS;
}

void export_expire(struct node *n)
{
	struct checkpoints *c = &n->checkpoints;

	for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++)
		if (n->out[i].stream)
			c->export_used_ns = loop_now_ns(n->c.loop);
	if (loop_now_ns(n->c.loop) - c->export_used_ns > EXPORT_KEPT_NS)
		export_drop(n);
}

void checkpoints_done(struct node *n)
{
	struct checkpoints *c = &n->checkpoints;

	c->cancel = true;
	join_job(n, &c->export);
	join_job(n, &c->checkpoint);
	if (c->checkpoint.view)
		(void)n->c.machine->view_free(c->checkpoint.view);
	if (c->has_disposer)
		(void)pthread_join(c->disposer, NULL);
	(void)fd_close(c->file.fd);
	(void)fd_close(c->dir_fd);
}
