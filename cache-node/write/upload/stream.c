/*
 * Sends the parts of a large file while it is still being written. It is only a head start: parts are invisible in the store, and
 * the file's upload, in its usual order, sends again what was overwritten, and starts afresh if anything else does not fit.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/write/upload/private.h"
#include "common/base/cpus.h"
#include "common/base/list.h"
#include "common/base/mem.h"
#include "common/namespace/policy.h"

#define SPECULATION_CPUS_MIN 4u /* with fewer, sending would take CPU time from the writer */

struct stream {
	struct volume *volume;
	struct volume_file *file; /* borrowed until `final` is set */
	uint64_t inode;
	bool is_speculative; /* of WriteBack, in which the file may never be uploaded as it is now */
	atomic_bool cancel;
	struct content *_Atomic final;              /* owned; once set, parts are read from it */
	const struct send_request *_Atomic request; /* borrowed; the upload that waits for the parts */
	uint32_t written, started; /* whole parts. These and the next: file.op, until `final` is set */
	bool outdated[SOURCE_PARTS_MAX];

	pthread_mutex_t beginning; /* held while the first part sets the next four */
	struct content *start;     /* owned; has the path */
	struct source_writer writer;
	bool lacks_metadata;          /* as in source_attributes */
	struct source_upload *upload; /* owned */

	pthread_mutex_t lock; /* guards the rest */
	pthread_cond_t idle;
	struct list waiting; /* parts. Only a window of them is in the pool, so that streams take turns */
	unsigned window, running, file_readers;
};

struct part {
	struct list link;
	struct work_item work;
	struct stream *stream;
	uint32_t index;
	uint64_t size;
};

/* ---- parts ---- */

static bool is_canceled(const struct stream *s)
{
	const struct send_request *q = s->request;

	return s->cancel || s->volume->stopping || (q && q->writer->cancel && *q->writer->cancel);
}

/* False once the file no longer notes its writes here. */
static bool begin_file_read(struct stream *s)
{
	LOCK_GUARD(&s->lock);
	s->file_readers += !s->final;
	return !s->final;
}

static int read_file(struct stream *s, uint8_t *buffer, uint32_t len, uint64_t offset)
{
	uint32_t got = len;
	int r = volume_read(s->file, 0, offset, buffer, &got);

	LOCK_GUARD(&s->lock);
	s->file_readers--;
	(void)pthread_cond_signal(&s->idle);
	return r || got == len ? r : -ESTALE;
}

static int read_part(void *ctx, void *buffer, size_t len, uint64_t offset)
{
	const struct part *p = ctx;
	struct stream *s = p->stream;
	const struct send_request *q = s->request;

	if (is_canceled(s))
		return -ECANCELED;
	offset += p->index * SOURCE_PART_BYTES;
	int r = begin_file_read(s) ? read_file(s, buffer, (uint32_t)len, offset)
				   : content_read(s->final, 0, offset, buffer, (uint32_t)len, nullptr);
	if (!r && q)
		send_note_progress(q, len);
	return r;
}

/* Beside the names whose uploads are delayed, these are those of rsync, mkstemp(3) and their like. */
static bool expects_rename(const struct volume *v, const char *path)
{
	const NsPolicy *policy = v->all->config.policy;

	return ns_is_temporary_name(policy ? policy : &ns_builtin_policy, path) || *path == '.' ||
	       strstr(path, "/.") || strstr(path, "tmp");
}

/* cp -p, mv and tar keep a file private until its last byte, and then give it a mode and a time. */
static bool expects_attributes(const NsInode *n)
{
	return !(n->defaults & NS_ATTR(MODE)) && !(n->mode & (S_IRWXG | S_IRWXO));
}

/* A file system would show the parts as a temporary file, perhaps before their directory has its mode. Only a claim can
 * say what a file may inherit from an object at another key. */
static bool suits_write_back(const struct stream *s)
{
	const NsObject *original = s->start->reply->inode->object;

	return (!original || strcmp(original->path, s->start->reply->path) == 0) &&
	       !(source_capabilities(s->writer.source) & SOURCE_HAS_DIRECTORIES) &&
	       !expects_attributes(s->start->reply->inode) &&
	       !expects_rename(s->volume, s->start->reply->path);
}

static int begin_upload(struct stream *s)
{
	struct volume *v = s->volume;
	struct send_attributes a;
	char key[NS_PATH_MAX + 1], tag[SOURCE_TAG_MAX + 1];
	struct err err = {0};

	LOCK_GUARD(&s->beginning);
	if (s->start || s->cancel)
		return s->upload ? 0 : -ECANCELED;
	int r = content_fetch(v, s->inode, &s->start);
	if (!r)
		r = store_key_of(s->start->reply->path, key, &err);
	if (!r)
		r = store_writer(v, &s->writer, &err);
	if (r || (s->is_speculative && !suits_write_back(s)))
		return r ? r : -EOPNOTSUPP;
	s->writer.cancel = &s->cancel;
	/* Stores take the metadata at the start, so the object gets the time of this write. */
	s->start->reply->inode->mtime = clock_wall_ns();
	upload_tag(v, s->start->reply, random_id(), tag);
	send_attributes_init(&a, &(struct send_request){.content = s->start,
							.key = key,
							.tag = tag,
							.lacks_metadata = &s->lacks_metadata});
	return source_upload_begin(&s->writer, key, &a.attributes, &s->upload, &err);
}

