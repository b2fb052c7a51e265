/*
 * Uploads that have failed or have begun while their file was written, whose parts the next attempt need not send again, and those
 * that dead workers have left in the store.
 */
#include <errno.h>

#include "cache-node/write/upload/private.h"

#define STORE_TIDY_NS       (6 * 3600 * NS_PER_S)
#define UNFINISHED_NS       (2 * 3600 * NS_PER_S) /* without another attempt */
#define ABORTS_NS           (2 * NS_PER_S)
#define ABANDONED_UPLOAD_NS (7 * 24 * 3600 * NS_PER_S)

static void abort_upload(struct unfinished u)
{
	(void)source_upload_free(u.upload);
	(void)stream_free(u.stream);
}

static struct unfinished take(struct unfinished *slot)
{
	const struct unfinished taken = *slot;

	*slot = (struct unfinished){};
	return taken;
}

static void keep(struct volume *v, struct unfinished kept)
{
	struct unfinished *oldest = v->uploader->unfinished;

	(void)pthread_mutex_lock(&v->uploader->lock);
	for (struct unfinished *u = v->uploader->unfinished;
	     u < v->uploader->unfinished + LENGTH(v->uploader->unfinished); u++)
		if (u->kept_ns < oldest->kept_ns)
			oldest = u;
	const struct unfinished displaced = *oldest;
	*oldest = kept;
	(void)pthread_mutex_unlock(&v->uploader->lock);
	abort_upload(displaced);
}

void unfinished_keep(struct volume *v, const NsInode *n, struct source_upload *upload)
{
	if (upload)
		keep(v, (struct unfinished){upload, nullptr, n->id, n->version, clock_mono_ns()});
}

void unfinished_keep_stream(struct volume *v, const NsInode *n, struct stream *s)
{
	keep(v, (struct unfinished){nullptr, s, n->id, n->version, clock_mono_ns()});
}

/* Aborts what was kept for another version of the file. */
static struct unfinished take_for(struct volume *v, const NsInode *n, bool is_stream)
{
	struct unfinished found = {};

	(void)pthread_mutex_lock(&v->uploader->lock);
	for (struct unfinished *u = v->uploader->unfinished;
	     !found.inode && u < v->uploader->unfinished + LENGTH(v->uploader->unfinished); u++)
		if (u->inode == n->id && (u->stream != nullptr) == is_stream)
			found = take(u);
	(void)pthread_mutex_unlock(&v->uploader->lock);
	if (found.version != n->version)
		abort_upload(take(&found));
	return found;
}

struct source_upload *unfinished_take(struct volume *v, const NsInode *n)
{
	return take_for(v, n, false).upload;
}

struct stream *unfinished_take_stream(struct volume *v, const NsInode *n)
{
	return take_for(v, n, true).stream;
}

bool unfinished_exist(struct volume *v)
{
	LOCK_GUARD(&v->uploader->lock);
	for (size_t i = 0; i < LENGTH(v->uploader->unfinished); i++)
		if (v->uploader->unfinished[i].inode)
			return true;
	return false;
}

/* A store that does not answer must not delay a shutdown. What is left has its record. */
void unfinished_drop(struct volume *v, int64_t before_ns)
{
	int64_t deadline_ns = clock_mono_ns() + ABORTS_NS;

	for (struct unfinished *u = v->uploader->unfinished;
	     u < v->uploader->unfinished + LENGTH(v->uploader->unfinished); u++) {
		(void)pthread_mutex_lock(&v->uploader->lock);
		struct unfinished old = u->kept_ns < before_ns ? take(u) : (struct unfinished){};
		(void)pthread_mutex_unlock(&v->uploader->lock);
		if (clock_mono_ns() >= deadline_ns)
			source_upload_abandon(old.stream ? stream_take_upload(old.stream) : TAKE(old.upload));
		abort_upload(old);
	}
}

static struct unfinished peek(struct volume *v, size_t index)
{
	LOCK_GUARD(&v->uploader->lock);
	return v->uploader->unfinished[index];
}

/* Whether its file was deleted, changed, or uploaded by another node. */
static bool is_obsolete(struct volume *v, const struct unfinished *u)
{
	CLEANUP(content_unref) struct content *c = NULL;
	int r = content_fetch(v, u->inode, &c);

	if (r)
		return r == -ESTALE;
	const NsInode *n = c->reply->inode;
	return n->version != u->version || n->unlinked_ns || (n->whole && !c->reply->pending);
}

static void abort_obsolete(struct volume *v)
{
	for (size_t i = 0; i < LENGTH(v->uploader->unfinished); i++) {
		const struct unfinished seen = peek(v, i);
		struct unfinished *u = &v->uploader->unfinished[i];

		if (!seen.inode || !is_obsolete(v, &seen))
			continue;
		(void)pthread_mutex_lock(&v->uploader->lock);
		const struct unfinished obsolete =
			u->kept_ns == seen.kept_ns ? take(u) : (struct unfinished){};
		(void)pthread_mutex_unlock(&v->uploader->lock);
		abort_upload(obsolete);
	}
}

bool uploads_are_idle(struct volume *v)
{
	return !unfinished_exist(v) && !agenda_count_uploads(v, 0) &&
	       (!v->uploader->has_uploaded || v->uploader->store_tidy_ns);
}

void uploads_note_drained(struct volume *v)
{
	if (atomic_exchange(&v->uploader->has_failed, false) || unfinished_exist(v))
		job_request(v, JOB_TIDY);
}

/* Only a node that uploads lists temporary objects, so a dataset that is only read sends nothing for this. */
int uploads_tidy(struct volume *v)
{
	struct source_writer writer;
	struct err err = {0};
	uint64_t count;

	unfinished_drop(v, clock_mono_ns() - UNFINISHED_NS);
	abort_obsolete(v);
	if (store_writer(v, &writer, &err) != 0)
		return 0;
	int r = source_clean_recorded(&writer, &count, &err);
	if ((!r || source_is_refusal(r)) && v->uploader->has_uploaded &&
	    clock_mono_ns() >= v->uploader->store_tidy_ns) {
		v->uploader->store_tidy_ns = clock_mono_ns() + STORE_TIDY_NS;
		int swept = temporaries_sweep(v, &writer, ABANDONED_UPLOAD_NS, &err);
		r = swept ? swept : r;
	}
	if (r)
		(void)volume_fail(v, "cannot clean up abandoned uploads", err_words(&err, r));
	return r == -ERR_UNREACHABLE ? r : 0;
}
