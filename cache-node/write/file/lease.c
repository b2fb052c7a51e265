/*
 * Takes, hands over and returns the right to write a file, and follows what happens to its name.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/write/file/private.h"
#include "common/message.h"

#define LEASE_WAIT_NS (5 * NS_PER_S)
#define HOLD_MIN_NS   (20 * NS_PER_MS) /* before a handover, so that each turn gets something done */

/* Without a journal, it is unknown which blob names the lease has used. */
static void adopt_former_lease(struct volume_file *f)
{
	CLEANUP(content_unref) struct content *c = file_content(f);
	const NsLease *lease = c->reply->lease;

	if (!lease || strcmp(lease->node, volume_node(f->volume)) != 0)
		return;
	f->lease = lease->id;
	f->sequence = f->committed = lease->sequence;
	file_apply(f, FILE_LEASE_UNUSABLE);
}

/* A writer has outlived the former worker, and has no journal. What it had committed may be with a suspended lease, and an empty
 * commit decides what becomes of that. -ESTALE: it is a conflict copy now. */
static int resume_suspended_lease(struct volume_file *f)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	CLEANUP(ns_reply_free) NsReply *resumed = NULL;
	int r = volume_send(f->volume, NULL,
			    (NsRequest){NS_REQUEST(LEASES), .inode = f->id, .boot = f->volume->all->boot},
			    &found);

	if (r || !found->lease)
		return r;
	r = volume_send(f->volume, NULL,
			(NsRequest){NS_REQUEST(COMMIT), .lease = found->lease->id,
				    .sequence = found->lease->sequence},
			&resumed);
	if (!r)
		r = resumed->reverted ? -ESTALE : file_refresh(f);
	if (!r)
		adopt_former_lease(f);
	return r;
}

int file_load_locked(struct volume_file *f)
{
	if (file_is_loaded(f))
		return 0;
	int r = file_revalidate(f);

	if (r)
		return r;
	adopt_former_lease(f);
	r = file_journal_replay(f);
	if (!r && !f->lease && (f->has_appender || f->has_other_writes))
		r = resume_suspended_lease(f);
	if (r)
		(void)volume_fail(f->volume, "cannot recover the unsynced writes of a file",
				  r == -ESTALE ? "another node took it over" : err_text(r));
	file_apply(f, r ? FILE_WRITES_LOST : f->dirty_ns ? FILE_RECOVERED : FILE_LOADED);
	return 0;
}

int file_load(struct volume_file *f)
{
	if (file_is_loaded(f))
		return 0;
	LOCK_GUARD(&f->op);
	return file_load_locked(f);
}

/* ---- taking it ---- */

void file_begin_lease(struct volume_file *f, uint64_t lease)
{
	file_drop_stream(f); /* other nodes may have written since */
	f->lease = lease;
	f->leased_ns = clock_mono_ns();
	f->recalled = false;
	f->sequence = f->committed = 0;
	f->reported = COMMIT_CLOSE;
	f->flushed_ns = f->volume->files->flushed_ns;
	file_apply(f, FILE_LEASE_UNUSABLE);
}

/* Each attempt asks the holder to hand the file over, which may upload it first. A signal ends only a long wait, since many
 * programs do not expect that. A delegation chooses the lease itself. */
static int await_lease(struct volume_file *f, uint64_t *ret_lease)
{
	uint64_t lease = random_id();
	const struct volume_waiter *waiter = volume_current_waiter();
	int64_t timeout_ns = f->shared ? OUTAGE_TIMEOUT_NS : LEASE_WAIT_NS;
	struct wait w = wait_begin(f->volume, EVENT_NONE, timeout_ns);

	for (uint64_t holder = 0;;) {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;
		int r = file_send_acquire(f, (NsRequest){NS_REQUEST(ACQUIRE), .inode = f->id, .lease = lease},
					  &reply);

		if (r == -EAGAIN && reply && reply->stand_in &&
		    (r = volume_end_stand_in(f->volume, f->id)) == 0)
			continue;
		if (r == -ESTALE && file_import_again(f))
			continue;
		if (!r)
			*ret_lease = reply->answered_by ? reply->inode->lease : lease;
		if (r != -EBUSY)
			return r;
		if (reply->lease && reply->lease->id != holder) {
			holder = reply->lease->id;
			w = wait_begin(f->volume, EVENT_NONE, timeout_ns);
		}
		if ((r = wait_next(&w)) != 0)
			return r == -EINTR ? r : -EBUSY;
		if (waiter && clock_mono_ns() - w.began_ns > LEASE_WAIT_NS &&
		    waiter->is_interrupted(waiter->ctx))
			return -EINTR;
	}
}

