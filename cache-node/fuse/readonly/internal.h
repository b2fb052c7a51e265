/*
 * internal - the parts of a read-only mount. Each keeps its state to itself, and calls only those on later lines:
 *
 *   session                           start, end and request threads
 *   file_ops, tree_ops, attributes    the operations
 *   open_wait, switch                 opens that wait for data; the change of version
 *   open_check                        opens that wait to learn whether their object is current
 *   live_ops                          requests that ask a store
 *   promotion                         new nodes for files that were sealed or damaged while open
 *   closed, unopened, killed, trim    what is released or cancelled later
 *   covers                            the names that something is mounted on
 *   opens                             the table of the files in use
 *   feeder                            a model's bytes for the kernel, while they arrive
 *   backing, store, prefetch          passthrough; the rest of mapped files; what is fetched ahead
 *   notify, lookups                   messages to the kernel and timers; the kernel's references
 *   slots, open_file, base, nodes     where requests lie; the record of a file in use; entries
 */
#ifndef CACHE_NODE_FUSE_READONLY_INTERNAL_H
#define CACHE_NODE_FUSE_READONLY_INTERNAL_H

#define FUSE_USE_VERSION 314
#include <fuse_lowlevel.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/cache/fill/feed.h"
#include "cache-node/fuse/base/shm.h"
#include "cache-node/fuse/readonly/nodes.h"
#include "cache-node/fuse/readonly/session.h"
#include "common/base/hash_table.h"
#include "common/base/list.h"

#define SESSION_TIMEOUT_S 3600.0 /* of attributes and names: changes are pushed */

/* File handle numbers: kind in the low two bits. Files: a counter above; directories: version place and ordinal. */
enum handle_kind {
	HANDLE_CACHED = 0,
	HANDLE_PASSTHROUGH = 1,
	HANDLE_DIR = 2,
	HANDLE_DIRECT = 3 /* counts as cached, because it can be mapped */
};

/* Guarded by opens_lock. The hashes are a node id, and the first 8 bytes of an object's hash. */
struct open_table {
	struct hash_table by_node, by_object;
};

/* A file that is open, in this process: found again by its node id; made anew by the first use after a restart. */
struct open_file {
	struct hash_link by_node, by_object; /* in those of struct open_table */
	uint64_t node_id;
	struct cache_object *object; /* NULL: an empty file */
	uint64_t size;
	uint64_t ordinal; /* in the tree at place @version, when it was made */
	uint16_t version;
	uint32_t refs;               /* users at this moment, and one while the node has opens */
	bool resident;               /* holds that one */
	struct list unopened;        /* in unopened.files: it is read without having been opened */
	int64_t read_ns;             /* last, then */
	struct list closed;          /* in closed.files: nobody has it open, but it is resident */
	int64_t closed_ns;           /* since then */
	int32_t closed_id;           /* the backing id that it keeps */
	struct list store;           /* in store.files: with a reference */
	int64_t store_ns;            /* its turn comes then */
	_Atomic uint64_t read_bytes; /* that the kernel has asked for; counted only for next_shard.c */
	_Atomic uint64_t stored;     /* bytes that the kernel was given while it is open */
	struct feeder *feeder;       /* the session's, once the file has been a borrower */
	struct cache_borrower borrower;
	_Atomic uint64_t
		*asked; /* a bit for each STORE_UNIT: the kernel asked for all of it; NULL: not known */
};

/* A READ on its way; one a parking place, so none is allocated while serving. */
struct read_op {
	struct cache_read read;
	struct session *session;
	struct profile_op *profile; /* owned, while it is parked */
	struct open_file *file;
	fuse_req_t req;
	uint32_t slot;         /* where its request lies; none: in its parking place */
	_Atomic uint32_t refs; /* the read, and an interrupt being handled */
	_Atomic bool done, started, interrupted;
	_Atomic pid_t direct_reader; /* the thread that waits for it by O_DIRECT; 0: none that is known */
	bool use;                    /* stands for an open: the object has an opener until it ends */
	struct list cancel_link;     /* in notify.cancels */
	bool cancel_queued;          /* guarded by notify.lock */
};

/* Where trim.c is. */
struct trim {
	uint32_t at;       /* place */
	uint32_t left;     /* places of this round; 0: none is under way */
	int64_t resume_ns; /* CLOCK_MONOTONIC: no other round before */
};

