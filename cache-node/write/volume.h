/*
 * volume - a writable dataset on this node, as mounts and the S3 gateway use it (docs/design/writes.md).
 *
 * Threads: all calls from any thread. They block while the masters, other nodes or the store make progress, and fail with -EIO
 * after about 30 s without any. Results are 0 or an -errno that a file system may return; the cause of -EIO is logged.
 * The caller frees a reply with ns_reply_free(), also after a failure.
 */
#ifndef CACHE_NODE_WRITE_VOLUME_H
#define CACHE_NODE_WRITE_VOLUME_H

#include <errno.h>
#include <stdatomic.h>

#include "cache-node/datasets/datasets.h"
#include "cache-node/write/layout.h"
#include "common/base/list.h"
#include "common/namespace/messages.h"

#define VOLUME_IO_MAX       (UINT32_C(1) << 20) /* bytes of one read or write */
#define VOLUME_APPEND       UINT64_MAX          /* as an offset: at the end of the file */
#define VOLUME_CURSOR_BYTES (NS_PATH_MAX + 8)
#define VOLUME_BURST_FILES  16u
#define VOLUME_IMPORTED_MAX 50000u /* entries; a larger directory is listed without importing it */

struct volumes;
struct volume;
struct volume_file;

struct volumes_config {
	const NsPolicy *policy; /* without its patterns; NULL: the built-in one */
	struct datasets *datasets;
	struct peers *peers; /* NULL: a single node */
	int disk_fd;         /* the directory below which data is staged; borrowed for good */
	uint64_t bytes_max;  /* of staged data */
	struct staging_layout layout;
	const char *
		replaced_disk; /* a path that has another file system than it once had, or NULL; borrowed for good */
	int64_t masters_wait_ns; /* see volume_set_waiter() */
	int64_t repair_delay_ns; /* before the copies of a node that was shut down are replaced */
	int64_t scrub_ns;        /* all staged data is verified once in this time; 0: never */
	unsigned
		burst_files; /* after so many small files in quick succession, the log and delegations are used */
	bool without_delegation;
	bool has_tenants; /* the namespaces of datasets must not crowd each other out */
};

/* The volumes of a worker, which live as long as the process. */
MUST_CHECK int volumes_new(const struct volumes_config *config, struct volumes **ret);

/* Starts uploads, repairs and clean-up. Call it once the mounts of a former worker have adopted their files. */
MUST_CHECK int volumes_start(struct volumes *all);

/* Takes a copy of the fields of a HeartbeatReply that say which volumes are to be open. Does not block. */
void volumes_note_wakeups(struct volumes *all, const uint64_t *ids, size_t count, uint32_t watched_groups);

/* A reference to the volume of @d, which it opens if necessary. -EROFS if it is not writable. */
MUST_CHECK int volumes_get(struct volumes *all, struct node_dataset *d, struct volume **ret, struct err *err);
struct volume *volume_unref(struct volume *v);
DEFINE_CLEANUP(struct volume *, volume_unref)

enum scrub_result { SCRUB_INTACT, SCRUB_REPAIRED, SCRUB_DAMAGED };
/* Gets the result for one blob. Returns 0 to go on, or -errno to stop. */
typedef int volumes_scrub_fn(void *ctx, const char *dataset, uint64_t bytes, enum scrub_result result);
/* Verifies all copies of written data that this node should have, and replaces bad ones from other nodes. @all may be NULL. */
MUST_CHECK int volumes_scrub(struct volumes *all, volumes_scrub_fn *report, void *ctx);

/* Before the node stops: copies the written data that wants several copies and is on no other running node, for at most 20 seconds.
 * Reports each dataset that may still have such data, or data that wants one copy. @all may be NULL. */
typedef void volumes_left_fn(void *ctx, const char *dataset, uint64_t bytes);
void volumes_hand_over(struct volumes *all, volumes_left_fn *report, void *ctx);

