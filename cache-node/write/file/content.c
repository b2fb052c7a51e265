/*
 * Reads a committed state of a file: its blobs from their holders, and its object through the cache.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/cache/fill/mount_stream.h"
#include "cache-node/vfs/vfs.h"
#include "cache-node/write/file/private.h"
#include "common/base/mem.h"

struct content *content_new(struct volume *v, NsReply *reply, struct extents extents)
{
	struct content *c = mem_alloc(sizeof *c);

	if (!c) {
		(void)ns_reply_free(reply);
		return mem_free(extents.items);
	}
	*c = (struct content){.refs = 1, .volume = v, .reply = reply, .extents = extents};
	return c;
}

struct content *content_of_reply(struct volume *v, NsReply *reply)
{
	const struct extents extents = {(void *)reply->extents.data,
					reply->extents.len / sizeof(struct extent)};

	reply->extents = (ProtobufCBinaryData){0};
	return content_new(v, reply, extents);
}

int content_fetch(struct volume *v, uint64_t inode, struct content **ret)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(CONTENT), .inode = inode}, &reply);
	if (r)
		return r;
	*ret = content_of_reply(v, TAKE(reply));
	return *ret ? 0 : -ENOMEM;
}

struct content *content_ref(struct content *c)
{
	if (c)
		c->refs++;
	return c;
}

struct content *content_unref(struct content *c)
{
	if (!c || --c->refs)
		return NULL;
	if (c->object)
		cache_close(c->object);
	(void)cache_put(c->object);
	content_free_fetched(c);
	spilled_blobs_free(c->spilled);
	(void)ns_reply_free(c->reply);
	(void)mem_free(c->extents.items);
	return mem_free(c);
}

void scratch_file_of(struct volume *v, const NsInode *n, struct store_file *ret)
{
	(void)snprintf(ret->key, sizeof ret->key, "%" PRIx64 "/%" PRIx64 "/%" PRIx64, v->channel->dataset,
		       n->id, n->version);
	ret->id = (struct peer_request){.key = ret->key, .validator.kind = VALIDATOR_STRONG, .size = n->size};
	ret->id.file = cache_object_id("scratch", ret->key, strlen(ret->key), &ret->id.validator, n->size);
}

static bool is_scratch(const struct volume *v)
{
	return !volume_spec(v)->source_count;
}

/* The cache's name for the object of @n, or for its copy. */
static int cached_file_of(struct volume *v, const NsInode *n, struct store_file *ret, struct err *err)
{
	if (!is_scratch(v))
		return n->object ? store_file_of(v, n->object, ret, err) : -ESTALE;
	scratch_file_of(v, n, ret);
	return 0;
}

/* Opens the cache object, but with @ret_warm not while it is being filled from an upload: then that is what to read instead. */
static int open_object(struct content *c, struct content **ret_warm, struct err *err)
{
	struct cache_object *o = NULL, *none = NULL;
	struct store_file file;

	if (c->object)
		return 0;
	int r = cached_file_of(c->volume, c->reply->inode, &file, err);
	if (r)
		return r;
	CLEANUP(content_unref) struct content *warm = ret_warm ? warm_find(c->volume, &file.id.file) : NULL;
	/* An upload of the same bytes gets the same id; only an older state can stand in. */
	if (warm && warm->reply->totals->clock_ns < c->reply->inode->object->seen_ns) {
		*ret_warm = TAKE(warm);
		return 0;
	}
	r = node_dataset_key_object(c->volume->dataset, &file.id, NULL, &o, err);
	if (r)
		return r;
	cache_open(o);
	if (!atomic_compare_exchange_strong(&c->object, &none, o)) {
		cache_close(o);
		(void)cache_put(o);
	}
	return 0;
}

static void send_reply(struct cache_read *read, UNUSED int status, const struct iovec *iov, int count,
		       UNUSED const struct err *err)
{
	struct volume_reply *reply = read->ctx;

	reply->send(reply->ctx, iov, count);
}

