/*
 * state - the state of larder-mounter and its parts. One thread (but for closing.c, binds.c and threads.c), one poll loop, fixed
 * tables; libc only.
 *
 *   checks.c   pure: may this descriptor be registered, does this path lie below that root
 *   marks.c    pure: the mark that tells whose a mount is
 *   session.c  the table of sessions, what is kept for them, what a former mounter left
 *   places.c   what lies below the folders allowed at start: opened, made, mounted on, taken away
 *   mounts.c   mount, unmount, abort
 *   binds.c    folders of sessions bound on other places
 *   claims.c   the claims of pvc sources
 *   openers.c  their files, opened as the user of pvc.readAs
 *   threads.c  the callers of FUSE requests, from /proc
 *   tiers.c    tier directories
 *   disks.c    the machine's local disks
 *   wipe.c     what is left on a node when Larder is uninstalled
 *   ops.c      one request in, one reply out
 *   closing.c  what clients sent is closed, however long that takes
 *   server.c   sockets and the loop
 */
#ifndef CSI_DRIVER_MOUNTER_STATE_H
#define CSI_DRIVER_MOUNTER_STATE_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/types.h>

#include "common/base/attr.h"
#include "common/base/fd.h"
#include "csi-driver/descriptors.h"
#include "csi-driver/mounter.h"

#define MOUNTER_CLIENTS_MAX 4  /* socket directories */
#define MOUNTER_PEERS_MAX   64 /* connections */
#define MOUNTER_ROOTS_MAX   16
#define MOUNTER_CLOSING_MAX 32  /* descriptors of a client that are being closed, before it is hung up on */
#define MOUNTER_FORMERS_MAX 8   /* sessions in a row that nobody served */
#define MOUNTER_MARK_MAX    256 /* the kernel takes no longer source */

/* A program that may ask: whoever reaches its socket and has its uid. */
struct client {
	const char *socket; /* path; argv memory */
	uid_t uid;
	gid_t gid;
	int listener;
	int state_fd;             /* memory kept for the zero session, -1: none */
	_Atomic unsigned closing; /* descriptors it sent whose close() has not returned */
	_Atomic unsigned binding; /* threads that look up a name of it */
	_Atomic unsigned queries; /* threads that read /proc for it */
};

/* A folder that the command line allows as a tier. */
struct tier {
	const char *path;                 /* argv memory; of the DRAM tier: where its tmpfs is mounted */
	bool dram, is_local_disk;         /* the latter is there by --local-disks */
	bool opened[MOUNTER_CLIENTS_MAX]; /* by client: its dev counts for BACKING_OPEN */
	dev_t dev;
};

struct session {
	bool used;
	uint8_t id[MOUNTER_SESSION_BYTES];
	size_t client;         /* index of the owner */
	int dev_fd, memory_fd; /* -1: nothing kept yet; dev_fd -1: lost with a former mounter */
	uint32_t minor;
	uint64_t read_ahead_kib; /* set when INIT was answered: see keep() */
	uint32_t backings;       /* ids given out and not closed */
	/* Whose place it took, until their binds are made again; the last one first, zero: none. */
	uint8_t formers[MOUNTER_FORMERS_MAX][MOUNTER_SESSION_BYTES];
	char path[MOUNTER_PATH_MAX];
};

/* Folders named at start; what a client names lies at or below one of them. */
struct roots {
	const char *paths[MOUNTER_ROOTS_MAX];
	size_t count;
	const char *shapes
		[MOUNTER_ROOTS_MAX]; /* NULL, or fnmatch(3): below it these places alone, and no session */
	const char *list;            /* NULL, or a file as for MOUNTER_POINTS_VARIABLE */
};

struct mounter {
	struct client clients[MOUNTER_CLIENTS_MAX];
	size_t client_count;
	struct roots mounts, files; /* for targets; for roots of file sources */
	struct tier *tiers;         /* room for one a word of the command line, and for the local disks */
	size_t tier_count;
	const char *
		local_disks; /* fnmatch(3) for mount points that may be tiers; NULL: no disks are listed either */
	struct mounter_disk opened_disks[MOUNTER_DISKS_MAX]; /* whose paths those tiers borrow */
	size_t opened_disk_count;
	const char *pods, *pod_logs; /* the kubelet's directories; NULL: there are no pvc sources */
	const char *claim_users, *claim_groups; /* for ids_allow(); may be NULL */
	struct session *sessions;               /* MOUNTER_SESSIONS_MAX */
};

/* A request being answered: who asks, what came, what goes back. */
struct exchange {
	size_t client;
	int peer; /* the connection */
	const struct mounter_request *request;
	struct session *session; /* of the request; NULL where it names none */
	const int *fds;          /* borrowed; closed by the server afterwards */
	size_t fd_count;
	const char *why; /* of a refusal, where its status says too little; constant */
	struct mounter_reply reply;
	int reply_fds[2]; /* borrowed from the tables unless reply_close is set */
	size_t reply_fd_count;
	bool reply_close;       /* the server closes reply_fds after sending */
	bool replied_elsewhere; /* by a thread that waits for the client */
};

