/*
 * Lets a file be larger than the staging area. Its blobs move into temporary objects while it is being written, and its
 * upload copies them inside the store.
 */
#include <errno.h>

#include "cache-node/write/file/private.h"
#include "common/base/mem.h"

#define SPILLED_BYTES_MIN VOLUME_IO_MAX /* less might not make room for the next write */
#define SPILLED_FILES_MAX 64u           /* for one waiting write */

/* Of the blobs that it has, wherever those are. */
static uint64_t staged_bytes(struct volume_file *f)
{
	CLEANUP(content_unref) struct content *c = file_content(f);
	uint64_t bytes = f->uncommitted_bytes;

	for (size_t i = 0; i < c->extents.count; i++)
		bytes += c->extents.items[i].blob.lease ? c->extents.items[i].length : 0;
	return bytes;
}

/* A file without a name spills only for a writer on a mount. The node's own temporary files must not cost requests. */
static bool can_spill(const struct volume_file *f)
{
	bool may_lack_name = volume_current_waiter() && !f->durable;

	return volume_spec(f->volume)->source_count && (file_is_linked(f) || may_lack_name) &&
	       file_step_for_write(file_state(f)) == FILE_PROCEED;
}

/* The whole file then becomes one object, and must not change meanwhile. That also leaves it with a single extent. */
static bool spills_whole(struct volume_file *f)
{
	CLEANUP(content_unref) struct content *c = file_content(f);

	return c->extents.count > EXTENTS_MAX / 2 && !c->reply->inode->link_id && file_is_linked(f);
}

/* 0 if the blob that @begun names takes no staging space any more, or -EAGAIN if its spill was given up. */
static int check_spilled(struct volume *v, const NsReply *begun)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(LOCATE), .blobs = begun->blobs, .n_blobs = 1},
			    &found);

	return r == -EINTR ? r : r || (found->n_blobs && !found->blobs[0]->spill) ? -EAGAIN : 0;
}

static int await_spill(struct volume *v, const NsReply *begun)
{
	CLEANUP(ns_reply_free) NsReply *ended = NULL;
	struct err err = {0};
	int64_t asked_ns;
	int r = volume_await(v,
			     (NsRequest){NS_REQUEST(PROGRESS), .path = begun->path, .time_ns = begun->now_ns},
			     &ended, &asked_ns, &err);

	if (r == -EINTR)
		return r;
	if (r) {
		(void)volume_fail(v, "cannot move a large file from the staging area to the store",
				  err_words(&err, r));
		bool is_refused = ended && ended->n_changes && ended->changes[0]->refused &&
				  !ns_refusal_is_outage(ended->totals, ended->now_ns);
		return is_refused ? -EIO : -EAGAIN;
	}
	job_run_now(v, JOB_COLLECT);
	volume_poll_soon(v, 0);
	return begun->n_blobs ? check_spilled(v, begun) : 0;
}

/* Sets *@ret_running, which the caller frees, if the spill goes on after the call. */
static int start_spill(struct volume_file *f, uint64_t bytes_min, bool only_if_wanted, NsReply **ret_running)
{
	struct volume *v = f->volume;
	CLEANUP(ns_reply_free) NsReply *begun = NULL;

	ASSERT_LOCKED(&f->op);
	if (!can_spill(f) || staged_bytes(f) < bytes_min)
		return -ENOSPC;
	int r = f->dirty_ns ? file_commit(f, NULL) : 0;
	if (r)
		return r == -EINTR ? r : r == -EIO && !file_has_failed(f) ? -EAGAIN : -ENOSPC;
	bool is_whole = spills_whole(f);
	uint64_t before = staged_bytes(f);
	r = volume_send(v, NULL,
			(NsRequest){NS_REQUEST(SPILL), .lease = f->lease, .reclaims = only_if_wanted,
				    .whole_file = is_whole},
			&begun);
	if (r) /* only a reply says that there is nothing to spill */
		return begun ? -ENOSPC : r == -EINTR ? r : -EAGAIN;
	file_drop_stream(f);
	f->spilled_bytes = is_whole ? 0 : before - MIN(before, begun->count);
	if (!is_whole) {
		*ret_running = TAKE(begun);
		return 0;
	}
	file_apply(f, FILE_SPILL_BEGAN);
	r = await_spill(v, begun);
	file_apply(f, FILE_SPILL_ENDED);
	if (!r)
		r = file_refresh(f);
	return r || staged_bytes(f) < before ? r : -EAGAIN; /* it was given up after a failure */
}

