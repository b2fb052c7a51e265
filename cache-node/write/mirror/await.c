/*
 * Waits for the store on behalf of a caller, and undoes the caller's change if the store refuses it.
 */
#include <errno.h>
#include <pthread.h>
#include <string.h>

#include "cache-node/write/delegation/delegation.h"
#include "cache-node/write/mirror/private.h"

#define IDLE_TIMEOUT_NS (STALL_TIMEOUT_NS + NS_LEASE_NS / 2)

void volume_upload_ended(struct volume *v, const char *path)
{
	v->mirror->uploads_ended++;
	wait_signal(v, wait_event_of_path(path));
}

/* The change that a pending reply is waiting for, if that has failed. An upload that was canceled has not. */
static const NsChange *failure_in(const NsReply *reply)
{
	return reply && reply->pending && reply->n_changes && reply->changes[0]->error != ECANCELED
		       ? reply->changes[0]
		       : NULL;
}

static bool caller_is_unkillable(void)
{
	const struct volume_waiter *waiter = volume_current_waiter();

	return waiter && waiter->is_unkillable && *waiter->is_unkillable;
}

static bool caller_misses_errors(void)
{
	const struct volume_waiter *waiter = volume_current_waiter();

	return waiter && waiter->misses_errors && waiter->misses_errors(waiter->ctx);
}

/* As volume_await(), but -EINTR once @proceeds, which may be NULL, returns false. */
static int await_while(struct volume *v, NsRequest q, bool (*proceeds)(void *ctx), void *ctx, NsReply **ret,
		       int64_t *ret_asked_ns, struct err *err)
{
	uint64_t fewest = UINT64_MAX;
	struct wait w = wait_begin(v, EVENT_NONE, IDLE_TIMEOUT_NS);

	struct outage outage;

	PROFILE_WAIT(WAIT_UPLOAD);
	outage_begin(&outage, v);
	*ret = NULL;
	for (;;) {
		uint64_t ended = v->mirror->uploads_ended, progress = room_progress(v);
		*ret = ns_reply_free(*ret);
		*ret_asked_ns = clock_boot_ns();
		int r = volume_call(v, NULL, q, ret);
		const NsReply *reply = *ret;
		const NsChange *failed = failure_in(reply);
		if (r || !reply || !reply->pending)
			return r;
		bool is_outage =
			failed && (failed->refused ? ns_refusal_is_outage(reply->totals, reply->now_ns) &&
							     failed->error == reply->totals->refusal &&
							     !volume_writes_through(v)
						   : failed->error == EIO);
		if (failed && (!is_outage || clock_mono_ns() >= outage.wait.deadline_ns))
			return err_set(err, failed->refused ? -failed->error : -EIO, "%s", failed->message);
		q.time_ns = q.time_ns ? q.time_ns : reply->now_ns;
		/* No upload could end while the masters did not answer. */
		bool was_delayed = clock_boot_ns() - *ret_asked_ns > NS_LEASE_NS / 6;
		if (failed || was_delayed || reply->count || reply->totals->changes < fewest)
			w.deadline_ns = clock_mono_ns() + IDLE_TIMEOUT_NS;
		fewest = MIN(fewest, reply->totals->changes);
		w.event = wait_event_of_path(reply->path);
		r = (failed && caller_is_unkillable()) || (proceeds && !proceeds(ctx)) ? -EINTR
										       : wait_next(&w);
		if (r == -EINTR)
			return err_set(err, r, "the caller was interrupted");
		if (r)
			break;
		if ((ended != v->mirror->uploads_ended || progress != room_progress(v)) &&
		    !reply->totals->failing)
			w.deadline_ns = clock_mono_ns() + IDLE_TIMEOUT_NS;
	}
	(void)err_set(err, -EIO, "it waits for the upload of %s, which makes no progress", (*ret)->path);
	return volume_fail(v, "a write timed out", err_words(err, -EIO));
}

int volume_await(struct volume *v, NsRequest q, NsReply **ret, int64_t *ret_asked_ns, struct err *err)
{
	return await_while(v, q, NULL, NULL, ret, ret_asked_ns, err);
}

int volume_end_stand_in(struct volume *v, uint64_t inode)
{
	CLEANUP(ns_reply_free) NsReply *begun = NULL;
	CLEANUP(ns_reply_free) NsReply *ended = NULL;
	struct err err = {0};
	int64_t asked_ns;

	if (!volume_totals(v).hidden || !ns_format_has(v->format, NS_PREVIOUS_COPIES))
		return 0;
	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(END_STAND_IN), .inode = inode}, &begun);

	if (r || !*begun->path)
		return r;
	volume_claim_soon(v, 0);
	return volume_await(v,
			    (NsRequest){NS_REQUEST(PROGRESS), .path = begun->path, .time_ns = begun->now_ns},
			    &ended, &asked_ns, &err);
}

/* Returns whether the store has done all of them. */
static bool await_removals_in(struct volume *v, const NsReply *page, int64_t time_ns,
			      bool (*proceeds)(void *ctx), void *ctx)
{
	for (size_t i = 0; i < page->n_changes; i++) {
		CLEANUP(ns_reply_free) NsReply *ended = NULL;
		const NsChange *c = page->changes[i];
		const NsRequest q = {NS_REQUEST(PROGRESS), .path = c->path, .time_ns = time_ns};

		if (c->action == NS_ACTION(RMDIR) &&
		    (c->error ||
		     await_while(v, q, proceeds, ctx, &ended, &(int64_t){0}, &(struct err){0}) != 0))
			return false;
	}
	return true;
}

void volume_await_removed_directories(struct volume *v, const char *path, bool (*proceeds)(void *ctx),
				      void *ctx)
{
	CLEANUP(ns_reply_free) NsReply *last = NULL;
	NsRequest q = {NS_REQUEST(PENDING), .path = ns_text(path)};
	int64_t time_ns = 0;

	for (bool more = volume_spec(v)->source_count && delegation_return_own(v) == 0; more;) {
		CLEANUP(ns_reply_free) NsReply *previous = TAKE(last); /* it has the cursor */

		if (volume_send(v, NULL, q, &last) != 0)
			return;
		time_ns = time_ns ? time_ns : last->now_ns;
		q.cursor = last->cursor;
		more = await_removals_in(v, last, time_ns, proceeds, ctx) && last->more;
	}
}

int volume_await_upload(struct volume *v, NsRequest q, NsRequest undo, bool *ret_undone)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	CLEANUP(ns_reply_free) NsReply *undone = NULL;
	struct err err = {0};
	int64_t asked_ns;

	int r = volume_await(v, q, &reply, &asked_ns, &err);
	*ret_undone = failure_in(reply) && failure_in(reply)->refused && !caller_misses_errors();
	if (!*ret_undone)
		return r == -ENODATA && failure_in(reply) ? -EIO : r;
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

	if (n->whole || (!volume_writes_through(v) && !n->few_copies))
		return 0;
	return volume_await(v, (NsRequest){NS_REQUEST(PROGRESS), .inode = n->id, .time_ns = n->ctime}, &reply,
			    &asked_ns, &err);
}
