/*
 * test_model - a model of the kernel's side of FUSE and of the mounter, in front of real sessions on the nodes of test_world.h.
 *
 * It does what matters to the promises of a write: a cached write names no owner, is split at a page boundary and is followed by
 * FSYNC if it is synchronous; a direct one is not. Pages stay until they are dropped, and ESTALE makes it repeat a call once.
 */
#ifndef CACHE_NODE_FUSE_WRITABLE_TEST_MODEL_H
#define CACHE_NODE_FUSE_WRITABLE_TEST_MODEL_H

#include <inttypes.h>
#include <sys/uio.h>

#include "cache-node/fuse/base/busy_poll.h"
#include "cache-node/fuse/writable/internal.h"
#include "cache-node/write/test_world.h"

#define THREADS_PER_PROCESS 100u /* thread N belongs to process N / 100 */
#define LARGE_REQUEST_BYTES 16384u

struct call {
	struct list link;
	struct fuse_in_header in;
	struct slice arg, rest;
	bool is_large; /* padded, since the model store has only short objects */
	bool is_read, is_answered;
	int result; /* -errno, or the length of the reply */
	union {
		struct {
			struct fuse_entry_out entry;
			struct fuse_open_reply created;
		};
		struct fuse_open_reply opened;
		char text[TEXT_BYTES];
	} out;
};

static struct kernel {
	unsigned node;
	bool is_old, hides_threads;
	bool is_renaming; /* which locks the directory */
	int dev_fd, memory_fd;
	ino_t device;
	uint64_t unique;
	struct list calls;
	uint64_t cached_nodeid; /* whose content is in `pages`; 0: none */
	char pages[TEXT_BYTES];
} kernels[NODES];

static uint32_t killed_process;

struct descriptor {
	struct kernel *kernel;
	uint64_t nodeid;
	uint32_t flags;
	struct fuse_open_reply handle;
};

static struct kernel *kernel_of(int fd)
{
	struct stat st;

	for (size_t i = 0; fibers.current && i < NODES; i++)
		if (fstat(fd, &st) == 0 && S_ISFIFO(st.st_mode) && st.st_ino == kernels[i].device)
			return &kernels[i];
	return NULL;
}

static ssize_t take_message(struct kernel *k, const struct fuse_out_header *out, const void *body)
{
	const struct fuse_notify_inval_inode_out *range = body;

	while (!out->unique && out->error == FUSE_NOTIFY_INVAL_ENTRY && k->is_renaming)
		fiber_sleep(NS_PER_MS);
	if (!out->unique && out->error == FUSE_NOTIFY_INVAL_INODE && range->ino == k->cached_nodeid &&
	    range->off >= 0)
		k->cached_nodeid = 0;
	list_for_each (l, &k->calls) {
		struct call *c = LIST_ENTRY(l, struct call, link);
		if (c->in.unique != out->unique || c->is_answered)
			continue;
		CHECK(out->len - sizeof *out <= sizeof c->out);
		ELSEWHERE(memcpy(&c->out, body, out->len - sizeof *out));
		c->result = out->error ? out->error : (int)(out->len - sizeof *out);
		c->is_answered = true;
		fibers_wake(c);
	}
	return out->len;
}

