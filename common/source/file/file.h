/*
 * file - internal to the file source: opening below a root, validators, and the walk of a listing.
 *
 * Names are resolved by the kernel beneath the root (openat2(2), RESOLVE_BENEATH), so no link or ".." leads out of it.
 */
#ifndef COMMON_SOURCE_FILE_FILE_H
#define COMMON_SOURCE_FILE_FILE_H

#include <sys/stat.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/base/open_as.h"
#include "common/source/file/opener.h"
#include "common/source/kind.h"

struct file_source {
	struct source base;
	int root_fd;
	struct file_opener *opener; /* owned; in place of root_fd, or NULL */
	enum source_symlinks symlinks;
};

/* Weak: inode, size, mtime and ctime, as four little-endian 64-bit numbers. */
struct validator file_validator(const struct stat *st);

/* Fills type, size, mode, time and validator. False for what is no file, folder or symbolic link. */
bool file_entry(const struct stat *st, struct source_entry *ret);

/* The code of the contract in source.h for an errno of a file system. @gone: what a missing file answers. */
int file_code(int rc, int gone);

/* What a walk asks and tells; all on the thread that walks. */
struct file_walk {
	int root_fd;
	struct file_opener *opener; /* in place of root_fd, or NULL */
	const char *prefix;
	enum source_symlinks symlinks;
	bool temporaries; /* as in struct source_list_request */
	bool (*canceled)(void *ctx);
	bool (*skips)(void *ctx, const char *path, size_t len); /* a directory that is not to be read */
	int (*entries)(void *ctx, const struct source_entry *entries, size_t count);
	void *ctx;
};

/* What a walk did not tell of. */
struct file_left_out {
	uint64_t odd;      /* no file, folder or link to be shown */
	uint64_t too_long; /* keys over SOURCE_KEY_MAX bytes */
};

/* Everything below the prefix, folder by folder. 0, -ENOENT (no such prefix), -EACCES, -ECANCELED, what entries() answered;
 * *ret_left_out is set in any case. */
MUST_CHECK int file_walk_run(const struct file_walk *w, struct file_left_out *ret_left_out, struct err *err);

#endif