static int send_part(struct part *p)
{
	struct stream *s = p->stream;
	struct err err = {0};

	int r = is_canceled(s) ? -ECANCELED : begin_upload(s);
	if (r)
		return r;
	unsigned window = MAX(source_part_window(s->writer.source), STREAMED_PARTS_MIN);

	blocking_pool_resize(&s->volume->streams, window);
	(void)pthread_mutex_lock(&s->lock);
	s->window = window;
	(void)pthread_mutex_unlock(&s->lock);
	return source_upload_part(s->upload, p->index, p->index * SOURCE_PART_BYTES,
				  &(struct source_body){p->size, read_part, p}, &err);
}

static void run_waiting_parts(struct stream *s)
{
	ASSERT_LOCKED(&s->lock);
	while (!list_empty(&s->waiting) && (s->cancel || s->running < s->window)) {
		struct part *p = LIST_ENTRY(s->waiting.next, struct part, link);

		list_remove(&p->link);
		if (s->cancel) {
			(void)mem_free(p);
			continue;
		}
		s->running++;
		blocking_pool_add(&s->volume->streams, &p->work);
	}
}

static void run_part(struct work_item *work)
{
	struct part *p = CONTAINER_OF(work, struct part, work);
	struct stream *s = p->stream;

	if (send_part(p) != 0)
		s->cancel = true;
	(void)mem_free(p);
	LOCK_GUARD(&s->lock);
	s->running--;
	run_waiting_parts(s);
	(void)pthread_cond_signal(&s->idle);
}

static void start_part(struct stream *s, uint32_t index, uint64_t file_size)
{
	struct part *p = mem_alloc(sizeof *p);

	if (!p) {
		s->cancel = true;
		return;
	}
	*p = (struct part){.work.run = run_part,
			   .stream = s,
			   .index = index,
			   .size = MIN(SOURCE_PART_BYTES, file_size - index * SOURCE_PART_BYTES)};
	LOCK_GUARD(&s->lock);
	list_push_back(&s->waiting, &p->link);
	run_waiting_parts(s);
}

static uint64_t count_parts(uint64_t size)
{
	return (size + SOURCE_PART_BYTES - 1) / SOURCE_PART_BYTES;
}

static void start_parts_up_to(struct stream *s, uint64_t size)
{
	if (count_parts(size) > SOURCE_PARTS_MAX)
		s->cancel = true;
	while (!s->cancel && s->started < count_parts(size))
		start_part(s, s->started++, size);
}

static void await_parts(struct stream *s)
{
	LOCK_GUARD(&s->lock);
	while (s->running)
		(void)pthread_cond_wait(&s->idle, &s->lock);
}

/* ---- while the file is open ---- */

struct source_upload *stream_take_upload(struct stream *s)
{
	s->cancel = true;
	await_parts(s);
	return TAKE(s->upload);
}

struct stream *stream_free(struct stream *s)
{
	if (!s)
		return nullptr;
	struct source_upload *unused = stream_take_upload(s);

	if (unused && s->is_speculative)
		s->volume->uploader->has_wasted_parts = true;
	(void)source_upload_free(unused);
	(void)content_unref(s->start);
	(void)content_unref(s->final);
	return mem_free(s);
}
DEFINE_CLEANUP(struct stream *, stream_free)

static struct stream *stream_new(struct volume_file *f)
{
	struct stream *s = mem_calloc(1, sizeof *s);

	if (!s)
		return nullptr;
	s->volume = file_volume(f);
	s->file = f;
	s->window = STREAMED_PARTS_MIN;
	list_init(&s->waiting);
	s->inode = file_id(f);
	s->is_speculative = !volume_writes_through(s->volume);
	(void)pthread_mutex_init(&s->beginning, nullptr);
	(void)pthread_mutex_init(&s->lock, nullptr);
	(void)pthread_cond_init(&s->idle, nullptr);
	return s;
}

/* WriteBack uses only an idle link to the store. After parts were sent in vain, another large file has to be uploaded first, so
 * a job that deletes all its files pays once. */
static bool may_begin(const struct stream *s)
{
	struct volume *v = s->volume;

	return !s->is_speculative ||
	       (cpus_available() >= SPECULATION_CPUS_MIN && !v->uploader->has_wasted_parts &&
		!v->uploader->has_failed && !v->uploader->sending && !v->uploader->has_backlog &&
		!unfinished_exist(v) && replicas_pool(v).has_self);
}

