/*
 * up - the parts of `larder up`: prepare its folder, start its programs, mount the datasets, supervise, and undo all that.
 *
 *   up.c          the order of things, and the daemon's two processes
 *   up_setup.c    folders, Secrets, the operator's check of the files
 *   up_stack.c    the programs: command lines, readiness, death and restart
 *   up_masters.c  certificates, the masters, the operator
 *   up_pins.c     the pins that a crashed run left with the masters
 *   up_cluster.c  --nodes: a `larder up --join` for each
 *   up_net.c      their network
 *   up_mount.c    waiting for datasets, publishing, unmounting
 *   up_upgrade.c  other programs in the place of those that run
 *   up_apply.c    other Datasets in the place of those that run
 *   up_added.c    the mounts of `larder mount`
 *   up_holders.c  whether mounter and keeper have what the mounts live on
 *
 * One thread; signals come through a signalfd.
 */
#ifndef CLI_UP_UP_H
#define CLI_UP_UP_H

#include <errno.h>

#include "api/larder/v1/node.pb-c.h"
#include "cli/host/instance.h"
#include "cli/output/terminal.h"
#include "cli/up/child.h"
#include "cli/up/record.h"
#include "cli/up/up_options.h"
#include "common/base/hash.h"
#include "common/master/masters.h"
#include "common/rpc/rpc.h"

/* Those without a name are not of this instance: a cluster has members in the place of the first three, and a member only those. */
enum {
	UP_MOUNTER,
	UP_KEEPER,
	UP_NODE,
	UP_OPERATOR,
	UP_MASTER,
	UP_MEMBER = UP_MASTER + UP_MASTERS_MAX,
	UP_CHILDREN = UP_MEMBER + UP_NODES_MAX
};

#define UP_WRITABLE       "writable" /* an empty file in the run directory: a mount is read-write */
#define UP_FILE_BYTES_MAX (64u << 20)
#define UP_ADDRESS_MAX    (INSTANCE_PATH_MAX + 8)

/* Of a cluster. */
struct up_net {
	int hub_fd, fds[UP_CHILDREN]; /* network namespaces; 0: none */
	uint32_t number;              /* of its subnet */
	bool linked;                  /* to the namespace of `larder up` */
};

/* A document in the run directory. Everything reads these copies: the original may be a pipe. */
struct up_document {
	char name[48];     /* below the run directory */
	const char *label; /* what the user calls it; borrowed */
};

struct up {
	struct up_options *o; /* owned */
	char run[INSTANCE_PATH_MAX];
	struct up_s3_file {
		char path[PATH_MAX]; /* the user's file, which is watched; "": none is */
		struct hash256 hash; /* of the node's copy */
	} s3_files[4];
	struct {
		struct child child; /* without a name: there is no console */
		int listen_fd;
		struct hash256 hashes[UP_UI_FILES]; /* of its copies of the files */
	} ui;
	int root_fd, run_fd, lock_fd, proc_fd, signal_fd,
		log_fd;    /* -1: not open; log_fd: of a daemon's programs */
	bool made_run;     /* the folder below /run/larder is ours to remove */
	bool made_state;   /* there is nothing of a former run */
	bool disk_default; /* the tier below the state folder was chosen */
	struct child children[UP_CHILDREN];
	char pid_files[UP_CHILDREN][16];
	char masters[UP_MASTERS_MAX * UP_ADDRESS_MAX]; /* their addresses, by commas */
	struct up_net net;
	bool has_rpc;
	int listen_fd;      /* where `larder upgrade` asks (upgrade.h); -1: not open */
	bool renewing;      /* one of them is being served */
	int asker_fd;       /* above 0: a wait ends when the peer of this socket closes it; borrowed */
	bool restore;       /* a program died: mounts may have gone with it */
	bool member_failed; /* a node of the cluster exited with an error when it was stopped */
	bool starting;      /* a program that dies ends the start */
	struct rpc_client *node;
	struct up_document documents[UP_FILES_MAX + UP_SECRETS_MAX + 1];
	size_t document_count, file_count; /* the first file_count are of --file */
	int64_t refresh_began_ns; /* since when mounting waits for a newer version than that of the last run */
	int64_t renew_keys_ns;    /* when to renew the keys of an AWS profile, since 1970; 0: never */
	char first_directory[PATH_MAX];        /* a daemon leaves it */
	uint32_t secrets_seen[UP_SECRETS_MAX]; /* checksums of their documents or errors at the last turn */
	uint64_t aws_files_read,
		aws_files_seen;          /* aws_settings_stamp() at the last lookup, and at the last turn */
	uint32_t url_dataset_crc;        /* of the Dataset for the URL, without its Secrets */
	struct key_renewal *key_renewal; /* NULL: none is running */
	struct record record;
	bool *published;                       /* one for each target of the record; owned */
	char (*unmounted)[RECORD_DATASET_MAX]; /* owned: the Datasets, if there is no --mount */
	size_t unmounted_count;
	int stops; /* signals that asked for the end so far; from the second on mounts are detached although busy */
	struct progress_line line;
	int mounts_fd;            /* polled for changes of the mount table; -1: not open */
	struct up_nested *nested; /* owned: the mounts inside Datasets */
};

