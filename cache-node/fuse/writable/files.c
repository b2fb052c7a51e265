/*
 * The operations on the content of files.
 */
#include <errno.h>
#include <fcntl.h>

#include "cache-node/cache/fill/mount_stream.h"
#include "cache-node/fuse/writable/internal.h"
#include "cache-node/fuse/writable/owners.h"
#include "cache-node/write/copy.h"

#define CREATE_ATTEMPTS 100 /* each fails only if other nodes create and remove the file meanwhile */

static int create_new(struct rw_request *r, const char *name)
{
	const struct fuse_create_in *in = r->arg;
	NsInode attributes = {NS_INIT(inode), .mode = S_IFREG | (in->mode & 07777), .uid = r->in.uid,
			      .gid = rw_new_gid(r)};
	const struct volume_name place = {name ? r->inode : 0, name};
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct volume_file *file = NULL;

	if (!name && r->session->shm.h->features & SHM_WITHOUT_TMPFILE)
		return -EOPNOTSUPP;
	int result = rw_admit_writer(r);
	if (!result)
		result = (name && in->flags & O_EXCL ? volume_create_exclusive : volume_create_file)(
			r->session->volume, &r->slot->once, place, &attributes, &reply, &file);
	if (result)
		return result;
	r->creates_commit_file = volume_file_note_create(file, reply->path, in->flags & O_TRUNC);
	/* Such a lock file is whole at once, so other nodes can open it. If this fails, they can after its close. */
	if ((in->flags & O_ACCMODE) == O_RDONLY && volume_file_is_evictable(file))
		(void)!volume_sync(file);
	volume_file_share(file);
	return rw_handle_open(r, rw_reply_entry(r, name, reply), file, true, in->flags);
}

/* The kernel leaves this to the file system for direct writes and O_TRUNC. */
static int clear_setid(struct rw_request *r, struct volume_file *file)
{
	int result = volume_clear_setid(file);

	if (result > 0)
		kernel_cache_drop_attributes(r->session->kernel_cache, r->in.nodeid);
	return MIN(result, 0);
}

/* A flush must not take the file for a log before the handle exists. After success, rw_handle_open() must follow. */
static int empty_before_open(struct rw_request *r, struct volume_file *file)
{
	volume_file_count_rewriter(file, 1);
	int result = volume_truncate(file, &r->slot->once, 0, false);

	r->is_rewriter = result == 0;
	if (result)
		volume_file_count_rewriter(file, -1);
	return result;
}

/* Unless the kernel says when, also for root: on a mount that allows id mapping, it does not say who opens a file. */
static int truncate_on_open(struct rw_request *r, struct volume_file *file)
{
	const struct fuse_open_in *in = r->arg;
	int result = !r->session->kills_setid || in->open_flags & FUSE_OPEN_KILL_SUIDGID
			     ? clear_setid(r, file)
			     : 0;

	if (!result && (result = empty_before_open(r, file)) == 0)
		rw_drop_other_nodes(r, 0, 0);
	return result;
}

/* The kernel checks no permissions after a CREATE, and tells neither the caller's capabilities nor its other groups. */
static bool surely_may_open(const struct rw_request *r, const NsInode *n, uint32_t flags)
{
	const struct fuse_attr a = rw_attr_of(r->session, n);
	uint32_t needed = ((flags & O_ACCMODE) != O_WRONLY ? S_IROTH : 0u) |
			  (flags & (O_ACCMODE | O_TRUNC) ? S_IWOTH : 0u);
	uint32_t granted = a.uid == r->in.uid   ? a.mode >> 6
			   : a.gid == r->in.gid ? a.mode >> 3
						: a.mode >> 3 & a.mode;

	return S_ISREG(a.mode) && !volume_setid_bits(a.mode) && (granted & needed) == needed;
}

/* Opens the file that another node has created first. -EEXIST if it is gone again. With -ESTALE, the kernel opens it itself. */
static int open_existing(struct rw_request *r, const char *name)
{
	const struct fuse_create_in *in = r->arg;
	bool write = in->flags & (O_ACCMODE | O_TRUNC);
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct volume_file *file = NULL;

	int result = volume_lookup_with_rights(r->session->volume, r->inode, name, &reply);
	if (result)
		return result == -ENOENT ? -EEXIST : result;
	if (!surely_may_open(r, reply->inode, in->flags))
		return -ESTALE;
	result = volume_open_shared(r->session->volume, ns_file_id(reply->inode), write, &file);
	if (!result && in->flags & O_TRUNC) {
		reply->inode->size = 0;
		result = empty_before_open(r, file);
		if (result)
			volume_close(file, write);
	}
	if (result)
		return result == -ESTALE ? -EEXIST : result;
	return rw_handle_open(r, rw_reply_entry(r, name, reply), file, write, in->flags);
}

