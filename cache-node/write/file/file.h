/*
 * file - the open files of a volume, and the content of files. Most of its calls are declared in volume.h.
 */
#ifndef CACHE_NODE_WRITE_FILE_FILE_H
#define CACHE_NODE_WRITE_FILE_FILE_H

#include "cache-node/write/mirror/mirror.h"

/* ---- table.c ---- */

/* Set up and free v->files. 0 or -ENOMEM. */
MUST_CHECK int files_open(struct volume *v);
void files_close(struct volume *v);
/* A reference, which is not a use. NULL if it is not open and not @create, or memory is exhausted. */
struct volume_file *file_get(struct volume *v, uint64_t id, bool create);
struct volume_file *file_put(struct volume_file *f);
DEFINE_CLEANUP(struct volume_file *, file_put)
uint64_t file_id(const struct volume_file *f);
struct volume *file_volume(const struct volume_file *f);
bool file_has_users(const struct volume_file *f);
/* Whether it is open for writing here, and was not unlinked. */
bool file_can_be_named(const struct volume_file *f);
/* Asks the node that writes the file @id to hand it over, if that is this one. */
void file_recall(struct volume *v, uint64_t id);
/* Commits and releases the files for which that is due, in the background. Returns their leases, which the caller frees. */
uint64_t *files_tend(struct volume *v, size_t *ret_count);
/* Has the open files committed for the flush that began at the namespace's @time_ns. Returns whether that is a new one. */
bool files_note_flush(struct volume *v, int64_t time_ns);
/* On this node, since the volume was opened. */
uint64_t files_written_bytes(const struct volume *v);
uint64_t files_read_bytes(const struct volume *v);
/* Keep writers out while the file's streamed upload is taken from it. NULL, without the lock, if the file stays busy. */
struct stream **file_lock_stream(struct volume_file *f);
void file_unlock_stream(struct volume_file *f);
/* Between those two: whether @c is the result of this node's last write to the file. */
bool file_has_written(struct volume_file *f, const struct content *c);

/* ---- lease.c ---- */

/* A request has unlinked the file of @reply->lease, which may be NULL; it @is_new if that request has granted it. If
 * @may_be_undone, the result is for file_finish_unlink(); else NULL. */
struct volume_file *file_note_unlink(struct volume *v, const NsReply *reply, bool is_new, bool may_be_undone);
/* The store has answered. Takes the reference @f, which may be NULL. */
void file_finish_unlink(struct volume_file *f, bool was_undone);
/* The temporary file has got a name. */
MUST_CHECK int file_note_link(struct volume_file *f);

/* ---- label.c ---- */

/* Follows the reply to a RENAME, if it is about a file that is being written here. */
void file_note_rename(struct volume *v, const NsReply *reply);

/* ---- attributes.c ---- */

/* False if no file has an uncommitted write, truncation or attribute, in this worker or in a former one's journal. */
bool files_may_be_dirty(const struct volume *v);
/* Commits the writes of the file @id, if it is open here. */
MUST_CHECK int file_publish_if_open(struct volume *v, uint64_t id);
/* The mode of @n has changed. */
MUST_CHECK int file_note_mode(struct volume *v, const NsInode *n);
/* Whether a change of attributes could be added to the uncommitted writes of the file @id. */
bool file_defer_attributes(struct volume *v, uint64_t id, const NsInode *wanted, uint32_t mask);

/* ---- holds.c: tells the masters which files are open here, so that they outlive their names ---- */

/* Before a file is opened: makes sure that deletions ask this node. */
MUST_CHECK int holds_register(struct volume *v);
/* After a poll: starts JOB_REPORT_HOLDS if that is due. */
void holds_tend(struct volume *v);
/* That job. */
int holds_report(struct volume *v);

/* ---- recover.c ---- */

/* Commits and releases the files that a former worker has left. */
MUST_CHECK int files_recover(struct volume *v);