/* Operations answer 0 or a negative errno, which is returned here with its reason. */
static inline int refuse(struct exchange *x, int status, const char *why)
{
	x->why = why;
	return status;
}

/* Hands a descriptor that was opened for it to the client. 0, or the -errno that @fd is. */
static inline int hand_out(struct exchange *x, int fd)
{
	x->reply_fds[0] = fd;
	x->reply_fd_count = fd >= 0;
	x->reply_close = true;
	return MIN(fd, 0);
}

/* ---- checks.c: pure ---- */

/* What is known of a descriptor that a client wants to have passed through. */
struct backing_facts {
	int fl_flags;   /* F_GETFL */
	struct stat st; /* examine() */
	uid_t client_uid;
};

/* NULL when the descriptor may be registered, else why not (a constant phrase). */
const char *backing_refusal(const struct backing_facts *facts);

/* Where @path lies below @root (both absolute, normalised: no empty, "." or ".." component): the rest without a leading
 * slash ("" for the root itself), or NULL. */
const char *path_below(const char *root, const char *path);

/* Whether @path (of at most @size bytes, NUL included) is absolute, ended, and without ".", ".." or empty components. */
bool path_is_clean(const char *path, size_t size);

/* Whether @list, "NAMESPACE=FIRST[-LAST],..." or NULL, gives @id to the namespace whose name is the @len bytes at @name. */
bool ids_allow(const char *list, const char *name, size_t len, uint32_t id);

/* ---- marks.c: pure ---- */

/* The source of a session's mount. 0, or -1 when the socket's path is too long. */
MUST_CHECK int mark_format(const uint8_t *session, const char *socket, char out[MOUNTER_MARK_MAX]);

struct marked_mount {
	uint8_t session[MOUNTER_SESSION_BYTES];
	uint32_t minor;
	bool noexec;
	enum { MARK_SESSION, MARK_OVERLAY, MARK_UNFINISHED_OVERLAY } kind;
	const char *path, *socket, *root; /* into the line; root: the folder that is mounted, "/" for all */
};

/* Reads a line of mountinfo, which it takes apart. False: not a mount that a mounter of @owner made for a session. */
MUST_CHECK bool mark_read(char *line, uid_t owner, struct marked_mount *ret);

/* In place. The kernel writes blanks, backslashes and '#' as a backslash and three octal digits. */
void mountinfo_unescape(char *text);

struct disk_mount {
	const char *device, *path;  /* into the line; the former is MAJOR:MINOR */
	bool is_whole, is_writable; /* the former: all of the file system */
};

/* Reads a line of mountinfo, which it takes apart. False: not a mount of ext4 or XFS. */
MUST_CHECK bool disk_mount_read(char *line, struct disk_mount *ret);

/* ---- disks.c ---- */

/* Fills @ret with the local disks whose mount points match @pattern, by name, and returns how many. */
size_t disks_matching(const char *pattern, struct mounter_disk ret[MOUNTER_DISKS_MAX]);

/* The tier for the local disk at @path, which it adds if need be; NULL unless one is mounted there now. */
struct tier *disks_add_tier(struct mounter *m, const char *path);

/* The operation DISKS. */
int list_disks(struct mounter *m, struct exchange *x);

/* ---- covered.c ---- */

/* Writes the paths on the device 0:@minor that are mount points in @table, a mountinfo file that it takes apart. 0 or -ENOMEM. */
MUST_CHECK int covered_in_table(char *table, uint32_t minor, FILE *out);

/* The answer to MOUNTER_COVERED; the caller closes it. 0 or -errno. */
MUST_CHECK int covered_find(uint32_t minor, int *ret_fd);

/* ---- session.c ---- */

#define ANY_CLIENT SIZE_MAX
/* The session of that id which belongs to @client, or NULL: another client's session looks like none. */
struct session *session_find(struct mounter *m, size_t client, const uint8_t *id);
/* The one mounted at @path, in the same way. */
struct session *session_at(struct mounter *m, size_t client, const char *path);
/* Whether @path lies inside (not at) the mount of a session, of any client. */
bool session_above(const struct mounter *m, const char *path);
struct session *session_free_slot(struct mounter *m); /* NULL: table full */
void session_release(struct session *s);              /* closes its descriptors */
int list_sessions(struct mounter *m, struct exchange *x);
int keep(struct mounter *m, struct exchange *x);
int fetch(struct mounter *m, struct exchange *x);
int give_back(struct mounter *m, struct exchange *x);

/* Calls @visit for each mount of a session, its copies among them, in the order of the table. */
void each_marked_mount(void (*visit)(void *ctx, const struct marked_mount *mark), void *ctx);

/* Fills the table with the mounts that a former mounter left. Before anybody is listened to. */
void adopt_marked_mounts(struct mounter *m);

