/*
 * mount - what the worker gives a FUSE session of either kind, and what it gets to know about it.
 */
#ifndef CACHE_NODE_FUSE_BASE_MOUNT_H
#define CACHE_NODE_FUSE_BASE_MOUNT_H

#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

#include "cache-node/cache/cache.h"
#include "csi-driver/mounter_client.h"
#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/base/hash.h"
#include "cache-node/vfs/vfs.h"

struct session;

/* What the session shows: supplied by the worker, must outlive the session. */
struct session_view {
	struct vfs *fs;
	struct vfs_live *live; /* needed by a mount with SHM_LIVE */
	/* The mount is gone: somebody unmounted it. Called once, from a session thread. */
	void (*ended)(void *ctx, struct session *s);
	/* Whether volume.directReads is set now. Called under no lock; may be NULL. */
	bool (*reads_directly)(void *ctx);
	/* Whether a version after @shown exists, or a read has started a sync that begins before @until_ns. With 0: whether the
	 * mount follows new versions at all. Called under no lock; may be NULL. */
	bool (*expects_version)(void *ctx, uint64_t shown, int64_t until_ns);
	void *ctx;
	uid_t uid;
	gid_t gid;
	mode_t mode; /* permission bits of files; x of the source is kept for those who may read */
	bool asks_for_large_reads; /* by st_blksize, of the files that volume.directReads applies to */
	int64_t open_wait_ns;      /* an open may wait so long for the rest of its file; 0: none does */
};

struct session_config {
	int dev_fd, memory_fd; /* duplicated */
	int state_fd;          /* the state directory, for a writable mount's spool; borrowed */
	struct mounter_client *mounter;
	const struct cache *cache; /* NULL counts as a restored one */
	struct session_view view;
	struct vfs_version version; /* shown where the memory names none yet */
	uint32_t threads;           /* 0: half of the CPUs, 4 to 16 */
	_Atomic uint64_t *
		stored; /* bytes that the kernel was given for files that are open, of all sessions; NULL: of this one */
	int64_t idle_ns; /* a large file of a mount that opens none is let go so long after its last READ; 0: 10 s */
};

struct session_stats {
	char dataset[320];
	char target[4096];
	char readers[48], writers[48]; /* as in the message Mount */
	uint8_t session[MOUNTER_SESSION_BYTES];
	uint64_t version;
	bool passthrough;
	bool of_volume, writable; /* the dataset is writable; so is this mount */
	bool small_files;         /* what the mount is made for (profile.h) */
	bool small_files_anew;    /* what one of this version would be */
	uint32_t nodes, opens;
	uint32_t recovered, recovered_reads; /* requests found in the slots when this worker took over */
	uint64_t requests, reads, opens_passthrough, opens_cached, errors;
	uint64_t stored_bytes; /* given to the kernel without having been asked for */
};

#endif
