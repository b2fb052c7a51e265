/*
 * file - an open file: its committed content, and over that the writes that only this node knows.
 */
#ifndef CACHE_NODE_WRITE_FILE_H
#define CACHE_NODE_WRITE_FILE_H

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/write/internal.h"
#include "common/base/list.h"

/* A blob with uncommitted writes. */
struct staged {
	struct list link;
	struct work_item work;
	struct volume_file *file;
	struct blob_writer writer;
	NsBlob message;
	struct holders holders; /* that have it synced */
	int result;             /* of making it durable; -EINPROGRESS before the first attempt */
};

/* Why writes are committed. Each includes the one before. */
enum commit_reason { COMMIT_PERIODIC, COMMIT_SYNC, COMMIT_CLOSE };

struct volume_file {
	struct list link; /* this and the next two: volume.lock */
	unsigned refs;
	bool scheduled;
	struct work_item work;
	struct volume *volume;
	uint64_t id;
	atomic_uint users, writers;
	atomic_bool unlinked;          /* by this node */
	_Atomic uint64_t orphan_lease; /* that came with the unlink */

	atomic_bool awaits_content;     /* a commit file that this node has created with O_TRUNC */
	atomic_int sync_result;         /* of the last sync, until the last writer closes */
	atomic_int write_error;         /* the errno of a write that failed and was not made good */
	_Atomic uint64_t failed_offset; /* of that write */
	_Atomic int64_t flushed_ns;     /* the last flush for which its writes were committed */
	atomic_bool closed; /* its last writer has closed it, rather than vanished with the machine */

	atomic_bool shared;   /* its lease is taken at the first write, and handed over on request */
	atomic_bool recalled; /* another node has asked for it */
	atomic_bool unlocked; /* a lock was released since the last write, so that need not wait */

	pthread_mutex_t locking; /* serializes lock requests; before `op` */
	struct lock_holder {
		uint64_t handle;
		bool lost;
	} * holders; /* owned; this and the next are changed under `locking` and volume.lock, `lost` under the second */
	_Atomic size_t holder_count;
	atomic_bool has_lost_lock;
	bool only_flock; /* none of them has a lock of fcntl(2), which every close would release; `locking` */

	pthread_mutex_t op; /* serializes writes and commits, and guards the fields down to `state` */
	atomic_bool loaded; /* the journal of a former worker was replayed */
	_Atomic uint64_t lease;
	atomic_bool writable; /* `sequence` continues that lease */
	atomic_bool failed;   /* writes were lost; lasts until the last writer closes */
	bool temporary, durable;
	bool in_doubt; /* a commit got no reply */
	bool synced;   /* WriteThrough: the store has everything */
	uint64_t sequence, committed;
	enum commit_reason reported; /* the strongest that the namespace has heard of for `committed` */
	uint64_t last_call;          /* the volume_once of the last replayed write */
	int journal_fd;
	uint64_t journal_bytes;
	struct list blobs;
	uint64_t blob_count, uncommitted_bytes;
	struct staged *active; /* the one that is appended to */
	struct stream *stream;
	_Atomic int64_t
		dirty_ns; /* since when it has uncommitted writes; 0: it has none. Changed under both locks */
	unsigned awaited_uploads;     /* by syncs, which need the lease until they end */
	uint64_t spill_checked_bytes; /* the size of the file when spill_is_due() last looked */
	int64_t leased_ns;            /* when it got the lease */
	int64_t closed_ns;            /* since when it fails to commit without a writer */

	pthread_mutex_t state; /* guards the rest; those after `content` are changed under both locks */
	pthread_cond_t idle;
	unsigned syncing; /* blobs */
	struct content *content;
	struct extents overlay;
	size_t overlay_capacity;
	uint64_t keep_bytes, size,
		version; /* with uncommitted writes: of the content that is left; of the file */
	int64_t mtime, ctime;
	struct file_attributes {
		uint32_t mask, mode, uid, gid;
		int64_t atime;
	} attributes; /* that were set since the last commit */
};

#define JOURNAL_ATTRIBUTES UINT32_MAX /* as the length of an entry */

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

/* ---- file.c ---- */

/* A reference, which is not a use. NULL if it is not open and not @create, or memory is exhausted. */
struct volume_file *file_get(struct volume *v, uint64_t id, bool create);
struct volume_file *file_put(struct volume_file *f);
DEFINE_CLEANUP(struct volume_file *, file_put)
/* Commits or releases it in the background, if that is due. */
void file_schedule(struct volume_file *f);
/* The same for all files. Returns their leases, which the caller frees. */
uint64_t *files_tend(struct volume *v, size_t *ret_count);
void files_free(struct volume *v);
/* Opens the file of a reply to CREATE for writing. */
MUST_CHECK int file_open_created(struct volume *v, const NsReply *created, struct volume_file **ret);
/* Replays the journal if that is still to do. */
MUST_CHECK int file_load(struct volume_file *f);
/* Under `op`: gets the lease, and settles a commit that is in doubt. */
MUST_CHECK int file_prepare_write(struct volume_file *f);

/* Asks the node that writes the file @id to hand it over, if that is this one. */
void file_recall(struct volume *v, uint64_t id);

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
uint64_t file_journal_inode(const char *name); /* 0 if that is no journal's name */

/* ---- commit.c, under `op` ---- */
void file_sync_blob(struct staged *b);
void file_await_blobs(struct volume_file *f, unsigned at_most);
/* With @progress the upload is urgent; it gets the time to wait for, and the path, for which it has NS_PATH_MAX + 1 bytes. */
MUST_CHECK int file_commit(struct volume_file *f, NsRequest *progress);

/* Makes all writes as durable as a sync does, so that nothing that the next writer does can undo them. */
MUST_CHECK int file_sync_for_handover(struct volume_file *f);

/* ---- stream.c: a write-through of a large file starts while the file is written ---- */
void stream_note_write(struct volume_file *f, uint64_t offset,
		       uint64_t end); /* under `op`; a truncation ends at UINT64_MAX */
struct stream *stream_free(struct stream *s);
/* Completes the stream as the upload of @c for @change. -ENOENT if there is none that fits. */
MUST_CHECK int stream_complete(struct content *c, const NsChange *change,
			       const struct source_condition *condition, struct source_object *ret,
			       struct err *err);

#endif