static int acquire(struct volume_file *f)
{
	uint64_t lease = 0;

	watch_use(f->volume);
	int r = await_lease(f, &lease);

	if (r)
		return r;
	file_begin_lease(f, lease);
	/* A handle may have taken its first lock while a delegation was issuing this lease. */
	if (volume_has_locks(f) && delegation_has_lease(f->volume, lease))
		r = delegation_sync(f->volume, f->id);
	if (!r)
		r = file_revalidate(f);
	if (!r)
		file_apply(f, FILE_LEASE_READY);
	return r;
}

int file_prepare_write(struct volume_file *f)
{
	int r = 0;

	ASSERT_LOCKED(&f->op);
	for (enum file_step step; !r && (step = file_step_for_write(file_state(f))) != FILE_PROCEED;)
		r = step == FILE_LOAD      ? file_load_locked(f)
		    : step == FILE_COMMIT  ? file_commit(f, NULL)
		    : step == FILE_ACQUIRE ? acquire(f)
					   : -EIO;
	return r;
}

/* ---- returning it ---- */

/* Whether anyone is likely to wait for the end of the lease. The masters give no read lease on a file that other nodes keep asking
 * for, and those would otherwise poll for their turn. */
static bool release_is_awaited(struct volume_file *f)
{
	if (f->users || f->is_draft)
		return true;
	return file_is_linked(f) && !lease_cache_inode_end(volume_cache(f->volume), f->id, INT64_MAX);
}

/* Without a lease of its own, it releases the one that came with an unlink. If the masters do not answer, it is called again. */
static void release(struct volume_file *f, bool closed, bool urgent)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	if (!f->lease && f->orphan_lease)
		file_begin_lease(f, f->orphan_lease);
	uint64_t lease = f->lease;

	if (!lease)
		return;
	CLEANUP(message_free) ProtobufCMessage *openers = (void *)atomic_exchange(&f->openers, NULL);
	const NsRequest q = {NS_REQUEST(RELEASE), .lease = lease,   .still_open = f->users != 0,
			     .closed = closed,    .urgent = urgent, .openers = (void *)openers};

	file_apply(f, FILE_LEASE_UNUSABLE);
	if ((release_is_awaited(f) ? volume_send(f->volume, NULL, q, &reply)
				   : volume_send_lazily(f->volume, q, &reply)) != 0)
		return;
	/* A temporary file lives only as long as its lease. */
	if (!reply->lease) {
		f->lease = 0;
		file_apply(f, FILE_LEASE_RELEASED);
	} else if (file_state(f).name != NAME_REMOVING) {
		file_apply(f, FILE_UNLINKED);
	}
	(void)atomic_compare_exchange_strong(&f->orphan_lease, &lease, 0);
}

/* Whether the masters say that the file has no name, for good. */
static bool is_deleted(struct volume_file *f)
{
	int r = file_refresh(f);
	CLEANUP(content_unref) struct content *c = file_content(f);

	return r ? r == -ESTALE : !c->reply->inode->parent && !volume_writes_through(f->volume);
}

/* False while the last writes are worth another attempt. */
static bool commit_closed(struct volume_file *f)
{
	uint8_t name = file_state(f).name;

	if (!f->dirty_ns || file_has_failed(f) ||
	    ((name == NAME_REMOVED || name == NAME_TEMPORARY) && !f->users))
		return true;
	return file_commit(f, NULL) == 0 || file_has_failed(f) || (!f->users && is_deleted(f));
}