/* A file that goes to other nodes takes no room here. One that has spilled does so early, to keep the store busy. */
static bool is_due(struct volume_file *f)
{
	uint64_t size = file_size(f);

	if (size / BLOB_BYTES_MAX == f->spill_checked_bytes / BLOB_BYTES_MAX || !can_spill(f))
		return false;
	f->spill_checked_bytes = size;
	uint64_t disk = volume_expected_room(f->volume), quota = volume_expected_quota_room(f->volume);
	uint64_t staged = f->spilled_bytes || MIN(disk, quota) < size / 8 ? MIN(size, staged_bytes(f)) : 0;
	if (staged < f->spilled_bytes) /* it was truncated or uploaded */
		f->spilled_bytes = 0;
	if (f->spilled_bytes)
		return staged - f->spilled_bytes >= MAX(MIN(disk, quota) / 4, (uint64_t)BLOB_BYTES_MAX);
	return quota < staged / 8 || (disk && disk < MIN(staged, volume_local_bytes(f->volume)) / 8);
}

void spill_if_due(struct volume_file *f)
{
	CLEANUP(ns_reply_free) NsReply *running = NULL;

	if (is_due(f))
		(void)start_spill(f, SPILLED_BYTES_MIN, false, &running); /* the write may still fit */
}

int spill_file(struct volume_file *f)
{
	CLEANUP(ns_reply_free) NsReply *running = NULL;

	(void)pthread_mutex_lock(&f->op);
	int r = start_spill(f, SPILLED_BYTES_MIN, false, &running);
	(void)pthread_mutex_unlock(&f->op);
	return running ? await_spill(f->volume, running) : r;
}

/* A few staged bytes of a large file are not worth a spill. A writer that has asked for one waits by itself. */
static int spill_if_idle(struct volume_file *f, bool only_if_wanted)
{
	CLEANUP(ns_reply_free) NsReply *running = NULL;

	if (!f || pthread_mutex_trylock(&f->op) != 0)
		return -ENOSPC;
	int r = f->writers && can_spill(f) && !f->awaited_uploads
			? start_spill(f,
				      only_if_wanted ? SPILLED_BYTES_MIN
						     : MIN(1 + file_size(f) / 64, SPILLED_BYTES_MIN),
				      only_if_wanted, &running)
			: -ENOSPC;

	(void)pthread_mutex_unlock(&f->op);
	return running && !only_if_wanted ? await_spill(f->volume, running) : r;
}

static int spill_some(struct volume *v, bool only_if_wanted)
{
	CLEANUP(mem_free) void *ids = files_list_written(v);
	unsigned spilled = 0;
	int r = -ENOSPC;

	for (const uint64_t *id = ids; id && *id && spilled < SPILLED_FILES_MAX && (!r || r == -ENOSPC);
	     id++) {
		CLEANUP(file_put) struct volume_file *f = file_get(v, *id, false);

		r = spill_if_idle(f, only_if_wanted);
		spilled += !r;
	}
	return spilled && r != -EINTR ? 0 : r;
}

int spill_open_files(struct volume *v)
{
	return spill_some(v, false);
}

int spill_wanted_files(struct volume *v)
{
	(void)spill_some(v, true); /* a writer that still waits asks again */
	return 0;
}
