/*
 * Sends the parts of a write-through while the file is still being written. It is only a head start: the upload that close or fsync
 * causes sends again what was overwritten, and starts afresh if anything else does not fit.
 */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/write/upload/private.h"
#include "common/base/mem.h"

struct stream {
	struct volume_file *file;
	struct content *start; /* owned; has the path */
	struct source_upload *upload;
	struct source *source;         /* of the upload */
	struct content *_Atomic final; /* borrowed; once set, parts are read from it */
	atomic_bool cancel;
	uint32_t started; /* parts; this and the next: file.op */
	bool outdated[SOURCE_PARTS_MAX];

	pthread_mutex_t lock;
	pthread_cond_t idle;
	unsigned running;
};

struct part {
	struct work_item work;
	struct stream *stream;
	uint32_t index;
	uint64_t size;
};

static int read_part(void *ctx, void *buffer, size_t len, uint64_t offset)
{
	const struct part *p = ctx;
	struct stream *s = p->stream;
	uint32_t got = (uint32_t)len;

	offset += p->index * SOURCE_PART_BYTES;
	if (!s->final) {
		int r = volume_read(s->file, 0, offset, buffer, &got);
		if (!s->final) /* else writes are no longer noted, and one may have been read */
			return r || got == len ? r : -ESTALE;
	}
	return content_read(s->final, 0, offset, buffer, (uint32_t)len, NULL);
}

static void send_part(struct work_item *work)
{
	struct part *p = CONTAINER_OF(work, struct part, work);
	struct stream *s = p->stream;
	struct err err = {0};

	if (!s->cancel && source_upload_part(s->upload, p->index, p->index * SOURCE_PART_BYTES,
					     &(struct source_body){p->size, read_part, p}, &err) != 0)
		s->cancel = true;
	(void)mem_free(p);
	LOCK_GUARD(&s->lock);
	s->running--;
	(void)pthread_cond_signal(&s->idle);
}

static void start_part(struct stream *s, uint32_t index, uint64_t file_size)
{
	struct part *p = mem_alloc(sizeof *p);

	if (!p) {
		s->cancel = true;
		return;
	}
	*p = (struct part){.work.run = send_part,
			   .stream = s,
			   .index = index,
			   .size = MIN(SOURCE_PART_BYTES, file_size - index * SOURCE_PART_BYTES)};
	blocking_pool_resize(&file_volume(s->file)->parts,
			     MAX(source_part_window(s->source), STREAMED_PARTS_MIN));
	LOCK_GUARD(&s->lock);
	s->running++;
	blocking_pool_add(&file_volume(s->file)->parts, &p->work);
}

static void await_parts(struct stream *s)
{
	LOCK_GUARD(&s->lock);
	while (s->running)
		(void)pthread_cond_wait(&s->idle, &s->lock);
}

struct stream *stream_free(struct stream *s)
{
	if (!s)
		return NULL;
	s->cancel = true;
	await_parts(s);
	(void)source_upload_free(s->upload);
	(void)content_unref(s->start);
	return mem_free(s);
}
DEFINE_CLEANUP(struct stream *, stream_free)

static int begin_upload(struct stream *s)
{
	struct volume *v = file_volume(s->file);
	struct source_writer writer;
	struct send_attributes a;
	char key[NS_PATH_MAX + 1], tag[SOURCE_TAG_MAX + 1];
	struct err err = {0};

	int r = content_fetch(v, file_id(s->file), &s->start);
	if (!r)
		r = store_key_of(s->start->reply->path, key, &err);
	if (!r)
		r = store_writer(v, &writer, &err);
	if (r)
		return r;
	writer.cancel = &s->cancel;
	s->source = writer.source;
	/* Stores take the metadata at the start, so the object gets the time of this write. */
	s->start->reply->inode->mtime = clock_wall_ns();
	upload_tag(v, s->start->reply, random_id(), tag);
	send_attributes_init(&a, &(struct send_request){.content = s->start, .key = key, .tag = tag});
	return source_upload_begin(&writer, key, &a.attributes, &s->upload, &err);
}

static struct stream *stream_new(struct volume_file *f)
{
	struct stream *s = mem_calloc(1, sizeof *s);

	if (!s)
		return NULL;
	s->file = f;
	(void)pthread_mutex_init(&s->lock, NULL);
	(void)pthread_cond_init(&s->idle, NULL);
	s->cancel = begin_upload(s) != 0;
	return s;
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
	if (!truncation && s->started < SOURCE_PARTS_MAX && offset / SOURCE_PART_BYTES == s->started &&
	    end / SOURCE_PART_BYTES > s->started)
		start_part(s, s->started++, end);
}

static struct stream *take_stream(struct volume_file *f, struct content *c)
{
	struct stream **stream = file_lock_stream(f);

	if (!stream)
		return NULL;
	struct stream *s = volume_file_version(f) == c->reply->inode->version ? TAKE(*stream) : NULL;
	if (s)
		s->final = c;
	file_unlock_stream(f);
	return s;
}

/* A file keeps has_mtime when it is rewritten, although its time is then that of the last write. */
static bool has_chosen_time(const NsInode *at_start, const NsInode *n)
{
	return n->has_mtime && !(at_start->has_mtime && n->mtime <= clock_wall_ns() &&
				 n->mtime > clock_wall_ns() - 5 * NS_PER_S);
}

int stream_complete(struct content *c, const NsChange *change, const struct source_condition *condition,
		    struct source_object *ret, struct err *err)
{
	uint64_t size = c->reply->inode->size, count = (size + SOURCE_PART_BYTES - 1) / SOURCE_PART_BYTES;
	CLEANUP(file_put)
	struct volume_file *f =
		size >= SOURCE_PART_BYTES ? file_get(c->volume, c->reply->inode->id, false) : NULL;
	CLEANUP(stream_free) struct stream *s = f ? take_stream(f, c) : NULL;

	if (!s || s->cancel || count > SOURCE_PARTS_MAX || strcmp(s->start->reply->path, change->path) != 0 ||
	    s->start->reply->totals->clock_ns < change->settled_ns)
		return -ENOENT;
	if (volume_spec(c->volume)->sources->kind == SOURCE_FILE &&
	    s->start->reply->inode->mode != c->reply->inode->mode)
		return -ENOENT; /* the temporary file has the earlier mode */
	c->sent_old_rights = !ns_same_rights(s->start->reply->inode, c->reply->inode) ||
			     s->start->reply->inode->metadata_ns != c->reply->inode->metadata_ns ||
			     has_chosen_time(s->start->reply->inode, c->reply->inode);
	for (uint32_t i = s->started; i < count; i++)
		start_part(s, i, size);
	await_parts(s);
	for (uint32_t i = 0; i < count; i++)
		if (s->outdated[i])
			start_part(s, i, size);
	await_parts(s);
	int r = s->cancel ? -ENOENT : source_upload_complete(s->upload, (uint32_t)count, condition, ret, err);
	if (!s->cancel && (source_is_refusal(r) || r == -ERR_UNREACHABLE))
		unfinished_keep(c->volume, c->reply->inode, TAKE(s->upload));
	return r;
}
