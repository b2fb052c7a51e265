/* larder-through - mounts one file that is passed through to another, and does nothing else: what the kernel's passthrough costs.
 * It speaks the protocol itself, since libfuse 3.14 cannot ask for passthrough. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include "common/base/err.h"
#include "common/base/fd.h"
#include "common/fuse_kernel.h"

enum { THE_FILE = FUSE_ROOT_ID + 1, TIMEOUT_S = 3600, PROTO_MINOR = 40 };

struct through {
	int dev_fd, file_fd;
	int backing_id; /* 0: none yet; -errno */
	uint64_t size;
};

union answer {
	struct fuse_init_reply init;
	struct fuse_entry_out entry;
	struct fuse_attr_out attr;
	struct fuse_open_reply open;
};

static struct fuse_attr attributes(const struct through *t, uint64_t id)
{
	return (struct fuse_attr){.ino = id,
				  .size = t->size,
				  .mode = id == THE_FILE ? S_IFREG | 0444 : S_IFDIR | 0555,
				  .nlink = 1};
}

static int open_file(struct through *t, struct fuse_open_reply *ret)
{
	if (!t->backing_id) {
		int id = ioctl(t->dev_fd, FUSE_DEV_IOC_BACKING_OPEN,
			       &(struct fuse_backing_map){.fd = t->file_fd});
		t->backing_id = id < 0 ? -errno : id;
	}
	*ret = (struct fuse_open_reply){.open_flags = FOPEN_PASSTHROUGH, .backing_id = t->backing_id};
	return t->backing_id < 0 ? t->backing_id : (int)sizeof *ret;
}

/* Bytes of *ret, or -errno. A READ is refused: what is measured here never comes to this process. */
static int answer(struct through *t, const struct fuse_in_header *in, union answer *ret)
{
	switch (in->opcode) {
	case FUSE_INIT:
		ret->init = (struct fuse_init_reply){.major = FUSE_KERNEL_VERSION,
						     .minor = PROTO_MINOR,
						     .flags = FUSE_INIT_EXT,
						     .flags2 = FUSE_INIT2_PASSTHROUGH,
						     .max_stack_depth = 1};
		return sizeof ret->init;
	case FUSE_LOOKUP:
		ret->entry = (struct fuse_entry_out){.nodeid = THE_FILE,
						     .entry_valid = TIMEOUT_S,
						     .attr_valid = TIMEOUT_S,
						     .attr = attributes(t, THE_FILE)};
		return sizeof ret->entry;
	case FUSE_GETATTR:
		ret->attr =
			(struct fuse_attr_out){.attr_valid = TIMEOUT_S, .attr = attributes(t, in->nodeid)};
		return sizeof ret->attr;
	case FUSE_OPEN:
		return open_file(t, &ret->open);
	default:
		return -ENOSYS;
	}
}

static int serve(struct through *t)
{
	union {
		struct fuse_in_header in;
		char bytes[FUSE_MIN_READ_BUFFER];
	} request;
	union answer body;

	while (read(t->dev_fd, &request, sizeof request) > 0) {
		int r = answer(t, &request.in, &body);
		size_t len = r < 0 ? 0 : (size_t)r;
		struct fuse_out_header out = {.len = (uint32_t)(sizeof out + len),
					      .error = r < 0 ? r : 0,
					      .unique = request.in.unique};
		const struct iovec parts[] = {{&out, sizeof out}, {&body, len}};
		(void)!writev(t->dev_fd, parts, 2); /* fails where nobody waits for an answer */
	}
	return errno == ENODEV || errno == ECONNABORTED ? 0 : -errno;
}

static int run(const char *file, const char *folder)
{
	CLEANUP(fd_close) int file_fd = open(file, O_RDONLY | O_CLOEXEC);
	struct stat st;
	char options[96];

	if (file_fd < 0 || fstat(file_fd, &st) < 0)
		return -errno;
	CLEANUP(fd_close) int dev_fd = open("/dev/fuse", O_RDWR | O_CLOEXEC);
	if (dev_fd < 0)
		return -errno;
	(void)snprintf(options, sizeof options, "fd=%d,rootmode=40000,user_id=0,group_id=0,allow_other",
		       dev_fd);
	if (mount("larder-through", folder, "fuse", MS_RDONLY | MS_NOATIME | MS_NOSUID | MS_NODEV, options) <
	    0)
		return -errno;
	return serve(&(struct through){.dev_fd = dev_fd, .file_fd = file_fd, .size = (uint64_t)st.st_size});
}

int main(int argc, char **argv)
{
	if (argc != 3) {
		(void)fputs(
			"usage: larder-through FILE DIR\n  every name in DIR is FILE, until DIR is unmounted; as root\n",
			stderr);
		return 2;
	}
	int r = run(argv[1], argv[2]);
	if (r)
		(void)fprintf(stderr, "larder-through: %s at %s: %s\n", argv[1], argv[2], err_text(r));
	return r < 0;
}
