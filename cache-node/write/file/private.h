/*
 * private - the state of the part `file`. An open file has its committed content, and over that the writes that only this
 * node knows.
 *
 * Lock order: volume_file.locking, volume_file.op, then volume_files.lock or volume_file.lock. Only the first two are held while
 * waiting for a disk or the network, and neither while waiting for room.
 */
#ifndef CACHE_NODE_WRITE_FILE_PRIVATE_H
#define CACHE_NODE_WRITE_FILE_PRIVATE_H

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/write/file/file.h"
#include "cache-node/write/file/state.h"
#include "common/base/list.h"

/* A blob with uncommitted writes. */
struct staged {
	struct list link;
	struct work_item work;
	struct volume_file *file;
	struct blob_writer writer;
	NsBlob message;
	struct holders holders; /* that have it synced */
	bool is_local;          /* this node is one of them */
	bool in_transit;        /* see collect_begin_transit() */
	int result;             /* of making it durable; -EINPROGRESS before the first attempt */
};

#define FILE_BUCKETS 1024u

/* The files that the masters know to be open here. Only the thread that has set `is_reporting` changes it. */
struct holds {
	atomic_bool is_reporting;
	_Atomic int64_t epoch_ns;    /* see HoldReport; 0: the masters may not know this node as a reader */
	_Atomic int64_t reported_ns; /* by the namespace's clock */
	_Atomic int64_t looked_ns;   /* by the monotonic clock, like the next */
	_Atomic int64_t used_ns;     /* when a file was last open; 0: not since this node has left */
	uint64_t *ids;               /* owned; sorted */
	size_t count;

	/* These are set by holds_tend() */
	int64_t pending_ns;     /* Totals.surveyed_ns at the last poll, if a survey was open; else -1 */
	atomic_bool is_stalled; /* two polls in a row have seen the same */
};

#define JOURNAL_SLOTS 256u

/* One file with a page for each short journal. */
struct shared_journal {
	pthread_mutex_t lock;           /* a leaf, held while the file is made or deleted; guards the rest */
	int fd;                         /* -1: there is none. It stays the same while a slot is used */
	uint64_t inodes[JOURNAL_SLOTS]; /* 0: the slot is free */
};

struct volume_files {
	struct shared_journal shared_journal;
	int64_t started_ns;
	atomic_bool has_no_former_journals;
	_Atomic uint64_t written_bytes;
	_Atomic uint64_t read_bytes; /* of staged data, by programs; the cache counts the rest */
	_Atomic uint64_t commits;    /* by this node */
	atomic_uint dirty_files;     /* whose dirty_ns is set */
	atomic_uint locked_files;    /* on which a handle may hold a lock */
	_Atomic int64_t flushed_ns;  /* the namespace's time of the last flush that this node has heard of */
	_Atomic uint64_t read_versions[251];     /* of Scratch files that were opened for reading */
	struct size_limits *_Atomic size_limits; /* owned; NULL until a directory is known to have one */
	_Atomic int64_t unlimited_until_ns;      /* when to look for such a directory again */
	struct holds holds;
	struct write_burst small_blobs;

	pthread_mutex_t lock; /* guards the rest */
	struct file_bucket {
		struct list files;
		_Atomic int64_t commit_ns; /* of the last commit of any of them */
	} buckets[FILE_BUCKETS];
	size_t file_count;
};

struct volume_file {
	struct list link; /* this and the next two: volume_files.lock */
	unsigned refs;
	bool scheduled;
	struct work_item work;
	struct volume *volume;
	uint64_t id;
	atomic_uint users, writers;
	_Atomic struct file_state state; /* only file_apply() changes it */
	_Atomic uint64_t remote_changes;
	_Atomic uint64_t orphan_lease; /* that came with an unlink */
	_Atomic uint64_t unused_lease; /* the same, if the unlink has granted it */
	NsOpeners *_Atomic openers;    /* owned; from the reply to that unlink, or NULL */

	atomic_bool awaits_content;      /* a commit file that this node has created with O_TRUNC */
	atomic_bool has_emptied_version; /* it held a closed version when it was last emptied */
	atomic_bool has_appender;        /* it was opened for appending */
	atomic_bool has_other_writes;    /* than appends, since it was last emptied */
	atomic_int rewriters;            /* open handles that have emptied it */
	atomic_int sync_result;          /* of the last sync, until the last writer closes */
	atomic_int write_error;          /* the errno of a write that failed and was not made good */
	_Atomic uint64_t failed_offset;  /* of that write */
	_Atomic int64_t flushed_ns;      /* the last flush for which its writes were committed */
	atomic_bool closed; /* its last writer has closed it, rather than vanished with the machine */

