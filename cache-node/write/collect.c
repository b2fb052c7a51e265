/*
 * Clean-up: blobs that no file refers to, and what dead workers left behind in the namespace and the store.
 */
#include <errno.h>

#include "cache-node/write/file.h"
#include "common/base/clock.h"

#define BATCH_MAX           256u
#define STORE_TIDY_NS       (6 * 3600 * NS_PER_S)
#define UNFINISHED_NS       (2 * 3600 * NS_PER_S) /* without another attempt */
#define ABORTS_NS           (2 * NS_PER_S)
#define ABANDONED_UPLOAD_NS (7 * 24 * 3600 * NS_PER_S)

struct collection {
	struct volume *volume;
	NsBlob blobs[BATCH_MAX], *batch[BATCH_MAX];
	size_t count;
	int orphans_fd; /* the directory that the batch is from, if these are orphans; else -1 */
	size_t orphans_place;
};

/* After a restore, the blob is first kept as an orphan. */
static int remove_unused(struct volume *v, struct blob_id id, int64_t restored_ns)
{
	if (warm_needs_blob(id))
		return 0;
	int r = orphans_are_sorted_out(v, restored_ns) ? 0 : orphans_keep(v, id, restored_ns);
	if (!r)
		blob_delete(&v->staging, id);
	return r;
}

/* A blob that the namespace does not know, and whose lease has moved past it, can never be referred to again. */
static int collect_batch(struct collection *c)
{
	CLEANUP(ns_reply_free) NsReply *used = NULL;

	int r = c->volume->stopping
			? -ECANCELED
			: volume_send(c->volume, NULL,
				      (NsRequest){NS_REQUEST(LOCATE), .blobs = c->batch, .n_blobs = c->count},
				      &used);
	for (size_t i = 0, k = 0; !r && i < c->count; i++) {
		const struct blob_id id = {c->blobs[i].lease, c->blobs[i].sequence};
		bool is_used = k < used->n_blobs && used->blobs[k]->lease == id.lease &&
			       used->blobs[k]->sequence == id.sequence;
		k += is_used;
		if (c->orphans_fd >= 0 && is_used)
			r = staging_adopt(&c->volume->staging, c->orphans_place, c->orphans_fd,
					  blob_name_of(id).text);
		else if (c->orphans_fd < 0 && !is_used)
			r = remove_unused(c->volume, id, used->totals->restored_ns);
	}
	c->count = 0;
	return r;
}

/* Commits and releases a file that no process has open any more. */
static void settle(struct volume *v, uint64_t inode)
{
	CLEANUP(file_put) struct volume_file *f = file_get(v, inode, true);

	if (f && !f->loaded)
		file_schedule(f);
}

static int collect_name(void *ctx, const char *name)
{
	struct collection *c = ctx;
	struct blob_id id;

	if (file_journal_inode(name))
		settle(c->volume, file_journal_inode(name));
	if (!blob_parse_name(name, &id))
		return 0;
	c->blobs[c->count] = (NsBlob){NS_INIT(blob), .lease = id.lease, .sequence = id.sequence};
	c->batch[c->count] = &c->blobs[c->count];
	return ++c->count == BATCH_MAX ? collect_batch(c) : 0;
}

/* A newer backup knows blobs that the restore of an older one has made orphans. */
static int take_orphans_back(void *volume, size_t place, int dir_fd)
{
	struct collection c = {.volume = volume, .orphans_fd = dir_fd, .orphans_place = place};
	int r = staging_each_name(dir_fd, collect_name, &c);

	if (!r && c.count)
		r = collect_batch(&c);
	c.volume->all->orphans_changed = true;
	return r;
}

int volume_collect(struct volume *v)
{
	struct collection c = {.volume = v, .orphans_fd = -1};
	int64_t restored_ns = v->restored_ns;

	/* A failure on one disk must not stop the collection on the others. */
	int taken = v->taken_back_ns == restored_ns ? 0 : orphans_each_directory(v, take_orphans_back, v);
	if (!taken)
		v->taken_back_ns = restored_ns;
	int r = staging_each_file(&v->staging, collect_name, &c);
	if (!r && c.count)
		r = collect_batch(&c);
	if (!r && !orphans_are_sorted_out(v, restored_ns))
		r = orphans_note_sorted_out(v, restored_ns);
	return r ? r : taken;
}

