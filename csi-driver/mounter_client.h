/*
 * mounter_client - asks larder-mounter, or larder-keeper, which speaks a part of its protocol (csi-driver/mounter.h), over one
 * connection.
 *
 * Threads: calls are serialised by a lock inside. A call waits at most MOUNTER_CLIENT_TIMEOUT_MS for its reply, those that
 * an open or close of a file waits for MOUNTER_BACKING_TIMEOUT_MS, the lock included; a lost connection is made again by
 * the next call.
 */
#ifndef CSI_DRIVER_MOUNTER_CLIENT_H
#define CSI_DRIVER_MOUNTER_CLIENT_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/base/overlay.h"
#include "csi-driver/mounter.h"

#define MOUNTER_CLIENT_TIMEOUT_MS  5000
#define MOUNTER_BACKING_TIMEOUT_MS 1000

struct mounter_client;

/* Remembers @socket (copied) and connects at the first call. 0 or -ENOMEM. */
/* With a NULL @socket_path there is no mounter: disk tiers are opened directly, and all else fails with -EOPNOTSUPP. */
MUST_CHECK int mounter_client_new(const char *socket, struct mounter_client **ret);
struct mounter_client *mounter_client_free(struct mounter_client *c);
DEFINE_CLEANUP(struct mounter_client *, mounter_client_free)

/* Connects unless it is connected. 0 or -errno; does not wait. */
MUST_CHECK int mounter_client_connect(struct mounter_client *c);

/* The connection, to be watched for its end; -1: none. Borrowed until the next call. */
int mounter_client_fd(struct mounter_client *c);

/* Ends the connection, if there is one. */
void mounter_client_disconnect(struct mounter_client *c);

/* How many connections were made: a change says that another mounter may answer. */
uint64_t mounter_client_connections(struct mounter_client *c);

struct mounter_mount {
	const uint8_t *session; /* MOUNTER_SESSION_BYTES */
	const char *target;
	uint32_t max_read; /* bytes */
	uint32_t read_ahead_kib;
	uint32_t flags; /* MOUNTER_RW, MOUNTER_NOEXEC, MOUNTER_ROOT_ONLY */
};

/* Each answers 0 or the mounter's negative errno with its words; -ENOTCONN when it cannot be reached. Descriptors handed
 * out are the caller's. */
MUST_CHECK int mounter_mount(struct mounter_client *c, const struct mounter_mount *m, int *ret_dev_fd,
			     struct err *err);
MUST_CHECK int mounter_unmount(struct mounter_client *c, const uint8_t *session, struct err *err);
MUST_CHECK int mounter_abort(struct mounter_client *c, const uint8_t *session, struct err *err);
MUST_CHECK int mounter_backing_open(struct mounter_client *c, const uint8_t *session, int fd, int32_t *ret_id,
				    struct err *err);
MUST_CHECK int mounter_backing_close(struct mounter_client *c, const uint8_t *session, int32_t id,
				     struct err *err);

struct mounter_thread {
	uint32_t process;
	bool has_fatal_signal, was_killed, is_unkillable, is_exiting;
};

/* Asks about the caller of a FUSE request, within MOUNTER_BACKING_TIMEOUT_MS. *ret is all zero after a failure. */
MUST_CHECK int mounter_thread(struct mounter_client *c, const uint8_t *session, uint32_t thread,
			      struct mounter_thread *ret);

/* Whether that thread has write-only descriptors of the file @inode, all of which are close-on-exec. 1, 0 or -errno. */
MUST_CHECK int mounter_holds_file(struct mounter_client *c, const uint8_t *session, uint32_t thread,
				  uint64_t inode);

struct mounter_user {
	uint32_t uid, gid; /* UINT32_MAX if the mounter does not tell it */
	bool is_member;
};

/* The same for its file system uid and gid, and whether it is in the group @gid. */
MUST_CHECK int mounter_thread_user(struct mounter_client *c, const uint8_t *session, uint32_t thread,
				   uint32_t gid, struct mounter_user *ret);

/* The same for what it belongs to: NAMESPACE/POD, or /NAME. @ret is "" after a failure, and with an older mounter. */
MUST_CHECK int mounter_thread_workload(struct mounter_client *c, const uint8_t *session, uint32_t thread,
				       char *ret, size_t size);

