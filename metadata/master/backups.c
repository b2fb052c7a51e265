/* A backup for who asks: one at a time, by a thread of its own, of a view. No chunk is collected meanwhile. */
#include <errno.h>

#include "common/base/fd.h"
#include "metadata/backup/backup.h"
#include "metadata/chunk/folder.h"
#include "metadata/chunk/keeper.h"
#include "metadata/master/internal.h"

static int send_piece(void *call, const void *bytes, size_t len)
{
	Larder__V1__BackupPiece piece = LARDER__V1__BACKUP_PIECE__INIT;

	piece.bytes = (ProtobufCBinaryData){len, (uint8_t *)(uintptr_t)bytes}; /* only read */
	return rpc_send(call, &piece.base);
}

static void *backup_main(void *arg)
{
	struct service *s = arg;
	struct backing *b = &s->backing;
	struct err err = {0};
	int r = backup_write(TAKE(b->view), &b->groups, b->cluster, b->chunks_fd, send_piece, b->call, &err);

	backup_groups_done(&b->groups);
	loop_post(s->c.loop, &b->ended); /* before the caller hears of it, who may ask again */
	rpc_finish(b->call, r, &err);
	return NULL;
}

void backing_done(struct service *s)
{
	struct backing *b = &s->backing;

	if (!b->call)
		return;
	(void)pthread_join(b->thread, NULL);
	loop_unpost(s->c.loop, &b->ended);
	(void)fd_close(b->chunks_fd);
	b->call = NULL;
	keeper_keep_all(s->c.keeper, false);
}

static void on_ended(struct loop_task *t)
{
	backing_done(CONTAINER_OF(t, struct service, backing.ended));
}

static int begin_backup(struct ask *a, const struct state_view *v, struct err *err)
{
	struct service *s = a->service;
	struct backing *b = &s->backing;

	if (b->call)
		return err_set(err, -EAGAIN, "another backup is in progress on this master; try again");
	*b = (struct backing){.call = a->call,
			      .cluster = node_status(s->c.node).cluster,
			      .chunks_fd = chunk_folder_open(s->c.dir_fd, err)};
	loop_task_init(&b->ended, on_ended);
	int r = b->chunks_fd < 0 ? b->chunks_fd : state_view_new(node_state(s->c.node), &b->view);
	for (uint32_t i = 0; !r && i < query_group_count(v); i++) {
		const struct node *replica = shards_replica(s->c.shards, i + 1);
		r = replica ? shard_machine.view(node_state(replica), &b->groups.views[i]) : -EAGAIN;
	}
	if (!r)
		r = -pthread_create(&b->thread, NULL, backup_main, s);
	if (r) {
		backup_groups_done(&b->groups);
		(void)state_view_free(b->view);
		(void)fd_close(b->chunks_fd);
		b->call = NULL;
		return r;
	}
	keeper_keep_all(s->c.keeper, true);
	(void)ask_release(a);
	return 0;
}

static void on_group_current(struct node_request *request, int status, const struct machine_answer *none);

static int group_unavailable(const struct ask *a, struct err *err)
{
	return err_set(err, -EAGAIN, "data group %u is unavailable; see larder master status",
		       (unsigned)a->mark);
}

/* Waits until the replica of each data group has all acknowledged changes. a->mark counts the groups. */
static int read_groups(struct ask *a, const struct state_view *v, struct err *err)
{
	if (a->mark == query_group_count(v))
		return begin_backup(a, v, err);
	struct node *replica = shards_replica(a->service->c.shards, (uint32_t)++a->mark);
	if (!replica)
		return group_unavailable(a, err);
	a->r.done = on_group_current;
	node_read(replica, &a->r);
	return 0;
}

static void on_group_current(struct node_request *request, int status, const struct machine_answer *none)
{
	struct ask *a = CONTAINER_OF(request, struct ask, r);
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct err err = {0};
	int r = status ? group_unavailable(a, &err) : state_view_new(node_state(a->service->c.node), &v);

	(void)none;
	if (!r)
		r = read_groups(a, v, &err);
	if (r)
		ask_fail(a, r, &err);
}

const struct method backup = {.read = read_groups};
