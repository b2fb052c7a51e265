/*
 * GetObject and HeadObject.
 */
#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "cache-node/gateway/internal.h"
#include "cache-node/vfs/dataset.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define CHUNK_BYTES     (128u << 10)
#define BLOCK_BYTES     (32u << 10)         /* that libmicrohttpd asks for at a time */
#define BUFFERED_MAX    640u                /* requests that read through a buffer; more get SlowDown */
#define EXACT_RANGE_MAX (UINT64_C(8) << 20) /* a range up to this is fetched at once, and nothing after it */

struct download {
	struct object_facts facts;
	unsigned status;
	uint64_t from, to;
	struct cache_object *object; /* open; NULL: no body */
	uint8_t *chunk;              /* the bytes of `read` */
	struct cache_read read;
	pthread_mutex_t lock; /* guards the fields below */
	bool reading, suspended;
	int error;
};

static void on_read(struct cache_read *read, int status, const struct iovec *iov, int iov_count,
		    const struct err *err)
{
	struct exchange *x = read->ctx;
	struct download *d = x->download;
	uint8_t *to = d->chunk;

	for (int i = 0; !status && i < iov_count; i++)
		to = mempcpy(to, iov[i].iov_base, iov[i].iov_len);
	if (status)
		(void)err_set(&x->err, status, "%s", err_words(err, status));
	(void)pthread_mutex_lock(&d->lock);
	d->error = status;
	d->reading = false;
	bool suspended = d->suspended;
	(void)pthread_mutex_unlock(&d->lock);
	if (suspended)
		MHD_resume_connection(x->connection);
}

/* Reads the chunk at @offset. False if the connection was suspended until it is there. */
static bool read_chunk(struct exchange *x, uint64_t offset)
{
	struct download *d = x->download;
	uint64_t left = d->to - offset;

	d->read = (struct cache_read){
		.offset = offset,
		.length = (uint32_t)(left <= CHUNK_BYTES ? left : CHUNK_BYTES - offset % CHUNK_BYTES),
		.stream = (uintptr_t)d,
		.until = d->to - d->from <= EXACT_RANGE_MAX ? d->to : 0,
		.done = on_read,
		.ctx = x};
	d->reading = true;
	d->suspended = false;
	TRACE_SCOPE(span_context(x->span));
	cache_read_start(d->object, &d->read);
	LOCK_GUARD(&d->lock);
	d->suspended = d->reading;
	if (d->suspended)
		MHD_suspend_connection(x->connection);
	return !d->suspended;
}

/* After the headers, an error can only cut the connection, which clients notice by the length. */
static ssize_t produce(void *ctx, uint64_t position, char *buf, size_t room)
{
	struct exchange *x = ctx;
	struct download *d = x->download;
	uint64_t offset = d->from + position;

	if (!d->chunk)
		return MHD_CONTENT_READER_END_WITH_ERROR;
	if (offset - d->read.offset >= d->read.length && !read_chunk(x, offset))
		return 0;
	if (d->error)
		return MHD_CONTENT_READER_END_WITH_ERROR;
	size_t skip = offset - d->read.offset, len = MIN(room, d->read.length - skip);
	memcpy(buf, d->chunk + skip, len);
	return (ssize_t)len;
}

static enum MHD_Result respond_object(struct exchange *x, struct MHD_Response *response)
{
	static const char *const overrides[][2] = {
		{"response-content-type", "Content-Type"},
		{"response-content-language", "Content-Language"},
		{"response-content-disposition", "Content-Disposition"},
		{"response-content-encoding", "Content-Encoding"},
		{"response-cache-control", "Cache-Control"},
		{"response-expires", "Expires"},
	};
	const struct download *d = x->download;
	char text[96];
	struct tm tm;

