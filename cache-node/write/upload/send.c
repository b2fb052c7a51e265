/*
 * Puts the content of a file into the store: by a copy inside the store, by completing streamed parts, or by an upload.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/write/upload/private.h"
#include "common/base/mem.h"
#include "common/namespace/borrow.h"
#include "common/source/fallback.h"
#include "common/source/store_profile.h"
#include "common/trace/trace.h"

#define CHECK_TIMEOUT_NS           (3 * NS_PER_S)
#define LARGE_REQUEST_FAILURES_MAX 3u

struct sending {
	const struct send_request *request;
	atomic_bool has_failed;
	struct err read_err; /* of the first read that failed */
};

static const NsInode *inode_of(const struct send_request *q)
{
	return q->content ? q->content->reply->inode : NULL;
}

/* Otherwise someone else may have replaced the object of @n by now, and has no say in the rights of our data. */
static bool is_conditional_on_original(const struct send_request *q, const NsInode *n)
{
	if (!q->change)
		return !n->conflict_ns;
	return !q->change->claimed_version &&
	       (q->copy_of || (n->object && strcmp(n->object->path, q->change->path) == 0));
}

void send_attributes_init(struct send_attributes *a, const struct send_request *q)
{
	const NsInode *n = inode_of(q);
	const NsHeaders *h = q->headers || !n ? q->headers : n->headers;
	const NsObject *original = q->copy_of || !n ? q->copy_of : n->object;
	/* A write through a mount drops the ETag. */
	bool is_put = n && !n->whole && !q->copy_of && h && h->etag && *h->etag;

	a->attributes = (struct source_attributes){.tag = q->tag,
						   .metadata = a->metadata,
						   .replaces_headers = q->replaces_headers,
						   .is_short_lived = q->is_short_lived,
						   .lacks_metadata = q->lacks_metadata,
						   .guesses_type = !is_put && !q->headers};
	if (h)
		headers_to_attributes(h, a);
	if (n && !(n->defaults & NS_ATTR(MODE)))
		a->attributes.mode = (n->mode & 0777) | S_IRUSR;
	if (n && !q->copy_of && !q->headers && volume_stores_rights(q->content->volume))
		rights_to_attributes(n, a);
	if (is_put)
		return;
	if (n && !q->headers && is_conditional_on_original(q, n))
		rights_yield_to_original(n, a);
	if (n && !q->copy_of && ns_is_borrowed_copy(n))
		original = q->change && q->change->user == n->id ? q->change->object : NULL;
	if (original && store_key_of(original->path, a->like, NULL) == 0)
		a->attributes.like = a->like;
	else /* an object at its key is that of a file that was deleted or replaced */
		a->attributes.is_new = true;
}

void send_note_progress(const struct send_request *q, size_t bytes)
{
	if (q->sent_bytes)
		*q->sent_bytes += bytes;
	if (!(q->change && q->change->error))
		room_note_progress(q->content->volume);
}

static int read_body(void *ctx, void *buffer, size_t len, uint64_t offset)
{
	struct sending *s = ctx;
	const struct send_request *q = s->request;
	struct err err = {0};

	int r = content_read(q->content, 1 + offset / SOURCE_PART_BYTES, offset, buffer, (uint32_t)len, &err);
	if (r && !atomic_exchange(&s->has_failed, true))
		s->read_err = err;
	if (!r)
		send_note_progress(q, len);
	return r;
}

static int copy_object(const struct send_request *q, const NsObject *object,
		       const struct source_attributes *attributes, struct source_object *ret, struct err *err)
{
	char key[NS_PATH_MAX + 1];
	const struct source_original from = {.key = key,
					     .size = object->size,
					     .validator = ns_validator(object),
					     .is_version = q->copies_version};

	if (store_key_of(object->path, key, err) != 0)
		return -EOPNOTSUPP;
	const NsObject *moves = q->change ? q->change->moves : NULL;
	bool may_move = moves && moves->seen_ns == object->seen_ns && strcmp(moves->path, object->path) == 0;
	return (may_move ? source_move : source_copy)(q->writer, q->key, &from, q->condition, attributes, ret,
						      err);
}

/* A proxy may drop a large request without a response, so an upload that keeps failing gives up the client's ETag. */
static uint64_t part_bytes_of(const struct send_request *q, const NsInode *n)
{
	uint64_t bytes = headers_part_bytes(q->headers ? q->headers : n->headers, n->size);
	bool keeps_failing = q->change && q->change->failures >= LARGE_REQUEST_FAILURES_MAX;

	return keeps_failing && bytes > SOURCE_PART_BYTES && n->size > SOURCE_PART_BYTES ? 0 : bytes;
}