	atomic_bool shared;   /* its lease is taken at the first write, and handed over on request */
	atomic_bool recalled; /* another node has asked for it */
	atomic_bool unlocked; /* a lock was released since the last write, so that need not wait */

	pthread_mutex_t locking; /* serializes lock requests; before `op` */
	struct lock_holder {
		uint64_t handle;
		bool lost;
	} *holders; /* owned; this and the next are changed under `locking` and volume_files.lock, `lost` under the second */
	_Atomic size_t holder_count;
	atomic_bool has_lost_lock;
	bool only_flock; /* none of them has a lock of fcntl(2), which every close would release; `locking` */
	struct lock_table *
		lock_table; /* owned; NULL unless this node arbitrates the locks. This and the next three: `locking` */
	struct write_burst lock_burst;
	unsigned lock_recalls;            /* and refusals; each doubles the burst that a delegation needs */
	uint64_t silent_delegation;       /* of another node, which has not returned it in time */
	_Atomic uint64_t lock_delegation; /* the id of lock_table, or 0 */
	_Atomic int64_t locks_used_ns;    /* when that last answered a request */
	_Atomic uint64_t returning_locks; /* a delegation that lock_work is to return, or 0 */
	struct work_item lock_work;
	bool has_lock_work; /* volume_files.lock */

	pthread_mutex_t op; /* serializes writes and commits, and guards the fields down to `lock` */
	_Atomic uint64_t lease;
	bool durable;  /* see volume_file_make_durable() */
	bool is_draft; /* it was created without a name, so whoever closes it has a caller to answer */
	uint64_t sequence, committed;
	uint64_t base_version;       /* that the uncommitted writes build on; 0: unknown */
	bool only_appends;           /* all of those had VOLUME_APPEND */
	enum commit_reason reported; /* the strongest that the namespace has heard of for `committed` */
	uint64_t last_call;          /* the volume_once of the last replayed write */
	int journal_fd;
	unsigned journal_slot; /* its index in the shared journal plus 1; 0: none */
	uint64_t journal_bytes;
	struct list blobs;
	uint64_t blob_count, uncommitted_bytes;
	struct staged *active; /* the one that is appended to */
	struct stream *stream;
	_Atomic int64_t
		dirty_ns; /* since when it has uncommitted writes; 0: it has none. Changed under both locks */
	unsigned awaited_uploads;     /* by syncs, which need the lease until they end */
	uint64_t spill_checked_bytes; /* the size of the file when spill_if_due() last looked */
	uint64_t spilled_bytes;       /* of its blobs, that the last spill has found moved or moving */
	int64_t leased_ns;            /* when it got the lease */
	uint64_t overwritten_bytes;   /* staged bytes that the uncommitted writes have replaced or removed */
	uint64_t compact_at_bytes;    /* so many of those cause a commit */
	uint64_t
		uncompacted_bytes; /* the same of earlier commits, whose compaction a delegation has put off */
	struct blob_usage *usage;  /* owned; as of the last compaction */
	size_t usage_count;

	pthread_mutex_t lock; /* guards the rest; those after `content` are changed under both locks */
	pthread_cond_t idle;
	unsigned syncing; /* blobs */
	char *path;       /* owned; as last seen, so perhaps from before a rename. NULL: not known */
	char *first_path; /* owned; when its writers began or last emptied it. NULL: not known */
	struct content *content;
	struct extents overlay;
	size_t overlay_capacity;
	uint64_t keep_bytes, size,
		version; /* with uncommitted writes: of the content that is left; of the file */
	int64_t mtime, ctime;
	const struct volume_listener *last_writer; /* of the last write; only compared */
	uint64_t writer_changes;                   /* how often that has changed */
	struct file_attributes {
		uint32_t mask, mode, uid, gid;
		int64_t atime;
	} attributes; /* that were set since the last commit */
};

#define JOURNAL_ATTRIBUTES UINT32_MAX       /* as the length of an entry */
#define JOURNAL_HOLE       (UINT32_MAX - 1) /* the same; `blob` has the length of the hole */

