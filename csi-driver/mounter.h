/*
 * mounter - the wire between larder-mounter, the one privileged program, and the programs it serves.
 *
 * A SEQPACKET socket in a directory that only one client program can enter: that directory says who the caller is, and
 * the peer's uid must be the one the directory was made for. One request, one reply, both of fixed size, version first;
 * descriptors travel beside them. The mounter holds what must outlive its clients: mounts, /dev/fuse descriptors, the
 * sessions' shared memory, tier directories. It trusts no client: every request is checked as if it came from an attacker.
 *
 * This header is a wire contract: programs other than the mounter may include it (docs/architecture.md).
 */
#ifndef CSI_DRIVER_MOUNTER_H
#define CSI_DRIVER_MOUNTER_H

#include <stdint.h>

/* An environment variable: a file of paths, each ended by a NUL, at which the mounter may mount too. It is read for each request.
 * It is no option, so that a larder up can still start the mounter of the release before. */
#define MOUNTER_POINTS_VARIABLE "LARDER_MOUNT_POINTS"

#define MOUNTER_VERSION       1
#define MOUNTER_PATH_MAX      4096
#define MOUNTER_SESSIONS_MAX  1024
#define MOUNTER_LIST_MAX      128 /* session ids in one reply to LIST */
#define MOUNTER_SESSION_BYTES 16

