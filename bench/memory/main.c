/* larder-memory - mounts a folder of files that are answered from memory, or from the map of another file: what FUSE itself costs.
 * See usage(). */
#define FUSE_USE_VERSION 314
#include <errno.h>
#include <fcntl.h>
#include <fuse_lowlevel.h>
#include <getopt.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "common/base/fd.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"

#define THREADS   4      /* as many as a mount of ours has */
#define TIMEOUT_S 3600.0 /* of names and attributes: as long as ours */
#define FIRST     2u     /* the node of the first file; the folder's is FUSE_ROOT_ID */
#define COUNT_MAX 9999999
#define BYTES_MAX (1u << 20)

struct memory {
	const char *mount, *file;
	uint64_t count, size;
	char *bytes; /* of every file; of @file a map */
};

static void usage(FILE *to)
{
	(void)fputs(
		"usage: larder-memory --mount DIR --count N --size BYTES\n"
		"       larder-memory --mount DIR --file FILE\n"
		"  N files of BYTES each, at most 1048576, which the kernel opens by itself; or one with the bytes of\n"
		"  FILE, which the server opens; until DIR is unmounted\n",
		to);
}

static struct stat attributes(const struct memory *m, fuse_ino_t id)
{
	bool folder = id == FUSE_ROOT_ID;
	return (struct stat){.st_ino = id,
			     .st_mode = folder ? S_IFDIR | 0555 : S_IFREG | 0444,
			     .st_nlink = 1,
			     .st_size = folder ? 0 : (off_t)m->size};
}

static void on_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	const struct memory *m = fuse_req_userdata(req);
	char *end = NULL;
	uint64_t i = name[0] == 'x' && name[1] == '-' ? strtoull(name + 2, &end, 10) : m->count;

	if (parent != FUSE_ROOT_ID || i >= m->count || *end) {
		(void)fuse_reply_err(req, ENOENT);
		return;
	}
	struct fuse_entry_param e = {.ino = FIRST + i, .attr_timeout = TIMEOUT_S, .entry_timeout = TIMEOUT_S};
	e.attr = attributes(m, e.ino);
	(void)fuse_reply_entry(req, &e);
}

static void on_getattr(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *fi)
{
	struct stat st = attributes(fuse_req_userdata(req), id);

	(void)fi;
	(void)fuse_reply_attr(req, &st, TIMEOUT_S);
}

static void list(fuse_req_t req, size_t size, off_t off, bool plus)
{
	const struct memory *m = fuse_req_userdata(req);
	char *entries = mem_alloc(size), name[16];
	size_t used = 0;

	for (uint64_t i = (uint64_t)off; entries && i < m->count; i++) {
		struct fuse_entry_param e = {
			.ino = FIRST + i, .attr_timeout = TIMEOUT_S, .entry_timeout = TIMEOUT_S};
		e.attr = attributes(m, e.ino);
		(void)snprintf(name, sizeof name, "x-%07" PRIu64, i);
		char *at = entries + used;
		size_t left = size - used;
		size_t more = plus ? fuse_add_direntry_plus(req, at, left, name, &e, (off_t)(i + 1))
				   : fuse_add_direntry(req, at, left, name, &e.attr, (off_t)(i + 1));
		if (more > left)
			break;
		used += more;
	}
	(void)(entries ? fuse_reply_buf(req, entries, used) : fuse_reply_err(req, ENOMEM));
	(void)mem_free(entries);
}

static void on_readdir(fuse_req_t req, fuse_ino_t id, size_t size, off_t off, struct fuse_file_info *fi)
{
	(void)id;
	(void)fi;
	list(req, size, off, false);
}

static void on_readdirplus(fuse_req_t req, fuse_ino_t id, size_t size, off_t off, struct fuse_file_info *fi)
{
	(void)id;
	(void)fi;
	list(req, size, off, true);
}

/* As in mounts of ours: of one for small files the kernel asks no more, in one for large ones it keeps the pages. */
static void on_open(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *fi)
{
	const struct memory *m = fuse_req_userdata(req);

	(void)id;
	fi->keep_cache = 1;
	(void)(m->file ? fuse_reply_open(req, fi) : fuse_reply_err(req, ENOSYS));
}

