/*
 * Puts the content of a file into the store: by a copy inside the store, by completing streamed parts, or by an upload.
 */
#include <errno.h>

#include "cache-node/write/file.h"
#include "common/trace/trace.h"

struct sending {
	const struct send_request *request;
	struct err read_err;
};

static const NsInode *inode_of(const struct send_request *q)
{
	return q->content ? q->content->reply->inode : NULL;
}

void send_attributes_init(struct send_attributes *a, const struct send_request *q)
{
	const NsInode *n = inode_of(q);
	const NsHeaders *h = q->headers || !n ? q->headers : n->headers;
	const NsObject *original = q->copy_of || !n ? q->copy_of : n->object;

	a->attributes =
		(struct source_attributes){.tag = q->tag,
					   .metadata = a->metadata,
					   .content_type = h && *h->content_type ? h->content_type : NULL};
	for (size_t i = 0; h && i + 1 < h->n_metadata && i / 2 < SOURCE_METADATA_MAX; i += 2)
		a->metadata[a->attributes.metadata_count++] =
			(struct source_metadata){h->metadata[i], h->metadata[i + 1]};
	if (n && !(n->defaults & NS_ATTR(MODE)))
		a->attributes.mode = (n->mode & 0777) | S_IRUSR;
	if (original && store_key_of(original->path, a->like, NULL) == 0)
		a->attributes.like = a->like;
}

static int read_body(void *ctx, void *buffer, size_t len, uint64_t offset)
{
	struct sending *s = ctx;
	const struct send_request *q = s->request;

	int r = content_read(q->content, 1 + offset / SOURCE_PART_BYTES, offset, buffer, (uint32_t)len,
			     &s->read_err);
	q->content->volume->all->space.progress += !r && !(q->change && q->change->error);
	return r;
}

static int copy_object(const struct send_request *q, const NsObject *object,
		       const struct source_attributes *attributes, struct source_object *ret, struct err *err)
{
	char key[NS_PATH_MAX + 1];
	const struct source_original from = {
		.key = key, .size = object->size, .validator = ns_validator(object)};

	if (store_key_of(object->path, key, err) != 0)
		return -EOPNOTSUPP;
	return source_copy(q->writer, q->key, &from, q->condition, attributes, ret, err);
}

static int transfer(const struct send_request *q, struct source_object *ret, struct err *err)
{
	const NsInode *n = inode_of(q);
	struct sending s = {.request = q};
	struct send_attributes a;
	int r = -ENOENT;

	send_attributes_init(&a, q);
	if (q->copy_of)
		return copy_object(q, q->copy_of, &a.attributes, ret, err);
	CHECK(n);
	if (n->whole && n->size)
		r = copy_object(q, n->object, &a.attributes, ret, err);
	else if (q->change)
		r = stream_complete(q->content, q->change, q->condition, ret, err);
	if (r != -ENOENT && r != -EOPNOTSUPP && r != -ESTALE)
		return r;
	r = source_put(q->writer, q->key, &(struct source_body){n->size, read_body, &s}, q->condition,
		       &a.attributes, ret, err);
	if (!r || s.read_err.code != r)
		return r;
	/* Nobody should take a local failure for the store's refusal. */
	return err_set(err, source_is_refusal(r) && r != -EACCES ? -EIO : r, "%s", s.read_err.text);
}

int send_content(const struct send_request *q, struct source_object *ret, struct err *err)
{
	const struct volume *v = q->content ? q->content->volume : q->volume;
	struct span *span = span_start("upload", SPAN_CLIENT, trace_current);

	TRACE_SCOPE(span_context(span));
	span_text(span, "larder.dataset", node_dataset_name(v->dataset));
	span_text(span, "larder.key", q->key);
	span_number(span, "larder.bytes", q->content ? inode_of(q)->size : q->copy_of->size);
	int r = transfer(q, ret, err);
	span_end(span, r, err);
	return r;
}