void stream_note_write(struct stream **stream, struct volume_file *f, uint64_t offset, uint64_t end,
		       bool may_start)
{
	bool truncation = end == UINT64_MAX;

	if (!*stream && !truncation && offset < SOURCE_PART_BYTES && end >= SOURCE_PART_BYTES && may_start)
		*stream = stream_new(f);
	struct stream *s = *stream;
	if (!s || s->cancel)
		return;
	for (uint64_t i = offset / SOURCE_PART_BYTES; i < s->started && i * SOURCE_PART_BYTES < end; i++)
		s->outdated[i] = true;
	if (truncation)
		s->written = (uint32_t)MIN(s->written, offset / SOURCE_PART_BYTES);
	else if (offset / SOURCE_PART_BYTES == s->written && s->written < SOURCE_PARTS_MAX)
		s->written += end / SOURCE_PART_BYTES > s->written;
	if (s->written > s->started && (s->started || may_begin(s)))
		start_parts_up_to(s, s->written * SOURCE_PART_BYTES);
}

/* Under file.op, so that no part has read a write that was not noted. Takes a reference to @c. */
static void detach_from_file(struct stream *s, struct content *c)
{
	LOCK_GUARD(&s->lock);
	s->final = content_ref(c);
	while (s->file_readers)
		(void)pthread_cond_wait(&s->idle, &s->lock);
}

void stream_close(struct stream *s, struct content *c)
{
	if (!s || !c || !s->is_speculative || !s->started || s->cancel) {
		(void)stream_free(s);
		return;
	}
	detach_from_file(s, c);
	if (count_parts(c->reply->inode->size) == s->started + 1)
		start_parts_up_to(s, c->reply->inode->size);
	unfinished_keep_stream(s->volume, c->reply->inode, s);
}

/* ---- the upload ---- */

static struct stream *take_from_file(struct content *c)
{
	CLEANUP(file_put) struct volume_file *f = file_get(c->volume, c->reply->inode->id, false);
	struct stream **stream = f ? file_lock_stream(f) : nullptr;

	if (!stream)
		return nullptr;
	struct stream *s = file_has_written(f, c) ? TAKE(*stream) : nullptr;
	if (s)
		detach_from_file(s, c);
	file_unlock_stream(f);
	return s;
}

/* A file keeps has_mtime when it is rewritten, although its time is then that of the last write. */
static bool has_chosen_time(const NsInode *at_start, const NsInode *n)
{
	return n->has_mtime && !(at_start->has_mtime && n->mtime <= clock_wall_ns() &&
				 n->mtime > clock_wall_ns() - 5 * NS_PER_S);
}

static bool has_old_rights(const NsInode *at_start, const NsInode *n)
{
	return !ns_same_rights(at_start, n) || at_start->metadata_ns != n->metadata_ns ||
	       has_chosen_time(at_start, n);
}

static int64_t object_time(const NsInode *n)
{
	return n->object ? n->object->seen_ns : 0;
}

/* Correcting the attributes would take a copy, which a versioned bucket keeps. Only WriteThrough accepts that, since its writer
 * is waiting. */
static bool fits(const struct stream *s, const struct send_request *q)
{
	const NsReply *start = s->start->reply;
	const NsInode *n = q->content->reply->inode;

	if (s->writer.source != q->writer->source || s->writer.defaults != q->writer->defaults ||
	    strcmp(start->path, q->change->path) != 0 || start->totals->clock_ns < q->change->settled_ns)
		return false;
	if (s->is_speculative)
		return !q->change->joint && object_time(start->inode) == object_time(n) &&
		       !has_old_rights(start->inode, n);
	/* The temporary file has the earlier mode. */
	return volume_spec(s->volume)->sources->kind != SOURCE_FILE || start->inode->mode == n->mode;
}

static int send_rest(struct stream *s, uint64_t size)
{
	start_parts_up_to(s, size);
	await_parts(s);
	for (uint32_t i = 0; !s->cancel && i < count_parts(size); i++)
		if (s->outdated[i])
			start_part(s, i, size);
	await_parts(s);
	return s->cancel ? -ENOENT : 0;
}

int stream_complete(const struct send_request *q, struct source_object *ret, struct err *err)
{
	struct content *c = q->content;
	const NsInode *n = c->reply->inode;

	if (n->size < SOURCE_PART_BYTES)
		return -ENOENT;
	CLEANUP(stream_free) struct stream *s = take_from_file(c);
	if (!s)
		s = unfinished_take_stream(c->volume, n);
	if (!s)
		c->volume->uploader->has_wasted_parts = false;
	if (!s || !s->started || s->cancel || begin_upload(s) != 0 || !fits(s, q))
		return -ENOENT;
	s->request = q;
	if (send_rest(s, n->size) != 0)
		return -ENOENT;
	if (q->lacks_metadata)
		*q->lacks_metadata |= s->lacks_metadata;
	c->sent_old_rights = has_old_rights(s->start->reply->inode, n);
	source_upload_set_writer(s->upload, q->writer); /* which ends with the claim */
	int r = source_upload_complete(s->upload, (uint32_t)count_parts(n->size), q->condition, ret, err);
	s->writer.cancel = nullptr;
	source_upload_set_writer(s->upload, &s->writer);
	if (source_is_refusal(r) || r == -ERR_UNREACHABLE)
		unfinished_keep(c->volume, n, TAKE(s->upload));
	else if (!r)
		s->upload = source_upload_free(s->upload);
	return r;
}
