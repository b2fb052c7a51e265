/*
 * Loads an uploaded object into the cache from the data that was uploaded, so that the store is not asked for it.
 * A large Scratch file is copied there in the same way, since passthrough needs it in one piece.
 */
#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

#include "cache-node/write/file/private.h"
#include "common/base/list.h"
#include "common/base/mem.h"

#define SCRATCH_SHARE 2u /* a copy of a Scratch file takes at most this part of the cache */

/* One range that the cache has asked for. */
struct transfer {
	struct work_item work;
	struct warming *warming;
	struct source_read_request request;
	atomic_bool cancelled;
	sem_t resumed;
};

/* The cache's route has no context pointer, so warmings are found by id in one list for the process. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t unused = PTHREAD_COND_INITIALIZER;
static struct list warmings = {&warmings, &warmings};

static struct warming *find(const struct hash256 *id)
{
	ASSERT_LOCKED(&lock);
	list_for_each (l, &warmings)
		if (hash256_compare(&LIST_ENTRY(l, struct warming, link)->file.id.file, id) == 0)
			return LIST_ENTRY(l, struct warming, link);
	return NULL;
}

struct content *warm_find(struct volume *v, const struct hash256 *id)
{
	LOCK_GUARD(&lock);
	struct warming *w = find(id);

	return w && w->content->volume == v && !w->failed ? content_ref(w->content) : NULL;
}

bool warm_needs_blob(struct blob_id id)
{
	LOCK_GUARD(&lock);
	list_for_each (l, &warmings) {
		const struct extents *e = &LIST_ENTRY(l, struct warming, link)->content->extents;
		for (size_t i = 0; i < e->count; i++)
			if (blob_id_compare(&e->items[i].blob, &id) == 0)
				return true;
	}
	return false;
}

static int deliver(struct transfer *t)
{
	const struct source_read_request *q = &t->request;

	for (uint64_t done = 0; done < q->length;) {
		size_t room = 0;
		if (t->cancelled)
			return -ECANCELED;
		uint8_t *space = q->sink->space(q->ctx, &room);
		if (!space) {
			(void)sem_wait(&t->resumed);
			continue;
		}
		uint32_t len = (uint32_t)MIN(MIN(room, q->length - done), VOLUME_IO_MAX);
		if (t->warming->failed ||
		    content_read(t->warming->content, 0, q->offset + done, space, len, NULL) != 0) {
			t->warming->failed = true;
			return -EREMOTE;
		}
		q->sink->filled(q->ctx, len);
		room_note_progress(t->warming->content->volume);
		done += len;
	}
	return 0;
}

static void run_transfer(struct work_item *work)
{
	struct transfer *t = CONTAINER_OF(work, struct transfer, work);

	t->request.sink->done(t->request.ctx, deliver(t), NULL);
	LOCK_GUARD(&lock);
	t->warming->users--;
	(void)pthread_cond_broadcast(&unused);
	(void)mem_free(t);
}

static int start_transfer(const struct cache_route *route, const struct source_read_request *request,
			  void **ret)
{
	LOCK_GUARD(&lock);
	struct warming *w = find(&route->file);
	struct transfer *t = w ? mem_alloc(sizeof *t) : NULL;

	if (!t)
		return -ENOENT;
	*t = (struct transfer){.work.run = run_transfer, .warming = w, .request = *request};
	(void)sem_init(&t->resumed, 0, 0);
	w->users++;
	*ret = t;
	blocking_pool_add(&w->content->volume->transfers, &t->work);
	return 0;
}

static void resume_transfer(void *handle)
{
	(void)sem_post(&((struct transfer *)handle)->resumed);
}

static void cancel_transfer(void *handle)
{
	((struct transfer *)handle)->cancelled = true;
	resume_transfer(handle);
}

static struct cache_remote remote = {
	.read = start_transfer, .cancel = cancel_transfer, .resume = resume_transfer};

/* The object that a renamed or changed file reads from may still be warming. Its upload discards that object, which must stay. */
static void hold_source(struct warming *w)
{
	const struct content *c = w->content;
	struct store_file file;

	for (size_t i = 0; !c->object && i < c->extents.count; i++)
		if (!c->extents.items[i].blob.lease) {
			if (store_file_of(c->volume, c->reply->inode->object, &file, NULL) == 0)
				(void)!node_dataset_key_object(c->volume->dataset, &file.id, &remote,
							       &w->source, NULL);
			return;
		}
}

