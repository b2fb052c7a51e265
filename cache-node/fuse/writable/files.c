/*
 * The operations on the content of files.
 */
#include <errno.h>
#include <fcntl.h>

#include "cache-node/fuse/writable/internal.h"

int rw_create(struct rw_request *r)
{
	const struct fuse_create_in *in = r->arg;
	NsInode attributes = {NS_INIT(inode), .mode = S_IFREG | (in->mode & 07777), .uid = r->in.uid,
			      .gid = rw_new_gid(r)};
	char *name = r->in.opcode == FUSE_TMPFILE ? NULL : rw_next_name(r);
	const NsRequest q = {NS_REQUEST(CREATE), .inode = name ? r->inode : 0, .path = name,
			     .attributes = &attributes};
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct volume_file *file = NULL;

	if (!name && !r->session->shared)
		return -EOPNOTSUPP;
	int result = volume_create(r->session->volume, &r->slot->once, q, &reply, &file);
	if (result) /* if another node was first, the kernel looks again and checks the permissions of that file */
		return result == -EEXIST && !(in->flags & O_EXCL) ? -ESTALE : result;
	if (in->flags & O_TRUNC && *reply->path)
		volume_file_note_truncating_create(file, reply->path);
	if (r->session->shared)
		volume_file_share(file);
	rw_reply_entry(r, name, reply);
	return rw_handle_open(r, reply->inode->id, file, true, in->flags);
}

/* The kernel leaves this to the file system for direct writes and O_TRUNC. */
static int clear_setid(struct rw_request *r, struct volume_file *file)
{
	int result = volume_clear_setid(file);

	if (result > 0)
		kernel_cache_drop_attributes(r->session->kernel_cache, r->inode);
	return MIN(result, 0);
}

/* Unless the kernel says when, also for root: on a mount that allows id mapping, it does not say who opens a file. */
static int truncate_on_open(struct rw_request *r, struct volume_file *file)
{
	const struct fuse_open_in *in = r->arg;
	int result = !r->session->kills_setid || in->open_flags & FUSE_OPEN_KILL_SUIDGID
			     ? clear_setid(r, file)
			     : 0;

	return result ? result : volume_truncate(file, &r->slot->once, 0, false);
}

/* Where the kernel keeps the locks, only the lease keeps two nodes from holding the same lock file. */
int rw_open_file(struct rw_request *r, bool write, struct volume_file **ret)
{
	return (r->session->shared ? volume_open_shared : volume_open)(r->session->volume, r->inode, write,
								       ret);
}

int rw_open(struct rw_request *r)
{
	const struct fuse_open_in *in = r->arg;
	bool write = (in->flags & O_ACCMODE) != O_RDONLY || in->flags & O_TRUNC;
	struct volume_file *file = NULL;

	/* Without passthrough the cache object is opened only at the first read. The window holds it until then, or the release. */
	if (r->in.nodeid != r->inode)
		order_window_note(&r->session->prefetch, r->inode, 0, 0);
	if (!write && !order_window_is_active(&r->session->prefetch))
		next_files_opened(r->session->next_files, r->inode);
	if (r->in.nodeid != r->inode)
		return rw_open_passthrough(r, write);
	int result = write && !r->session->writable ? -EROFS : rw_open_file(r, write, &file);
	if (result)
		return result;
	if (in->flags & O_TRUNC && (result = truncate_on_open(r, file)) != 0) {
		volume_close(file, write);
		return result;
	}
	if (write && !r->session->shared) /* it may have waited for another node's writer */
		kernel_cache_drop_attributes(r->session->kernel_cache, r->inode);
	if (!write && r->session->shm.h->features & SHM_PASSTHROUGH)
		volume_note_reader(file);
	return rw_handle_open(r, r->inode, file, write, in->flags);
}