/* One write, truncation or change of attributes (docs/formats/staging.md). */
struct journal_entry {
	uint32_t checksum, boot;
	uint64_t lease, sequence, call;
	int64_t mtime;
	uint64_t offset; /* of a truncation: the new size */
	uint64_t blob;
	uint32_t blob_offset;
	uint32_t length; /* 0: a truncation. What does not fit into the blob starts the blob `sequence` */
};

static inline struct file_state file_state(const struct volume_file *f)
{
	return f->state;
}

static inline bool file_is_loaded(const struct volume_file *f)
{
	return file_state(f).data != DATA_UNLOADED;
}

static inline bool file_has_failed(const struct volume_file *f)
{
	return file_state(f).data == DATA_FAILED;
}

static inline bool file_is_linked(const struct volume_file *f)
{
	return file_state(f).name == NAME_LINKED;
}

static inline bool file_has_only_appenders(const struct volume_file *f)
{
	return f->has_appender && !f->has_other_writes && !f->rewriters;
}

static inline void file_drop_stream(struct volume_file *f)
{
	f->volume->hooks->close_stream(TAKE(f->stream), nullptr);
}

/* ---- locks.c ---- */

/* Returns the locks in the background if they were recalled, or are no longer used. Under volume_files.lock. */
void file_tend_locks(struct volume_file *f);

/* ---- table.c ---- */

/* Changes the state, and aborts if that is no valid transition. Events of lease and data need `op`, except FILE_WRITES_LOST. */
void file_apply(struct volume_file *f, enum file_event event);
/* Commits or releases it in the background, if that is due. */
void file_schedule(struct volume_file *f);

/* The ids of the files that are open for writing, followed by 0; the caller frees them. NULL: out of memory. */
MUST_CHECK uint64_t *files_list_written(struct volume *v);

/* ---- kind.c ---- */

/* The file's path now, which the caller frees. NULL if it is not known, or decides nothing. It may ask the masters. */
MUST_CHECK char *file_find_path(struct volume_file *f);
/* Whether by its name it keeps what a killed writer has written. It may ask the masters. */
bool file_outlives_writer(struct volume_file *f);
/* Sets the path that decides whether the file is a stream, and takes ownership of it. NULL: the next that is found decides. */
void file_set_first_path(struct volume_file *f, char *path);
/* Sets that to the file's path now, unless it has one. */
void file_note_writer(struct volume_file *f);

/* ---- lease.c; all but the first under `op` ---- */

/* Replay the journal if that is still to do. */
MUST_CHECK int file_load(struct volume_file *f);
MUST_CHECK int file_load_locked(struct volume_file *f);
void file_begin_lease(struct volume_file *f, uint64_t lease);
/* Gets the lease, and settles a commit that is in doubt. */
MUST_CHECK int file_prepare_write(struct volume_file *f);
void file_release_if_closed(struct volume_file *f);
void file_hand_over(struct volume_file *f);

/* ---- holds.c ---- */

/* Reports the open files now. */
MUST_CHECK int holds_report_now(struct volume *v);

/* ---- locks.c ---- */
/* Sends an ACQUIRE, which fails with -EIO if a handle of the file has lost a lock. */
MUST_CHECK int file_send_acquire(struct volume_file *f, NsRequest q, NsReply **ret);

/* ---- reader.c ---- */
struct content *file_content(struct volume_file *f);             /* a reference */
void file_set_content(struct volume_file *f, struct content *c); /* takes @c; keeps a newer one */
MUST_CHECK int file_refresh(struct volume_file *f);
/* The same, from the cache if that has it. The content then lacks what only uploads and writers need. */
MUST_CHECK int file_revalidate(struct volume_file *f);
/* After -ESTALE: imports the file again if it may have been evicted. Returns whether it exists now. */
bool file_import_again(struct volume_file *f);
uint64_t file_size(struct volume_file *f);