static void on_read(fuse_req_t req, fuse_ino_t id, size_t size, off_t off, struct fuse_file_info *fi)
{
	const struct memory *m = fuse_req_userdata(req);
	uint64_t from = MIN((uint64_t)off, m->size);

	(void)id;
	(void)fi;
	(void)fuse_reply_buf(req, m->bytes + from, (size_t)MIN((uint64_t)size, m->size - from));
}

static const struct fuse_lowlevel_ops ops = {
	.lookup = on_lookup,
	.getattr = on_getattr,
	.readdir = on_readdir,
	.readdirplus = on_readdirplus,
	.open = on_open,
	.read = on_read,
};

static int serve(struct fuse_session *fuse)
{
	struct fuse_loop_config *config = fuse_loop_cfg_create();

	if (!config)
		return -ENOMEM;
	fuse_loop_cfg_set_max_threads(config, THREADS);
	fuse_loop_cfg_set_idle_threads(config, THREADS);
	int rc = fuse_session_loop_mt(fuse, config);
	fuse_loop_cfg_destroy(config);
	return rc;
}

static int run(struct memory *m)
{
	struct fuse_args args = FUSE_ARGS_INIT(0, NULL);

	if (fuse_opt_add_arg(&args, "larder-memory") || fuse_opt_add_arg(&args, "-oro"))
		return -ENOMEM;
	struct fuse_session *fuse = fuse_session_new(&args, &ops, sizeof ops, m);
	int rc = fuse && fuse_session_mount(fuse, m->mount) == 0 ? serve(fuse) : -EIO;
	if (fuse) {
		fuse_session_unmount(fuse);
		fuse_session_destroy(fuse);
	}
	fuse_opt_free_args(&args);
	return rc;
}

static bool take_number(const char *text, uint64_t max, uint64_t *ret)
{
	return number_parse(text, max, ret) == 0 && *ret;
}

static bool parse_options(int argc, char **argv, struct memory *ret)
{
	static const struct option options[] = {
		{"mount", required_argument, NULL, 'm'},
		{"count", required_argument, NULL, 'n'},
		{"size", required_argument, NULL, 's'},
		{"file", required_argument, NULL, 'f'},
		{NULL, 0, NULL, 0},
	};
	bool good = true;

	for (int c; good && (c = getopt_long(argc, argv, "", options, NULL)) != -1;) {
		if (c == 'm')
			ret->mount = optarg;
		else if (c == 'f')
			ret->file = optarg;
		else
			good = (c == 'n' && take_number(optarg, COUNT_MAX, &ret->count)) ||
			       (c == 's' && take_number(optarg, BYTES_MAX, &ret->size));
	}
	return good && optind == argc && ret->mount &&
	       (ret->file ? !ret->count && !ret->size : ret->count && ret->size);
}

static int map_file(struct memory *m)
{
	CLEANUP(fd_close) int fd = open(m->file, O_RDONLY | O_CLOEXEC);
	struct stat st;

	if (fd < 0 || fstat(fd, &st) < 0)
		return -errno;
	void *map = mmap(NULL, (size_t)st.st_size, PROT_READ, MAP_SHARED | MAP_POPULATE, fd, 0);
	if (map == MAP_FAILED)
		return -errno;
	m->bytes = map;
	m->size = (uint64_t)st.st_size;
	m->count = 1;
	return 0;
}

static int make_bytes(struct memory *m)
{
	if (m->file)
		return map_file(m);
	m->bytes = mem_calloc(1, m->size);
	return m->bytes ? 0 : -ENOMEM;
}

int main(int argc, char **argv)
{
	struct memory m = {.mount = NULL};

	if (!parse_options(argc, argv, &m)) {
		usage(stderr);
		return 2;
	}
	int rc = make_bytes(&m); /* they stay until the process ends */
	if (rc == 0)
		rc = run(&m);
	return rc < 0;
}
