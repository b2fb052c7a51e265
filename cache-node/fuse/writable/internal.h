/*
 * internal - what the parts of a writable session share.
 */
#ifndef CACHE_NODE_FUSE_WRITABLE_INTERNAL_H
#define CACHE_NODE_FUSE_WRITABLE_INTERNAL_H

#include <errno.h>
#include <pthread.h>

#include "cache-node/fuse/base/shm.h"
#include "cache-node/fuse/base/volume_memory.h"
#include "cache-node/fuse/base/writers.h"
#include "cache-node/fuse/writable/kernel_cache.h"
#include "cache-node/fuse/writable/session.h"
#include "cache-node/prefetch/next_files.h"
#include "cache-node/prefetch/order_window.h"
#include "cache-node/write/walks.h"
#include "common/base/lock.h"
#include "common/fuse_kernel.h"

#define RW_FLUSH_XATTR "user.larder.flush"

#define RW_INODE_MASK      ((UINT64_C(1) << 52) - 1) /* the part of a node id that is the inode id */
#define RW_PASSTHROUGH_BIT (RW_INODE_MASK + 1)       /* in the node id of a file */
#define RW_INODE_BUCKETS   32749u
#define RW_BUCKET_VERSIONS 4u
#define RW_SPARE_REPLIES   8u

/* The bytes of a write. */
struct rw_write {
	uint64_t offset;
	uint32_t len;
	uint8_t *bytes;
	struct rw_write *next; /* in rw_node.direct_writes */
};

/* An inode of the kernel, with its page cache, while it is open without passthrough. Guarded by rw_session.lock. */
struct rw_node {
	struct rw_node *next; /* of the same bucket */
	uint64_t nodeid;
	uint32_t opens, cached_opens, direct_writers, cached_writers;
	atomic_bool is_mapped;          /* through a handle with direct I/O */
	struct rw_write *direct_writes; /* in progress, other than appends */
};

/* What this worker keeps for a struct rw_handle. */
struct rw_open {
	uint32_t refs; /* the kernel's, and those of requests */
	struct volume_file *file;
	struct rw_listing *_Atomic listing;
	uint64_t version; /* of the file when it was opened */
	bool knows_version;
	bool is_rewriter;                /* its file counts it as one */
	bool has_stopped_writing;        /* its file counts it as a reader */
	atomic_bool is_abandoned;        /* abandons_file() held at its latest close */
	atomic_bool may_be_closed;       /* a descriptor of it was closed, or the kernel would not say so */
	uint64_t lock_handle;            /* its id in the whole cluster */
	_Atomic uint64_t pages_version;  /* of the file when it was opened or last locked */
	_Atomic uint64_t remote_changes; /* volume_file_remote_changes() at that time */
	_Atomic uint64_t write_streak;   /* volume_file_write_streak() when it was last locked */
	struct rw_node *node;            /* NULL for a directory, and with passthrough */
};

/* The thread that retries the lock requests in the parking places of the session memory. */
struct rw_lock_waiters {
	pthread_mutex_t lock; /* guards the rest and the places; before rw_session.lock */
	pthread_cond_t wake;
	pthread_t thread;
	bool started, stopping;
	bool has_news; /* a request has come or was interrupted, or a lock was released here */
};

struct rw_session {
	int dev_fd;
	struct shm shm;
	struct rw_memory *memory;
	struct rw_extension *extension;
	struct rw_dispatcher *dispatcher;
	struct rw_node_ids *node_ids;
	struct rw_owners *owners;
	struct session_view view;
	struct vfs_tree
		*pinned; /* the dataset's empty version; holding it keeps the dataset from being deleted */
	uint64_t version;
	struct volume *volume;
	struct mounter_client *mounter;
	pthread_mutex_t backing_lock; /* held while a passthrough handle comes or goes; before `lock` */
	bool writable, passthrough;
	bool kills_setid; /* the kernel says when setuid and setgid are to be cleared, and leaves it to the worker */
	uint64_t mount_id; /* random, and the same for each worker */
	struct kernel_cache *kernel_cache;
	struct prefetch *_Atomic prefetch; /* see order_window.h */
	struct next_files *next_files;
	struct volume_walks *walks;
	struct rw_lock_waiters waiters;
	uint32_t recovered;
	_Atomic uint64_t requests, reads, opened, opened_passthrough, errors;
	atomic_int spool_error; /* of the last attempt */
	_Atomic int64_t
		mounter_failed_ns; /* when the last question about a thread did; 0 if it was answered */

	pthread_mutex_t lock; /* guards the rest, and the writers and incidents in the session memory */
	uint8_t *spare_replies[RW_SPARE_REPLIES];
	unsigned spare_count;
	uint32_t open_count, first_free;
	int write_handles;
	struct rw_open opens[RW_HANDLES];
	/* By inode id. An overflow only costs cached pages. */
	struct rw_inode {
		struct rw_cached_version {
			uint64_t nodeid, version; /* the kernel has no older pages of that node */
		} versions[RW_BUCKET_VERSIONS];
		struct rw_node *nodes; /* owned */
	} inodes[RW_INODE_BUCKETS];
};

