/*
 * A job's read order (order_window.h) on a writable mount. Only what the store has is fetched; the cluster has the staged data.
 */
#include <errno.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/fuse/writable/internal.h"
#include "cache-node/write/walk.h"

static int open_object(struct node_dataset *d, const char *path, const NsInode *n, struct order_file *ret)
{
	struct manifest_found object;
	uint64_t config;

	(void)node_dataset_current_spec(d, &config);
	int r = walk_object_entry(path, n, &object);
	if (r || !object.e.size)
		return r;
	r = node_dataset_object(d, config, &object, &ret->object, NULL);
	if (r)
		return r;
	cache_share_files(ret->object); /* as its reader will */
	cache_use(ret->object, node_dataset_number(d));
	ret->size = object.e.size;
	return 0;
}

static int find(void *mount, uint64_t dir, const char *path, bool open, struct order_file *ret)
{
	struct rw_session *s = mount;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	int r = volume_lookup(s->volume, dir, path, &reply);
	if (r || S_ISDIR(reply->inode->mode))
		return r ? r : -EISDIR;
	const NsInode *n = reply->inode;
	ret->size = S_ISREG(n->mode) ? n->size : UINT64_MAX;
	ret->key = ns_file_id(n);
	return open && S_ISREG(n->mode) ? open_object(volume_dataset(s->volume), path, n, ret) : 0;
}

int rw_ioctl(struct rw_request *r)
{
	const struct fuse_ioctl_in *in = r->arg;

	if (in->cmd != ORDER_LIST_IOCTL || in->in_size != ORDER_LIST_BYTES || r->rest_len < ORDER_LIST_BYTES)
		return -ENOTTY;
	if (!(in->flags & FUSE_IOCTL_DIR))
		return -ENOTDIR;
	rw_reply_add(r, &(struct fuse_ioctl_out){0}, sizeof(struct fuse_ioctl_out));
	return order_window_take(&r->session->prefetch,
				 &(struct order_directory){find, r->session, r->inode, ""}, r->rest);
}
