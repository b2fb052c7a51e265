/*
 * The ETags that S3 clients see. They are the same on every node, and in every release.
 */
#include <stdio.h>
#include <string.h>

#include "cache-node/tree/tree.h"
#include "common/base/bytes.h"

#define EMPTY_MD5 "d41d8cd98f00b204e9800998ecf8427e"

/* Clients take an ETag without a dash for the MD5 of the data, and fail the download if it is something else. */
static bool clients_accept(const char *etag, size_t len)
{
	if (!strchr(etag, '-'))
		return len == 32 && strspn(etag, "0123456789abcdefABCDEF") == len;
	return strspn(etag, "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ-_.") == len;
}

static void from_validator(const struct validator *v, const char *key, size_t key_len, uint64_t size,
			   char ret[TREE_ETAG_BYTES])
{
	size_t quotes = v->len > 2 && v->bytes[0] == '"', len = v->len - 2 * quotes;

	memcpy(ret, v->bytes + quotes, len);
	ret[len] = 0;
	if (v->kind == VALIDATOR_STRONG && clients_accept(ret, len))
		return;
	const struct hash256 id = cache_object_id("etag", key, key_len, v, size);
	hex_encode(id.bytes, 16, ret);
	memcpy(ret + 32, "-1", 3);
}

static void from_inode(const NsInode *n, const struct validator *v, char ret[TREE_ETAG_BYTES])
{
	const uint64_t identity[] = {n->id, n->version};

	if (n->object && !n->version) /* imported, and not written since */
		from_validator(v, n->object->path, strlen(n->object->path), n->size, ret);
	else
		from_validator(&(struct validator){0}, (const char *)identity, sizeof identity, n->size, ret);
}

void tree_etag(const struct tree_attr *a, char ret[TREE_ETAG_BYTES])
{
	const struct vfs_attr *e = &a->e;

	if (a->headers && *a->headers->etag)
		(void)snprintf(ret, TREE_ETAG_BYTES, "%s", a->headers->etag);
	else if (e->type == VFS_SYMLINK)
		from_validator(&(struct validator){0}, e->target, e->target_len, e->target_len, ret);
	else if (e->type != VFS_FILE || (a->record && !e->size))
		memcpy(ret, EMPTY_MD5, sizeof EMPTY_MD5);
	else if (a->record)
		from_inode(a->record, &e->validator, ret);
	else if (etag_is_known(&e->etag))
		etag_format(&e->etag, ret);
	else
		from_validator(&e->validator, e->key, e->key_len, e->size, ret);
}