enum mounter_op {
	/* -> value: MOUNTER_VERSION. */
	MOUNTER_HELLO = 1,
	/* Mounts a FUSE file system, always nosuid,nodev and (unless MOUNTER_RW) ro, on the directory `path`, which lies
	 * below a mount root. session: chosen at random by the caller; arg: max_read in bytes; arg2: read-ahead in KiB.
	 * -> fds: /dev/fuse (INIT is still to be read from it); value: minor number of the mount's device.
	 * EBUSY: a mount point already; EEXIST: session taken; EXDEV, ELOOP: `path` leaves its root or holds a link.
	 * MOUNTER_REPLACE: a session of the caller is mounted on `path`, and nobody can serve it any more: the new one takes its
	 * place, and at no moment the folder below is seen. The former one is detached, and what is kept of it closed.
	 * MOUNTER_ORPHAN, with it: nobody has the descriptors of the former one either, so its requests end with ECONNABORTED. */
	MOUNTER_MOUNT = 2,
	/* Unmounts a session, MOUNTER_LAZY: also when busy. EBUSY when it is. Closes what was kept. */
	MOUNTER_UNMOUNT = 3,
	/* Aborts the session's connection (requests in flight end with ENOTCONN) and unmounts lazily. */
	MOUNTER_ABORT = 4,
	/* fds: one descriptor. Registers it for passthrough if it is an ordinary descriptor (no O_PATH) opened read-only
	 * of a regular file of the caller's uid on the device of one of the caller's tiers with at most one link; EACCES
	 * otherwise, EAGAIN while not all tiers were opened and it may lie on one of those. -> value: backing id. */
	MOUNTER_BACKING_OPEN = 5,
	/* arg: backing id. */
	MOUNTER_BACKING_CLOSE = 6,
	/* path: a tier's folder as on the command line, or "" for DRAM (MOUNTER_TIER_DRAM; arg: bytes). Makes its
	 * sub-directory larder/ for the caller. -> fds: that directory. EROFS, ENOSPC, ENOENT as the system says. */
	MOUNTER_TIER_OPEN = 7,
	/* path: root of a `file` source, below an allowed prefix. -> fds: an O_PATH descriptor: it lets the caller pass the
	 * folders above, not more than its own rights inside. */
	MOUNTER_ROOT_OPEN = 8,
	/* fds: shared memory to keep for a session of the caller; session all zero: the caller's own state. Replaces. The first
	 * one of a session says that INIT was answered: the read-ahead is raised then. */
	MOUNTER_KEEP = 9,
	/* -> fds: /dev/fuse and the kept memory of a session (or the kept memory alone for the zero session); path of the
	 * reply: its mount point; value: as MOUNT. ENOENT: unknown, or nothing kept; ENODATA: its descriptors were lost with a
	 * former mounter (GIVE). */
	MOUNTER_FETCH = 10,
	/* arg: first index. -> value: how many sessions the caller has in all; ids in the reply. */
	MOUNTER_LIST = 11,
	/* Binds the folder `path2` of the session's mount (relative; "": all of it) on the directory `path`, below a mount
	 * root; MOUNTER_NOEXEC. 0 also when it is bound there already. What a dead session of the caller left there is
	 * replaced, and the folder below never seen. The reply comes when the client has answered the look-up of the folder:
	 * others are served meanwhile. EBUSY: something else is mounted there; ENOENT: no such folder, or session;
	 * ESTALE: something was mounted over the session, or it is gone. */
	MOUNTER_BIND = 12,
	/* Undoes the bind on `path`; MOUNTER_LAZY: also when it is busy. ENOENT: the caller has none there. */
	MOUNTER_UNBIND = 13,
	/* Makes the directory `path`, below a mount root, or removes it when it is empty, or a socket there. 0 also when that was
	 * done already. */
	MOUNTER_STAGE = 14,
	MOUNTER_UNSTAGE = 15,
	/* -> fds: a stream socket that listens at `path`, below a mount root, in the place of a former one. Only root can
	 * connect. */
	MOUNTER_LISTEN = 16,
	/* A mounter that was started anew knows the mounts of the former one and whose they are, but has no descriptors of them
	 * (BACKING_OPEN is EAGAIN, FETCH ENODATA). fds: /dev/fuse and the memory of such a session of the caller. EEXIST: they
	 * are here; ENOENT: no such session of the caller; EACCES: not what they should be. */
	MOUNTER_GIVE = 17,
	/* Of larder-keeper alone, which keeps what it is given (GIVE, with the mount point in `path`): lets go of a session. */
	MOUNTER_DROP = 18,
	/* A session that took the place of a dead one (MOUNTER_REPLACE) is served now: binds the folders of the dead one again,
	 * where they were. -> value: how many. The status is that of one that failed; it stays as it was, and answers errors.
	 * */
	MOUNTER_BIND_AGAIN = 19,
	/* path: "/NAMESPACE/NAME" of a DaemonSet that mounts a claim for pvc sources. -> fds: an O_PATH descriptor of a read-only
	 * copy of that mount, which outlasts the pod. ENOMEDIUM: no pod of it has the claim mounted here. */
	MOUNTER_CLAIM_OPEN = 20,
	/* arg: a thread id from a FUSE request of the session. -> value: its process id in the low 32 bits, and the bits below.
	 * Other requests are served meanwhile. ESRCH: the mounter sees no such thread.
	 * With MOUNTER_THREAD_USER and a gid in arg2, value is that bit, the thread's file system uid and MOUNTER_THREAD_MEMBER;
	 * or 0 if it is unknown which uid of the mount the thread has.
	 * With MOUNTER_THREAD_WORKLOAD in arg2, the reply's path is NAMESPACE/POD, or /NAME of a service, a batch job or a
	 * program. */
	MOUNTER_THREAD = 21,
	/* As BIND, but under a writable layer in memory (common/base/overlay.h) of `arg` bytes. UNBIND discards it, and BIND_AGAIN
	 * leaves it alone. MOUNTER_ON_DISK: the layer is on the tier whose path follows the NUL of `path2`; EDQUOT if the layers
	 * there would exceed `arg2` bytes. */
	MOUNTER_OVERLAY = 22,
	/* path: as CLAIM_OPEN; path2: UID:GID[,GID...]. -> fds: a socket on which files of the claim are opened with that identity
 * (common/base/open_as.h). EPERM: the command line does not allow it for the namespace. */
	MOUNTER_CLAIM_OPENER = 23,
	/* arg: as for THREAD; arg2: an inode number of the session. -> value: 1 if the thread has write-only descriptors
	 * of that file, and all are close-on-exec; else 0. E2BIG: it has over MOUNTER_DESCRIPTORS_MAX descriptors. */
	MOUNTER_HOLDS_FILE = 24,
	/* Mounts a read-only directory on `path`, with the empty subdirectories that `path2` lists, separated by slashes. Each of
	 * those is then a place for BIND. UNBIND takes it away. 0 also if there is such a mount. */
	MOUNTER_TREE = 25,
	/* -> fds: a file with the paths in the session that something is mounted on, in the mount namespace of any process. Each
	 * is relative and ends with a NUL; the file is cut at MOUNTER_COVERED_BYTES. Other requests are served meanwhile. */
	MOUNTER_COVERED = 26,
	/* -> fds: a file of struct mounter_disk, for the ext4 and XFS file systems of the machine that hold no --tier. */
	MOUNTER_DISKS = 27,
};

