/*
 * larder-emptyfs - a FUSE server that does no work, as the limit for warm opens. It takes the usual options of libfuse.
 *
 * Every name exists. The first three levels are directories, and the fourth has files with the 4 KiB of its standard input. It
 * lets the kernel cache what a writable mount does.
 */
#include <stdio.h>
#include <stdlib.h>

#include "common/base/attr.h"

#define FUSE_USE_VERSION 314
#include <fuse_lowlevel.h>

#define LEVEL_BITS    8u /* of a node id, for the number in a name */
#define FILE_LEVEL    4u
#define CACHE_SECONDS 1.0

static char content[4096];

static struct stat attributes_of(fuse_ino_t id)
{
	return (struct stat){.st_ino = id,
			     .st_mode = id >> FILE_LEVEL * LEVEL_BITS ? S_IFREG | 0644 : S_IFDIR | 0755,
			     .st_nlink = 1,
			     .st_size = sizeof content};
}

static void op_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	fuse_ino_t id = parent << LEVEL_BITS | (uint8_t)strtoul(name, NULL, 10);

	(void)fuse_reply_entry(req, &(struct fuse_entry_param){.ino = id,
							       .attr = attributes_of(id),
							       .attr_timeout = CACHE_SECONDS,
							       .entry_timeout = CACHE_SECONDS});
}

static void op_getattr(fuse_req_t req, fuse_ino_t id, UNUSED struct fuse_file_info *file)
{
	const struct stat st = attributes_of(id);

	(void)fuse_reply_attr(req, &st, CACHE_SECONDS);
}

static void op_open(fuse_req_t req, UNUSED fuse_ino_t id, struct fuse_file_info *file)
{
	file->keep_cache = 1;
	(void)fuse_reply_open(req, file);
}

static void op_read(fuse_req_t req, UNUSED fuse_ino_t id, size_t len, off_t offset,
		    UNUSED struct fuse_file_info *file)
{
	(void)fuse_reply_buf(req, content, offset ? 0 : MIN(len, sizeof content));
}

int main(int argc, char **argv)
{
	static const struct fuse_lowlevel_ops ops = {
		.lookup = op_lookup, .getattr = op_getattr, .open = op_open, .read = op_read};
	struct fuse_args args = FUSE_ARGS_INIT(argc - 1, argv);

	if (argc < 2 || fread(content, sizeof content, 1, stdin) != 1) {
		(void)fputs("usage: larder-emptyfs [-o OPTIONS] DIRECTORY <CONTENT\n", stderr);
		return 2;
	}
	struct fuse_session *session = fuse_session_new(&args, &ops, sizeof ops, NULL);
	if (!session || fuse_session_mount(session, argv[argc - 1]) != 0 || fuse_daemonize(0) != 0)
		return 1;
	return fuse_session_loop(session) != 0;
}