/* ---- journal.c ---- */
/* Deletes the journal that files share, unless one of them uses it. */
void journals_close_shared(struct volume *v);

/* ---- locks.c ---- */
/* Renews the locks of all open files, and learns which were lost. */
void locks_renew_all(struct volume *v);

/* Whether a handle on this node may hold a lock. */
bool locks_are_held(const struct volume *v);

/* Returns the @delegation of the locks of the file @id, in the background. */
void locks_recall(struct volume *v, uint64_t id, uint64_t delegation);

/* ---- content.c: one committed state of a file; immutable and reference-counted ---- */
struct content {
	atomic_uint refs;
	struct volume *volume;
	NsReply *reply;         /* owned; has the inode */
	struct extents extents; /* owned */
	bool sent_old_rights;   /* its upload had begun before its mode or owner changed */
	bool has_spills;        /* its upload has found blobs in temporary objects */
	struct cache_object *_Atomic object;
	_Atomic uint64_t holder;  /* id of the node that had the last remote blob */
	uint8_t *_Atomic fetched; /* owned; the bytes of its only extent, if an open has read them */
	struct spilled_blob *_Atomic spilled; /* owned; NULL until one has been read */
};

/* Takes @reply, and the memory of @extents, also if it returns NULL. */
MUST_CHECK struct content *content_new(struct volume *v, NsReply *reply, struct extents extents);
MUST_CHECK int content_fetch(struct volume *v, uint64_t inode, struct content **ret);
/* Of a reply to CONTENT, which it takes. NULL: out of memory. */
MUST_CHECK struct content *content_of_reply(struct volume *v, NsReply *reply);
struct content *content_ref(struct content *c);
struct content *content_unref(struct content *c);
DEFINE_CLEANUP(struct content *, content_unref)
/* -ESTALE: the bytes have moved, or the object has changed. -ENODATA: no live node has a copy. */
MUST_CHECK int content_read(struct content *c, uint64_t stream, uint64_t offset, uint8_t *buffer,
			    uint32_t len, struct err *err);
/* Whether reading it needs nothing from the store. */
bool content_is_at_hand(struct content *c);
/* If the file is as a backup has it, asks the holders for its staged data and returns as replicas_probe() does: -ENODATA if that
 * was deleted since the backup, -ESTALE if @c is outdated. Otherwise 0. */
MUST_CHECK int content_probe_restored(struct content *c);

MUST_CHECK int content_cache_file(struct content *c); /* as volume_cache_file() */

/* The cache's name for a copy of the Scratch file @n. */
void scratch_file_of(struct volume *v, const NsInode *n, struct store_file *ret);

/* ---- spilled.c ---- */

/* As replicas_probe(), and asks the store for a blob that has moved there. */
MUST_CHECK int spilled_or_staged_probe(struct volume *v, const struct extent *x);

/* ---- warm.c: fills the cache with an uploaded object from the data that was uploaded ---- */
struct warming {
	struct list link;
	struct content *content;     /* borrowed */
	struct cache_object *source; /* owned, or NULL: the cached object that the content reads from */
	struct store_file file;
	unsigned users;
	atomic_bool failed;
};
/* From the first call to the end of the second, the blobs of @c stay and serve reads of @object, which is NULL for a Scratch file.
 * False: it is not to be cached. */
bool warm_begin(struct warming *w, struct content *c, const NsObject *object);
void warm_finish(struct warming *w);
/* Both, the second on another thread. */
void warm_in_background(struct content *c, const NsObject *object);
/* A reference to the content from which the cache object @id is being filled, or NULL. */
struct content *warm_find(struct volume *v, const struct hash256 *id);
bool warm_needs_blob(struct blob_id id);
/* The store has @now in place of @old, and either may be NULL: takes @old out of the caches, unless it is the same. */
void warm_discard(struct volume *v, const NsObject *old, const NsObject *now);

/* JOB_SPILL: spills the open files whose space a writer on any node waits for. */
int spill_wanted_files(struct volume *v);

#endif