static int upload(const struct send_request *q, struct source_reuse *reuse,
		  const struct source_attributes *attributes, struct source_object *ret, struct err *err)
{
	struct volume *v = q->content->volume;
	const NsInode *n = q->content->reply->inode;
	struct sending s = {.request = q};

	if (!n->object && !reuse->range_count && volume_spec(v)->sources->kind == SOURCE_S3)
		reuse->part_bytes = part_bytes_of(q, n);
	reuse->upload = unfinished_take(v, n);
	q->content->sent_old_rights = reuse->upload != NULL; /* they may have changed since */
	int r = source_put_reusing(q->writer, q->key, &(struct source_body){n->size, read_body, &s}, reuse,
				   q->condition, attributes, ret, err);
	if (r && r != -ERR_CONFLICT && r != -ECANCELED && q->change)
		unfinished_keep(v, n, TAKE(reuse->upload));
	reuse->upload = source_upload_free(reuse->upload);
	if (!r || s.read_err.code != r)
		return r;
	/* Nobody should take a local failure for the store's refusal. */
	return err_set(err, source_is_refusal(r) && r != -EACCES ? -EIO : r, "%s", s.read_err.text);
}

/* The file is exactly its object. If the store will not copy that, the bytes are sent on the same condition. */
static int copy_or_upload(const struct send_request *q, const struct source_attributes *attributes,
			  struct source_object *ret, struct err *err)
{
	const NsInode *n = q->content->reply->inode;
	struct err why = {0};

	int copied = copy_object(q, n->object, attributes, ret, &why);
	bool is_refused = copied == -EOPNOTSUPP || (source_refused_copy(copied) && why.http_status);
	bool keeps_failing =
		(copied == -ERR_CORRUPT || (copied == -ERR_UNREACHABLE && why.http_status == 500)) &&
		q->change && q->change->failures;
	if (!is_refused && !keeps_failing && copied != -ENOENT && copied != -ESTALE)
		return copied ? err_copy(err, copied, &why) : 0;
	int r = upload(q, &(struct source_reuse){0}, attributes, ret, err);
	if (!r && (is_refused || keeps_failing) && source_capabilities(q->writer->source) & SOURCE_CAN_COPY)
		source_note_fallback(q->writer->source, FALLBACK_COPY, n->size, &why);
	if (keeps_failing && source_is_refusal(r)) /* the copy may have happened */
		return err_copy(err, copied, &why);
	return copied == -EACCES && r == -EACCES ? err_copy(err, copied, &why) : r;
}

static int transfer(const struct send_request *q, struct source_object *ret, struct err *err)
{
	const NsInode *n = inode_of(q);
	struct send_attributes a;
	int r = -ENOENT;

	send_attributes_init(&a, q);
	if (q->copy_of)
		return copy_object(q, q->copy_of, &a.attributes, ret, err);
	CHECK(n);
	CLEANUP(stored_ranges_free) struct stored_ranges *stored = NULL;
	int found = stored_ranges_find(q->content, &stored);
	if (found)
		return err_set(err, found, "cannot find out which parts of the file the store has: %s",
			       err_text(found));
	q->content->has_spills = stored->originals != NULL;
	if (n->whole && n->size)
		return copy_or_upload(q, &a.attributes, ret, err);
	if (stored->bytes <= n->size / 2 && q->change && !ns_claimed_content(q->change))
		r = stream_complete(q, ret, err);
	return r == -ENOENT || r == -EOPNOTSUPP || r == -ESTALE
		       ? upload(q, &stored->reuse, &a.attributes, ret, err)
		       : r;
}

int send_content(const struct send_request *q, struct source_object *ret, struct err *err)
{
	const struct volume *v = q->content ? q->content->volume : q->volume;
	struct span *span = span_start("upload", SPAN_CLIENT, trace_current);

	TRACE_SCOPE(span_context(span));
	span_text(span, "larder.dataset", node_dataset_name(v->dataset));
	span_text(span, "larder.key", q->key);
	span_number(span, "larder.bytes", q->content ? inode_of(q)->size : q->copy_of->size);
	v->uploader->sending++;
	int r = transfer(q, ret, err);
	if (r == -EACCES && q->is_short_lived) { /* a bucket policy may demand the dataset's storage class */
		struct send_request plain = *q;
		plain.is_short_lived = false;
		if (err)
			*err = (struct err){0};
		r = transfer(&plain, ret, err);
	}
	v->uploader->sending--;
	span_end(span, r, err);
	return r;
}

void volume_check_store(struct volume *v, struct err *err)
{
	struct source_writer writer;

	if (store_writer(v, &writer, NULL) != 0)
		return;
	writer.timeout_ns = MIN(writer.timeout_ns, CHECK_TIMEOUT_NS);
	int r = source_check_writable(&writer, v->channel->dataset, err);
	if (source_is_refusal(err->code))
		(void)err_wrap(err, err->code, "the store refuses %s", r ? "writes" : "deletes");
	else if (r || source_check_acl_endpoint(&writer, err) != -ERR_UNREACHABLE)
		*err = (struct err){0};
}