/* Lets the successor of a killed worker repeat a call without repeating its effect. It lies in memory that survives the worker.
 * Callers that repeat nothing pass NULL. */
struct volume_once {
	uint64_t client;     /* random, and used by one call at a time */
	uint64_t sequence;   /* grows with each new call */
	atomic_bool applied; /* false at first */
	bool repeated;
};

/* A mount, whose kernel caches names and attributes. Times are those of clock_boot_ns(). */
struct volume_listener {
	struct list link;
	/* Starts dropping what the kernel has of @item, or with NULL of everything. Does not wait. */
	void (*invalidate)(struct volume_listener *l, const NsCacheItem *item);
	/* Waits until that is done or @until_ns has come. Returns 0, or when the rest has expired by itself. */
	int64_t (*await)(struct volume_listener *l, int64_t until_ns);
	/* Waits until the kernel has no negative entry that was invalidated, which takes a fifth of a second at most. */
	void (*await_negative)(struct volume_listener *l);
};

/* @l is borrowed until the second call, which waits for calls to it. */
void volume_add_listener(struct volume *v, struct volume_listener *l);
void volume_remove_listener(struct volume *v, struct volume_listener *l);

/* Until when the listeners will be told if the inode @id differs from what @reply shows; 0 if they may not be. With a @name,
 * that has to lead from the directory @dir to it as well. */
int64_t volume_lease_end(struct volume *v, uint64_t dir, const char *name, uint64_t id, const NsReply *reply);

/* Until when they will be told if @name appears in @dir. 0 if they may not be, or if @dir has just changed. Does not block. */
int64_t volume_absence_end(struct volume *v, uint64_t dir, const char *name);

/* Saves a copy: if the cache has all that a read wants in @buffer, send() may get those bytes instead, on any thread. */
struct iovec;
struct volume_reply {
	const uint8_t *buffer;
	uint32_t len;
	void (*send)(void *ctx, const struct iovec *data, int count);
	void *ctx;
};

/* Says whether the caller of a request has been interrupted. */
struct volume_waiter {
	bool (*is_interrupted)(const void *ctx);
	bool (*is_killed)(
		const void *ctx); /* by a signal that ends its process; false also if that is unknown */
	const void *ctx;
	int64_t patience_ns; /* any signal ends a longer wait for the store or for room; 0: only a fatal one does */
	struct volume_listener
		*listener; /* of its mount, whose kernel knows what the request changes; may be NULL */
	/* Set by is_killed() for an exiting process that no kill would reach. That does not wait out an outage. May be NULL. */
	const bool *is_unkillable;
	/* Whether no program would see an error of this call. A change that the store refuses then stays pending. May be NULL. */
	bool (*misses_errors)(const void *ctx);
	struct volume_reply *reply; /* may be NULL */
};

/* Until it is called with NULL, this thread's calls wait out an outage of the masters for masters_wait_ns. If the outage has lasted
 * 30 s, an interrupted call fails with -EINTR or -EIO, and may still take effect. @waiter is borrowed. */
void volume_set_waiter(const struct volume_waiter *waiter);

/* How many requests this thread has sent to the masters. */
uint64_t volumes_count_own_requests(void);

/* ---- names ---- */

/* Finds @path below the directory @inode, or with "" that inode. Size and mtime include this node's uncommitted writes. */
MUST_CHECK int volume_lookup(struct volume *v, uint64_t inode, const char *path, NsReply **ret);

/* The same for one name, with the mode, the owner and the symbolic link that the store keeps in the metadata of an object. */
MUST_CHECK int volume_lookup_with_rights(struct volume *v, uint64_t dir, const char *name, NsReply **ret);

/* Whether volume_lookup_with_rights() would ask the store about @n. */
bool volume_needs_rights(const struct volume *v, const NsInode *n);

/* Whether the store may have an owner for @n that has never been read. */
bool volume_may_have_stored_owner(const struct volume *v, const NsInode *n);