struct session {
	struct shm shm;
	struct nodes *nodes;
	struct session_view view;
	struct mounter_client *mounter; /* borrowed */
	struct fuse_session *fuse;
	int dev_fd;
	_Atomic bool passthrough; /* until the kernel says no */
	bool no_open;             /* files and folders are read without having been opened */
	bool stores;              /* the kernel is given the rest of files */
	bool taken_over;          /* another worker served it before */

	pthread_rwlock_t tree; /* guards trees, and versions and current of the memory */
	struct vfs_tree *trees[SHM_VERSIONS_MAX];
	pthread_mutex_t
		opens_lock; /* guards each open_file, the lists that it is in, and the mode of a node that is opened or released */

	/* The private state of the parts. */
	struct request_threads *threads;
	struct slots *slots;
	struct notifier *notify;
	struct open_table opens;
	_Atomic uint64_t replacements; /* of the file of a node; changes under opens_lock */
	struct covers *covers;
	uint64_t kept[64]; /* guarded by tree: covered nodes that are behind; others follow with these */
	_Atomic uint32_t kept_count;
	int64_t kept_due_ns; /* the notifier's: when it looks at those again */
	struct promotions *promotions;
	struct closed_files *closed;
	struct unopened_files *unopened;
	struct killed_readers *killed;
	struct backing *backing;
	struct storer *storer;
	struct feeder *feeder;
	struct predictors *predictors;
	struct live_ops *live;      /* NULL without SHM_LIVE */
	struct open_waits *waits;   /* NULL: no open waits */
	struct open_checks *checks; /* NULL: the mount keeps its version */

	uint32_t recovered, recovered_reads;
	_Atomic uint64_t requests, reads, opened_passthrough, opened_cached, errors;
};

/* ---- base.c ---- */

static inline struct session *session_of(fuse_req_t req)
{
	return fuse_req_userdata(req);
}

/* Answers with an errno made from a negative code, and counts it. */
void session_reply_error(struct session *s, fuse_req_t req, int code);

/* Before a reply from @bytes that this thread has not just written. The kernel takes no page fault for a process that is being
 * killed, and ends the request whose reply needed one with EIO (fuse_dev_do_write). Here the fault comes before the reply: if the
 * process ends in it, the next one answers. */
void session_fault_in(const void *bytes, size_t len);

/* The tree entry of a node; session.tree is held. 0, -ESTALE, -EIO... */
MUST_CHECK int session_entry(struct session *s, const struct shm_node *node, struct vfs_entry *ret);

/* The same of a node id, taking the lock. */
MUST_CHECK int session_entry_of(struct session *s, uint64_t id, struct vfs_entry *ret);

/* What stat shows for @e of the version at that place; session.tree is held. */
void session_attributes(const struct session *s, uint32_t version, const struct vfs_attr *e, uint64_t ino,
			struct stat *st);

/* ---- slots.c ---- */

/* Slots and parking places that hold nothing. 0 or -ENOMEM; slots_done() ends it in either case. */
MUST_CHECK int slots_init(struct session *s);
void slots_done(struct session *s);

/* Answers what a former worker left. */
void slots_answer_leftovers(struct session *s);

/* A second belt: what a former worker had read and left nowhere is delivered again. Before any thread serves, and only if no READ
 * or OPEN waits: the kernel would deliver those again too, under other numbers, and throw the answers away that they get here. */
void slots_ask_for_lost(struct session *s);

/* A slot for the next request; waits for one. Then it is processed, or given back. */
uint32_t slots_get(struct session *s);
void slots_process(struct session *s, uint32_t slot);
void slots_free(struct session *s, uint32_t slot);

/* The slot of the request that this thread is answering, which is of no kind that is parked. */
struct shm_slot *session_current_slot(struct session *s);

/* Its enum shm_slot_effect, wherever it lies. */
_Atomic uint32_t *session_current_effect(struct session *s);

/* What holds the request that this thread is answering: it is the caller's from here on, who answers later. */
uint32_t slots_take_holder(void);

/* Calls @answer as if the request in @holder, which was taken, were being processed by this thread; then the holder is free. */
void slots_answer_held(struct session *s, uint32_t holder, void (*answer)(void *ctx), void *ctx);

/* The OPEN in @holder will wait: it leaves its slot to others. What holds it now; waits for a parking place. */
uint32_t slots_park_held(struct session *s, uint32_t holder);

/* Reads under way, and opens that wait. */
uint32_t slots_reads(struct session *s);

/* The read_op for the READ in @holder; waits for one while SHM_PARKED reads are on their way. Its last reference gives
 * back both. */
