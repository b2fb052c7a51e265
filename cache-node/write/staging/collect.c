/*
 * Deletes the blobs that no file can refer to.
 *
 * A round looks at the blobs that the leader names as dead and at those that may never have been committed. It looks at all of them
 * only if it may have missed some: after a start, an election or a restore.
 */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "cache-node/write/staging/private.h"
#include "common/base/mem.h"

#define BATCH_MAX ((size_t)256)

static int locate_batch(struct volume *v, const struct blob_id *ids, size_t count, blob_visit_fn *visit,
			void *ctx)
{
	CLEANUP(ns_reply_free) NsReply *used = NULL;
	NsBlob blobs[BATCH_MAX], *batch[BATCH_MAX];

	for (size_t i = 0; i < count; i++) {
		blobs[i] = (NsBlob){NS_INIT(blob), .lease = ids[i].lease, .sequence = ids[i].sequence};
		batch[i] = &blobs[i];
	}
	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(LOCATE), .blobs = batch, .n_blobs = count},
			    &used);

	for (size_t i = 0, k = 0; !r && i < count; i++) {
		bool is_used = k < used->n_blobs && used->blobs[k]->lease == ids[i].lease &&
			       used->blobs[k]->sequence == ids[i].sequence;

		r = visit(ctx, ids[i], is_used ? used->blobs[k++] : NULL, used->totals);
	}
	return r;
}

int blobs_locate(struct volume *v, const struct blob_id *ids, size_t count, blob_visit_fn *visit, void *ctx)
{
	int r = 0;

	for (size_t done = 0; !r && done < count; done += BATCH_MAX)
		r = v->stopping ? -ECANCELED
				: locate_batch(v, ids + done, MIN(count - done, BATCH_MAX), visit, ctx);
	return r;
}

void collect_watch(struct volume *v, struct blob_id id)
{
	blob_queue_add(v, &v->staging->watched, &id);
}

static struct blob_id *find_transit(struct volume_staging *s, struct blob_id id)
{
	for (size_t i = 0; i < s->transit.count; i++)
		if (blob_id_compare(&s->transit.ids[i], &id) == 0)
			return &s->transit.ids[i];
	return NULL;
}

bool collect_is_in_transit(struct volume *v, struct blob_id id)
{
	LOCK_GUARD(&v->staging->lock);
	return find_transit(v->staging, id) != NULL;
}

bool collect_begin_transit(struct volume *v, struct blob_id id)
{
	blob_queue_add(v, &v->staging->transit, &id);
	return collect_is_in_transit(v, id);
}

void collect_end_transit(struct volume *v, struct blob_id id, const struct holders *holders)
{
	struct volume_staging *s = v->staging;

	if (holders &&
	    blob_delete(&s->blobs, id, proof_of_holders(holders->names, holders->count, volume_node(v))) == 0)
		wait_signal(v, EVENT_ROOM);
	LOCK_GUARD(&s->lock);
	struct blob_id *slot = find_transit(s, id);
	if (slot)
		*slot = s->transit.ids[--s->transit.count];
}

/* A pass over the blobs in some directories. */
struct pass {
	struct volume *volume;
	blob_visit_fn *visit;
	struct blob_id ids[BATCH_MAX];
	size_t count;
	int orphans_fd; /* only for take_back(), like the next */
	size_t place;
};

static int finish_batch(struct pass *p)
{
	size_t count = p->count;

	p->count = 0;
	return blobs_locate(p->volume, p->ids, count, p->visit, p);
}

static int add_name(void *pass, const char *name)
{
	struct pass *p = pass;

	return blob_parse_name(name, &p->ids[p->count]) && ++p->count == BATCH_MAX ? finish_batch(p) : 0;
}

static int delete_if_dead(void *pass, struct blob_id id, const NsBlob *record, const NsTotals *totals)
{
	struct volume *v = ((struct pass *)pass)->volume;

	bool is_staged = record && !record->spill;

	if (surplus_is_unlisted(v, record) && !collect_is_in_transit(v, id)) {
		blob_queue_add(v, &v->staging->surplus, &id);
		job_request(v, JOB_REPAIR);
	}
	if (is_staged || v->hooks->needs_blob(id)) {
		if (!is_staged || !record->references)
			collect_watch(v, id);
		return 0;
	}
	int64_t restored_ns =
		volume_evicts(v) || orphans_are_sorted_out(v, totals->restored_ns) ? 0 : totals->restored_ns;

	/* The masters may only have yet to hear of it. */
	if (!restored_ns && v->hooks->has_late_log(v)) {
		collect_watch(v, id);
		job_request(v, JOB_COLLECT);
		return 0;
	}
	int r = blob_delete(&v->staging->blobs, id,
			    proof_of_release(v->channel->dataset, record, restored_ns));

	/* Garbage on a failing disk must not stop the collection, but a disk with a possible orphan is not sorted. */
	return restored_ns && r && blob_exists(&v->staging->blobs, id) ? r : 0;
}