/* The path of @inode, for messages. That of an unlinked file is its last name. */
MUST_CHECK int volume_path(struct volume *v, uint64_t inode, char ret[NS_PATH_MAX + 1]);
/* Lists about @count entries (0: a page) in the order of S3 keys, from the name @from on. A directory sorts as "name/".
 * In a large directory, an entry that only the store knows has the id 0. */
MUST_CHECK int volume_list(struct volume *v, uint64_t dir, const char *from, uint32_t count, NsReply **ret);

struct flat_listing;

/* volume_lookup() and volume_list() as steps of the recursive listing @flat, which may be NULL. */
MUST_CHECK int volume_lookup_flat(struct volume *v, struct flat_listing *flat, uint64_t inode,
				  const char *path, NsReply **ret);
MUST_CHECK int volume_list_flat(struct volume *v, struct flat_listing *flat, uint64_t dir, const char *from,
				uint32_t count, NsReply **ret);

/* volume_list(), and caches the entries for the lookups that follow a readdir. */
MUST_CHECK int volume_list_for_lookups(struct volume *v, uint64_t dir, const char *from, NsReply **ret);

/* Whether another page follows @page. It then writes the @from for that. */
bool volume_list_next(const NsReply *page, char ret[VOLUME_CURSOR_BYTES]);

/* -EIO if the directory of @page has lost changes with their nodes. Only mounts show what is left of it. */
MUST_CHECK int volume_list_require_whole(struct volume *v, const NsReply *page);

/* Whether the directory of the first @page is too long to keep all its names in memory. */
bool volume_list_is_long(const NsReply *page);

/* The id of a listed @entry, which it looks up if that is 0. */
MUST_CHECK int volume_entry_id(struct volume *v, const NsInode *entry, uint64_t *ret);

/* Whether @path is a commit file by its name. */
bool volume_is_commit_file(struct volume *v, const char *path);

/* A path below the directory `dir`. */
struct volume_name {
	uint64_t dir;
	const char *path;
};

/* These change names, and in WriteThrough wait for the store. A reply has the inode. */
MUST_CHECK int volume_make_node(struct volume *v, struct volume_once *once, struct volume_name name,
				NsInode *attributes, NsReply **ret);
MUST_CHECK int volume_remove(struct volume *v, struct volume_once *once, struct volume_name name,
			     bool is_directory);
MUST_CHECK int volume_rename(struct volume *v, struct volume_once *once, struct volume_name from,
			     struct volume_name to, bool no_replace, NsReply **ret);
/* @flags are those of setxattr(2). */
MUST_CHECK int volume_set_xattr(struct volume *v, struct volume_once *once, uint64_t inode, NsXattr *xattr,
				uint32_t flags);
MUST_CHECK int volume_remove_xattr(struct volume *v, struct volume_once *once, uint64_t inode,
				   const char *name);

/* A change by an S3 client, for which directories come and go with their entries. All pointers are borrowed, and may be NULL. */
struct key_change {
	enum { KEY_PUT_FILE, KEY_PUT_MARKER, KEY_DELETE_FILE, KEY_DELETE_MARKER } kind;
	struct volume_name name;
	uint64_t file; /* the synced temporary file to put */
	NsHeaders *headers;
	bool if_absent;
	bool is_commit;        /* it is a commit file, whatever its name */
	NsInode *expected;     /* the id and version that it replaces, or else it fails with -ECANCELED */
	NsObject *replaceable; /* from volume_observe() */
};

/* In WriteThrough it waits for the store. */
MUST_CHECK int volume_change_key(struct volume *v, const struct key_change *c, NsReply **ret);
/* -ECANCELED unless the file @inode still has the version of @expected. */
MUST_CHECK int volume_set_headers(struct volume *v, uint64_t inode, NsInode *expected, NsHeaders *headers);

/* Sets the attributes of @wanted that are in @mask. While this node is writing the file, they go out with its next commit. */
MUST_CHECK int volume_set_attributes(struct volume *v, struct volume_once *once, uint64_t inode,
				     NsInode *wanted, uint32_t mask);