struct read_op *slots_read_op(struct session *s, uint32_t holder);
MUST_CHECK bool read_op_ref(struct read_op *op); /* false: none was left */
void read_op_unref(struct read_op *op);

/* The read_op of a parking place, whether it is in use or not. NULL beyond the last place that was ever used. */
struct read_op *slots_read_op_at(struct session *s, uint32_t place);

/* The READ will wait: its slot is needed for others. For whoever holds a reference of @op. */
void slots_park(struct read_op *op);

/* Until no READ is on its way: each ends by its deadline at the latest. */
void slots_wait_for_reads(struct session *s);

/* ---- lookups.c ---- */

/* The references counted for the request that this thread is answering. */
struct lookups {
	struct shm_slot *slot;
	uint32_t former; /* so many were counted by workers that were killed */
};
struct lookups lookups_begin(struct session *s);
bool lookups_have_room(const struct lookups *l);

/* One was counted on that node. Without room it is not noted, and never taken back. */
void lookups_note(struct lookups *l, uint64_t id);

/* After the reply; @taken: the kernel took it. */
void lookups_end(struct session *s, struct lookups *l, bool taken);

/* ---- tree_ops.c ---- */
void op_lookup(fuse_req_t req, fuse_ino_t parent, const char *name);
void op_forget(fuse_req_t req, fuse_ino_t id, uint64_t count);
void op_forget_multi(fuse_req_t req, size_t count, struct fuse_forget_data *forgets);
void op_getattr(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *fi);
void op_readlink(fuse_req_t req, fuse_ino_t id);
void op_opendir(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *fi);
void op_readdir(fuse_req_t req, fuse_ino_t id, size_t size, off_t off, struct fuse_file_info *fi);
void op_readdirplus(fuse_req_t req, fuse_ino_t id, size_t size, off_t off, struct fuse_file_info *fi);
void op_releasedir(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *fi);
void op_statfs(fuse_req_t req, fuse_ino_t id);

/* ---- live_ops.c; all but the first two only with session.live ---- */
MUST_CHECK int live_ops_new(struct session *s); /* 0 or -errno */
void live_ops_free(struct session *s);

/* Fails the requests that wait, and ends their threads. */
void live_ops_stop(struct session *s);

/* From here on a sync makes the kernel's names expire. After notify_start(). */
void live_follow_syncs(struct session *s);

/* Processes the requests that a former worker left waiting. After slots_answer_leftovers(). */
void live_answer_leftovers(struct session *s);

/* In place of op_lookup() and op_readdir(). */
void live_lookup(fuse_req_t req, fuse_ino_t parent, const char *name);
void live_readdir(fuse_req_t req, fuse_ino_t id, size_t size, off_t off, bool plus);

/* A read found that the file of this open node has changed: its name is looked up again. */
void live_changed(struct session *s, uint64_t id);

/* The same for a lookup that comes anyway. False: it would find the same file, until a sync. */
bool live_forget(struct session *s, uint64_t id);

/* As prefetch_opened(), for the node @id. It does nothing without session.live. */
void live_opened(struct session *s, uint64_t id);

/* ---- attributes.c ---- */
void op_getxattr(fuse_req_t req, fuse_ino_t id, const char *name, size_t size);
void op_listxattr(fuse_req_t req, fuse_ino_t id, size_t size);

/* ---- file_ops.c ---- */
void op_open(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *fi);
void op_read(fuse_req_t req, fuse_ino_t id, size_t size, off_t off, struct fuse_file_info *fi);
void op_release(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *fi);

/* Answers an OPEN of @f, of which it takes a reference. */
typedef void open_answer_fn(struct session *s, fuse_req_t req, fuse_ino_t id, struct open_file *f,
			    struct fuse_file_info *fi);
open_answer_fn open_now;
open_answer_fn open_checked; /* prefetching has been told already */

/* ---- killed.c ---- */

/* Sets up session.killed, which the session frees. 0 or -ENOMEM. */
MUST_CHECK int killed_new(struct session *s);

/* @op, which was started and waits, is cancelled if @thread is killed; 0: there is none to watch. */
void killed_watch(struct read_op *op, pid_t thread);
/* The notifier's, under no lock: cancels them, if a look is due. Else when it is (CLOCK_MONOTONIC), or 0. */
int64_t killed_look(struct session *s);

/* ---- open_wait.c ---- */
MUST_CHECK int open_waits_new(struct session *s, open_answer_fn *answer_open); /* 0 or -ENOMEM */
void open_waits_free(struct session *s);                                       /* answers all */