int rw_create(struct rw_request *r)
{
	const struct fuse_create_in *in = r->arg;
	const char *name = r->in.opcode == FUSE_TMPFILE ? NULL : rw_next_name(r);

	for (int attempt = 0; attempt < CREATE_ATTEMPTS; attempt++) {
		int result = create_new(r, name);
		if (result != -EEXIST || in->flags & O_EXCL || !name ||
		    (result = open_existing(r, name)) != -EEXIST)
			return rw_end_creation(r, name, result);
		r->slot->once.sequence++; /* or the masters would repeat their answer */
	}
	return rw_end_creation(r, name, -ESTALE);
}

static bool may_read_pages(struct rw_request *r)
{
	const struct fuse_open_in *in = r->arg;

	LOCK_GUARD(&r->session->lock);
	return !(in->flags & O_DIRECT) &&
	       rw_cached_version_of(r->session, r->in.nodeid)->nodeid == r->in.nodeid;
}

int rw_open(struct rw_request *r)
{
	const struct fuse_open_in *in = r->arg;
	bool write = (in->flags & O_ACCMODE) != O_RDONLY || in->flags & O_TRUNC;
	struct volume_file *file = NULL;

	if (!write && !order_window_is_active(&r->session->prefetch))
		next_files_opened(r->session->next_files, r->inode);
	if (!write)
		volume_note_seen(r->session->volume, r->inode);
	if (r->in.nodeid & RW_PASSTHROUGH_BIT)
		return rw_open_passthrough(r, write);
	int result = !write ? 0 : r->session->writable ? rw_admit_writer(r) : -EROFS;
	if (!result && in->flags & O_TRUNC)
		result = volume_open_to_empty(r->session->volume, r->inode, &file);
	else if (!result)
		result = write || may_read_pages(r)
				 ? volume_open_unlinked(r->session->volume, r->inode, write, &file)
				 : volume_open_to_read(r->session->volume, r->inode, &file);
	if (result)
		return result;
	if (in->flags & O_TRUNC && (result = truncate_on_open(r, file)) != 0) {
		volume_close(file, write);
		return result;
	}
	if (write)
		rw_owners_note_writer(r);
	if (!write && r->session->passthrough)
		volume_note_reader(file);
	return rw_handle_open(r, r->in.nodeid, file, write, in->flags);
}

int rw_read(struct rw_request *r)
{
	const struct fuse_read_in *in = r->arg;
	uint8_t *buffer = rw_reply_large(r);
	uint32_t len = MIN(in->size, VOLUME_IO_MAX);

	if (rw_handle_of(r->session, r->open)->flags & RW_HANDLE_DIRECT &&
	    !(in->read_flags & FUSE_READ_LOCKOWNER))
		r->open->node->is_mapped = rw_extension_of(r->session, r->open)->is_mapped = true;
	r->waiter.reply = &(struct volume_reply){buffer, len, rw_send_data, r};
	int result =
		buffer ? volume_read(r->open->file, in->fh | CACHE_MOUNT_STREAM, in->offset, buffer, &len)
		       : -ENOMEM;
	r->waiter.reply = nullptr;
	r->reply_len = len;
	r->session->reads++;
	order_window_note(&r->session->prefetch, r->inode, in->offset, MAX(len, 1u));
	return result;
}

static uint32_t process_of(void *session, uint32_t thread)
{
	return rw_thread_state(session, thread).process;
}

