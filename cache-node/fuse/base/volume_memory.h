/*
 * volume_memory - the part of the session memory that a mount of a writable dataset adds (docs/formats/session-memory.md).
 *
 * A request is read into a buffer, and moves into its slot unless it is a large WRITE. A small reply is stored in the slot before
 * it is sent, and a successor only sends it again: otherwise an answered WRITE could be repeated over newer data.
 */
#ifndef CACHE_NODE_FUSE_BASE_VOLUME_MEMORY_H
#define CACHE_NODE_FUSE_BASE_VOLUME_MEMORY_H

#include "cache-node/fuse/base/writers.h"
#include "cache-node/write/volume.h"

#define RW_SLOTS        128u
#define RW_ALL_SLOTS    16384u /* with those of struct rw_extension */
#define RW_BUFFERS      16u
#define RW_ALL_BUFFERS  64u /* with those of struct rw_extension */
#define RW_BUFFER_BYTES (VOLUME_IO_MAX + 8192u)
#define RW_RENAMES      16381u
#define RW_BARS         1021u
#define RW_HANDLES      65536u

enum rw_slot_state {
	RW_FREE,
	RW_IN_BUFFER, /* given to read(2); the buffer holds a request once its length is not 0 */
	RW_IN_SLOT,
	RW_ANSWERED,
	RW_SPOOLED, /* the request is in a spool file, and its head in the slot */
};

struct rw_slot {
	_Atomic uint32_t state;
	uint32_t buffer;
	struct volume_once once;
	alignas(8) uint8_t reply[224];
	uint8_t request[12032];
};

enum rw_handle_flags {
	RW_HANDLE_DIRECTORY = 1,
	RW_HANDLE_WRITE = 2,
	RW_HANDLE_DIRECT = 4,
	RW_HANDLE_LOCKS = 8,   /* it may hold some */
	RW_HANDLE_APPENDS = 16 /* opened with O_APPEND, and without O_TRUNC */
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

enum rw_opener_state {
	RW_OPENER_HOLDS,
	RW_OPENER_CLOSED, /* and has left the file to other processes */
	RW_OPENER_DECIDES, /* one of those was killed; `writers.opener` is now the id of the opener's process */
};

/* What the closes of a handle's descriptors have been, without those of processes that merely inherited one. */
enum rw_close_state {
	RW_NEVER_CLOSED,
	RW_CLOSED_UNWRITTEN, /* first before any write, as by a shell's redirection */
	RW_CLOSED,
	RW_WRITTEN_AFTER_CLOSE, /* so that was the close of a duplicate */
};

struct rw_handle_extension {
	uint64_t unique; /* as in struct rw_handle */
	uint64_t nodeid;
	struct rw_writers writers;
	atomic_bool is_mapped; /* the kernel has read pages through it in spite of direct I/O */
	atomic_bool
		rewrites; /* it emptied a stored file or created a commit file, and was neither synced nor closed since */
	_Atomic uint8_t opener_state; /* enum rw_opener_state, during a rewrite */
	atomic_bool was_closed_empty; /* its opener has closed a rewrite before anything was written */
	_Atomic uint8_t close_state;  /* enum rw_close_state */
};
/* Live mounts have this layout. */
static_assert(sizeof(struct rw_handle_extension) == 256, "the layout has changed");

enum rw_mount_flags {
	RW_MOUNT_STABLE_DIRECTORIES = 1, /* the node id of a directory does not depend on its name */
	RW_MOUNT_HIDDEN_WRITERS = 2,     /* a file was opened for writing by a thread without an id */
	RW_MOUNT_RECORD_LOCKS = 4,       /* a program has used fcntl(2) locks */
};

enum rw_incident_kind { RW_MAPPING_CONFLICT, RW_WAL_REFUSED, RW_INCIDENT_KINDS };

/* The last event of a kind that status reports. */
struct rw_incident {
	int64_t wall_ns; /* 0: none */
	uint64_t inode;
	char path[512];
};

/* Takes the place of the node table, which these mounts do not use.  */
struct rw_extension {
	uint8_t reserved[4096];
	_Atomic uint32_t flags; /* enum rw_mount_flags */
	uint32_t slots_high;    /* slots from here on were never used */
	struct rw_incident incidents[RW_INCIDENT_KINDS];
	alignas(4096) struct rw_slot slots[RW_ALL_SLOTS - RW_SLOTS];
	struct rw_handle_extension handles[RW_HANDLES];
	alignas(4096) uint8_t buffers[RW_ALL_BUFFERS - RW_BUFFERS][RW_BUFFER_BYTES];
};

#endif
