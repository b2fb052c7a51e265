/*
 * memory - the part of the session memory that a mount of a writable dataset adds (docs/formats/session-memory.md).
 *
 * A request is read into a buffer, and moves into its slot unless it is a large WRITE. A small reply is stored in the slot before
 * it is sent, and a successor only sends it again: otherwise an answered WRITE could be repeated over newer data.
 */
#ifndef CACHE_NODE_FUSE_WRITABLE_MEMORY_H
#define CACHE_NODE_FUSE_WRITABLE_MEMORY_H

#include "cache-node/write/volume.h"

#define RW_SLOTS        128u /* one for each thread */
#define RW_BUFFERS      16u
#define RW_BUFFER_BYTES (VOLUME_IO_MAX + 8192u)
#define RW_RENAMES      16381u
#define RW_BARS         1021u
#define RW_HANDLES      65536u

enum rw_slot_state {
	RW_FREE,
	RW_IN_BUFFER, /* given to read(2); the buffer holds a request once its length is not 0 */
	RW_IN_SLOT,
	RW_ANSWERED,
};

struct rw_slot {
	_Atomic uint32_t state;
	uint32_t buffer;
	struct volume_once once;
	_Alignas(8) uint8_t reply[224];
	uint8_t request[12032];
};

enum rw_handle_flags {
	RW_HANDLE_DIRECTORY = 1,
	RW_HANDLE_WRITE = 2,
	RW_HANDLE_DIRECT = 4,
	RW_HANDLE_LOCKS = 8 /* it may hold some */
};

/* The cache file that the kernel reads for a node id, and the version and size of its content. */
struct rw_backing {
	uint64_t nodeid, version, size;
	int32_t id; /* 0: none */
};

struct rw_handle {
	_Atomic uint64_t unique; /* of the request that opened it; stored last. 0: free */
	uint64_t inode, flags;
	struct rw_backing backing;
};

/* A directory that this mount renamed, and that therefore keeps its node id at its new place. */
struct rw_rename {
	uint64_t place, nodeid;
};

struct rw_memory {
	uint8_t buffers[RW_BUFFERS][RW_BUFFER_BYTES];
	struct rw_slot slots[RW_SLOTS];
	struct rw_handle handles[RW_HANDLES];
	struct rw_rename renames[RW_RENAMES];   /* by inode id; a collision costs a new node id */
	_Atomic uint32_t barred_until[RW_BARS]; /* by inode id: no passthrough before this shm_now_s() */
	uint32_t handles_high;                  /* handles from here on were never used */
};

#endif
