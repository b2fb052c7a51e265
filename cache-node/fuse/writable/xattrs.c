/*
 * Extended attributes. Only those of the user namespace exist; for the others, EOPNOTSUPP stops programs from asking for each file.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/fuse/writable/internal.h"
#include "cache-node/write/walk.h"

#define PREFIX "user."

static_assert((int)NS_XATTR_CREATE == (int)XATTR_CREATE && (int)NS_XATTR_REPLACE == (int)XATTR_REPLACE,
	      "the flags are passed on");

static int check_name(const char *name)
{
	return strncmp(name, PREFIX, strlen(PREFIX)) != 0 ? -EOPNOTSUPP : name[strlen(PREFIX)] ? 0 : -EINVAL;
}

/* Answers with @len, or makes room for so many bytes. Returns 1 if the caller has to fill that. */
static int begin_reply(struct rw_request *r, size_t len)
{
	uint32_t room = ((const struct fuse_getxattr_in *)r->arg)->size;

	if (!room) {
		rw_reply_add(r, &(struct fuse_getxattr_out){.size = (uint32_t)len},
			     sizeof(struct fuse_getxattr_out));
		return 0;
	}
	if (len > room)
		return -ERANGE;
	r->reply_len = len;
	return !len ? 0 : rw_reply_large(r) ? 1 : -ENOMEM;
}

/* The data is NULL if there is none. As on other mounts, a stored file also tells its key and its ETag. */
static struct slice value_of(const NsInode *n, const char *name)
{
	for (size_t i = 0; i < n->n_xattrs; i++)
		if (strcmp(n->xattrs[i]->name, name) == 0)
			return (struct slice){n->xattrs[i]->value.len ? (const void *)n->xattrs[i]->value.data
								      : "",
					      n->xattrs[i]->value.len};
	if (!n->whole)
		return (struct slice){0};
	const ProtobufCBinaryData validator = n->object->validator;
	if (strcmp(name, PREFIX "larder.key") == 0)
		return (struct slice){n->object->path, strlen(n->object->path)};
	bool is_etag = strcmp(name, PREFIX "larder.etag") == 0 && validator.len > 1;
	for (size_t i = 1; is_etag && i < validator.len; i++)
		is_etag = validator.data[i] > ' ' && validator.data[i] <= '~';
	return is_etag ? (struct slice){validator.data + 1, validator.len - 1} : (struct slice){0};
}

/* It is an attribute to read, because the kernel locks the directory while one is set. */
static int flush(struct rw_request *r)
{
	static const char done[] = {'o', 'k'};

	int result = r->session->writable ? volume_flush(r->session->volume, r->inode) : -EROFS;
	if (!result && (result = begin_reply(r, sizeof done)) > 0)
		memcpy(r->large_reply, done, sizeof done);
	return MIN(result, 0);
}

/* The bytes of the regular file @n that this node has cached. A staged file needs no store, so all of it counts. */
static int reply_cached(struct rw_request *r, const NsInode *n)
{
	struct node_dataset *d = volume_dataset(r->session->volume);
	CLEANUP(cache_put) struct cache_object *o = NULL;
	struct manifest_found object;
	uint64_t config;
	char text[24];
	int result = 0;

	(void)node_dataset_current_spec(d, &config);
	if (n->size && !walk_is_staged(n) && (result = walk_object_entry("", n, &object)) == 0)
		result = node_dataset_object(d, config, &object, &o, NULL);
	if (result)
		return result;
	size_t len = (size_t)snprintf(text, sizeof text, "%" PRIu64, o ? cache_file_bytes_held(o) : n->size);
	if ((result = begin_reply(r, len)) > 0)
		memcpy(r->large_reply, text, len);
	return MIN(result, 0);
}

int rw_getxattr(struct rw_request *r)
{
	const char *name = rw_next_name(r);
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	if (strcmp(name, RW_FLUSH_XATTR) == 0)
		return flush(r);
	int result = check_name(name);
	if (result || (result = volume_lookup(r->session->volume, r->inode, "", &reply)) != 0)
		return result;
	if (S_ISREG(reply->inode->mode) && strcmp(name, PREFIX "larder.cached") == 0)
		return reply_cached(r, reply->inode);
	const struct slice value = value_of(reply->inode, name);
	if (!value.p)
		return -ENODATA;
	if ((result = begin_reply(r, value.len)) > 0)
		memcpy(r->large_reply, value.p, value.len);
	return MIN(result, 0);
}

int rw_listxattr(struct rw_request *r)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	size_t len = 0;

	int result = volume_lookup(r->session->volume, r->inode, "", &reply);
	if (result)
		return result;
	for (size_t i = 0; i < reply->inode->n_xattrs; i++)
		len += strlen(reply->inode->xattrs[i]->name) + 1;
	result = begin_reply(r, len);
	char *at = (char *)r->large_reply;
	for (size_t i = 0; result > 0 && i < reply->inode->n_xattrs; i++)
		at = mempcpy(at, reply->inode->xattrs[i]->name, strlen(reply->inode->xattrs[i]->name) + 1);
	return MIN(result, 0);
}

int rw_setxattr(struct rw_request *r)
{
	const struct fuse_setxattr_in *in = r->arg;
	NsXattr xattr = {NS_INIT(xattr), .name = rw_next_name(r)};

	xattr.value = (ProtobufCBinaryData){in->size, r->rest};
	int result = in->size > r->rest_len || strcmp(xattr.name, RW_FLUSH_XATTR) == 0
			     ? -EINVAL
			     : check_name(xattr.name);
	return result ? result
		      : volume_set_xattr(r->session->volume, &r->slot->once, r->inode, &xattr,
					 in->flags | NS_XATTR_STORABLE);
}

int rw_removexattr(struct rw_request *r)
{
	const char *name = rw_next_name(r);
	int result = check_name(name);

	return result ? result : volume_remove_xattr(r->session->volume, &r->slot->once, r->inode, name);
}