/* @path NULL: the DRAM tier of @dram_bytes, in @huge pages where they fit. */
MUST_CHECK int mounter_tier_open(struct mounter_client *c, const char *path, uint64_t dram_bytes, bool huge,
				 int *ret_dir_fd, struct err *err);
MUST_CHECK int mounter_root_open(struct mounter_client *c, const char *path, int *ret_dir_fd,
				 struct err *err);

/* The claim that the DaemonSet @holder of that namespace has mounted. */
MUST_CHECK int mounter_claim_open(struct mounter_client *c, const char *namespace_, const char *holder,
				  int *ret_dir_fd, struct err *err);
/* @session NULL: the client's own state. @fd stays the caller's. */
MUST_CHECK int mounter_keep(struct mounter_client *c, const uint8_t *session, int fd, struct err *err);

/* Gives a mounter that was started anew, or the keeper, the descriptors of a session; they stay the caller's. @target: for the
 * keeper; NULL: the mounter knows. -EEXIST: they are there. */
MUST_CHECK int mounter_give(struct mounter_client *c, const uint8_t *session, int dev_fd, int memory_fd,
			    const char *target, struct err *err);

/* The session took the place of a dead one and is served now: the folders that were bound of that one are bound again. 0, or
 * the error of one that is not. */
MUST_CHECK int mounter_bind_again(struct mounter_client *c, const uint8_t *session, struct err *err);

/* Binds @folder (shorter than MOUNTER_PATH_MAX) of a session on @path, and undoes that, also while it is in use. */
MUST_CHECK int mounter_bind(struct mounter_client *c, const uint8_t *session, const char *folder,
			    const char *path, bool noexec, struct overlay_layer layer, struct err *err);

/* MOUNTER_TREE. @directories is shorter than MOUNTER_PATH_MAX. */
MUST_CHECK int mounter_tree(struct mounter_client *c, const char *path, const char *directories,
			    struct err *err);

/* MOUNTER_CLAIM_OPENER. The caller closes *ret_fd. */
MUST_CHECK int mounter_claim_opener(struct mounter_client *c, const char *path, const char *identity,
				    int *ret_fd, struct err *err);
MUST_CHECK int mounter_unbind(struct mounter_client *c, const char *path, struct err *err);

/* Makes a folder; removes it, or a socket; makes a socket that listens. */
MUST_CHECK int mounter_stage(struct mounter_client *c, const char *path, struct err *err);
MUST_CHECK int mounter_unstage(struct mounter_client *c, const char *path, struct err *err);
MUST_CHECK int mounter_listen(struct mounter_client *c, const char *path, int *ret_fd, struct err *err);

/* Has the keeper let go of a session. */
MUST_CHECK int mounter_drop(struct mounter_client *c, const uint8_t *session, struct err *err);

struct mounter_kept {
	int dev_fd;    /* -1 for the zero session */
	int memory_fd; /* -1: nothing kept */
	char target[MOUNTER_PATH_MAX];
};
/* What the mounter keeps of @session (NULL: the client itself); the caller owns the descriptors. 0, -ENOENT, -errno with words. */
MUST_CHECK int mounter_fetch(struct mounter_client *c, const uint8_t *session, struct mounter_kept *ret,
			     struct err *err);

/* Ids of this client's sessions from index @first on; *ret_total: how many there are in all. */
MUST_CHECK int mounter_list(struct mounter_client *c, size_t first,
			    uint8_t ret[MOUNTER_LIST_MAX][MOUNTER_SESSION_BYTES], size_t *ret_total,
			    struct err *err);

/* The paths of the session that something is mounted on, each with a NUL; the caller frees *ret. 0 or -errno with a message. */
MUST_CHECK int mounter_covered(struct mounter_client *c, const uint8_t *session, int64_t timeout_ns,
			       char **ret, size_t *ret_len, struct err *err);

/* Fills @ret with the machine's local disks. Returns how many there are, or -errno. */
MUST_CHECK int mounter_disks(struct mounter_client *c, struct mounter_disk ret[MOUNTER_DISKS_MAX]);

#endif