#define MOUNTER_DISKS_MAX 32

struct mounter_disk {
	uint64_t bytes;
	uint64_t is_offered; /* it matches --local-disks, so TIER_OPEN accepts its path */
	char path[256];      /* its mount point; NUL-ended */
};

#define MOUNTER_COVERED_BYTES (16u << 20)

#define MOUNTER_DESCRIPTORS_MAX 4096u

#define MOUNTER_THREAD_FATAL_SIGNAL (UINT64_C(1) << 32) /* a pending signal will end its process */
#define MOUNTER_THREAD_KILLED       (UINT64_C(1) << 33) /* it is exiting because of a signal */
#define MOUNTER_THREAD_UNKILLABLE \
	(UINT64_C(1) << 34) /* it is exiting, and a kill of its container would not show */
#define MOUNTER_THREAD_USER     (UINT64_C(1) << 35) /* older mounters never set it */
#define MOUNTER_THREAD_MEMBER   (UINT64_C(1) << 36) /* of the group that was asked for */
#define MOUNTER_THREAD_WORKLOAD (UINT64_C(1) << 37) /* older mounters leave the path empty */
#define MOUNTER_THREAD_EXITING  (UINT64_C(1) << 38) /* for whatever reason; older mounters never set it */

enum mounter_flags {
	MOUNTER_RW = 1,
	MOUNTER_NOEXEC = 2,
	MOUNTER_LAZY = 4,
	MOUNTER_TIER_DRAM = 8,
	MOUNTER_REPLACE = 16,
	MOUNTER_TIER_PLAIN = 32, /* of a DRAM tier: no huge pages */
	MOUNTER_ORPHAN = 64,     /* see MOUNT */
	MOUNTER_ON_DISK = 128,   /* see OVERLAY */
	MOUNTER_ROOT_ONLY = 256, /* of MOUNT: without allow_other */
};

struct mounter_request {
	uint32_t version;  /* MOUNTER_VERSION; another is answered EPROTO */
	uint32_t op;       /* enum mounter_op */
	uint64_t sequence; /* echoed */
	uint8_t session[MOUNTER_SESSION_BYTES];
	uint64_t arg, arg2;
	uint32_t flags; /* enum mounter_flags; unknown bits are refused */
	uint32_t reserved;
	char path[MOUNTER_PATH_MAX]; /* NUL-ended; absolute */
	char path2[MOUNTER_PATH_MAX];
};

struct mounter_reply {
	uint32_t version;
	int32_t status; /* 0 or -errno */
	uint64_t sequence;
	uint64_t value;
	union {
		char path[MOUNTER_PATH_MAX];
		uint32_t
			gid; /* with MOUNTER_THREAD_USER: the file system gid, or UINT32_MAX if it is not mapped */
	};
	char text[256]; /* one sentence when status is not 0 */
	uint8_t sessions[MOUNTER_LIST_MAX][MOUNTER_SESSION_BYTES];
};

#endif
