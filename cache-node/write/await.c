/*
 * Waits for the store on behalf of a caller, and undoes the caller's change if the store refuses it.
 */
#include <errno.h>
#include <pthread.h>
#include <string.h>

#include "cache-node/write/internal.h"

#define POLL_NS (100 * NS_PER_MS) /* another node may be doing the upload */

static uint64_t *ended_at(struct volume *v, const char *path)
{
	return &v->ended_by_path[crc32c(0, path, strlen(path)) % LENGTH(v->ended_by_path)];
}

void volume_upload_ended(struct volume *v, const char *path)
{
	LOCK_GUARD(&v->lock);
	*ended_at(v, path) = ++v->uploads_ended;
	(void)pthread_cond_broadcast(&v->changed);
}

static void await_path(struct volume *v, const char *path, uint64_t ended_before)
{
	int64_t until_ns = clock_mono_ns() + POLL_NS;

	LOCK_GUARD(&v->lock);
	while (*ended_at(v, path) <= ended_before && clock_mono_ns() < until_ns)
		clock_cond_wait_until(&v->changed, &v->lock, until_ns);
}

/* The change that a pending reply is waiting for, if that has failed. */
static const NsChange *failure_in(const NsReply *reply)
{
	return reply && reply->pending && reply->n_changes ? reply->changes[0] : NULL;
}

int volume_await(struct volume *v, NsRequest q, NsReply **ret, int64_t *ret_asked_ns, struct err *err)
{
	uint64_t fewest = UINT64_MAX;
	int64_t began_ns = clock_mono_ns();

	*ret = NULL;
	for (int64_t active_ns = began_ns;
	     !v->stopping && clock_mono_ns() - active_ns < STALL_TIMEOUT_NS + NS_LEASE_NS / 2;) {
		uint64_t ended = v->uploads_ended, progress = v->all->space.progress;
		*ret = ns_reply_free(*ret);
		*ret_asked_ns = clock_boot_ns();
		int r = volume_call(v, NULL, q, ret);
		const NsReply *reply = *ret;
		const NsChange *failed = failure_in(reply);
		if (r || !reply || !reply->pending)
			return r;
		if (failed)
			return err_set(err, failed->refused ? -failed->error : -EIO, "%s", failed->message);
		if (volume_wait_is_canceled(began_ns))
			return err_set(err, -EINTR, "the caller was interrupted");
		q.time_ns = q.time_ns ? q.time_ns : reply->now_ns;
		/* No upload could end while the masters did not answer. */
		bool was_delayed = clock_boot_ns() - *ret_asked_ns > NS_LEASE_NS / 6;
		await_path(v, reply->path, ended);
		bool works = ended != v->uploads_ended || progress != v->all->space.progress;
		if (was_delayed || reply->count || reply->totals->changes < fewest ||
		    (works && !reply->totals->failing))
			active_ns = clock_mono_ns();
		fewest = MIN(fewest, reply->totals->changes);
	}
	(void)err_set(err, -EIO, "it waits for the upload of %s, which makes no progress",
		      *ret ? (*ret)->path : "a file");
	return volume_fail(v, "a write timed out", err_words(err, -EIO));
}

int volume_await_upload(struct volume *v, NsRequest q, NsRequest undo, bool *ret_undone)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	CLEANUP(ns_reply_free) NsReply *undone = NULL;
	struct err err = {0};
	int64_t asked_ns;

	int r = volume_await(v, q, &reply, &asked_ns, &err);
	*ret_undone = failure_in(reply) && failure_in(reply)->refused;
	if (!*ret_undone)
		return r;
	undo.op = NS_OP(UNDO);
	undo.urgent = true;
	undo.time_ns = q.time_ns;
	if (volume_send(v, NULL, undo, &undone) != 0)
		return -EIO;
	return r == -ENODATA ? -EIO : r;
}

int volume_await_stored(struct volume *v, const NsInode *n)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct err err = {0};
	int64_t asked_ns;

	if (n->whole || !volume_writes_through(v))
		return 0;
	return volume_await(v, (NsRequest){NS_REQUEST(PROGRESS), .inode = n->id, .time_ns = n->ctime}, &reply,
			    &asked_ns, &err);
}