/* Whether the OPEN waits for the rest of @f: then it is answered later, and the reference of @f is taken. */
MUST_CHECK bool open_waits(struct session *s, fuse_req_t req, fuse_ino_t id, struct open_file *f,
			   const struct fuse_file_info *fi);

/* ---- open_check.c ---- */
MUST_CHECK int open_checks_new(struct session *s, open_answer_fn *answer_open); /* 0 or -errno */
void open_checks_free(struct session *s);                                       /* answers all */

/* As open_waits(), for the store's first response. */
MUST_CHECK bool open_checks(struct session *s, fuse_req_t req, fuse_ino_t id, struct open_file *f,
			    const struct fuse_file_info *fi);

/* Fetches a small file whose predecessor could not be read, before it is replaced too. Under any lock. */
void open_checks_refetch(struct session *s, const char *path);

/* ---- open_file.c ---- */

/* opens_lock is held. True: it was the last one, and the caller frees the file without the lock. */
MUST_CHECK bool open_file_drop(struct session *s, struct open_file *f);
void open_file_free(struct open_file *f);
/* Drops a reference, and frees the file with the last. No lock is held. */
void open_file_put(struct session *s, struct open_file *f);

/* ---- opens.c ---- */
void opens_init(struct session *s, const struct cache *cache);
void opens_done(struct session *s);

/* The file of a node, with one reference more. 0, -ESTALE, -EISDIR, what the view says. */
MUST_CHECK int open_file_get(struct session *s, uint64_t id, struct open_file **ret);
/* The same of one that is there already; NULL: none is. opens_lock is held. */
struct open_file *open_file_find(struct session *s, uint64_t node_id);
/* The file has openers: its object is no victim, and the record stays found. The caller has a reference. */
void open_file_hold(struct open_file *f);
void open_file_let_go(struct session *s, struct open_file *f);

/* ---- covers.c ---- */
MUST_CHECK int covers_new(struct session *s); /* 0 or -ENOMEM */
void covers_free(struct session *s);

/* Asks the mounter, unless that was tried within @age_ns. May take a second, or ten if that is 0. 0, or -errno with a
 * message: what was known stays. */
MUST_CHECK int covers_refresh(struct session *s, int64_t age_ns, struct err *err);

/* Whether any name is covered; whether the one with this inode number is. Under any lock. */
bool covers_any(const struct session *s);
bool covers_has(struct session *s, uint64_t ino);

/* Without opens, that is true of every file that has been read. */
bool covers_may_be_open(const struct session *s, const struct shm_node *node, enum vfs_type type);

/* Makes a covered node stand for the entry @key of the same type. False while it is in use. session.tree is held. */
MUST_CHECK bool covers_replace(struct session *s, struct shm_node *node, enum vfs_type type,
			       const struct nodes_key *key);

/* ---- promotion.c ---- */

/* Sets up session.promotions, which the session frees. 0 or -ENOMEM. */
MUST_CHECK int promotions_new(struct session *s);

/* The last handle of @f was closed. Once its object is sealed, opens pass through, so the node's pages are dropped then. */
void open_file_drop_pages_at_seal(struct session *s, const struct open_file *f);

/* ---- unopened.c ---- */

/* Sets up session.unopened, which the session frees. 0 or -ENOMEM. */
MUST_CHECK int unopened_new(struct session *s, int64_t idle_ns);

/* A READ of @f, which has bytes, begins at @off. True: it stands for an open of its own. No lock is held. */
MUST_CHECK bool unopened_read(struct session *s, struct open_file *f, uint64_t off);

/* The last bytes of @f were read. The caller has a reference; no lock is held. */
void unopened_read_end(struct session *s, struct open_file *f);

/* The object is complete: what holds it open lets it go. */
void unopened_sealed(struct session *s, const struct hash256 *object);

/* Lets go of files that nobody read for a while. When to call it again (CLOCK_MONOTONIC); 0: unopened_read() says. */
int64_t unopened_expire(struct session *s);

/* ---- closed.c ---- */

/* Sets up session.closed, which the session frees. 0 or -ENOMEM. */
MUST_CHECK int closed_new(struct session *s);

/* The last open of @f, which was passed through, was closed: it stays as it is for a while. False: it shall not, and the caller
 * lets it go. opens_lock is held. */
MUST_CHECK bool closed_keep(struct session *s, const struct shm_node *node, struct open_file *f);

/* It is opened: it stays for that. opens_lock is held. */
void closed_reopen(struct session *s, struct open_file *f);

