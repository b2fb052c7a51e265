/*
 * Decodes a request, runs its operation and sends the reply.
 */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#include "cache-node/fuse/base/callers.h"
#include "cache-node/fuse/base/private.h"
#include "cache-node/fuse/base/profiled.h"
#include "cache-node/fuse/writable/internal.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

#define DATA_PIECES_MAX 16
#define SIGNAL_POLL_NS  (NS_PER_S / 2) /* the kernel sends only one INTERRUPT for a request */

enum {
	WRITES = 1,
	HAS_FILE = 2,         /* the fixed part starts with the handle of a file */
	HAS_DIRECTORY = 4,    /* or of a directory */
	IS_FENCED = 8,        /* it fails once that handle has lost a lock */
	IN_DIRECTORY = 16,    /* its node is a directory, which may have been removed */
	HAS_SECOND_NODE = 32, /* the fixed part starts with another node id */
};

/* What is missing gets ENOSYS, on which the kernel falls back or tells the caller. */
static const struct operation {
	rw_op *run;
	size_t arg_bytes;
	unsigned flags;
} operations[] = {
	[FUSE_LOOKUP] = {rw_lookup, 0, IN_DIRECTORY},
	[FUSE_GETATTR] = {rw_getattr, 0, 0},
	[FUSE_SETATTR] = {rw_setattr, sizeof(struct fuse_setattr_in), WRITES},
	[FUSE_READLINK] = {rw_readlink, 0, 0},
	[FUSE_SYMLINK] = {rw_symlink, 0, WRITES | IN_DIRECTORY},
	[FUSE_MKNOD] = {rw_mknod, sizeof(struct fuse_mknod_in), WRITES | IN_DIRECTORY},
	[FUSE_MKDIR] = {rw_mkdir, sizeof(struct fuse_mkdir_in), WRITES | IN_DIRECTORY},
	[FUSE_UNLINK] = {rw_remove, 0, WRITES | IN_DIRECTORY},
	[FUSE_RMDIR] = {rw_remove, 0, WRITES | IN_DIRECTORY},
	[FUSE_RENAME] = {rw_rename, sizeof(struct fuse_rename_in), WRITES | IN_DIRECTORY | HAS_SECOND_NODE},
	[FUSE_RENAME2] = {rw_rename, sizeof(struct fuse_rename2_in), WRITES | IN_DIRECTORY | HAS_SECOND_NODE},
	[FUSE_LINK] = {rw_link, sizeof(struct fuse_link_in), WRITES | IN_DIRECTORY | HAS_SECOND_NODE},
	[FUSE_TMPFILE] = {rw_create, sizeof(struct fuse_create_in), WRITES},
	[FUSE_GETXATTR] = {rw_getxattr, sizeof(struct fuse_getxattr_in), 0},
	[FUSE_LISTXATTR] = {rw_listxattr, sizeof(struct fuse_getxattr_in), 0},
	[FUSE_SETXATTR] = {rw_setxattr, FUSE_COMPAT_SETXATTR_IN_SIZE, WRITES},
	[FUSE_REMOVEXATTR] = {rw_removexattr, 0, WRITES},
	[FUSE_GETLK] = {rw_getlk, sizeof(struct fuse_lk_in), HAS_FILE},
	[FUSE_SETLK] = {rw_setlk, sizeof(struct fuse_lk_in), HAS_FILE},
	[FUSE_SETLKW] = {rw_setlk, sizeof(struct fuse_lk_in), HAS_FILE},
	[FUSE_IOCTL] = {rw_ioctl, sizeof(struct fuse_ioctl_in), 0},
	[FUSE_STATFS] = {rw_statfs, 0, 0},
	[FUSE_CREATE] = {rw_create, sizeof(struct fuse_create_in), WRITES | IN_DIRECTORY},
	[FUSE_OPEN] = {rw_open, sizeof(struct fuse_open_in), 0},
	[FUSE_READ] = {rw_read, sizeof(struct fuse_read_in), HAS_FILE | IS_FENCED},
	[FUSE_WRITE] = {rw_write, sizeof(struct fuse_write_in), HAS_FILE | WRITES | IS_FENCED},
	[FUSE_FALLOCATE] = {rw_fallocate, sizeof(struct fuse_fallocate_in), HAS_FILE | WRITES | IS_FENCED},
	[FUSE_COPY_FILE_RANGE] = {rw_copy_range, sizeof(struct fuse_copy_file_range_in),
				  HAS_FILE | WRITES | IS_FENCED},
	[FUSE_LSEEK] = {rw_lseek, sizeof(struct fuse_lseek_in), HAS_FILE | IS_FENCED},
	[FUSE_FLUSH] = {rw_sync, sizeof(struct fuse_flush_in), HAS_FILE | IS_FENCED},
	[FUSE_FSYNC] = {rw_sync, sizeof(struct fuse_fsync_in), HAS_FILE | IS_FENCED},
	[FUSE_RELEASE] = {rw_release, sizeof(struct fuse_release_in), HAS_FILE},
	[FUSE_OPENDIR] = {rw_opendir, 0, 0},
	[FUSE_READDIR] = {rw_readdir, sizeof(struct fuse_read_in), HAS_DIRECTORY | IN_DIRECTORY},
	[FUSE_READDIRPLUS] = {rw_readdir, sizeof(struct fuse_read_in), HAS_DIRECTORY | IN_DIRECTORY},
	[FUSE_FSYNCDIR] = {rw_sync, sizeof(struct fuse_fsync_in), HAS_DIRECTORY},
	[FUSE_RELEASEDIR] = {rw_release, sizeof(struct fuse_release_in), HAS_DIRECTORY},
};