#define RW_BLOCK_BYTES 4096u /* of statfs(2), and the size of a directory */

struct rw_request {
	struct rw_session *session;
	struct rw_slot *slot;
	struct fuse_in_header in;
	uint64_t inode;  /* of in.nodeid */
	const void *arg; /* the fixed part */
	uint8_t *rest;   /* what follows it */
	size_t rest_len;
	struct rw_open *open;      /* of its file handle; a reference */
	struct rw_backing backing; /* for the handle that it opens */
	bool creates_commit_file;
	bool is_rewriter; /* the file counts it as one until it has a handle */
	uint32_t began;   /* shm_now_s() */
	struct volume_waiter waiter;
	const atomic_bool *interrupted;
	struct rw_signal_poll {
		int64_t next_ns;
		bool is_fatal, is_unkillable;
	} *signal_poll;
	size_t reply_len;
	uint8_t *large_reply; /* instead of the slot's */
	bool has_sent_data;   /* see rw_send_data() */
	bool parked;          /* another thread sends the reply */
};

/* Whether @r only shows the kernel names that exist already. */
static inline bool rw_looks_up(const struct rw_request *r)
{
	return r->in.opcode == FUSE_LOOKUP || r->in.opcode == FUSE_READDIRPLUS;
}

/* Each returns 0, or the -errno to answer with. */
typedef int rw_op(struct rw_request *r);
rw_op rw_lookup, rw_getattr, rw_setattr, rw_readlink, rw_symlink, rw_mknod, rw_mkdir, rw_remove, rw_rename,
	rw_statfs, rw_create, rw_open, rw_read, rw_write, rw_sync, rw_fallocate, rw_release, rw_opendir,
	rw_readdir, rw_ioctl, rw_link, rw_getlk, rw_setlk, rw_getxattr, rw_listxattr, rw_setxattr,
	rw_removexattr, rw_lseek, rw_copy_range;

/* dispatch.c */
/* Sets s->dispatcher, also on failure, and starts to serve. Borrows @state_fd. */
MUST_CHECK int rw_dispatcher_start(struct rw_session *s, int state_fd);
/* Waits until the mount is gone. Accepts NULL; returns NULL. */
struct rw_dispatcher *rw_dispatcher_free(struct rw_dispatcher *d);
void rw_dispatcher_interrupt(struct rw_dispatcher *d, uint64_t unique);
/* The running request with this flag is in a long wait. A read or a query leaves its thread's share to those that are cached. */
void rw_dispatcher_set_aside(struct rw_dispatcher *d, const atomic_bool *interrupted);
/* The running request with this flag waits for the earlier pieces of its append, if it has any. -EIO if it has come too late. */
[[nodiscard]] int rw_dispatcher_await_turn(struct rw_dispatcher *d, const atomic_bool *interrupted);

/* request.c */
void rw_answer(struct rw_session *s, struct rw_slot *slot, uint8_t *request, const atomic_bool *interrupted);
bool rw_is_change(uint32_t opcode);
/* Answers the READ @request with bytes that lie in the cache. Any thread. */
void rw_send_data(void *request, const struct iovec *data, int count);
void rw_send_stored(struct rw_session *s, const struct rw_slot *slot);

/* reply.c */
void rw_split_time(int64_t ns, uint64_t *ret_seconds, uint32_t *ret_ns);
struct fuse_attr rw_attr_of(const struct rw_session *s, const NsInode *n);
/* Whether @n has the mode that it has in a file source, where it belongs to the node's user and names no other owner. It then
 * belongs to access.uid, or else to the user who made the mount. */
bool rw_lacks_only_owner(const struct rw_session *s, const NsInode *n);
void rw_reply_add(struct rw_request *r, const void *bytes, size_t len);
uint8_t *rw_reply_large(struct rw_request *r); /* VOLUME_IO_MAX bytes, or NULL */
char *rw_next_name(struct rw_request *r);
/* Asks the mounter, since the ids of requests mean nothing in the worker's PID namespace. All zero if it is unknown. */
struct mounter_thread rw_thread_state(struct rw_session *s, uint32_t thread);

/* node_ids.c */
MUST_CHECK struct rw_node_ids *rw_node_ids_new(void); /* for mem_free() */
/* The node id under which the kernel gets @n as @name (NULL: none) in the request's directory. *ret_is_known: it last got
 * @n under that name too. */
uint64_t rw_node_id(struct rw_request *r, const char *name, const NsInode *n, bool *ret_is_known);
/* Loads the memory that this is about to need for a file into the processor's cache. */
void rw_node_id_prefetch(struct rw_session *s, uint64_t file_id);
/* The request has renamed @n to @to. */
void rw_node_renamed(struct rw_request *r, const struct kernel_entry *to, const NsInode *n);
/* Remember the mode and owner of a directory, and recall them once it is removed. False: they were forgotten. */
void rw_node_note_rights(struct rw_session *s, const struct fuse_attr *attr);
bool rw_node_last_rights(struct rw_session *s, uint64_t inode, struct fuse_attr *ret);