/* Gives the file @inode the further name @name in the directory @dir. The reply has the new name's record. */
MUST_CHECK int volume_link(struct volume *v, struct volume_once *once, uint64_t inode, uint64_t dir,
			   const char *name, NsReply **ret);

/* Waits until the store has all that was written at or below @inode, as `larder flush` does. -EOPNOTSUPP without a store. */
MUST_CHECK int volume_flush(struct volume *v, uint64_t inode);

/* Makes the names of all files that this node has created durable, also of those that are still open. */
MUST_CHECK int volume_sync_names(struct volume *v);

/* Has the namespace learn the mode and the owner of the root from the store, if it does not know them. Unless @required, it
 * gives up soon. */
MUST_CHECK int volume_describe_root(struct volume *v, bool required);

/* In WriteThrough, or if it has too few copies, waits until the store has the file @n. */
MUST_CHECK int volume_await_stored(struct volume *v, const NsInode *n);

/* Waits until the store has lost the directories at or below @path that were removed. It gives up at the first that is stuck,
 * or once @proceeds, which it calls while it waits, returns false. */
void volume_await_removed_directories(struct volume *v, const char *path, bool (*proceeds)(void *ctx),
				      void *ctx);

/* Readers with passthrough keep the content that they opened, so it is not for small files, nor for those that are edited. */
static inline bool volume_suits_passthrough(const NsInode *n)
{
	return n->size >= UINT64_C(64) << 20 && !n->edited && !n->lease && !n->link_id;
}

/* Whether this node has exactly the content of @n in its cache. */
bool volume_is_cached(struct volume *v, const NsInode *n);

/* The headers, metadata and tags of the object of @n in the store, which the caller frees with message_free(). They may be as old
 * as spec.freshness allows, or five minutes. NULL if the store has no headers, and with @best_effort also if it does not
 * answer soon. */
MUST_CHECK int volume_stored_headers(struct volume *v, const NsInode *n, bool best_effort, NsHeaders **ret,
				     struct err *err);

/* Gives the object of @n in the store the tags of the Tagging document @xml, or none if that is NULL. Does nothing if there is no
 * object or the store has no tags. -EBUSY: the object has changed. */
MUST_CHECK int volume_store_tags(struct volume *v, const NsInode *n, const char *xml, struct err *err);

/* After an -EIO without a message: sets @err to the volume's last failure, if that is recent. */
void volume_name_cause(struct volume *v, struct err *err);

/* Whether the store can encrypt single objects on request. */
bool volume_can_encrypt(struct volume *v);

/* Tests writing to the store. @err gets a refusal, also one of the delete alone, and is empty otherwise. */
void volume_check_store(struct volume *v, struct err *err);

/* For statfs(2). */
void volume_space(struct volume *v, uint64_t *ret_used, uint64_t *ret_free, uint64_t *ret_files);

/* About how many more files the masters take. */
uint64_t volume_free_files(struct volume *v);

/* ---- files: all users of an inode on this node share one struct volume_file ---- */

/* Creates a file and opens it for writing. With name.dir 0 it is temporary: it vanishes on close, unless it was synced and
 * given a name. A name.path is then the key at which a plain PUT will publish it, which lets a delegation answer. */
MUST_CHECK int volume_create_file(struct volume *v, struct volume_once *once, struct volume_name name,
				  NsInode *attributes, NsReply **ret, struct volume_file **ret_file);
/* The same for O_EXCL: no other node can create that name afterwards, even if this one stalls. */
[[nodiscard]] int volume_create_exclusive(struct volume *v, struct volume_once *once, struct volume_name name,
					  NsInode *attributes, NsReply **ret, struct volume_file **ret_file);

/* Sees all that was synced before. -EBUSY if another node keeps it open for writing for 5 s; -ESTALE if it was deleted. */
MUST_CHECK int volume_open(struct volume *v, uint64_t inode, bool write, struct volume_file **ret);