int rw_read(struct rw_request *r)
{
	const struct fuse_read_in *in = r->arg;
	uint8_t *buffer = rw_reply_large(r);
	uint32_t len = MIN(in->size, VOLUME_IO_MAX);

	int result = buffer ? volume_read(r->open->file, in->fh, in->offset, buffer, &len) : -ENOMEM;
	r->reply_len = len;
	r->session->reads++;
	order_window_note(&r->session->prefetch, r->inode, in->offset, MAX(len, 1u));
	return result;
}

static void note_writer(struct rw_request *r, const struct fuse_write_in *in)
{
	bool by_caller = !(in->write_flags & FUSE_WRITE_CACHE);
	const struct rw_caller caller = {in->write_flags & FUSE_WRITE_LOCKOWNER ? in->lock_owner : 0,
					 by_caller ? r->in.pid : 0};

	LOCK_GUARD(&r->session->lock);
	if (r->open->writers)
		rw_writers_add(r->open->writers, caller);
}

/* The kernel appends at the size that it knows, which another mount may have changed. */
int rw_write(struct rw_request *r)
{
	const struct fuse_write_in *in = r->arg;
	uint64_t offset =
		in->flags & O_APPEND && !(in->write_flags & FUSE_WRITE_CACHE) ? VOLUME_APPEND : in->offset;

	if (in->size > r->rest_len || in->size > VOLUME_IO_MAX)
		return -EINVAL;
	int result = in->write_flags & FUSE_WRITE_KILL_SUIDGID ? clear_setid(r, r->open->file) : 0;
	if (!result)
		result = volume_write(r->open->file, &r->slot->once, &offset, r->rest, in->size);
	volume_note_write(r->open->file, offset == VOLUME_APPEND ? in->offset : offset, in->size, result);
	note_writer(r, in);
	if (offset != in->offset && offset != VOLUME_APPEND &&
	    !(rw_handle_of(r->session, r->open)->flags & RW_HANDLE_DIRECT))
		kernel_cache_drop_pages(r->session->kernel_cache, r->in.nodeid, false);
	rw_reply_add(r, &(struct fuse_write_out){.size = in->size}, sizeof(struct fuse_write_out));
	return result;
}

int rw_fallocate(struct rw_request *r)
{
	const struct fuse_fallocate_in *in = r->arg;

	int result = in->mode                               ? -EOPNOTSUPP
		     : r->session->kills_setid && r->in.uid ? clear_setid(r, r->open->file)
							    : 0;

	return result ? result
		      : volume_truncate(r->open->file, &r->slot->once, in->offset + in->length, true);
}

static enum rw_closer closer_of(struct rw_request *r)
{
	const struct fuse_flush_in *in = r->arg;

	(void)pthread_mutex_lock(&r->session->lock);
	const struct rw_writers writers = r->open->writers ? *r->open->writers : (struct rw_writers){0};
	(void)pthread_mutex_unlock(&r->session->lock);
	return rw_writers_classify(&writers, (struct rw_caller){in->lock_owner, r->in.pid});
}

/* A child process closes what it has inherited in the middle of its parent's work. The last close of all ends in a RELEASE. */
static int flush(struct rw_request *r)
{
	struct volume_file *file = r->open->file;
	enum rw_closer closer = closer_of(r);

	if (closer == RW_CLOSER_HEIR) /* it may be the parent of a writer whose exit has hidden an error */
		return volume_sync_result(file);
	/* A shell closes its first descriptor of a redirection before anything is written. */
	return closer == RW_CLOSER_OPENER && volume_file_awaits_content(file) ? volume_publish(file)
									      : volume_sync_closed(file);
}

int rw_sync(struct rw_request *r)
{
	if (r->in.opcode == FUSE_FSYNC)
		return r->session->writable ? volume_sync(r->open->file) : 0;
	int result = rw_handle_of(r->session, r->open)->flags & RW_HANDLE_WRITE ? flush(r) : 0;
	rw_unlock_owner(r, ((const struct fuse_flush_in *)r->arg)->lock_owner);
	return result;
}