/* pages.c */
/* Writes, and brings the pages that the kernel has of the file up to date. Resolves VOLUME_APPEND as volume_write() does. */
MUST_CHECK int rw_write_coherently(struct rw_request *r, struct rw_write *w);
/* Drops a range from the other nodes of the request's file. @len 0 means to the end. */
void rw_drop_other_nodes(struct rw_request *r, uint64_t offset, uint64_t len);
/* Has the kernel send what mappings of the request's file have changed from @offset on. */
void rw_write_back_mappings(struct rw_request *r, uint64_t offset);

/* warnings.c */
/* Logs an incident with the request's file, and keeps it for status. */
void rw_report(struct rw_request *r, enum rw_incident_kind kind);

/* names.c */
/* Replies with the inode of @reply, which the kernel may cache as @name in the request's directory. @name is NULL for a temporary
 * file. Returns what rw_node_id() does. */
uint64_t rw_reply_entry(struct rw_request *r, const char *name, const NsReply *reply);
/* The same entry for a listing. */
struct fuse_entry_out rw_entry_of(struct rw_request *r, const char *name, const NsReply *reply);
/* kernel_cache_end_creation() for @name in the request's directory, which may be NULL as above. */
MUST_CHECK int rw_end_creation(struct rw_request *r, const char *name, int result);
/* The group of a new file: the pod's fsGroup if the mount has one, else the caller's. */
uint32_t rw_new_gid(const struct rw_request *r);

/* locks.c */
void rw_lock_waiters_init(struct rw_session *s);
/* Takes over the requests that a former worker has parked. */
void rw_lock_waiters_resume(struct rw_session *s);
void rw_lock_waiters_stop(struct rw_session *s);
/* Ends the wait of the request @unique, if it is parked. */
void rw_lock_interrupt(struct rw_session *s, uint64_t unique);
/* Release the fcntl(2) locks of the process that closes a descriptor, and all locks of a handle that ends. */
void rw_unlock_owner(struct rw_request *r, uint64_t owner);
void rw_unlock_handle(struct rw_session *s, const struct rw_open *o);

/* Whether the mount has another handle that can write the file of @o. */
bool rw_has_other_writers(struct rw_session *s, const struct rw_open *o);

/* handles.c */
MUST_CHECK int rw_handles_adopt(struct rw_session *s);
void rw_handles_close(struct rw_session *s);
/* Before @s is freed: the handles that it leaves to a successor no longer count against this process's limit. */
void rw_handles_uncount(const struct rw_session *s);
/* Before a file is created or opened for writing. -ENFILE if the process has too few descriptors for another. */
MUST_CHECK int rw_admit_writer(const struct rw_request *r);
/* Makes a handle and adds it to the reply. Takes @file, which is NULL for a directory, also on failure. */
MUST_CHECK int rw_handle_open(struct rw_request *r, uint64_t nodeid, struct volume_file *file, bool write,
			      uint32_t open_flags);
struct rw_open *rw_handle_get(struct rw_session *s, uint64_t fh); /* NULL if there is none */
/* Closes the handle that a former worker made for this request, and that the kernel never heard of. */
void rw_handle_drop_unanswered(struct rw_request *r);
bool rw_has_cached_opens(struct rw_session *s, uint64_t inode);
bool rw_find_backing(struct rw_session *s, uint64_t nodeid, struct rw_backing *ret);
void rw_handle_put(struct rw_session *s, struct rw_open *o);
/* @o has emptied a stored file. */
void rw_handle_note_rewrite(struct rw_session *s, struct rw_open *o);

static inline struct rw_handle *rw_handle_of(struct rw_session *s, const struct rw_open *o)
{
	return &s->memory->handles[o - s->opens];
}

static inline struct rw_handle_extension *rw_extension_of(struct rw_session *s, const struct rw_open *o)
{
	return &s->extension->handles[o - s->opens];
}

static inline struct rw_inode *rw_bucket_of(struct rw_session *s, uint64_t nodeid)
{
	return &s->inodes[(nodeid & RW_INODE_MASK) % RW_INODE_BUCKETS];
}

/* The record of the file of @nodeid, or the one that it would replace. Under `lock`. */
struct rw_cached_version *rw_cached_version_of(struct rw_session *s, uint64_t nodeid);

/* passthrough.c */
uint64_t rw_file_nodeid(struct rw_session *s, const NsInode *n, uint32_t asked_at);
MUST_CHECK int rw_open_passthrough(struct rw_request *r, bool write);
void rw_backing_release(struct rw_session *s, const struct rw_backing *b);

/* directories.c */
struct rw_listing *rw_listing_free(struct rw_listing *l);

#endif