static void close_stream(struct volume_file *f)
{
	CLEANUP(content_unref) struct content *c = f->stream ? file_content(f) : nullptr;
	bool is_wanted = c && file_is_linked(f) && file_has_written(f, c);

	f->volume->hooks->close_stream(TAKE(f->stream), is_wanted ? c : nullptr);
}

void file_release_if_closed(struct volume_file *f)
{
	ASSERT_LOCKED(&f->op);
	/* Nothing was written under such a lease, so there is no journal to load. */
	if (!f->users && !file_is_loaded(f) && f->orphan_lease && f->orphan_lease == f->unused_lease) {
		release(f, false, volume_writes_through(f->volume));
		return;
	}
	if (f->writers || file_load_locked(f) == -EIO || !commit_closed(f))
		return;
	if (f->dirty_ns || file_has_failed(f) || f->write_error)
		f->closed = false;
	f->write_error = f->sync_result = 0;
	f->awaits_content = f->has_emptied_version = f->has_appender = f->has_other_writes = false;
	file_set_first_path(f, NULL);
	close_stream(f);
	file_reset(f);
	file_journal_delete(f);
	file_apply(f, FILE_WRITERS_GONE);
	release(f, f->closed, volume_writes_through(f->volume));
}

/* A file that has failed gives up its lease too, but keeps its error for its writers. */
void file_hand_over(struct volume_file *f)
{
	bool outlives_lease = file_is_linked(f) || file_state(f).name == NAME_REMOVED;

	ASSERT_LOCKED(&f->op);
	if (!f->shared || !outlives_lease || f->awaited_uploads ||
	    (!f->unlocked && clock_mono_ns() - f->leased_ns < HOLD_MIN_NS))
		return;
	if (!f->lease || file_sync_for_handover(f) == 0 || file_has_failed(f))
		release(f, !file_has_failed(f), false);
}

/* ---- names ---- */

struct volume_file *file_note_unlink(struct volume *v, const NsReply *reply, bool is_new, bool may_be_undone)
{
	const NsLease *lease = reply->lease;
	bool is_ours = lease && strcmp(lease->node, volume_node(v)) == 0;
	struct volume_file *f = is_ours ? file_get(v, lease->inode, true) : NULL;

	if (!f)
		return NULL;
	file_apply(f, may_be_undone ? FILE_UNLINK_BEGAN : FILE_UNLINKED);
	NsOpeners *openers = reply->openers ? message_copy(&reply->openers->base) : NULL;

	(void)message_free((ProtobufCMessage *)atomic_exchange(&f->openers, openers));
	f->unused_lease = is_new ? lease->id : 0;
	f->orphan_lease = lease->id;
	if (reply->answered_by && is_new && !f->users) { /* that record costs less than waking a thread */
		LOCK_GUARD(&f->op);
		file_release_if_closed(f);
	} else {
		file_schedule(f);
	}
	return may_be_undone ? f : file_put(f);
}

/* If the masters do not answer, the file counts as linked, so that its writes are committed. */
void file_finish_unlink(struct volume_file *f, bool was_undone)
{
	if (!f)
		return;
	int r = f->users ? file_refresh(f) : -ENOENT;
	CLEANUP(content_unref) struct content *c = file_content(f);
	bool is_linked = r || c->reply->inode->parent;

	if (!is_linked && was_undone && f->writers && file_is_loaded(f)) {
		(void)volume_fail(
			f->volume, "a file cannot be written any more",
			"the store refused its deletion, and its name now belongs to the stored version");
		file_apply(f, FILE_WRITES_LOST);
	}
	/* An undo takes effect later if the store is just being asked again. */
	file_apply(f, is_linked || was_undone ? FILE_LINKED : FILE_UNLINKED);
	wait_signal(f->volume, EVENT_NAME);
	(void)file_put(f);
}

int file_note_link(struct volume_file *f)
{
	LOCK_GUARD(&f->op);
	if (file_state(f).name == NAME_TEMPORARY)
		file_apply(f, FILE_LINKED);
	return file_refresh(f);
}