/* ---- writer.c and journal.c, under `op` ---- */
MUST_CHECK int file_append(struct volume_file *f, struct journal_entry e, const uint8_t *bytes);
MUST_CHECK int file_replay(struct volume_file *f, const struct journal_entry *e);
/* Adds a change of attributes to the uncommitted writes. */
MUST_CHECK int file_append_attributes(struct volume_file *f, const NsInode *wanted, uint32_t mask);
/* Forgets the uncommitted writes. */
void file_reset(struct volume_file *f);
MUST_CHECK int file_journal_add(struct volume_file *f, struct journal_entry *e);
MUST_CHECK int file_journal_replay(struct volume_file *f);
void file_journal_delete(struct volume_file *f);
/* These two need no lock: find the slots that a former worker has used; the file of one, or 0. */
MUST_CHECK int journals_open(struct volume *v);
uint64_t journals_slot_inode(struct volume *v, unsigned index);
uint64_t file_journal_inode(const char *name); /* 0 if that is no journal's name */

/* ---- size_limit.c ---- */

/* Whether a directory of the volume has a size limit. It may ask the masters. */
bool size_limits_exist(struct volume *v);

/* ---- whole.c ---- */

/* Before a file of a Cache volume is opened for reading. -ENOENT while another node has not closed or synced it yet. */
[[nodiscard]] int file_require_finished(struct volume_file *f);

/* Before a file of a Cache volume is opened. -ESTALE if its data or its writer is lost; it then has no name any more. */
MUST_CHECK int file_require_whole(struct volume_file *f, bool will_read);
void content_free_fetched(struct content *c);

/* If *@result says that a Cache volume has lost data of @c, unlinks that file, sets *@result anew and returns true. */
bool content_drop_if_lost(const struct content *c, int *result);

/* ---- label.c ---- */

/* The label of its blob @id, from what this node has in memory. It sends no request. Takes `lock`. */
void file_label(struct volume_file *f, struct blob_id id, struct blob_label *ret);

/* ---- placement.c ---- */

/* Ends the appends to @b, and sets its message and label. */
MUST_CHECK int staged_seal(struct staged *b, struct blob_label *ret_label);
/* Seals @b, and has it synced on as many nodes as the dataset asks for, or as there are. */
MUST_CHECK int staged_make_durable(struct staged *b);

/* Whether @b needs that call again: it has failed, or only other nodes have the blob and one of them has left or is leaving. */
bool staged_needs_holders(struct staged *b);

/* After that: whether only an upload can acknowledge it. */
bool staged_has_few_copies(const struct staged *b);

/* ---- commit.c, under `op` ---- */
void file_sync_blob(struct staged *b);
void file_await_blobs(struct volume_file *f, unsigned at_most);
/* With @progress the upload is urgent; it gets the time to wait for, and the path, for which it has NS_PATH_MAX + 1 bytes. */
MUST_CHECK int file_commit(struct volume_file *f, NsRequest *progress);
/* Commits what a flush has to store. A stream is complete at every moment, so it counts as synced and can replace an object. */
MUST_CHECK int file_commit_for_flush(struct volume_file *f);

/* Makes all writes as durable as a sync does, so that nothing that the next writer does can undo them. */
MUST_CHECK int file_sync_for_handover(struct volume_file *f);

/* ---- rewrite.c, under `op` ---- */

/* The extents that the file has after a commit; the caller frees the items, which are NULL if memory is exhausted.
 * Holding `lock` instead of `op` is enough. */
struct extents file_merged_extents(struct volume_file *f, const struct content *c);
/* These two write bytes of the file again, as far as they can. The first is for a file with uncommitted writes. */
void file_stage_small_object(struct volume_file *f);
void file_compact(struct volume_file *f, bool has_dead_data);

/* ---- spilled.c: reads the blob of @x from its temporary object ---- */

/* Whether an earlier read has found it there. */
bool spilled_is_known(struct content *c, const struct extent *x);
/* Returns as content_read() does. */
MUST_CHECK int spilled_read(struct content *c, uint64_t stream, const struct extent *x, uint8_t *buffer,
			    struct err *err);
/* Accepts NULL. */
void spilled_blobs_free(struct spilled_blob *all);

/* ---- spill.c: moves the staged data of an open file into a temporary object ---- */

/* Starts that if the file is about to fill the staging area. Under `op`. */
void spill_if_due(struct volume_file *f);
/* Waits until a spill has ended. -ENOSPC if that is impossible or would free too little; -EAGAIN if the store has failed; -EIO if
 * it has refused. The caller holds no file's lock. */
MUST_CHECK int spill_file(struct volume_file *f);
/* The same for several open files, however small. Returns the best result. */
MUST_CHECK int spill_open_files(struct volume *v);

#endif