/* Only a program's own read outlasts an outage. A commit can do without. */
static int read_cached(struct content *c, uint64_t stream, const struct extent *x, uint8_t *buffer,
		       struct err *err)
{
	struct volume_reply *reply = volume_current_waiter() ? volume_current_waiter()->reply : nullptr;
	bool is_whole_reply = reply && reply->buffer == buffer && reply->len == x->length;
	const struct cache_read read = {.offset = x->offset,
					.length = (uint32_t)x->length,
					.stream = stream,
					.done = is_whole_reply ? send_reply : nullptr,
					.ctx = reply};
	struct wait w = wait_begin(c->volume, EVENT_NONE, 0);
	const struct source_caller caller = {wait_is_canceled, &w, 0};
	int r = vfs_read_for(stream & CACHE_MOUNT_STREAM && volume_current_waiter() ? &caller : NULL,
			     c->object, read, buffer, err);

	return r == -ECANCELED && wait_is_canceled(&w) ? -EINTR : r;
}

static int read_object(struct content *c, uint64_t stream, const struct extent *x, uint8_t *buffer,
		       struct err *err)
{
	for (struct wait w = wait_begin(c->volume, EVENT_NONE, STALL_TIMEOUT_NS);;) {
		CLEANUP(content_unref) struct content *warm = NULL;
		int r = open_object(c, &warm, err);
		if (r || extent_end(x) > c->reply->inode->object->size)
			return r ? r : -ESTALE;
		if (!warm)
			return read_cached(c, stream, x, buffer, err);
		r = content_read(warm, stream, x->offset, buffer, (uint32_t)x->length, err);
		if (!r || wait_next(&w) != 0) /* the warming fails too, and ends */
			return r;
	}
}

static int read_blob(struct content *c, uint64_t stream, const struct extent *x, const struct extent *whole,
		     uint8_t *buffer, struct err *err)
{
	const uint8_t *fetched = c->fetched;

	if (fetched) {
		memcpy(buffer, fetched + (x->offset - whole->offset), x->length);
		c->volume->files->read_bytes += stream ? x->length : 0;
		return 0;
	}
	int r = spilled_is_known(c, x) ? -EREMOTE : replicas_read(c->volume, &c->holder, x, whole, buffer);

	if (r == -EREMOTE)
		return spilled_read(c, stream, x, buffer, err);
	c->volume->files->read_bytes += stream && !r ? x->length : 0;
	if (replicas_lack_data(r))
		return err_set(err, r, "no reachable node has the staged data of %s", c->reply->inode->name);
	return r;
}

int content_read(struct content *c, uint64_t stream, uint64_t offset, uint8_t *buffer, uint32_t len,
		 struct err *err)
{
	uint64_t at = offset, end = offset + len;

	for (size_t i = extents_find(&c->extents, offset);
	     at < end && i < c->extents.count && c->extents.items[i].offset < end; i++) {
		const struct extent x = extent_clip(c->extents.items[i], offset, end);
		uint8_t *to = buffer + (x.offset - offset);
		memset(buffer + (at - offset), 0, x.offset - at);
		int r = x.blob.lease ? read_blob(c, stream, &x, &c->extents.items[i], to, err)
				     : read_object(c, stream, &x, to, err);
		if (r)
			return r;
		at = extent_end(&x);
	}
	memset(buffer + (at - offset), 0, end - at);
	return 0;
}

bool content_is_at_hand(struct content *c)
{
	CLEANUP(content_unref) struct content *warm = NULL;

	for (size_t i = 0; i < c->extents.count; i++)
		if (!c->extents.items[i].blob.lease)
			return open_object(c, &warm, NULL) == 0 &&
			       (warm || cache_object_state(c->object) == CACHE_COMPLETE);
	return true;
}

int content_probe_restored(struct content *c)
{
	if (is_scratch(c->volume) || c->reply->inode->whole ||
	    c->reply->inode->ctime > volume_totals(c->volume).restored_ns)
		return 0;
	/* An upload frees all blobs of a file, so the first tells. */
	for (const struct extent *x = c->extents.items; x && x < c->extents.items + c->extents.count; x++)
		if (x->blob.lease)
			return spilled_or_staged_probe(c->volume, x);
	return 0;
}

bool volume_is_cached(struct volume *v, const NsInode *n)
{
	struct store_file file;

	return (n->whole || is_scratch(v)) && cached_file_of(v, n, &file, NULL) == 0 &&
	       node_dataset_has_object(v->dataset, &file.id);
}

int content_cache_file(struct content *c)
{
	const NsInode *n = c->reply->inode;
	int r = n->whole || volume_is_cached(c->volume, n) ? open_object(c, NULL, NULL) : -EAGAIN;

	if (!r && (r = cache_object_file(c->object)) >= 0)
		cache_passed_through(c->object);
	return r;
}
