/*
 * mount_stream - marks the reads that a writable mount makes for a program, as opposed to those of an upload.
 */
#ifndef CACHE_NODE_CACHE_FILL_MOUNT_STREAM_H
#define CACHE_NODE_CACHE_FILL_MOUNT_STREAM_H

#include <stdint.h>

/* A bit of cache_read.stream. Such a read may get part of a block without a checksum, as with passthrough. */
#define CACHE_MOUNT_STREAM (UINT64_C(1) << 63)

#endif