/* ---- up_setup.c ---- */

/* Checks mount point, disks, ports; makes the run folder with all in it, and the state folder. */
MUST_CHECK int up_prepare(struct up *u, struct err *err);

/* Adds the @text of the file @path, after --set, as the next document, in the directory @folder of the run directory.
 * Borrows @path. */
MUST_CHECK int up_add_file(struct up *u, const char *folder, const char *path, const char *text, size_t len,
			   struct err *err);

/* Runs `larder-operator --check`, prints its notes, plans the mounts. -EINVAL with no words when its own messages said it. */
MUST_CHECK int up_read_datasets(struct up *u, struct err *err);
/* Sets admits_group and admits_owner of each of @targets from the documents. */
MUST_CHECK int up_read_access(const struct up *u, struct record_target *targets, size_t count,
			      struct err *err);

/* Makes a folder below the run folder; @for_node: for who serves. */
MUST_CHECK int up_make_folder(const struct up *u, const char *name, mode_t mode, bool for_node,
			      struct err *err);

/* Gives the operator new keys for `larder up s3://`, if the old ones are about to expire. It never waits for them. */
void up_renew_keys(struct up *u);
/* Passes on the files of --secret that have changed. */
void up_refresh_secrets(struct up *u);

/* Removes the run folder. */
void up_clean(struct up *u);

/* ---- up_nested.c ---- */

/* Opens up.mounts_fd, unless no mount can be detached. */
void up_nested_watch(struct up *u);
/* Logs the mounts inside Datasets that have appeared or gone since the last call. */
void up_nested_scan(struct up *u);
/* Returns NULL. */
struct up_nested *up_nested_free(struct up_nested *list);

/* ---- down.c ---- */

/* Removes what a killed `larder up` of this name left, unless its mounts are still served and either in use or elsewhere than at
 * @mount. 0 also if there is nothing to remove; -errno with a message. */
MUST_CHECK int down_recover(int proc_fd, const char *name, const char *mount, struct err *err);

/* ---- up_stack.c ---- */

/* Starts the programs, each once the one before it is ready. */
MUST_CHECK int up_start(struct up *u, struct err *err);

/* Waits up to @timeout_ms for signals, reaps and restarts programs. 0; -ECANCELED with words while starting and asked to stop;
 * -ECHILD with words while starting and a program died. */
MUST_CHECK int up_turn(struct up *u, int timeout_ms, struct err *err);

/* Turns until @is says so of that program, at most for half a minute. */
MUST_CHECK int up_wait(struct up *u, size_t which, bool (*is)(struct up *u, size_t which), const char *what,
		       struct err *err);

/* Starts it, as it is described. */
MUST_CHECK int up_start_child(struct up *u, size_t which, struct err *err);

/* How all programs log. */
void up_log_args(const struct up *u, struct child *c);

/* Whether the program answers now. Of mounter, keeper and masters it is known by their sockets; of the operator, which has none,
 * never not. */
bool up_holder_answers(struct up *u, size_t which);
bool up_node_answers(struct up *u);

/* Connects to a socket of the instance, of SOCK_STREAM or SOCK_SEQPACKET; no call on it waits longer than a second. The descriptor
 * is the caller's; -errno. */
MUST_CHECK int up_connect(const struct up *u, const char *socket_path, int type);

/* Ends the programs in the reverse order. */
void up_stop(struct up *u);

/* ---- up_masters.c ---- */

/* Makes an authority, and of it the identities of all programs; then forgets its key. */
MUST_CHECK int up_certify(struct up *u, struct err *err);

/* Starts the masters, which need the identities; and, once they are a group, the operator. */
MUST_CHECK int up_start_masters(struct up *u, struct err *err);
MUST_CHECK int up_start_operator(struct up *u, struct err *err);

/* Stops the operator; and starts it again, with or without --discard-pending. */
void up_stop_operator(struct up *u);
MUST_CHECK int up_restart_operator(struct up *u, bool discards, struct err *err);

/* Whether the operator has sent all Datasets to the masters since it started. */
bool up_has_told(struct up *u, size_t which);

/* Until the operator has told them all. */
MUST_CHECK int up_wait_told(struct up *u, struct err *err);

/* Whether master @which takes connections. */
bool up_master_listens(const struct up *u, size_t which);

/* A client of the masters with the certificate in the directory @identity. The caller frees *ret and then *ret_tls, also after an
 * error. */
MUST_CHECK int up_connect_masters(const struct up *u, const char *identity, struct tls **ret_tls,
				  struct masters **ret, struct err *err);

/* ---- up_pins.c ---- */

/* Releases all pins of the instance's own nodes, which must not be running. */
MUST_CHECK int up_release_pins(struct up *u, struct err *err);

