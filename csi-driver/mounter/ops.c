#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>

#include "common/fuse_kernel.h"
#include "csi-driver/mounter/state.h"

#define FLAGS_ALL                                                                                     \
	((uint32_t)MOUNTER_RW | MOUNTER_NOEXEC | MOUNTER_LAZY | MOUNTER_TIER_DRAM | MOUNTER_REPLACE | \
	 MOUNTER_TIER_PLAIN | MOUNTER_ORPHAN | MOUNTER_ON_DISK | MOUNTER_ROOT_ONLY)
#define BACKINGS_MAX 400000u /* ids of one session */

static int hello(struct mounter *m, struct exchange *x)
{
	(void)m;
	x->reply.value = MOUNTER_VERSION;
	return 0;
}

static int backing_open(struct mounter *m, struct exchange *x)
{
	struct fuse_backing_map map = {.fd = x->fds[0]};
	struct session *s = x->session;
	struct backing_facts facts = {.fl_flags = fcntl(map.fd, F_GETFL),
				      .client_uid = m->clients[x->client].uid};

	if (s->dev_fd < 0)
		return refuse(
			x, -EAGAIN,
			"the mounter has restarted and does not have this mount's file descriptors yet");
	if (s->backings >= BACKINGS_MAX)
		return refuse(x, -ENFILE, "the limit on passthrough files is reached");
	int r = examine(map.fd, &facts.st);
	if (r)
		return r;
	const char *why = backing_refusal(&facts);
	if (why)
		return refuse(x, -EACCES, why);
	r = tier_has(m, x->client, facts.st.st_dev);
	if (r)
		return refuse(x, r,
			      r == -EAGAIN ? "the file may be on a tier that is not open yet"
					   : "the file is not on one of this client's tiers");
	int id = ioctl(s->dev_fd, FUSE_DEV_IOC_BACKING_OPEN, &map);
	if (id <= 0)
		return id < 0 ? -errno : -EIO;
	s->backings++;
	x->reply.value = (uint64_t)id;
	return 0;
}

static int close_backing(struct session *s, uint32_t id)
{
	if (s->dev_fd < 0)
		return -EAGAIN;
	if (ioctl(s->dev_fd, FUSE_DEV_IOC_BACKING_CLOSE, &id) < 0)
		return -errno;
	s->backings -= s->backings > 0;
	return 0;
}

static int backing_close(struct mounter *m, struct exchange *x)
{
	(void)m;
	return close_backing(x->session, (uint32_t)x->request->arg);
}

void exchange_undo(const struct exchange *x)
{
	if (x->request->op == MOUNTER_BACKING_OPEN && !x->reply.status)
		(void)close_backing(x->session, (uint32_t)x->reply.value);
}

/* What each operation takes: a session of the caller, or, where the id is zero, none; so many descriptors. */
enum names { NO_SESSION, OWN_SESSION, OWN_OR_ZERO };
static const struct operation {
	int (*run)(struct mounter *m, struct exchange *x);
	enum names names;
	size_t fds;
} operations[] = {
	[MOUNTER_HELLO] = {hello, NO_SESSION, 0},
	[MOUNTER_MOUNT] = {mount_session, NO_SESSION, 0},
	[MOUNTER_UNMOUNT] = {unmount_session, OWN_SESSION, 0},
	[MOUNTER_ABORT] = {abort_session, OWN_SESSION, 0},
	[MOUNTER_BACKING_OPEN] = {backing_open, OWN_SESSION, 1},
	[MOUNTER_BACKING_CLOSE] = {backing_close, OWN_SESSION, 0},
	[MOUNTER_TIER_OPEN] = {open_tier, NO_SESSION, 0},
	[MOUNTER_ROOT_OPEN] = {open_file_root, NO_SESSION, 0},
	[MOUNTER_KEEP] = {keep, OWN_OR_ZERO, 1},
	[MOUNTER_FETCH] = {fetch, OWN_OR_ZERO, 0},
	[MOUNTER_LIST] = {list_sessions, NO_SESSION, 0},
	[MOUNTER_BIND] = {bind_folder, OWN_SESSION, 0},
	[MOUNTER_UNBIND] = {unbind, NO_SESSION, 0},
	[MOUNTER_STAGE] = {make_place, NO_SESSION, 0},
	[MOUNTER_UNSTAGE] = {remove_place, NO_SESSION, 0},
	[MOUNTER_LISTEN] = {listen_there, NO_SESSION, 0},
	[MOUNTER_GIVE] = {give_back, OWN_SESSION, 2},
	[MOUNTER_BIND_AGAIN] = {bind_again, OWN_SESSION, 0},
	[MOUNTER_CLAIM_OPEN] = {open_claim, NO_SESSION, 0},
	[MOUNTER_THREAD] = {describe_thread, OWN_SESSION, 0},
	[MOUNTER_OVERLAY] = {bind_folder, OWN_SESSION, 0},
	[MOUNTER_CLAIM_OPENER] = {start_opener, NO_SESSION, 0},
	[MOUNTER_HOLDS_FILE] = {describe_thread, OWN_SESSION, 0},
	[MOUNTER_TREE] = {mount_tree, NO_SESSION, 0},
	[MOUNTER_COVERED] = {describe_thread, OWN_SESSION, 0},
	[MOUNTER_DISKS] = {list_disks, NO_SESSION, 0},
};

static int run(struct mounter *m, struct exchange *x)
{
	static const uint8_t zero[MOUNTER_SESSION_BYTES];
	const struct mounter_request *q = x->request;
	const struct operation *o = q->op < LENGTH(operations) ? &operations[q->op] : &operations[0];

	if (q->version != MOUNTER_VERSION)
		return refuse(x, -EPROTO, "unsupported protocol version");
	if (q->flags & ~FLAGS_ALL || !memchr(q->path, 0, sizeof q->path) ||
	    !memchr(q->path2, 0, sizeof q->path2))
		return refuse(x, -EINVAL, "unknown flags or unterminated path");
	if (!o->run)
		return refuse(x, -EOPNOTSUPP, "this version does not support the operation");
	if (o->names == OWN_SESSION ||
	    (o->names == OWN_OR_ZERO && memcmp(q->session, zero, sizeof zero) != 0)) {
		x->session = session_find(m, x->client, q->session);
		if (!x->session)
			return refuse(x, -ENOENT, "no such session of this client");
	}
	if (x->fd_count != o->fds)
		return refuse(x, -EINVAL, "wrong number of file descriptors for this operation");
	return o->run(m, x);
}

void exchange_run(struct mounter *m, struct exchange *x)
{
	const struct mounter_request *q = x->request;

	x->reply.version = MOUNTER_VERSION;
	x->reply.sequence = q->sequence;
	x->reply.status = run(m, x);
	if (x->reply.status)
		(void)snprintf(x->reply.text, sizeof x->reply.text, "%.160s%s%s", q->path,
			       *q->path ? ": " : "", x->why ? x->why : strerrordesc_np(-x->reply.status));
}