/* The thread is looked up now, because it may have ended by the time that the file is closed. */
static void note_writer(struct rw_request *r, const struct fuse_write_in *in)
{
	struct rw_writers *writers = &rw_extension_of(r->session, r->open)->writers;
	struct rw_caller caller = {.owner = in->write_flags & FUSE_WRITE_LOCKOWNER ? in->lock_owner : 0,
				   .thread = in->write_flags & FUSE_WRITE_CACHE ? 0 : r->in.pid};

	LOCK_GUARD(&r->session->lock);
	if (rw_writers_need_process(writers, caller)) {
		(void)pthread_mutex_unlock(&r->session->lock);
		caller.process = process_of(r->session, caller.thread);
		(void)pthread_mutex_lock(&r->session->lock);
	}
	rw_writers_add(writers, caller);
	(void)atomic_compare_exchange_strong(&rw_extension_of(r->session, r->open)->close_state,
					     &(uint8_t){RW_CLOSED}, RW_WRITTEN_AFTER_CLOSE);
}

/* Changes RW_OPENER_HOLDS to @wanted. Returns whether the opener's close now decides. */
static bool settle_opener(struct rw_handle_extension *handle, enum rw_opener_state wanted)
{
	(void)atomic_compare_exchange_strong(&handle->opener_state, &(uint8_t){RW_OPENER_HOLDS},
					     (uint8_t)wanted);
	return handle->opener_state == RW_OPENER_DECIDES;
}

/* The caller was killed. Returns whether that undoes a rewrite now. If another process has opened the file and still holds it, as a
 * parent does with the output of its child, the close of that one decides. */
static bool note_killed_writer(struct rw_request *r)
{
	struct rw_handle_extension *handle = rw_extension_of(r->session, r->open);

	if (!handle->rewrites || volume_file_is_stream(r->open->file))
		return false;
	const struct mounter_thread opener = rw_thread_state(r->session, handle->writers.opener);
	uint32_t writer = process_of(r->session, r->in.pid);

	if (writer && opener.process && opener.process != writer && !opener.was_killed) {
		LOCK_GUARD(&r->session->lock);
		handle->writers.opener = opener.process; /* the thread may end before the close */
		if (settle_opener(handle, RW_OPENER_DECIDES))
			return false;
	}
	volume_note_write(r->open->file, 0, 0, -EOWNERDEAD);
	return true;
}

static int sync_handle(struct rw_request *r)
{
	int result = volume_sync(r->open->file);

	if (!result)
		result = volume_await_copy(r->open->file);

	if (!result && !volume_file_is_evictable(r->open->file))
		rw_extension_of(r->session, r->open)->rewrites = false;
	return result;
}

/* The kernel follows a synchronous write with an FSYNC, unless the handle has direct I/O or the call is asynchronous and has
 * O_DIRECT. O_SYNC includes the bit of O_DSYNC. */
static int sync_if_asked(struct rw_request *r, const struct fuse_write_in *in)
{
	if (!(in->flags & O_DSYNC) ||
	    !(in->flags & O_DIRECT || rw_handle_of(r->session, r->open)->flags & RW_HANDLE_DIRECT))
		return 0;
	r->waiter.patience_ns = 0; /* after EINTR, the program would append the same bytes again */
	int result = sync_handle(r);
	return result == -EINTR ? -EIO : result;
}

int rw_write(struct rw_request *r)
{
	const struct fuse_write_in *in = r->arg;
	bool appends = in->flags & O_APPEND && !(in->write_flags & FUSE_WRITE_CACHE);
	struct rw_write w = {
		.offset = appends ? VOLUME_APPEND : in->offset, .len = in->size, .bytes = r->rest};

	if (!r->open->node || in->size > VOLUME_IO_MAX)
		return -EINVAL;
	note_writer(r, in);
	int result = in->size > r->rest_len ? -EIO : 0; /* its spool file is lost */
	if (!result && in->write_flags & FUSE_WRITE_KILL_SUIDGID)
		result = clear_setid(r, r->open->file);
	if (!result && appends)
		result = rw_dispatcher_await_turn(r->session->dispatcher, r->interrupted);
	if (!result)
		result = rw_write_coherently(r, &w);
	/* A killed writer cannot go on beyond a gap, so its kill counts as it would between two writes. */
	if (result != -EINTR || !r->waiter.is_killed(r))
		volume_note_write(r->open->file, w.offset == VOLUME_APPEND ? in->offset : w.offset, in->size,
				  result);
	else
		(void)note_killed_writer(r);
	rw_reply_add(r, &(struct fuse_write_out){.size = in->size}, sizeof(struct fuse_write_out));
	return result ? result : sync_if_asked(r, in);
}