/* The object shall leave, or was lost: nobody has it open any more who only might open it again. No lock is held. */
void closed_let_go(struct session *s, const struct hash256 *object);

/* The kernel forgot some of the names of a node, perhaps the last. No lock is held. */
void closed_forgotten(struct session *s, uint64_t node_id);

/* Lets go of what stayed long enough, or is too much. When to call it again (CLOCK_MONOTONIC); 0: closed_keep() says. No lock is
 * held. */
int64_t closed_expire(struct session *s);

/* Whether there is too much. Any thread. */
bool closed_are_many(const struct session *s);

/* ---- prefetch.c ---- */

/* 0 or -ENOMEM; prefetch_free() follows in either case. */
MUST_CHECK int prefetch_new(struct session *s);
void prefetch_free(struct session *s);

/* The predictor that follows the order of READDIR. Borrowed. */
struct ahead *prefetch_ahead(struct session *s);

/* The kernel reads this range of @f, perhaps in a scan of large files. No lock is held. */
void prefetch_note_scan(struct session *s, struct open_file *f, uint64_t offset, uint64_t length);

/* The file at @ordinal of the version at that place was opened: those that will be next are fetched. No lock is held. */
void prefetch_opened(struct session *s, uint16_t version, uint64_t ordinal);

/* Takes the read order of a job. */
void op_ioctl(fuse_req_t req, fuse_ino_t id, unsigned int command, void *arg, struct fuse_file_info *fi,
	      unsigned flags, const void *in, size_t in_len, size_t out_len);

/* A reader reads a range of @object, or with @length 0 has opened it. @object is only compared. */
void prefetch_note(struct session *s, const struct cache_object *object, uint64_t offset, uint64_t length);

/* Whether files are being fetched along an order that a job gave. */
bool prefetch_is_active(struct session *s);

/* Cancels its fetches and ends its thread. No request is being served. */
void prefetch_stop(struct session *s);

/* ---- backing.c ---- */

#define BACKING_LEAST CACHE_PASSTHROUGH_MIN /* bytes; a smaller file is here with one READ, and stays */

/* Sets up session.backing, which the session frees. 0 or -ENOMEM. */
MUST_CHECK int backing_new(struct session *s);

/* Whether its opens pass through once it is complete, rather than that the kernel keeps its pages (docs/design/fuse.md). */
bool backing_is_worth_it(const struct session *s, const struct open_file *f);

/* Whether an open of this node could be passed through if the mounter were asked; where it is open in cached mode, one of the
 * node that then takes its place. opens_lock is held. */
bool backing_is_wanted(struct session *s, struct shm_node *node, struct open_file *f);

/* Asks the mounter: a backing id, or 0 after a log line, or that this file can have none, or none yet. May take a second; no lock
 * is held. */
#define BACKING_REFUSED (-1)
#define BACKING_PUT_OFF (-2)
int32_t backing_ask(struct session *s, struct open_file *f);

/* Gives the answer to the node (NULL: it is gone): 0. An id that it has no use for comes back, to be closed. opens_lock is held. */
int32_t backing_install(struct session *s, struct shm_node *node, int32_t id);

/* Closes an id, now or later; 0 is fine. No lock is held. */
void backing_close(struct session *s, int32_t id);

/* Closes it later; under any lock. */
void backing_close_later(struct session *s, int32_t id);

/* Closes those that could not be closed yet, if the mounter can be asked again. When to call it again (CLOCK_MONOTONIC); 0: none is
 * left. No lock is held. */
int64_t backing_close_rest(struct session *s);

/* ---- notify.c ---- */

/* What the notifier runs for the parts above it, under no lock. */
struct notify_chores {
	int64_t (*expire)(
		struct session *s); /* returns when it is due again (CLOCK_MONOTONIC); 0: notify_at() says */
	void (*trim)(struct session *s, struct trim *t);
};

/* Sets session.notify if it succeeds. @chores is borrowed. 0 or -errno. */
MUST_CHECK int notify_start(struct session *s, const struct notify_chores *chores);
void notify_stop(struct session *s);
void notify_entry(struct session *s, uint64_t parent, const char *name, size_t len);
void notify_inode(struct session *s, uint64_t node_id);
void notify_cancel(struct session *s, struct read_op *op); /* takes a reference of @op, unless none is left */

/* At that time (CLOCK_MONOTONIC), or before, notify_chores.expire runs. */
void notify_at(struct session *s, int64_t ns);

