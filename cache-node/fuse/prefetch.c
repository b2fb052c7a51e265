/*
 * A job's read order (order_window.h) on a read-only mount.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/fuse/order_window.h"
#include "cache-node/fuse/session_impl.h"
#include "cache-node/vfs/live.h"

/* Finds a file in the current version. With @ask it may block to ask a store; else it returns -EWOULDBLOCK. */
static int resolve(struct session *s, const char *path, bool ask, struct vfs_entry *ret)
{
	CLEANUP(vfs_record_free) struct vfs_record *record = NULL;
	struct err err = {0};
	int64_t expires_ns;

	(void)pthread_rwlock_rdlock(&s->tree);
	struct live_request q = {.path = path,
				 .asked_ns = clock_mono_ns(),
				 .tree = s->trees[s->shm.h->current % SHM_VERSIONS_MAX]};
	q.version = q.tree->version;
	int r = s->live ? vfs_live_lookup(s->view.live, &q, &record, &expires_ns, &err)
			: vfs_resolve(q.tree, path, strlen(path), ret);
	(void)pthread_rwlock_unlock(&s->tree);
	q.tree = NULL;
	if (r == -EWOULDBLOCK && ask)
		r = vfs_live_lookup(s->view.live, &q, &record, &expires_ns, &err);
	if (!r && s->live)
		r = record ? vfs_record_entry(record, q.version.config, ret) : -ENOENT;
	return r || ret->e.type != VFS_DIR ? r : -EISDIR;
}

static int find(void *mount, uint64_t dir, const char *path, bool open, struct order_file *ret)
{
	struct session *s = mount;
	struct vfs_entry entry = {0};

	(void)dir; /* the path begins at the root */
	int r = resolve(s, path, open, &entry);
	if (r)
		return r;
	ret->size = entry.e.type == VFS_FILE ? entry.e.size : UINT64_MAX;
	if (open && entry.e.type == VFS_FILE && entry.e.size)
		r = vfs_open(s->view.fs, &entry, VFS_PREFETCH, &ret->object, NULL);
	if (ret->object && s->no_open)
		cache_share_files(ret->object);
	ret->key = (uintptr_t)ret->object;
	return r;
}

bool prefetch_is_active(struct session *s)
{
	return order_window_is_active(&s->prefetch);
}

void prefetch_note(struct session *s, const struct cache_object *object, uint64_t offset, uint64_t length)
{
	order_window_note(&s->prefetch, (uintptr_t)object, offset, length);
}

void prefetch_free(struct session *s)
{
	order_window_free(&s->prefetch);
}

static int take_order(struct session *s, fuse_ino_t id, const uint8_t *in)
{
	struct vfs_entry entry;

	int r = session_entry_of(s, id, &entry);
	if (r || entry.e.type != VFS_DIR)
		return r ? r : -ENOTDIR;
	return order_window_take(&s->prefetch, &(struct order_directory){find, s, 0, entry.e.path}, in);
}

void op_ioctl(fuse_req_t req, fuse_ino_t id, unsigned int command, void *arg, struct fuse_file_info *fi,
	      unsigned flags, const void *in, size_t in_len, size_t out_len)
{
	(void)arg, (void)fi, (void)flags, (void)out_len;
	int r = command == ORDER_LIST_IOCTL && in_len == ORDER_LIST_BYTES
			? take_order(session_of(req), id, in)
			: -ENOTTY;

	if (r)
		(void)fuse_reply_err(req, err_to_errno(r));
	else
		(void)fuse_reply_ioctl(req, 0, NULL, 0);
}