/* Nothing is reserved, so a zeroed range is a hole too. Growing can be repeated, and leaves the request's id to the hole. */
int rw_fallocate(struct rw_request *r)
{
	const struct fuse_fallocate_in *in = r->arg;
	uint32_t kind = in->mode & ~(uint32_t)FALLOC_FL_KEEP_SIZE;
	bool zeroes = kind == FALLOC_FL_PUNCH_HOLE || kind == FALLOC_FL_ZERO_RANGE;

	if (in->mode && !zeroes)
		return -EOPNOTSUPP;
	int result = r->session->kills_setid && r->in.uid ? clear_setid(r, r->open->file) : 0;
	if (!result && zeroes)
		result = volume_punch_hole(r->open->file, &r->slot->once, in->offset, in->length);
	if (!result && !(in->mode & FALLOC_FL_KEEP_SIZE))
		result = volume_truncate(r->open->file, zeroes ? NULL : &r->slot->once,
					 in->offset + in->length, true);
	rw_drop_other_nodes(r, in->offset, in->length);
	return result;
}

/* Only a WRITE says whether its caller may keep those bits. */
static bool may_have_setid(struct rw_session *s, uint64_t nodeid)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	return volume_lookup(s->volume, nodeid & RW_INODE_MASK, "", &reply) != 0 ||
	       volume_setid_bits(rw_attr_of(s, reply->inode).mode);
}

/* On EOPNOTSUPP the kernel reads and writes the bytes itself, as it must for a request that a former worker has carried out. */
int rw_copy_range(struct rw_request *r)
{
	const struct fuse_copy_file_range_in *in = r->arg;
	const struct rw_backing *backing = &rw_handle_of(r->session, r->open)->backing;
	struct rw_request target = *r;
	uint64_t len = MIN(in->len, (uint64_t)INT32_MAX + 1 - VOLUME_IO_MAX);
	int result = -EOPNOTSUPP;

	target.open = rw_handle_get(r->session, in->fh_out);
	if (!target.open)
		return -EBADF;
	if (target.open->file && in->off_in == in->off_out &&
	    !volume_lock_is_lost(target.open->file, target.open->lock_handle) &&
	    (!backing->id || backing->version == volume_file_version(r->open->file)) &&
	    !may_have_setid(r->session, in->nodeid_out))
		result = volume_copy_range(r->open->file, target.open->file, in->off_in, &len);
	if (!result) {
		target.in.nodeid = in->nodeid_out;
		target.inode = in->nodeid_out & RW_INODE_MASK;
		note_writer(&target, &(struct fuse_write_in){0});
		rw_drop_other_nodes(&target, in->off_out, len);
	}
	rw_handle_put(r->session, target.open);
	rw_reply_add(r, &(struct fuse_write_out){.size = (uint32_t)len}, sizeof(struct fuse_write_out));
	return result;
}

int rw_lseek(struct rw_request *r)
{
	const struct fuse_lseek_in *in = r->arg;
	const struct rw_backing *backing = &rw_handle_of(r->session, r->open)->backing;
	struct fuse_lseek_out out = {in->offset};
	int result;

	if (in->whence != SEEK_DATA && in->whence != SEEK_HOLE)
		return -EINVAL;
	if (backing->id) { /* the holes of the file may no longer be those of the content that it reads */
		result = in->offset < backing->size ? 0 : -ENXIO;
		out.offset = in->whence == SEEK_DATA ? in->offset : backing->size;
	} else {
		rw_write_back_mappings(r, in->offset);
		result = volume_seek(r->open->file, &out.offset, in->whence == SEEK_DATA);
	}
	rw_reply_add(r, &out, sizeof out);
	return result;
}

static enum rw_closer closer_of(struct rw_request *r)
{
	const struct fuse_flush_in *in = r->arg;
	struct rw_handle_extension *handle = rw_extension_of(r->session, r->open);

