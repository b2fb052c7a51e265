/*
 * spool - files for large requests that cannot keep a buffer of the session memory while they wait. They survive the worker, and
 * are never synced, since no request survives the machine. Threads: any.
 */
#ifndef CACHE_NODE_FUSE_WRITABLE_SPOOL_H
#define CACHE_NODE_FUSE_WRITABLE_SPOOL_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"

/* Names one file. */
struct spool_key {
	int state_fd; /* the node's state directory */
	uint64_t mount_id;
	uint32_t slot;
};

/* 0, or -errno without a file. */
MUST_CHECK int spool_write(struct spool_key key, const void *request, size_t len);

/* Maps the file privately, for the caller to munmap(). Its pages take memory only once they are used. NULL if it is unreadable. */
MUST_CHECK uint8_t *spool_map(struct spool_key key, size_t *ret_len);

/* The file need not exist. */
void spool_remove(struct spool_key key);

/* Removes the files of all mounts. Only for a node that has no mount. */
void spool_clear(int state_fd);

#endif