bool rw_is_change(uint32_t opcode)
{
	return opcode < LENGTH(operations) && operations[opcode].flags & WRITES;
}

/* The kernel rejects a second reply, and one to a caller that is gone. */
void rw_send_stored(struct rw_session *s, const struct rw_slot *slot)
{
	const struct fuse_out_header *out = (const void *)slot->reply;

	(void)!write(s->dev_fd, out, MIN(out->len, sizeof slot->reply));
}

void rw_send_data(void *request, const struct iovec *data, int count)
{
	struct rw_request *r = request;
	struct fuse_out_header out = {.len = sizeof out, .unique = r->in.unique};
	struct iovec parts[1 + DATA_PIECES_MAX] = {{&out, sizeof out}};

	CHECK(count <= DATA_PIECES_MAX);
	for (int i = 0; i < count; i++) {
		parts[1 + i] = data[i];
		out.len += (uint32_t)data[i].iov_len;
	}
	r->has_sent_data = true;
	(void)!writev(r->session->dev_fd, parts, 1 + count);
}

static void send_reply(struct rw_request *r, int result)
{
	struct rw_session *s = r->session;
	size_t len = result ? 0 : r->reply_len;
	struct fuse_out_header out = {.len = (uint32_t)(sizeof out + len),
				      .error = result ? -err_to_errno(result) : 0,
				      .unique = r->in.unique};

	s->errors += out.error == -EIO;
	if (!r->large_reply) {
		memcpy(r->slot->reply, &out, sizeof out);
		if (r->in.opcode != FUSE_LOOKUP) /* the kernel would cache what may be outdated by then */
			r->slot->state = RW_ANSWERED;
		rw_send_stored(s, r->slot);
		return;
	}
	if (!r->has_sent_data)
		(void)!writev(s->dev_fd, (struct iovec[]){{&out, sizeof out}, {r->large_reply, len}}, 2);
	LOCK_GUARD(&s->lock);
	if (s->spare_count < RW_SPARE_REPLIES)
		s->spare_replies[s->spare_count++] = r->large_reply;
	else
		(void)mem_free(r->large_reply);
}

static bool is_removed(const struct rw_request *r, uint64_t nodeid)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	return volume_lookup(r->session->volume, nodeid & RW_INODE_MASK, "", &reply) == -ESTALE;
}

static int run(struct rw_request *r)
{
	const struct operation *op = &operations[r->in.opcode < LENGTH(operations) ? r->in.opcode : 0];

	if (!op->run)
		return -ENOSYS;
	if (r->in.len - sizeof r->in < op->arg_bytes)
		return -EINVAL;
	if (private_refuses(r->session->shm.h, &r->in, r->arg))
		return -EACCES;
	if (op->flags & WRITES && !r->session->writable) /* also after "mount -o remount,rw" */
		return -EROFS;
	r->rest += op->arg_bytes;
	r->rest_len = r->in.len - sizeof r->in - op->arg_bytes;
	if (op->flags & (HAS_FILE | HAS_DIRECTORY)) {
		r->open = rw_handle_get(r->session, *(const uint64_t *)r->arg);
		if (!r->open || !r->open->file != !(op->flags & HAS_FILE))
			return -EBADF;
		if (op->flags & IS_FENCED && volume_lock_is_lost(r->open->file, r->open->lock_handle))
			return -EIO;
	}
	int result = op->run(r);
	if (result == -ESTALE && op->flags & IN_DIRECTORY &&
	    (is_removed(r, r->inode) ||
	     (op->flags & HAS_SECOND_NODE && is_removed(r, *(const uint64_t *)r->arg))))
		return -ENOENT;
	return result;
}

static bool is_interrupted(const void *request)
{
	return *((const struct rw_request *)request)->interrupted;
}

/* The kernel sends the requests of direct I/O in the background, and interrupts none of those. */
static bool may_be_in_background(const struct rw_request *r)
{
	if (!r->open || (r->in.opcode != FUSE_READ && r->in.opcode != FUSE_WRITE))
		return false;
	uint32_t flags = r->in.opcode == FUSE_READ ? ((const struct fuse_read_in *)r->arg)->flags
						   : ((const struct fuse_write_in *)r->arg)->flags;

	return flags & O_DIRECT || rw_handle_of(r->session, r->open)->flags & RW_HANDLE_DIRECT;
}