/* ---- up_cluster.c ---- */

/* Makes the targets that were planned for one node those of all. */
MUST_CHECK int up_plan_members(struct up *u, struct err *err);

/* Starts them, and waits until all have mounted. */
MUST_CHECK int up_start_members(struct up *u, struct err *err);

/* Ends them as up_unmount_all() does, and takes their folders away. */
void up_stop_members(struct up *u, bool lazy);

/* The instance name of node @number of the instance @cluster. */
void up_member_name(const char *cluster, uint32_t number, char ret[NAME_LABEL_MAX + 1]);

/* ---- up_staging.c ---- */

/* Refuses a disk on which another instance stages data, and warns of data on nodes that --nodes omits. 0, or -EBUSY with a
 * message. */
MUST_CHECK int up_check_staging(const struct up_options *o, struct err *err);

/* Adds @option for each disk that an earlier run used and this one lacks, so that the node can move its written data. */
void up_pass_former_disks(const struct up_options *o, struct child *c, const char *option);

/* ---- up_net.c ---- */

/* A namespace for each master and member, all on one bridge with that of this process. */
MUST_CHECK int up_net_make(struct up *u, struct err *err);
void up_net_done(struct up *u);

/* The address of a master or member there; of UP_OPERATOR that of this process. */
void up_net_host(const struct up *u, size_t which, char ret[16]);

/* ---- up_mount.c ---- */

/* Waits until each dataset has a version, and mounts it; prints a line for each. */
MUST_CHECK int up_mount_all(struct up *u, struct err *err);

/* The same for one more target, which is recorded only if that succeeds. */
MUST_CHECK int up_mount_add(struct up *u, const struct record_target *t, struct err *err);

/* Unmounts target @i and forgets it. 0, or -errno with a message: -EBUSY. */
MUST_CHECK int up_mount_remove(struct up *u, size_t i, struct err *err);

/* The status of the dataset "namespace/name" in @s, or NULL. */
const Larder__V1__DatasetStatus *up_find_status(const Larder__V1__StatusReply *s, const char *name);

/* Unmounts what is mounted. A busy mount is waited for, after its holders were named, until the next stop signal; @lazy: it is
 * detached at once. */
void up_unmount_all(struct up *u, bool lazy);

/* After a program died: whether each mount is there and served. One that was lost with all who held it is made anew, and told. */
MUST_CHECK bool up_restore_mounts(struct up *u);

/* Looks for those who hold a mount at one of @targets; @tell: names them on standard error. Returns how many were found. */
size_t find_holders(int proc_fd, const struct record_target *targets, size_t count, bool tell);

/* Unmounts @target if a mount of the instance with the folder @run sits there. 0, -EBUSY, -errno. */
MUST_CHECK int unmount_here(int proc_fd, const char *run, const char *target, bool lazy);

/* ---- up_apply.c ---- */

/* Serves a `larder apply` at @peer, whose standard output and error are @outputs. 0, or -errno with a message. */
MUST_CHECK int up_apply(struct up *u, int peer, const int outputs[2], uint32_t flags, struct err *err);

/* ---- up_added.c ---- */

/* Tells later mounters where they find the mount points of `larder mount`. Before any thread starts. 0 or -errno. */
MUST_CHECK int up_added_announce(const struct up *u);

/* Serves a `larder mount` or `larder unmount` of @target at @peer. */
void up_added_answer(struct up *u, int peer, bool mounts, const char *target);

/* ---- up_holders.c ---- */

/* Whether mounter and keeper both have the descriptors of all mounts and the memory of the node. */
MUST_CHECK bool up_holders_are_whole(const struct up *u);

/* ---- up_upgrade.c ---- */

/* Opens the socket for `larder upgrade`. 0 or -errno with words. */
MUST_CHECK int up_listen(struct up *u, struct err *err);

/* Serves one who asks there, if there is one. */
void up_hear(struct up *u);

/* Adds the cache options for node @node of --nodes, or with 0 for the only node, to a command line. */
void up_pass_cache_options(struct child *c, const struct up *u, uint32_t node);

/* The last value of the cache option @id; NULL if it was not given. */
const char *up_cache_option(const struct up_options *o, int id);

/* Points the node's options at its copies of the gateway's files. */
void up_s3_pass_files(struct child *c, const struct up *u);

/* With --s3: checks or creates the key file, and gives the node a copy that it may read. 0 or -errno with a message. */
MUST_CHECK int up_s3_prepare(struct up *u, struct err *err);

/* Updates that copy if the file changed. */
void up_s3_refresh(struct up *u);

/* ---- up_ui.c ---- */

/* With --ui: checks the console's options and binds its port. 0 or -errno with a message. */
MUST_CHECK int up_ui_prepare(struct up *u, struct err *err);

/* The first starts the console, and again when it died or its files changed; the second ends it for good. */
void up_ui_supervise(struct up *u);
void up_ui_stop(struct up *u);

#endif
