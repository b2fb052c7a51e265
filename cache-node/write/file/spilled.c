/*
 * Reads blobs that have moved into a temporary object. Such an object is read like that of a file, through the cache.
 */
#include <errno.h>

#include "cache-node/write/file/private.h"
#include "common/base/mem.h"
#include "common/message.h"

#define SLOTS 32u /* of a content, for readers at different places */

/* Guarded by volume_files.lock. */
struct spilled_blob {
	struct blob_id id;
	struct content *object; /* a reference; NULL: the slot is free */
	uint64_t offset;
};

void spilled_blobs_free(struct spilled_blob *all)
{
	for (size_t i = 0; all && i < SLOTS; i++)
		(void)content_unref(all[i].object);
	(void)mem_free(all);
}

static struct spilled_blob *slot_of(const struct content *c, const struct extent *x)
{
	return &c->spilled[x->offset / BLOB_BYTES_MAX % SLOTS];
}

/* The object of the result is a reference, or NULL. */
static struct spilled_blob find_known(struct content *c, const struct extent *x)
{
	if (!c->spilled)
		return (struct spilled_blob){0};
	LOCK_GUARD(&c->volume->files->lock);
	struct spilled_blob b = *slot_of(c, x);
	b.object = blob_id_compare(&b.id, &x->blob) == 0 ? content_ref(b.object) : NULL;
	return b;
}

bool spilled_is_known(struct content *c, const struct extent *x)
{
	CLEANUP(content_unref) struct content *object = find_known(c, x).object;

	return object != NULL;
}

static void remember(struct content *c, const struct extent *x, struct spilled_blob b)
{
	CLEANUP(content_unref) struct content *displaced = NULL;

	LOCK_GUARD(&c->volume->files->lock);
	if (!c->spilled)
		c->spilled = mem_calloc(SLOTS, sizeof b);
	if (!c->spilled)
		return;
	displaced = slot_of(c, x)->object;
	b.object = content_ref(b.object);
	*slot_of(c, x) = b;
}

/* -ESTALE if no file has the blob any more. */
static int locate(struct volume *v, struct blob_id id, struct spilled_blob *ret)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	NsBlob *wanted = &(NsBlob){NS_INIT(blob), .lease = id.lease, .sequence = id.sequence};

	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(LOCATE), .blobs = &wanted, .n_blobs = 1}, &found);
	if (r || !found->n_blobs || !found->blobs[0]->spill)
		return r ? r : -ESTALE;
	NsObject *object = found->blobs[0]->spill;
	const NsReply file = {
		NS_INIT(reply), .totals = found->totals,
		.inode = &(NsInode){NS_INIT(inode), .size = object->size, .object = object, .whole = true}};
	const struct extents all = {mem_dup(&(struct extent){.length = object->size}, sizeof(struct extent)),
				    1};
	NsReply *reply = all.items ? message_copy(&file.base) : NULL;
	if (!reply) {
		(void)mem_free(all.items);
		return -ENOMEM;
	}
	*ret = (struct spilled_blob){id, content_new(v, reply, all), found->blobs[0]->spill_offset};
	return ret->object ? 0 : -ENOMEM;
}

/* The store lacks the object. Larder deletes it only after the record of its last blob. */
static int explain_absence(struct volume *v, struct blob_id id, struct err *err)
{
	struct spilled_blob b = {0};
	int r = locate(v, id, &b);
	CLEANUP(content_unref) struct content *object = b.object;

	return r ? r
		 : err_set(err, -ENODATA,
			   "the temporary object %s, which had a part of the file, was changed or deleted",
			   object->reply->inode->object->path);
}

int spilled_read(struct content *c, uint64_t stream, const struct extent *x, uint8_t *buffer, struct err *err)
{
	struct spilled_blob b = find_known(c, x);
	int r = b.object ? 0 : locate(c->volume, x->blob, &b);
	CLEANUP(content_unref) struct content *object = b.object;

	if (r)
		return r;
	remember(c, x, b);
	r = content_read(object, stream, b.offset + x->blob_offset, buffer, (uint32_t)x->length, err);
	return r == -ESTALE ? explain_absence(c->volume, x->blob, err) : r;
}

int spilled_or_staged_probe(struct volume *v, const struct extent *x)
{
	struct spilled_blob b = {0};
	struct source_writer writer;
	struct source_object found;
	int r = replicas_probe(v, x);

	if (r != -EREMOTE || (r = locate(v, x->blob, &b)) != 0)
		return r;
	CLEANUP(content_unref) struct content *object = b.object;
	if (store_writer(v, &writer, NULL) != 0)
		return -EHOSTUNREACH;
	const struct validator known = ns_validator(object->reply->inode->object);

	r = source_head(&writer, object->reply->inode->object->path, &found, NULL);
	if (r && r != -ENOENT)
		return -EHOSTUNREACH;
	return !r && validator_equal(&found.validator, &known) ? 0 : explain_absence(v, x->blob, NULL);
}