	if (!response)
		return MHD_NO;
	(void)snprintf(text, sizeof text, "\"%s\"", d->facts.etag);
	(void)MHD_add_response_header(response, "ETag", text);
	(void)strftime(text, sizeof text, HTTP_DATE, gmtime_r(&(time_t){d->facts.mtime_s}, &tm));
	(void)MHD_add_response_header(response, "Last-Modified", text);
	(void)MHD_add_response_header(response, "Accept-Ranges", "bytes");
	(void)snprintf(text, sizeof text, "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, d->from, d->to - 1,
		       d->facts.size);
	if (d->status == 206)
		(void)MHD_add_response_header(response, "Content-Range", text);
	for (size_t i = 0; i < LENGTH(overrides); i++) {
		const char *value = request_query(&x->request, overrides[i][0]);
		if (value || i == 0) /* the library refuses a value with a line break */
			(void)MHD_add_response_header(response, overrides[i][1],
						      value ? value : "application/octet-stream");
	}
	x->object_bytes = d->object ? d->to - d->from : 0;
	return respond(x, d->status, response);
}

enum MHD_Result download_continue(struct exchange *x)
{
	struct download *d = x->download;
	uint64_t length = d->to - d->from;

	if (d->error) /* clients retry a 503, and an object that changed in the store is resynced meanwhile */
		return respond_error(x, d->error == -EACCES ? S3_AccessDenied : S3_ServiceUnavailable);
	if (d->read.length == length)
		return respond_object(
			x, MHD_create_response_from_buffer(length, d->chunk, MHD_RESPMEM_PERSISTENT));
	return respond_object(
		x, MHD_create_response_from_callback(length, d->chunk ? BLOCK_BYTES : 1, produce, x, NULL));
}

/* A complete file goes out by sendfile(). Else the first chunk is read before the headers, so that an error gets its status. */
static enum MHD_Result send_body(struct exchange *x, const struct vfs_entry *entry)
{
	struct download *d = x->download;
	uint64_t length = d->to - d->from;
	struct vfs_dataset backend;

	if (vfs_open(vfs_dataset_init(&backend, x->dataset), entry, VFS_READ, &d->object, &x->err))
		return respond_error(x, S3_ServiceUnavailable);
	cache_open(d->object);
	bool small = d->facts.size < CACHE_PASSTHROUGH_MIN;
	if (small)
		cache_share_files(d->object);
	CLEANUP(fd_close) int fd = small ? -1 : cache_object_file(d->object);
	struct MHD_Response *response =
		fd < 0 ? NULL : MHD_create_response_from_fd_at_offset64(length, fd, d->from);
	if (response) {
		(void)fd_take(&fd);
		cache_count_direct_read(d->object, d->from, length);
		return respond_object(x, response);
	}
	d->chunk = atomic_load(&x->gateway->buffered) < BUFFERED_MAX ? mem_alloc(MIN(length, CHUNK_BYTES))
								     : NULL;
	if (!d->chunk)
		return respond_error(x, S3_FAIL(&x->err, S3_SlowDown,
						"This node is reading too many uncached objects at once."));
	(void)atomic_fetch_add(&x->gateway->buffered, 1);
	return read_chunk(x, d->from) ? download_continue(x) : MHD_YES;
}

enum MHD_Result download_start(struct exchange *x, const struct vfs_entry *entry)
{
	struct download *d = x->download = mem_calloc(1, sizeof *d);

	if (!d)
		return MHD_NO;
	(void)pthread_mutex_init(&d->lock, NULL);
	object_facts_of(&entry->e, &d->facts);
	d->status = request_conditions(&x->request, d->facts.etag, d->facts.mtime_s);
	if (d->status == 200)
		d->status = request_range(&x->request, d->facts.etag, d->facts.mtime_s, d->facts.size,
					  &d->from, &d->to);
	if (d->status == 412)
		return respond_error(x, S3_FAIL(&x->err, S3_PreconditionFailed,
						"A precondition of the request does not hold."));
	if (d->status == 416)
		return respond_error(x, S3_FAIL(&x->err, S3_InvalidRange,
						"The range lies outside the object's %" PRIu64 " bytes.",
						d->facts.size));
	return d->from == d->to || strcmp(x->request.method, "HEAD") == 0 ? download_continue(x)
									  : send_body(x, entry);
}

void download_release(struct exchange *x)
{
	struct download *d = x->download;

	if (!d)
		return;
	if (d->object)
		cache_close(d->object);
	(void)cache_put(d->object);
	(void)atomic_fetch_sub(&x->gateway->buffered, d->chunk != NULL);
	(void)mem_free(d->chunk);
	(void)pthread_mutex_destroy(&d->lock);
	x->download = mem_free(d);
}