/* Called by the teller: @length bytes were given to the kernel, or could not be. */
typedef void notify_stored_fn(struct session *s, uint64_t length, bool failed);

/* Gives the kernel bytes of a node to keep; they stay the caller's until @stored is called. False: out of memory. */
MUST_CHECK bool notify_store(struct session *s, uint64_t node_id, const uint8_t *bytes, uint64_t offset,
			     uint64_t length, notify_stored_fn *stored);

/* The same on the calling thread, which can block until a READ of those pages is answered. False: it failed. */
bool notify_store_now(struct session *s, uint64_t node_id, const uint8_t *bytes, uint64_t offset,
		      uint64_t length);

/* Gives such a thread descriptors of its own: the device and the standard ones. Linux 5.9; an older kernel leaves all as it is. */
void notify_keep_device_only(const struct session *s);

/* The teller runs @call after the notices before it, unless the session ends or memory is short. */
typedef void notify_call_fn(struct session *s, uint64_t argument);
void notify_call(struct session *s, notify_call_fn *call, uint64_t argument);

/* Only for such a call, under no lock: the kernel looks the name up again at its next use. It needs FUSE_EXPIRE_ONLY. */
void notify_expire_now(struct session *s, uint64_t parent, char *name);

/* Most of the node table is taken: names are to leave (trim.c). */
void notify_crowded(struct session *s);

/* Between the two, the memory says that the kernel may not know of all changes since version place @from. */
void notify_begin(struct session *s, uint32_t from);
void notify_end(struct session *s); /* takes effect when all that was pushed before was sent */

#define DIRECT_BYTES_MIN (UINT64_C(64) << 20) /* of a file that volume.directReads applies to */

/* ---- store.c ---- */
#define STORE_UNIT (UINT64_C(64) << 10)

/* @stored: as in struct session_config. 0 or -ENOMEM. */
MUST_CHECK int store_new(struct session *s, _Atomic uint64_t *stored);
uint64_t store_given_bytes(const struct session *s);
void store_count_given(struct session *s, uint64_t bytes);

/* How much the kernel may be given for all open files. It reads /proc. */
uint64_t store_memory_bytes(void);

/* Narrows @loan to what the kernel lacks, and counts that as given. False: nothing is left, or it exceeds @memory_bytes. Under any
 * lock. */
MUST_CHECK bool store_claim(struct session *s, struct open_file *f, struct cache_loan *loan,
			    uint64_t memory_bytes);

/* What is remembered of a file's READs; without memory nothing is. */
void store_file_init(const struct session *s, struct open_file *f);

/* Nobody has it open any more. opens_lock is held. */
void store_file_closed(struct session *s, struct open_file *f);

/* The kernel asked for these bytes, and got them. */
void store_asked(struct open_file *f, uint64_t offset, uint64_t length);

/* The file is open in cached mode and may be complete: its rest is given soon. opens_lock is held. */
void store_add(struct session *s, struct shm_node *node, struct open_file *f);
/* The same of one whose object was dropped, for its bytes were bad or it moved: what was given is given again. */
void store_anew(struct session *s, struct shm_node *node, struct open_file *f);
/* The same of one that a former worker had open. */
void store_adopt(struct session *s, struct shm_node *node, struct open_file *f);

/* The session ends: nothing of it is used by store.c after the first, while the teller may still tell until the second. */
void store_stop(struct session *s);
void store_done(struct session *s);

/* ---- feeder.c ---- */

/* Sets up session.feeder, which the session frees. 0 or -ENOMEM. */
MUST_CHECK int feeder_new(struct session *s);
void feeder_stop(struct session *s); /* waits for its threads */

/* @f is read through the page cache, so what arrives of it may be put there. No lock is held. */
void feeder_note_read(struct session *s, struct open_file *f);

/* Nobody has it open any more. opens_lock is held. */
void feeder_file_closed(struct open_file *f);

/* Whether bytes are on their way into the pages of a node. That can outlast its close by a moment. */
bool feeder_is_storing(struct session *s, uint64_t node_id);

/* ---- trim.c ---- */

/* Goes on with it, for a moment. From the notifier, no lock is held. */
void trim_step(struct session *s, struct trim *t);

/* ---- switch.c ---- */

/* Tells the kernel again what a killed predecessor may not have told it. Before the session serves. */
void switch_tell_again(struct session *s);
/* Lets covered nodes follow that were in use, or are no longer covered. When to call it again (CLOCK_MONOTONIC), or 0. For the
 * notifier, under no lock. */
int64_t switch_catch_up(struct session *s);

#endif
