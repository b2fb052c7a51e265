/*
 * session - one FUSE mount in the worker: libfuse attached to the mount's descriptor, the threads that read requests into
 * the shared slots, and the tree of a dataset behind them.
 *
 * A session is made from what the supervisor holds, whether it is new or was served by a worker that died: the shared
 * memory says which, and the requests it left are answered first.
 *
 * Threads: a few request threads and a notifier belong to a session; completions of reads come on the cache's threads.
 * Lock order: session.tree (read for an operation, write for a change of version) -> nodes.lock -> opens.lock.
 */
#ifndef CACHE_NODE_FUSE_SESSION_H
#define CACHE_NODE_FUSE_SESSION_H

#include <stdatomic.h>
#include <stdbool.h>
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

/* Attaches, answers what a former worker left, serves. 0, -errno with words. */
MUST_CHECK int session_new(const struct session_config *config, struct session **ret, struct err *err);

/* Ends a session whose mount is gone (the request threads have met ENODEV); frees it. NULL is fine; returns NULL. */
struct session *session_free(struct session *s);
DEFINE_CLEANUP(struct session *, session_free)

/* Shows another version from here on: unchanged files keep their nodes, the kernel is told what changed, open files and
 * directory handles go on in theirs. 0, also when it is shown already; -EBUSY when too many versions are in use; -errno. */
MUST_CHECK int session_switch(struct session *s, const struct vfs_version *version, struct err *err);

/* The object was sealed: files of it that are open in cached mode get a new node, so that new opens pass through. */
void session_object_sealed(struct session *s, const struct hash256 *object);

/* Somebody asks for the object to leave: what nobody has open any more does not hold it. */
void session_object_wanted(struct session *s, const struct hash256 *object);

/* The object was damaged and dropped: files of it that are open in any mode get a new node, so that new opens do not read the
 * damaged file. Who has it open goes on with that. */
void session_object_spoiled(struct session *s, const struct hash256 *object);

struct session_stats {
	char dataset[320];
	char target[4096];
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
/* What the session did since this worker serves it. Any thread. */
void session_stats_get(struct session *s, struct session_stats *ret);

#endif