/* The same, but the right to write is taken at the first write, and handed to other nodes whenever they ask. */
MUST_CHECK int volume_open_shared(struct volume *v, uint64_t inode, bool write, struct volume_file **ret);

/* The same, also if the file has lost its name since the caller's lookup. -ESTALE once it has been destroyed. */
MUST_CHECK int volume_open_unlinked(struct volume *v, uint64_t inode, bool write, struct volume_file **ret);

/* The same, for a reader that has none of the file's bytes yet. */
MUST_CHECK int volume_open_to_read(struct volume *v, uint64_t inode, struct volume_file **ret);
/* The same, for a writer that truncates the file at once, and so may open one whose content is refused. */
MUST_CHECK int volume_open_to_empty(struct volume *v, uint64_t inode, struct volume_file **ret);
/* Makes a file that was created or adopted behave so too. */
void volume_file_share(struct volume_file *f);

/* Takes over an open file of a former worker, without waiting for anything. NULL if memory is exhausted. */
MUST_CHECK struct volume_file *volume_adopt(struct volume *v, uint64_t inode, bool write);

/* The last writer commits what is left and returns the lease; only volume_sync() reports errors. */
void volume_close(struct volume_file *f, bool write);

/* Sets the path under which the file's later writes are listed if they become orphans. */
void volume_file_note_path(struct volume_file *f, const char *path);

/* Before the first write: the file is acknowledged without an upload, so it gets synced copies even in WriteThrough. */
void volume_file_make_durable(struct volume_file *f);

/* Changes whenever what volume_read() returns may have. Without uncommitted writes it is Inode.version. */
uint64_t volume_file_version(struct volume_file *f);
/* How often this node has learned, since it opened the file, of content that it has not written itself. */
uint64_t volume_file_remote_changes(struct volume_file *f);

/* A number that stays the same while only @mount changes the file. 0 if the last change was not its own. */
uint64_t volume_file_write_streak(struct volume_file *f, const struct volume_listener *mount);
/* Whether its store is a file source. */
bool volume_is_of_directory(const struct volume *v);

/* Whether its write mode is Cache. */
bool volume_has_cache_mode(const struct volume *v);
/* Whether its mounts are for pods, and not made by a user of this machine. */
bool volume_serves_tenants(const struct volume *v);

/* A program opens @inode for reading. If that has won a conflict, it then needs no copy before it is replaced. */
void volume_note_seen(struct volume *v, uint64_t inode);

/* Once it has been emptied: whether a stored or closed version has data, or it is a new commit file. */
bool volume_file_can_undo_rewrite(struct volume_file *f);
/* Whether it belongs to a Cache volume, where the kill of any writer unlinks it. */
bool volume_file_is_evictable(struct volume_file *f);

/* Whether it is empty now, and the store has an object with data for it or it is a new commit file. */
bool volume_file_awaits_content(struct volume_file *f);
/* Whether it is a stream, which keeps what was written however its writer ends, and which a flush stores while it is open.
 * It may ask the masters for the file's path. */
bool volume_file_is_stream(struct volume_file *f);
/* It has been opened for appending. */
void volume_file_note_appender(struct volume_file *f);
/* It may have had writes that were no appends, so a flush must not take it for a log. */
void volume_file_note_other_writes(struct volume_file *f);
/* Counts @delta more open handles that have emptied it to write it anew. */
void volume_file_count_rewriter(struct volume_file *f, int delta);
/* Returns whether the new file at @path is a commit file. */
bool volume_file_note_create(struct volume_file *f, const char *path, bool truncates);

/* A read-only descriptor of the cache file that has exactly its content, which the caller closes; else -errno. */
MUST_CHECK int volume_cache_file(struct volume_file *f, uint64_t *ret_version, uint64_t *ret_size);

/* A reader has opened it. Once that is repeated, a Scratch file is copied to the cache, so that it has such a file too. */
void volume_note_reader(struct volume_file *f);