static void copy_request(const struct call *c, uint8_t *to)
{
	to = mempcpy(to, &c->in, sizeof c->in);
	if (c->arg.len)
		to = mempcpy(to, c->arg.p, c->arg.len);
	if (c->rest.len)
		memcpy(to, c->rest.p, c->rest.len);
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
/* Each is replaced below. */
WRAP(read);
WRAP(write);
WRAP(writev);
WRAP(close_range);
WRAP(busy_poll);
WRAP(mounter_thread);
WRAP(mounter_holds_file);
WRAP(volume_set_waiter);

void __wrap_busy_poll(UNUSED struct busy_poll *p, UNUSED int fd)
{
}

ssize_t __wrap_read(int fd, void *buffer, size_t len)
{
	for (struct kernel *k = kernel_of(fd); k; fiber_wait(k, INT64_MAX)) {
		list_for_each (l, &k->calls) {
			struct call *c = LIST_ENTRY(l, struct call, link);
			if (c->is_read)
				continue;
			c->is_read = true;
			ELSEWHERE(copy_request(c, buffer));
			return c->in.len;
		}
	}
	return __real_read(fd, buffer, len);
}

ssize_t __wrap_write(int fd, const void *bytes, size_t len)
{
	struct kernel *k = kernel_of(fd);

	return k ? take_message(k, bytes, (const struct fuse_out_header *)bytes + 1)
		 : __real_write(fd, bytes, len);
}

ssize_t __wrap_writev(int fd, const struct iovec *parts, int count)
{
	struct kernel *k = kernel_of(fd);

	return k ? take_message(k, parts[0].iov_base, parts[1].iov_base) : __real_writev(fd, parts, count);
}

int __wrap_close_range(UNUSED unsigned first, UNUSED unsigned last, UNUSED int flags)
{
	return 0;
}

int __wrap_mounter_thread(UNUSED struct mounter_client *c, UNUSED const uint8_t *session, uint32_t thread,
			  struct mounter_thread *ret)
{
	fiber_sleep((int64_t)below(NS_PER_MS));
	*ret = (struct mounter_thread){.process = thread / THREADS_PER_PROCESS,
				       .was_killed = thread / THREADS_PER_PROCESS == killed_process};
	return 0;
}

/* The programs of the model close no duplicates. */
int __wrap_mounter_holds_file(UNUSED struct mounter_client *c, UNUSED const uint8_t *session,
			      UNUSED uint32_t thread, UNUSED uint64_t inode)
{
	return 0;
}

/* It is thread-local, and all fibers share one thread. */
void __wrap_volume_set_waiter(UNUSED const struct volume_waiter *waiter)
{
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static int open_no_tree(UNUSED struct vfs *fs, UNUSED const struct vfs_version *version,
			UNUSED struct vfs_tree **ret, UNUSED struct err *err)
{
	return -ENOENT;
}

static void start_session(const struct kernel *k)
{
	static const struct vfs_ops ops = {.tree_open = open_no_tree};
	static struct vfs fs = {.ops = &ops};
	const struct node *n = &world.nodes[k->node];
	const struct session_config config = {.dev_fd = k->dev_fd,
					      .memory_fd = k->memory_fd,
					      .state_fd = n->dir_fd,
					      .view = {.fs = &fs, .mode = 0666}};
	struct rw_session *session;

	fibers.current->group = k->node + 1;
	CHECK(rw_session_new(&config, n->volume, &session, NULL) == 0);
	fibers.current->group = 0;
}

static void kill_worker(const struct kernel *k)
{
	node_restart(k->node);
	start_session(k);
}

static void mount_node(unsigned node)
{
	struct kernel *k = &kernels[node];
	struct stat st;
	int ends[2];

	CHECK(pipe2(ends, O_CLOEXEC) == 0 && fstat(ends[0], &st) == 0);
	*k = (struct kernel){.node = node,
			     .is_old = below(2),
			     .hides_threads = below(2),
			     .dev_fd = ends[0],
			     .device = st.st_ino};
	list_init(&k->calls);
	const struct fuse_init_in offered = {
		.flags = FUSE_INIT_EXT | FUSE_HANDLE_KILLPRIV_V2,
		.flags2 = k->is_old ? 0 : FUSE_INIT2_DIRECT_IO_ALLOW_MMAP | FUSE_INIT2_HAS_EXPIRE_ONLY};
	const uint8_t id[SHM_SESSION_BYTES] = {(uint8_t)below(256), (uint8_t)node};
	const struct shm_config config = {.session = id,
					  .dataset = "test/data",
					  .target = "/mnt",
					  .offered = &offered,
					  .max_read = VOLUME_IO_MAX,
					  .features = SHM_VOLUME | SHM_WRITABLE | SHM_SHARED};
	CHECK(shm_create(&config, &k->memory_fd) == 0);
	start_session(k);
}

/* ---- system calls, on names in the root directory ---- */

#define ARG(type, ...) .arg = {&(struct type){__VA_ARGS__}, sizeof(struct type)}

static int send_call(struct kernel *k, uint32_t thread, uint32_t opcode, uint64_t nodeid, struct call *c)
{
	c->in = (struct fuse_in_header){.len = c->is_large
						       ? LARGE_REQUEST_BYTES
						       : (uint32_t)(sizeof c->in + c->arg.len + c->rest.len),
					.opcode = opcode,
					.unique = k->unique += 2,
					.nodeid = nodeid,
					.pid = k->hides_threads ? 0 : thread};
	list_push_back(&k->calls, &c->link);
	fibers_wake(k);
	while (!c->is_answered)
		fiber_wait(c, INT64_MAX);
	list_remove(&c->link);
	if (world.verbose)
		printf("n%u thread %u: request %u on %" PRIx64 " = %d\n", k->node, thread, opcode, nodeid,
		       c->result);
	return MIN(c->result, 0);
}

static int sys_lookup(struct kernel *k, uint32_t thread, const char *name, uint64_t *ret)
{
	struct call c = {.rest = {name, strlen(name) + 1}};
	int r = send_call(k, thread, FUSE_LOOKUP, NS_ROOT, &c);

	*ret = c.out.entry.nodeid;
	return r;
}

static int try_open(struct descriptor *d, uint32_t thread, const char *name)
{
	struct call create = {ARG(fuse_create_in, .flags = d->flags, .mode = 0644),
			      .rest = {name, strlen(name) + 1}};
	struct call plain = {ARG(fuse_open_in, .flags = d->flags & ~(uint32_t)O_CREAT)};
	int r = sys_lookup(d->kernel, thread, name, &d->nodeid);

	if (r == -ENOENT && d->flags & O_CREAT) {
		r = send_call(d->kernel, thread, FUSE_CREATE, NS_ROOT, &create);
		d->nodeid = create.out.entry.nodeid;
		d->handle = create.out.created;
	} else if (!r &&
		   (r = send_call(d->kernel, thread, FUSE_GETATTR, d->nodeid, &(struct call){0})) == 0) {
		r = send_call(d->kernel, thread, FUSE_OPEN, d->nodeid, &plain);
		d->handle = plain.out.opened;
	}
	if (!(d->handle.open_flags & FOPEN_KEEP_CACHE) || d->flags & O_TRUNC)
		d->kernel->cached_nodeid = 0;
	return r;
}

static int sys_open(struct kernel *k, uint32_t thread, const char *name, uint32_t flags,
		    struct descriptor *ret)
{
	*ret = (struct descriptor){.kernel = k, .flags = flags};
	int r = try_open(ret, thread, name);
	return r == -ESTALE ? try_open(ret, thread, name) : r;
}

static int send_write(const struct descriptor *d, uint32_t thread, uint64_t offset, struct slice bytes,
		      bool is_large)
{
	bool direct = d->handle.open_flags & FOPEN_DIRECT_IO;
	struct call c = {ARG(fuse_write_in, .fh = d->handle.fh, .offset = offset, .size = (uint32_t)bytes.len,
			     .flags = d->flags, .write_flags = direct ? FUSE_WRITE_LOCKOWNER : 0,
			     .lock_owner = direct ? thread / THREADS_PER_PROCESS : 0),
			 .rest = bytes, .is_large = is_large};

	return send_call(d->kernel, thread, FUSE_WRITE, d->nodeid, &c);
}

static int sys_write(const struct descriptor *d, uint32_t thread, uint64_t offset, const char *text)
{
	size_t len = strlen(text), half = len / 2;

	if (d->handle.open_flags & FOPEN_DIRECT_IO)
		return send_write(d, thread, offset, (struct slice){text, len}, below(2));
	d->kernel->cached_nodeid = 0;
	int r = send_write(d, thread, offset, (struct slice){text, half}, false);
	fiber_sleep((int64_t)below(100 * NS_PER_MS));
	if (!r)
		r = send_write(d, thread, offset + half, (struct slice){text + half, len - half}, false);
	if (!r && d->flags & O_DSYNC)
		r = send_call(d->kernel, thread, FUSE_FSYNC, d->nodeid,
			      &(struct call){ARG(fuse_fsync_in, .fh = d->handle.fh)});
	return r;
}

/* The whole file, which is valid until the next read on that node. */
static const char *sys_read(const struct descriptor *d, uint32_t thread)
{
	struct kernel *k = d->kernel;
	bool direct = d->handle.open_flags & FOPEN_DIRECT_IO;
	struct call c = {ARG(fuse_read_in, .fh = d->handle.fh, .size = TEXT_BYTES - 1,
			     .read_flags = direct ? FUSE_READ_LOCKOWNER : 0)};

	if (!direct && k->cached_nodeid == d->nodeid)
		return k->pages;
	if (send_call(k, thread, FUSE_READ, d->nodeid, &c) != 0)
		return "(unreadable)";
	(void)snprintf(k->pages, sizeof k->pages, "%.*s", c.result, c.out.text);
	k->cached_nodeid = direct ? 0 : d->nodeid;
	return k->pages;
}

/* Closes one of several descriptors of the handle. */
static int sys_close_copy(const struct descriptor *d, uint32_t thread)
{
	struct call c = {ARG(fuse_flush_in, .fh = d->handle.fh, .lock_owner = thread / THREADS_PER_PROCESS)};

	return d->handle.open_flags & FOPEN_NOFLUSH && !d->kernel->is_old
		       ? 0
		       : send_call(d->kernel, thread, FUSE_FLUSH, d->nodeid, &c);
}

static int sys_close(const struct descriptor *d, uint32_t thread)
{
	int r = sys_close_copy(d, thread);

	(void)send_call(d->kernel, 0, FUSE_RELEASE, d->nodeid,
			&(struct call){ARG(fuse_release_in, .fh = d->handle.fh)});
	return r;
}

static int try_rename(struct kernel *k, uint32_t thread, const char *from, const char *to)
{
	char names[TEXT_BYTES];
	size_t len = (size_t)snprintf(names, sizeof names, "%s%c%s", from, 0, to) + 1;
	uint64_t source, target;

	int r = sys_lookup(k, thread, from, &source);
	if (r)
		return r;
	fiber_sleep((int64_t)below(50 * NS_PER_MS));
	r = sys_lookup(k, thread, to, &target);
	if (r ? r != -ENOENT : source == target)
		return r;
	return send_call(k, thread, FUSE_RENAME, NS_ROOT,
			 &(struct call){ARG(fuse_rename_in, .newdir = NS_ROOT), .rest = {names, len}});
}

static int sys_rename(struct kernel *k, uint32_t thread, const char *from, const char *to)
{
	k->is_renaming = true;
	int r = try_rename(k, thread, from, to);

	k->is_renaming = false;
	return r;
}

#endif