/* ---- places.c ---- */

/* Whether the mount on top at @path was made by MOUNTER_TREE. */
bool tree_is_at(const char *path);

/* Opens the directory @path, which must lie at or below one of @roots, following no link from there on; with @ret_name the folder
 * above it, and *ret_name is its last component. An O_PATH descriptor that the caller owns, or -errno. */
int open_below(const struct mounter *m, const struct roots *roots, const char *path, const char **ret_name,
	       struct exchange *x);

/* @rest below the folder @dir ("": that itself), following no link and leaving it nowhere. A descriptor or -errno. */
int open_beneath(int dir, const char *rest);

/* The device (major << 32 | minor) of the mount that sits on @name of @dir ("": on @dir). NOTHING_MOUNTED; -errno: it cannot be
 * examined, as a mount of somebody who lets nobody in. Asks no server. */
#define NOTHING_MOUNTED (-4096)
int64_t mounted_at(int dir, const char *name);

/* A place to mount on: itself, and its name in the folder above. */
struct place {
	int target, parent; /* O_PATH */
	const char *name;
};

/* The place at @path, below a mount root; @path must outlive it. 0, or -errno with nothing open. */
int place_open(const struct mounter *m, const char *path, struct place *ret, struct exchange *x);
void place_close(struct place *p);

/* Mounts @mount_fd there, where nothing is, or in the place of the mount with the device @former, which is taken away; with @abort
 * its requests end with errors. The new one comes beneath it first; where the kernel cannot do so, the folder below is seen for
 * some microseconds. 0 or -errno. */
MUST_CHECK int place_mount(const struct place *p, int mount_fd, int64_t former, bool abort);

/* Unmounts what has that device at @name of @parent. 0, also when it is not there any more; -errno. */
MUST_CHECK int detach(int parent, const char *name, int64_t device, int flags);

/* Operations: STAGE, UNSTAGE, LISTEN, ROOT_OPEN. */
int make_place(struct mounter *m, struct exchange *x);
int remove_place(struct mounter *m, struct exchange *x);
int listen_there(struct mounter *m, struct exchange *x);
/* Whether @path lies below a mount root, and not only at one of the places for binds. */
bool may_hold_session(const struct mounter *m, const char *path);
int open_file_root(struct mounter *m, struct exchange *x);

/* ---- mounts.c, binds.c, tiers.c: operations ---- */
int mount_session(struct mounter *m, struct exchange *x);
int unmount_session(struct mounter *m, struct exchange *x);
int abort_session(struct mounter *m, struct exchange *x);
int bind_folder(struct mounter *m, struct exchange *x);
int unbind(struct mounter *m, struct exchange *x);
int bind_again(struct mounter *m, struct exchange *x);
int mount_tree(struct mounter *m, struct exchange *x);
int open_tier(struct mounter *m, struct exchange *x);

/* Whether that device is one of a tier that @client opened: 0; -EACCES; -EAGAIN: nobody opened some tier yet, whose it may be. */
int tier_has(const struct mounter *m, size_t client, dev_t dev);

/* Takes away the tmpfs of a DRAM tier, if one is at @path. 0 or -errno. */
MUST_CHECK int dram_unmount(const char *path);

/* ---- claims.c ---- */

/* The operation CLAIM_OPEN. */
int open_claim(struct mounter *m, struct exchange *x);

/* The descriptor that it hands out, owned by the caller, or -errno. */
int find_claim(const struct mounter *m, struct exchange *x);

/* ---- openers.c ---- */

/* The operation CLAIM_OPENER. */
int start_opener(struct mounter *m, struct exchange *x);

/* ---- threads.c ---- */

/* The operation THREAD. */
int describe_thread(struct mounter *m, struct exchange *x);

/* ---- wipe.c ---- */

/* Takes away Larder's mounts at and below @folder; all that is in it, if it belongs to @client; and the folder, if it is then empty
 * and no mount. 0, also if there is none; -errno after a line on standard error. */
MUST_CHECK int wipe(char *folder, uid_t client, bool force);

/* ---- closing.c ---- */

/* Starts a thread that nobody waits for. 0 or -errno. */
MUST_CHECK int thread_start(void *(*main)(void *arg), void *arg);

/* Closes what a client sent, now or in a thread of its own: close() may wait for that client for ever. */
void close_received(struct mounter *m, size_t client, const int *fds, size_t count);

/* Whether so many of its descriptors hang that it must not send more. */
bool client_is_stuck(const struct client *c);

/* ---- ops.c, server.c ---- */

/* Answers one request. Never fails: a refusal is a reply. */
void exchange_run(struct mounter *m, struct exchange *x);

/* The reply reached nobody: takes back what only its reader could have closed, a backing id. */
void exchange_undo(const struct exchange *x);

/* Listens, serves until SIGTERM or SIGINT. 0 or a negative errno after a log line. */
MUST_CHECK int server_run(struct mounter *m);

#endif