static int take_back(void *pass, struct blob_id id, const NsBlob *record, UNUSED const NsTotals *totals)
{
	const struct pass *p = pass;

	return record && !record->spill ? staging_adopt(&p->volume->staging->blobs, p->place, p->orphans_fd,
							blob_name_of(id).text)
					: 0;
}

/* A newer backup knows blobs that the restore of an older one has made orphans. */
static int take_orphans_back(void *volume, size_t place, int dir_fd)
{
	struct pass p = {.volume = volume, .visit = take_back, .orphans_fd = dir_fd, .place = place};
	int r = staging_each_name(dir_fd, add_name, &p);

	if (!r)
		r = finish_batch(&p);
	p.volume->all->space->orphans_changed = true;
	return r;
}

static int stop_at_blob(void *name, UNUSED size_t place, int dir_fd)
{
	return faccessat(dir_fd, name, F_OK, 0) == 0 ? 1 : errno == ENOENT ? 0 : -errno;
}

int collect_may_take_back(struct volume *v, struct blob_id id)
{
	struct blob_name name = blob_name_of(id);

	if (v->staging->taken_back_ns == volume_totals(v).restored_ns)
		return 0;
	int r = orphans_each_directory(v, stop_at_blob, name.text);

	return r ? r : blob_exists(&v->staging->blobs, id);
}

/* Watches this node's blobs that have died since the last call. 1 if those are not known, else 0 or -errno. */
static int follow_garbage_log(struct volume *v)
{
	struct volume_staging *s = v->staging;

	do {
		CLEANUP(ns_reply_free) NsReply *page = NULL;
		int r = volume_send(
			v, NULL,
			(NsRequest){NS_REQUEST(GARBAGE),
				    .cursor = s->garbage ? s->garbage->cursor : (ProtobufCBinaryData){0}},
			&page);

		if (r)
			return r;
		for (size_t i = 0; s->blobs.bytes && i < page->n_blobs; i++) {
			const struct blob_id id = {page->blobs[i]->lease, page->blobs[i]->sequence};

			if (blob_exists(&s->blobs, id))
				collect_watch(v, id);
		}
		(void)ns_reply_free(s->garbage);
		s->garbage = TAKE(page);
	} while (s->garbage->more);
	return s->garbage->stale;
}

static int delete_dead(struct volume *v, bool looks_at_all)
{
	struct volume_staging *s = v->staging;
	struct pass p = {.volume = v, .visit = delete_if_dead};
	const struct blob_queue watched = blob_queue_take(v, &s->watched);
	uint64_t progress = room_progress(v);
	int r = looks_at_all || watched.is_incomplete
			? staging_each_file(&s->blobs, add_name, &p)
			: blobs_locate(v, watched.ids, watched.count, delete_if_dead, &p);

	(void)mem_free(watched.ids);
	if (r || (r = finish_batch(&p)) != 0)
		blob_queue_add(v, &s->watched, NULL);
	if (progress != room_progress(v))
		wait_signal(v, EVENT_ROOM);
	return r;
}

int volume_collect(struct volume *v)
{
	struct volume_staging *s = v->staging;
	int missed = follow_garbage_log(v);

	if (missed < 0)
		return missed;
	int64_t restored_ns = volume_totals(v).restored_ns;
	/* A failure on one disk must not stop the collection on the others. */
	int taken = s->taken_back_ns == restored_ns ? 0 : orphans_each_directory(v, take_orphans_back, v);

	if (!taken)
		s->taken_back_ns = restored_ns;
	bool is_sorted = orphans_are_sorted_out(v, restored_ns);
	bool sees_all = !write_log_lacks_blobs(v);
	int r = delete_dead(v, missed || !is_sorted);

	if (!r && !is_sorted)
		r = !sees_all ? -EAGAIN : orphans_note_sorted_out(v, restored_ns);
	return r ? r : taken;
}