	(void)pthread_mutex_lock(&r->session->lock);
	const struct rw_writers writers = handle->writers;
	bool opener_decides = handle->opener_state == RW_OPENER_DECIDES;
	(void)pthread_mutex_unlock(&r->session->lock);
	if (opener_decides && handle->rewrites) {
		uint32_t process = process_of(r->session, r->in.pid);
		return !process || process == writers.opener ? RW_CLOSER_WRITER : RW_CLOSER_HEIR;
	}
	enum rw_closer closer = rw_writers_classify(
		&writers, (struct rw_caller){.owner = in->lock_owner, .thread = r->in.pid}, process_of,
		r->session);
	if (closer != RW_CLOSER_HEIR || !handle->rewrites ||
	    process_of(r->session, r->in.pid) != process_of(r->session, writers.opener))
		return closer;
	if (volume_file_is_evictable(r->open->file) && rw_thread_state(r->session, r->in.pid).was_killed)
		return RW_CLOSER_WRITER; /* such as a shell whose commands have written a part */
	return settle_opener(handle, RW_OPENER_CLOSED) ? RW_CLOSER_WRITER : RW_CLOSER_HEIR;
}

/* Whether a writer closes a duplicate, and keeps a descriptor that no other program will get, as numpy's tofile() does after each
 * array. Asking the mounter takes time, so that is done only where a close would replace a stored version, or is not the first. */
static bool closes_duplicate(struct rw_request *r)
{
	struct rw_session *s = r->session;
	const struct rw_handle_extension *handle = rw_extension_of(s, r->open);
	bool matters = handle->close_state == RW_WRITTEN_AFTER_CLOSE ||
		       (handle->close_state == RW_NEVER_CLOSED && handle->rewrites);

	return matters && r->in.pid && rw_handle_of(s, r->open)->flags & RW_HANDLE_DIRECT &&
	       !rw_has_other_writers(s, r->open) && volume_can_defer_close(r->open->file) &&
	       mounter_holds_file(s->mounter, s->shm.h->session, r->in.pid, r->inode) == 1;
}

/* Whether the caller was killed while it held an evictable file that the opener has left to other processes to write. */
static bool abandons_file(struct rw_request *r)
{
	if (!volume_file_is_evictable(r->open->file))
		return false;
	(void)pthread_mutex_lock(&r->session->lock);
	bool is_left = rw_writers_are_others(&rw_extension_of(r->session, r->open)->writers);
	(void)pthread_mutex_unlock(&r->session->lock);
	return is_left && rw_thread_state(r->session, r->in.pid).was_killed;
}

/* A child process closes what it has inherited in the middle of its parent's work. The last close of all ends in a RELEASE. */
static int flush(struct rw_request *r)
{
	struct volume_file *file = r->open->file;
	atomic_bool *rewrites = &rw_extension_of(r->session, r->open)->rewrites;
	enum rw_closer closer = closer_of(r);

	r->open->is_abandoned = closer == RW_CLOSER_HEIR && abandons_file(r);
	if (closer == RW_CLOSER_HEIR) /* it may be the parent of a writer whose exit has hidden an error */
		return volume_sync_result(file);
	if (closer == RW_CLOSER_WRITER && closes_duplicate(r))
		return 0;
	uint8_t never = RW_NEVER_CLOSED, first = closer == RW_CLOSER_WRITER ? RW_CLOSED : RW_CLOSED_UNWRITTEN;
	(void)atomic_compare_exchange_strong(&rw_extension_of(r->session, r->open)->close_state, &never,
					     first);
	if (*rewrites && rw_thread_state(r->session, r->in.pid).was_killed && !volume_file_is_stream(file))
		return note_killed_writer(r) ? volume_sync_closed(file) : volume_sync_result(file);
	/* A shell closes its first descriptor of a redirection before anything is written. */
	bool may_go_on = closer == RW_CLOSER_OPENER && volume_file_awaits_content(file);
	if (may_go_on && *rewrites)
		rw_extension_of(r->session, r->open)->was_closed_empty = true;
	*rewrites = volume_file_is_evictable(file);
	if (may_go_on)
		return volume_publish(file);
	int result = volume_sync_closed(file);
	return result ? result : volume_await_copy(file);
}

int rw_sync(struct rw_request *r)
{
	if (r->in.opcode == FUSE_FSYNCDIR)
		return volume_sync_names(r->session->volume);
	if (r->in.opcode == FUSE_FSYNC)
		return r->session->writable ? sync_handle(r) : 0;
	int result = rw_handle_of(r->session, r->open)->flags & RW_HANDLE_WRITE ? flush(r) : 0;
	r->open->may_be_closed = true;
	rw_unlock_owner(r, ((const struct fuse_flush_in *)r->arg)->lock_owner);
	return result;
}