bool warm_begin(struct warming *w, struct content *c, const NsObject *object)
{
	struct volume *v = c->volume;
	uint64_t size = object ? object->size : c->reply->inode->size;

	*w = (struct warming){.content = c};
	if (!size || c->has_spills || (object && !volume_spec(v)->write.cache) ||
	    cache_bytes_needed(size) > node_dataset_room(v->dataset) || !content_is_at_hand(c) ||
	    (object && store_file_of(v, object, &w->file, NULL) != 0))
		return false;
	if (object)
		hold_source(w);
	else
		scratch_file_of(v, c->reply->inode, &w->file);
	LOCK_GUARD(&lock);
	if (!object && find(&w->file.id.file))
		return false;
	list_push_back(&warmings, &w->link);
	return true;
}

static void on_loaded(struct cache_load *load, int status, const struct err *err)
{
	(void)status;
	(void)err;
	(void)sem_post(load->ctx);
}

static bool load_object(struct warming *w)
{
	CLEANUP(cache_put) struct cache_object *o = NULL;
	sem_t loaded;
	struct cache_load load = {.done = on_loaded, .ctx = &loaded};

	if (node_dataset_key_object(w->content->volume->dataset, &w->file.id, &remote, &o, NULL) != 0)
		return false;
	(void)sem_init(&loaded, 0, 0);
	cache_load_start(o, &load);
	while (sem_wait(&loaded) != 0)
		;
	(void)sem_destroy(&loaded);
	return cache_object_state(o) == CACHE_COMPLETE;
}

void warm_finish(struct warming *w)
{
	struct volume *v = w->content->volume;

	if (load_object(w))
		node_dataset_offer_to_owners(v->dataset, &w->file.id);
	(void)pthread_mutex_lock(&lock);
	list_remove(&w->link);
	while (w->users)
		(void)pthread_cond_wait(&unused, &lock);
	(void)pthread_mutex_unlock(&lock);
	w->source = cache_put(w->source);
	job_request(v, JOB_COLLECT);
}

struct background_warming {
	struct work_item work;
	struct warming warming;
};

static void finish_in_background(struct work_item *work)
{
	struct background_warming *b = CONTAINER_OF(work, struct background_warming, work);

	warm_finish(&b->warming);
	(void)content_unref(b->warming.content);
	(void)mem_free(b);
}

void warm_in_background(struct content *c, const NsObject *object)
{
	struct background_warming *b = mem_alloc(sizeof *b);

	if (!b || !warm_begin(&b->warming, c, object)) {
		(void)mem_free(b);
		return;
	}
	(void)content_ref(c);
	b->work = (struct work_item){.run = finish_in_background};
	blocking_pool_add(&c->volume->uploads, &b->work);
}

void warm_discard(struct volume *v, const NsObject *old, const NsObject *now)
{
	struct store_file gone, kept;
	bool has_successor = now && store_file_of(v, now, &kept, NULL) == 0;

	if (has_successor)
		node_dataset_keep_object(v->dataset, &kept.id);
	if (!old || !old->size || store_file_of(v, old, &gone, NULL) != 0 ||
	    (has_successor && hash256_compare(&gone.id.file, &kept.id.file) == 0))
		return;
	node_dataset_discard_object(v->dataset, &gone.id);
}

static bool is_mostly_holes(const struct content *c)
{
	return extents_bytes(&c->extents) < c->reply->inode->size / 2;
}

void volume_note_reader(struct volume_file *f)
{
	struct volume *v = f->volume;
	CLEANUP(content_unref) struct content *c = f->writers ? NULL : file_content(f);
	const NsInode *n = c ? c->reply->inode : NULL;

	if (n && volume_suits_passthrough(n) && !volume_spec(v)->source_count &&
	    atomic_exchange(&v->files->read_versions[n->id % LENGTH(v->files->read_versions)], n->version) ==
		    n->version &&
	    cache_bytes_needed(n->size) <= node_dataset_room(v->dataset) / SCRATCH_SHARE &&
	    !is_mostly_holes(c) && !volume_is_cached(v, n))
		warm_in_background(c, NULL);
}