/* Reads *@len bytes, or sets it to fewer at the end of the file. Reads with the same non-zero @stream share read-ahead. */
MUST_CHECK int volume_read(struct volume_file *f, uint64_t stream, uint64_t offset, uint8_t *buffer,
			   uint32_t *len);

/* Writes all or nothing; this survives the worker, but not the machine. Unless repeated, it resolves VOLUME_APPEND. */
MUST_CHECK int volume_write(struct volume_file *f, struct volume_once *once, uint64_t *offset,
			    const uint8_t *bytes, uint32_t len);

/* The setuid and setgid bits of @mode that grant something. Without group execute permission, setgid does not. */
uint32_t volume_setid_bits(uint32_t mode);

/* Clears setuid and setgid, as a write by an unprivileged user must. 1 if the mode changed, else 0 or -errno. */
MUST_CHECK int volume_clear_setid(struct volume_file *f);

/* Sets the size; with @grow_only, only to a larger one. */
MUST_CHECK int volume_truncate(struct volume_file *f, struct volume_once *once, uint64_t size,
			       bool grow_only);

/* Makes a range read as zeros and take no space; the size stays.  */
MUST_CHECK int volume_punch_hole(struct volume_file *f, struct volume_once *once, uint64_t offset,
				 uint64_t len);
/* Moves *@offset as SEEK_DATA or SEEK_HOLE do, or fails with -ENXIO. An uploaded file has no holes. */
MUST_CHECK int volume_seek(struct volume_file *f, uint64_t *offset, bool to_data);
/* Replaces the content by that of other files (id and version), without copying. -EXDEV if one has bytes only in the store;
 * -ECANCELED if one has changed. */
MUST_CHECK int volume_concat(struct volume_file *f, NsInode **parts, size_t count);

/* Notes the result of a program's write. Until one that failed is repeated, the file is not stored under its name.
 * -EOWNERDEAD says that the writer was killed, and holds until the next sync. */
void volume_note_write(struct volume_file *f, uint64_t offset, uint32_t len, int result);

/* Makes all writes durable as the dataset's mode promises, and visible on all nodes. If the store refuses a write-through, or an
 * earlier write of a file that replaces a stored one has failed, the file goes back to what the store has and this fails. */
MUST_CHECK int volume_sync(struct volume_file *f);

/* The same when a writer closes the file. Later deletions and commit files then wait for its upload. */
MUST_CHECK int volume_sync_closed(struct volume_file *f);

/* The error of the last sync, or of lost writes; else 0. */
MUST_CHECK int volume_sync_result(struct volume_file *f);

/* Whether a close has neither a failure to report nor a lock to release, so that a later one can do its work. */
bool volume_can_defer_close(struct volume_file *f);

/* Makes the writes visible on all nodes, without counting as a sync. */
MUST_CHECK int volume_publish(struct volume_file *f);

/* ---- locks, which hold across nodes ---- */

/* Takes or releases @lock without waiting. Releasing publishes the writes first, and taking brings the file up to date.
 * -EAGAIN with *ret_conflict, which lacks its node; -EIO if the handle has lost a lock. */
MUST_CHECK int volume_lock(struct volume_file *f, NsLock lock, NsLock *ret_conflict);

/* 0 if @lock could be taken now; else as above. */
MUST_CHECK int volume_test_lock(struct volume_file *f, NsLock lock, NsLock *ret_conflict);

/* Releases all that were taken through @handle. */
void volume_unlock_handle(struct volume_file *f, uint64_t handle);

/* Keeps alive those that @handle may have taken under a former worker. 0 or -ENOMEM. */
MUST_CHECK int volume_adopt_locks(struct volume_file *f, uint64_t handle);

/* Whether a handle on this node may hold a lock on the file. */
bool volume_has_locks(struct volume_file *f);

/* Whether another node has taken a lock from @handle, which must then neither read nor write. */
bool volume_lock_is_lost(struct volume_file *f, uint64_t handle);

/* A mount has started: tests the store in the background, unless the masters have the result already. */
void volume_probe_store(struct volume *v);

#endif