/* A younger lease may belong to a file whose creator has not got the reply yet. */
static int settle_leases(struct volume *v)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;

	do {
		CLEANUP(ns_reply_free) NsReply *previous = TAKE(page);
		int r = volume_send(
			v, NULL,
			(NsRequest){NS_REQUEST(LEASES),
				    .cursor = previous ? previous->cursor : (ProtobufCBinaryData){0}},
			&page);
		if (r)
			return r;
		int64_t young_ns = MIN(clock_mono_ns() - v->started_ns, 4 * STALL_TIMEOUT_NS);
		for (size_t i = 0; i < page->n_leases; i++)
			if (page->now_ns - page->leases[i]->renewed_ns > young_ns)
				settle(v, page->leases[i]->inode);
	} while (page->more);
	return 0;
}

static int sweep_namespace(struct volume *v)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(POLL)}, &reply);
	for (bool more = !r && reply->now_ns - reply->totals->swept_ns > NS_SWEEP_NS; more;) {
		reply = ns_reply_free(reply);
		r = volume_send(v, NULL, (NsRequest){NS_REQUEST(SWEEP)}, &reply);
		more = !r && reply->more && volume_pause(v, INT64_MAX);
	}
	return r;
}

/* ---- the store ---- */

void unfinished_keep(struct volume *v, const NsInode *n, struct source_upload *upload)
{
	struct unfinished *oldest = v->unfinished;

	if (!upload)
		return;
	(void)pthread_mutex_lock(&v->lock);
	for (struct unfinished *u = v->unfinished;
	     oldest->upload && u < v->unfinished + LENGTH(v->unfinished); u++)
		if (!u->upload || u->kept_ns < oldest->kept_ns)
			oldest = u;
	struct source_upload *displaced = oldest->upload;
	*oldest = (struct unfinished){upload, n->id, n->version, clock_mono_ns()};
	(void)pthread_mutex_unlock(&v->lock);
	(void)source_upload_free(displaced);
}

struct source_upload *unfinished_take(struct volume *v, const NsInode *n)
{
	struct unfinished found = {0};

	(void)pthread_mutex_lock(&v->lock);
	for (struct unfinished *u = v->unfinished; !found.upload && u < v->unfinished + LENGTH(v->unfinished);
	     u++) {
		if (u->upload && u->inode == n->id) {
			found = *u;
			u->upload = NULL;
		}
	}
	(void)pthread_mutex_unlock(&v->lock);
	return found.version == n->version ? found.upload : source_upload_free(found.upload);
}

/* A store that does not answer must not delay a shutdown. What is left has its record. */
void unfinished_drop(struct volume *v, int64_t before_ns)
{
	int64_t deadline_ns = clock_mono_ns() + ABORTS_NS;

	for (struct unfinished *u = v->unfinished; u < v->unfinished + LENGTH(v->unfinished); u++) {
		(void)pthread_mutex_lock(&v->lock);
		struct source_upload *upload = u->kept_ns < before_ns ? TAKE(u->upload) : NULL;
		(void)pthread_mutex_unlock(&v->lock);
		if (clock_mono_ns() < deadline_ns)
			(void)source_upload_free(upload);
		else
			source_upload_abandon(upload);
	}
}

/* Only a node that uploads lists temporary objects, so a dataset that is only read sends nothing for this. */
static void tidy_store(struct volume *v)
{
	struct source_writer writer;
	struct err err = {0};
	uint64_t count;

	unfinished_drop(v, clock_mono_ns() - UNFINISHED_NS);
	if (upload_writer(v, &writer, &err) != 0)
		return;
	int r = source_clean_recorded(&writer, &count, &err);
	if (!r && v->has_uploaded && clock_mono_ns() >= v->store_tidy_ns) {
		v->store_tidy_ns = clock_mono_ns() + STORE_TIDY_NS;
		r = source_clean_uploads(&writer, ABANDONED_UPLOAD_NS, &count, &err);
	}
	if (r)
		(void)volume_fail(v, "cannot clean up abandoned uploads", err_words(&err, r));
}

int volume_tidy(struct volume *v)
{
	int r = settle_leases(v);

	if (!r)
		r = sweep_namespace(v);
	tidy_store(v);
	return r;
}
