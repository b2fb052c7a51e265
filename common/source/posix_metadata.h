/*
 * posix_metadata - the mode, owner and time in the metadata of an object, as s3fs and rclone write them. Pure.
 */
#ifndef COMMON_SOURCE_POSIX_METADATA_H
#define COMMON_SOURCE_POSIX_METADATA_H

#include <stdint.h>

#define POSIX_XATTRS_NAME "xattrs" /* Azure takes no hyphen, and some proxies no underscore */

enum posix_field {
	POSIX_MODE = 1,
	POSIX_UID = 2,
	POSIX_GID = 4,
	POSIX_MTIME = 8,
	POSIX_COMPLETE = 16, /* a listing has shown all metadata, so the object lacks the other fields */
	POSIX_XATTRS = 32    /* it has POSIX_XATTRS_NAME, whose value is not kept here */
};

/* Starts zeroed. */
struct posix_metadata {
	int64_t mtime_ns;
	uint32_t mode, uid, gid; /* the mode has the type too */
	uint32_t fields;         /* bits of enum posix_field */
};

/* Takes one pair of metadata. Other names and malformed values are ignored. */
void posix_metadata_add(struct posix_metadata *m, const char *name, const char *value);

#endif
