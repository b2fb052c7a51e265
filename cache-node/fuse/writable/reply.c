/*
 * What operations use to read their request and to build its reply.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/fuse/base/private.h"
#include "cache-node/fuse/writable/internal.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

char *rw_next_name(struct rw_request *r)
{
	const char *name = (const char *)r->rest;
	size_t len = strnlen(name, r->rest_len);

	if (len == r->rest_len)
		return ns_text("/"); /* which the namespace refuses */
	r->rest += len + 1;
	r->rest_len -= len + 1;
	return ns_text(name);
}

void rw_reply_add(struct rw_request *r, const void *bytes, size_t len)
{
	size_t at = sizeof(struct fuse_out_header) + r->reply_len;

	CHECK(len <= sizeof r->slot->reply - at);
	memcpy(r->slot->reply + at, bytes, len);
	r->reply_len += len;
}

uint8_t *rw_reply_large(struct rw_request *r)
{
	struct rw_session *s = r->session;

	LOCK_GUARD(&s->lock);
	r->large_reply = s->spare_count ? s->spare_replies[--s->spare_count] : mem_alloc(VOLUME_IO_MAX);
	return r->large_reply;
}

struct mounter_thread rw_thread_state(struct rw_session *s, uint32_t thread)
{
	struct mounter_thread state = {0};

	if (thread) {
		int r = mounter_thread(s->mounter, s->shm.h->session, thread, &state);
		s->mounter_failed_ns = r && r != -ESRCH ? clock_mono_ns() : 0;
	}
	return state;
}

void rw_split_time(int64_t ns, uint64_t *ret_seconds, uint32_t *ret_ns)
{
	*ret_seconds = (uint64_t)(ns / NS_PER_S - (ns % NS_PER_S < 0));
	*ret_ns = (uint32_t)((ns % NS_PER_S + NS_PER_S) % NS_PER_S);
}

bool rw_lacks_only_owner(const struct rw_session *s, const NsInode *n)
{
	return (n->defaults & (NS_ATTR(UID) | NS_ATTR(MODE))) == NS_ATTR(UID) && n->id != NS_ROOT &&
	       volume_is_of_directory(s->volume);
}

struct fuse_attr rw_attr_of(const struct rw_session *s, const NsInode *n)
{
	const struct vfs_attr imported = {.type = S_ISDIR(n->mode)   ? VFS_DIR
						  : S_ISLNK(n->mode) ? VFS_SYMLINK
								     : VFS_FILE,
					  .mode = n->mode & 0777};
	struct fuse_attr a = {
		.ino = ns_file_id(n),
		.size = S_ISDIR(n->mode) ? RW_BLOCK_BYTES : n->size,
		.blocks = (n->size - MIN(n->hole_bytes, n->size) + 511) / 512,
		.mode = n->defaults & NS_ATTR(MODE) ? vfs_mode(&imported, s->view.mode) : n->mode,
		.uid = n->defaults & NS_ATTR(UID) ? s->view.uid : n->uid,
		.gid = n->defaults & NS_ATTR(GID) || s->view.mode & S_ISVTX ? s->view.gid : n->gid,
		.nlink = n->parent ? MAX(n->links, 1u) : 0,
		.rdev = n->device,
		.blksize = 128u << 10,
	};

	if (!a.uid && rw_lacks_only_owner(s, n))
		a.uid = s->shm.h->private_uid;
	if (S_ISDIR(n->mode) && n->defaults & NS_ATTR(MODE))
		a.mode |= s->view.mode & S_ISGID;
	/* The pods of one fsGroup share a cache, whatever their umask. A kubelet does the same to a volume when it mounts it. */
	if (s->view.mode & S_ISGID && a.gid == s->view.gid && !(n->defaults & NS_ATTR(MODE)) &&
	    volume_has_cache_mode(s->volume))
		a.mode |= (a.mode & S_IRWXU) >> 3;
	if (S_ISDIR(n->mode)) /* 1 tells find(1) that the number of subdirectories is not known */
		a.nlink = n->implicit || n->id == NS_ROOT ? 1 : 2 + (uint32_t)n->subdirectories;
	if (n->id == NS_ROOT)
		private_show_root(s->shm.h, &a.mode, &a.uid, &a.gid);
	rw_split_time(n->atime, &a.atime, &a.atimensec);
	rw_split_time(n->mtime, &a.mtime, &a.mtimensec);
	rw_split_time(n->ctime, &a.ctime, &a.ctimensec);
	return a;
}
