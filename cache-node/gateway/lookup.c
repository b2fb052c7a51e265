/*
 * Finds, opens and reads an object in any kind of bucket.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/gateway/internal.h"
#include "cache-node/gateway/metadata.h"
#include "common/message.h"

#define OPEN_ATTEMPTS 16 /* while the key is being overwritten */

/* Tags that were set through the gateway replace those of the store. */
static int use_stored_headers(struct volume *v, unsigned flags, struct object *o, struct err *err)
{
	const char *tags = metadata_get(o->headers, FIELD_TAGS);
	struct metadata merged;

	int r = volume_stored_headers(v, o->reply->inode, flags & OBJECT_ANY_HEADERS, &o->stored, err);
	if (r || !o->stored)
		return r;
	if (tags) {
		CLEANUP(message_free) ProtobufCMessage *plain = &o->stored->base;
		metadata_init(&merged, o->stored);
		metadata_replace(&merged, FIELD_TAGS, tags);
		o->stored = message_copy(&merged.headers.base);
	}
	o->headers = o->stored;
	return o->stored ? 0 : -ENOMEM;
}

static int open_in_volume(struct volume *v, const char *key, unsigned flags, struct object *o,
			  struct err *err)
{
	int r = volume_keys_find(v, key, &o->reply);

	if (r)
		return r;
	const NsInode *n = o->reply->inode;
	inode_facts_of(n, &o->facts);
	o->headers = n->headers;
	if (!n->headers || !*n->headers->etag) /* no S3 client has put this content */
		r = use_stored_headers(v, flags, o, err);
	if (r || !(flags & OBJECT_CONTENT) || !o->facts.size)
		return r;
	r = volume_open(v, n->id, false, &o->file);
	return r || volume_file_version(o->file) == n->version ? r : -ESTALE;
}

static int open_in_tree(const struct s3_bucket *b, const char *key, unsigned flags, struct object *o,
			struct err *err)
{
	struct vfs_dataset backend;
	struct vfs_entry entry;

	int r = vfs_keys_find(&b->version->keys, key, &entry);
	if (r == -ENOENT && b->version->live)
		r = flags & OBJECT_NOWAIT ? -EWOULDBLOCK : live_keys_find(b->version, key, &entry, err);
	if (r)
		return r;
	object_facts_of(&entry.e, &o->facts);
	if (!(flags & OBJECT_CONTENT) || !o->facts.size)
		return 0;
	if (vfs_open(vfs_dataset_init(&backend, b->dataset), &entry, VFS_READ, &o->cached, err))
		return -EIO;
	cache_open(o->cached);
	return 0;
}

int object_open(const struct s3_bucket *b, const char *key, unsigned flags, struct object *ret,
		struct err *err)
{
	if (!b->volume)
		return open_in_tree(b, key, flags, ret, err);
	int r = flags & OBJECT_NOWAIT ? -EWOULDBLOCK : -ESTALE;
	for (int i = 0; r == -ESTALE && i < OPEN_ATTEMPTS; i++) {
		object_close(ret);
		r = open_in_volume(b->volume, key, flags, ret, err);
	}
	return r;
}

int object_read(struct object *o, uint64_t offset, uint8_t *buffer, uint32_t len, struct err *err)
{
	uint32_t got = len;

	if (o->cached)
		return vfs_read(o->cached, (uintptr_t)o, offset, buffer, len, err);
	int r = volume_read(o->file, (uintptr_t)o, offset, buffer, &got);
	return r || (got == len && volume_file_version(o->file) == o->reply->inode->version) ? r : -ESTALE;
}

void object_close(struct object *o)
{
	if (o->file)
		volume_close(o->file, false);
	if (o->cached)
		cache_close(o->cached);
	(void)cache_put(o->cached);
	(void)ns_reply_free(o->reply);
	(void)message_free(o->stored ? &o->stored->base : NULL);
	*o = (struct object){0};
}