/* The INTERRUPT of a repeated request may have gone to the former worker, and a process that is exiting may cause none. */
static bool is_killed(const void *request)
{
	const struct rw_request *r = request;
	struct rw_signal_poll *last = r->signal_poll;
	bool may_be = *r->interrupted || r->slot->once.repeated || r->in.opcode == FUSE_FLUSH ||
		      may_be_in_background(r);

	rw_dispatcher_set_aside(r->session->dispatcher, r->interrupted); /* only a long wait asks */
	if (may_be && !last->is_fatal && clock_mono_ns() >= last->next_ns) {
		const struct mounter_thread state = rw_thread_state(r->session, r->in.pid);
		*last = (struct rw_signal_poll){clock_mono_ns() + SIGNAL_POLL_NS,
						state.has_fatal_signal || state.was_killed,
						state.is_unkillable};
	}
	return last->is_fatal;
}

/* A shell ignores the result of closing a redirection, and an exit has none. A closer that is unknown may be exiting. */
static bool misses_errors(const void *request)
{
	const struct rw_request *r = request;

	if (r->in.opcode != FUSE_FLUSH)
		return r->in.opcode == FUSE_RELEASE;
	if (rw_extension_of(r->session, r->open)->close_state == RW_CLOSED_UNWRITTEN)
		return true;
	const struct mounter_thread closer = rw_thread_state(r->session, r->in.pid);
	return !closer.process || closer.is_exiting;
}

/* Programs take EINTR from close(2) for success, and cannot repeat a rename that has happened. Some do not repeat a write. */
static int64_t patience_of(uint32_t opcode)
{
	if (opcode == FUSE_FSYNC)
		return 5 * NS_PER_S;
	return opcode == FUSE_WRITE || opcode == FUSE_READ || opcode == FUSE_LOOKUP ||
			       opcode == FUSE_READDIR || opcode == FUSE_READDIRPLUS
		       ? 30 * NS_PER_S
		       : 0;
}

static void interrupt(struct rw_session *s, uint64_t unique)
{
	rw_dispatcher_interrupt(s->dispatcher, unique);
	rw_lock_interrupt(s, unique);
}

static void begin_profile(const struct rw_request *r, const struct fuse_in_header *in)
{
	char path[NS_PATH_MAX + 1];

	fuse_profile_begin(r->session->shm.h->dataset, in,
			   in->opcode < LENGTH(operations) ? operations[in->opcode].arg_bytes : 0,
			   volume_path(r->session->volume, r->inode, path) == 0 ? path : "");
}

void rw_answer(struct rw_session *s, struct rw_slot *slot, uint8_t *request, const atomic_bool *interrupted)
{
	struct rw_request r = {.session = s,
			       .slot = slot,
			       .interrupted = interrupted,
			       .signal_poll = &(struct rw_signal_poll){0}};

	r.arg = r.rest = request + sizeof r.in;
	memcpy(&r.in, request, sizeof r.in);
	r.inode = r.in.nodeid & RW_INODE_MASK;
	r.began = shm_now_s();
	s->requests++;
	if (r.in.opcode == FUSE_INTERRUPT)
		interrupt(s, ((const struct fuse_interrupt_in *)r.arg)->unique);
	if (r.in.opcode == FUSE_FORGET || r.in.opcode == FUSE_BATCH_FORGET || r.in.opcode == FUSE_INTERRUPT)
		return;
	r.waiter = (struct volume_waiter){is_interrupted,
					  is_killed,
					  &r,
					  patience_of(r.in.opcode),
					  kernel_cache_listener(s->kernel_cache),
					  &r.signal_poll->is_unkillable,
					  misses_errors,
					  nullptr};
	volume_set_waiter(&r.waiter);
	if (profile_is_on && fuse_is_profiled(s->shm.h->dataset, &r.in))
		begin_profile(&r, (const void *)request);
	WORKLOAD_SCOPE(fuse_caller(s->shm.h->session, r.in.pid));
	int result = run(&r);
	if (!result && r.in.opcode == FUSE_WRITE)
		workload_charge(workload_claim(), WORKLOAD_WRITTEN_BYTES,
				((const struct fuse_write_in *)r.arg)->size);
	if (workload_needs_name())
		fuse_name_caller(s->mounter, s->shm.h->session, s->shm.h->dataset, r.in.pid,
				 r.in.opcode == FUSE_WRITE);
	if (profile_current)
		profile_end(TAKE(profile_current));
	volume_set_waiter(NULL);
	if (result)
		rw_handle_drop_unanswered(&r);
	if (!r.parked)
		send_reply(&r, result);
	if (r.open)
		rw_handle_put(s, r.open);
}
