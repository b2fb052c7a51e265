/*
 * internal - the state of volumes, and what their parts call of each other.
 *
 * Lock order: volume_file.op, then one of volumes.lock, volume.lock and volume_file.state. Only the first is held while waiting
 * for a disk or the network.
 */
#ifndef CACHE_NODE_WRITE_INTERNAL_H
#define CACHE_NODE_WRITE_INTERNAL_H

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/write/batcher.h"
#include "cache-node/write/direct.h"
#include "cache-node/write/lease_cache.h"
#include "cache-node/write/staging.h"
#include "cache-node/write/volume.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/source/blocking.h"
#include "common/source/write.h"

#define STALL_TIMEOUT_NS (30 * NS_PER_S) /* without progress */
#define FILE_BUCKETS     1024u
#define CLIENTS_MAX      256u
#define UPLOADS_MAX      32u

struct volumes {
	struct volumes_config config;
	struct staging_space space;
	uint32_t boot; /* a hash of the boot id */
	atomic_bool started;
	_Atomic uint64_t orphaned_bytes; /* as of the last look */
	atomic_bool orphans_changed;     /* they are to be counted soon */

	pthread_mutex_t lock;      /* guards the rest */
	struct workqueue fallback; /* of the pools; started with the first volume */
	struct list list;
};

#define MISS_SLOTS 251u

struct volume {
	struct list link;
	atomic_uint refs; /* of users; the list has none */
	struct volumes *all;
	struct node_dataset *dataset; /* a reference */
	struct namespace_channel *channel;
	struct batcher batcher;
	struct staging staging;
	struct lease_cache cache;
	struct work_item watch;
	atomic_bool watching;
	_Atomic int64_t used_ns; /* when the cache was last wanted */
	pthread_rwlock_t listeners_lock;
	struct list listeners;
	atomic_bool stopping;
	atomic_bool
		replaced; /* the masters list no dataset of its name with its namespace; only old mounts use it */
	atomic_bool deleted;    /* the masters have reported its dataset as deleted */
	atomic_bool unanswered; /* its last request timed out */
	pthread_t thread;
	struct blocking_pool watcher, refreshes, chores, uploads, tasks, blob_syncs, parts,
		transfers; /* jobs start only those of later pools */

	_Atomic uint64_t staged_bytes, total_bytes, total_files; /* as of the last reply */
	_Atomic uint64_t written_bytes; /* on this node, since the volume was opened */
	_Atomic uint64_t uncommitted_bytes, uploads_ended;
	atomic_uint locked_files;                        /* on which a handle may hold a lock */
	_Atomic uint64_t commits;                        /* by this node */
	_Atomic uint64_t metadata_bytes, metadata_share; /* as of the last reply; the share of its group */
	_Atomic uint64_t metadata_quota;                 /* that its requests carry; 0: none */
	_Atomic int64_t in_contact_since_ns;             /* with the masters, without a long wait */
	_Atomic uint32_t format;                         /* of its data group; 0: not known yet */
	_Atomic int64_t flushed_ns; /* the namespace's time of the last flush that this node has heard of */
	_Atomic int64_t restored_ns,
		sorted_out_ns; /* the last restore that it has heard of, and that it has dealt with */
	int64_t taken_back_ns; /* the restore whose blobs it has taken back from the orphans; the collection's own */
	atomic_bool check_claims; /* a file was deleted, whose upload may be under way */
	_Atomic uint64_t
		half_moved; /* a directory that was copied, but whose old name could not be deleted, */
	_Atomic int64_t half_moved_ns;    /* and when */
	_Atomic int64_t refresh_after_ns; /* listings are not refreshed while the store fails */
	struct periodic {
		struct work_item work;
		struct volume *volume;
		int (*run)(struct volume *v);
		atomic_bool wanted, running;
		_Atomic int64_t earliest_ns, latest_ns;
	} collect, repair, tidy;
	_Atomic uint64_t tenant_limit,
		tenant_others; /* of its CacheQuota (0: none), and what other datasets stage under it */
	struct size_limits *_Atomic size_limits;     /* owned; NULL until a directory is known to have one */
	_Atomic int64_t unlimited_until_ns;          /* when to look for such a directory again */
	_Atomic uint64_t missing_blobs, short_blobs; /* as of the last repair; see WriteStatus */
	_Atomic int64_t silent_since_ns;             /* when the masters stopped answering; 0: they answer */
	_Atomic int64_t describe_after_ns;           /* the store is not asked for modes while it fails */
	atomic_bool has_uploaded;
	_Atomic uint64_t enforcing_store; /* hash of the source, if that enforces conditional writes */
	int64_t started_ns, store_tidy_ns;

	pthread_mutex_t lock;   /* guards the rest */
	pthread_cond_t wake;    /* for the thread */
	pthread_cond_t changed; /* an import or an upload has ended */
	struct file_bucket {
		struct list files;
		_Atomic int64_t commit_ns; /* of the last commit of any of them */
	} buckets[FILE_BUCKETS];
	size_t file_count;
	struct volume_client {
		uint64_t id, sequence;
	} clients[CLIENTS_MAX]; /* idle ones */
	size_t client_count;
	int spare_journals[64]; /* owned descriptors */
	size_t spare_count;
	struct list imports, claims;
	atomic_uint claim_count;     /* of uploads; reservations do not count */
	uint64_t ended_by_path[256]; /* by a hash: uploads_ended after the last upload there */
	int64_t claim_at_ns, poll_at_ns;
	struct unfinished {
		struct source_upload *upload; /* owned; NULL: the slot is free */
		uint64_t inode, version;
		int64_t kept_ns;
	} unfinished[2 * UPLOADS_MAX];
	struct directory_misses {
		uint64_t dir;
		size_t names,
			listed_max; /* that the store was asked for singly; the limit of the last listing */
	} misses[MISS_SLOTS];
	struct directory_lookups {
		uint64_t dir;
		int64_t first_ns;
		unsigned count; /* that the cache could not answer since then */
	} lookups[MISS_SLOTS];
	struct directory_lookups
		expiring[MISS_SLOTS]; /* the same for names that the cache will soon not answer */
	atomic_uint refresh_count;    /* queued or running */
	struct directory_rights {
		uint64_t dir;
		size_t asked; /* entries whose rights the store was asked for */
	} rights[MISS_SLOTS];
	struct large_directory {
		uint64_t dir;
		int64_t until_ns; /* a listing does not try to import it */
	} large[MISS_SLOTS];
	_Atomic uint64_t read_versions[MISS_SLOTS]; /* of Scratch files that were opened for reading */
	struct lifetimes *_Atomic lifetimes;        /* private to lifetimes.c */
	struct blob_id corrupt;                     /* the last blob that failed its checksum */
	struct log_pace warnings;
	struct err failure; /* the last one of volume_fail(), */
	int64_t failure_ns; /* and its time */
};

/* The Object.written_ns for the store's time @time_ns. Only in S3 does a write of the same bytes keep the validator. */
int64_t volume_written_ns(const struct volume *v, int64_t time_ns);

static inline const struct dataset *volume_spec(const struct volume *v)
{
	return node_dataset_current_spec(v->dataset, NULL);
}

static inline bool volume_writes_through(const struct volume *v)
{
	return volume_spec(v)->write.mode == WRITE_THROUGH;
}

/* ---- calls.c ---- */

/* Sends a request. The second first imports the directories that it needs. */
MUST_CHECK int volume_send(struct volume *v, const struct volume_once *once, NsRequest q, NsReply **ret);
MUST_CHECK int volume_call(struct volume *v, const struct volume_once *once, NsRequest q, NsReply **ret);
/* volume_call() for a LIST or LOOKUP that imports from the keys of @flat where it can. @flat may be NULL. */
MUST_CHECK int volume_call_flat(struct volume *v, struct flat_listing *flat, NsRequest q, NsReply **ret);
/* Logs, at a bounded rate, and keeps the text for volume_name_cause(); returns -EIO. */
int volume_fail(struct volume *v, const char *message, const char *cause);
/* Sleeps before another attempt; false if @deadline_ns has passed or the volume stops. */
bool volume_pause(struct volume *v, int64_t deadline_ns);
/* The mount whose request this thread is serving, or NULL. */
struct volume_listener *volume_current_listener(void);
/* Whether the caller of that request has got a signal. */
bool volume_is_interrupted(void);
/* Whether that caller's signal should end a wait that began at the clock_mono_ns() @began_ns. */
bool volume_wait_is_canceled(int64_t began_ns);
const char *volume_node(const struct volume *v);
uint64_t random_id(void); /* not 0 */

/* Zero at first. */
struct space_wait {
	int64_t began_ns, since_ns;
	uint64_t progress, uploads;
};
/* After -ENOSPC: hurries uploads and waits a little. False when there is no hope for more room. */
bool volume_wait_for_space(struct volume *v, struct space_wait *w);

/* ---- space.c ---- */
/* Brings the limits of all volumes up to date. */
void volumes_share_space(struct volumes *all);
/* The bytes that the dataset's quota and its CacheQuota still allow it to stage; UINT64_MAX without any. */
uint64_t volume_quota_room(const struct volume *v);
/* The most bytes of metadata that the dataset can have now; 0: not known. */
uint64_t volume_metadata_limit(const struct volume *v);
/* ---- request.c ---- */
/* The format of the data group. It asks if that is not known yet, and returns 0 if the masters do not answer. */
uint32_t volume_format(struct volume *v);
void volume_note_format(struct volume *v, const NsReply *reply);
/* Whether @path is a commit file by its name. */
bool volume_is_commit_file(struct volume *v, const char *path);
/* Adds the dataset's policy to @q, and removes what the format does not have. */
void volume_fit_request(struct volume *v, NsRequest *q);

/* ---- lifetimes.c ---- */
/* Adds spec.freshness to @q, which then borrows from @v until the second call. */
void volume_add_lifetimes(struct volume *v, NsRequest *q);
void volume_free_lifetimes(struct volume *v);
/* Whether @n is a stored file that the preset Tables takes to be immutable. */
bool volume_is_immutable(struct volume *v, const NsInode *n);
/* Whether the LOOKUP reply @found shows such a file, and the store need not be asked about it. */
bool volume_trusts_lookup(struct volume *v, const NsReply *found);
/* Notes that the store has just confirmed what the LOOKUP reply @found shows. */
void volume_note_confirmed(struct volume *v, const NsReply *found);

/* ---- await.c ---- */
/* Repeats a PROGRESS or RESERVE while its reply says pending and uploads advance. Fails with the error of a change that it waits
 * for. *ret_asked_ns is the clock_boot_ns() before the last request. */
MUST_CHECK int volume_await(struct volume *v, NsRequest q, NsReply **ret, int64_t *ret_asked_ns,
			    struct err *err);
/* Waits until the store has what a PROGRESS request asks about. If the store refuses that, it sends an UNDO with the fields of
 * @undo, sets *ret_undone and returns the store's error. */
MUST_CHECK int volume_await_upload(struct volume *v, NsRequest q, NsRequest undo, bool *ret_undone);
/* Wakes those who wait for @path. */
void volume_upload_ended(struct volume *v, const char *path);

/* ---- orphans.c: after the restore at @restored_ns, the first collection keeps the blobs that the namespace does not know ---- */
bool orphans_are_sorted_out(struct volume *v, int64_t restored_ns);
/* Links the blob into the directory of orphans, so that it can be deleted from the staging directory. */
MUST_CHECK int orphans_keep(struct volume *v, struct blob_id id, int64_t restored_ns);
/* Calls @visit for each directory of the dataset's orphans, which it borrows, until it fails. 0 or -errno. */
MUST_CHECK int orphans_each_directory(struct volume *v, int (*visit)(void *ctx, size_t place, int dir_fd),
				      void *ctx);
MUST_CHECK int orphans_note_sorted_out(struct volume *v, int64_t restored_ns);

/* ---- names.c ---- */
/* Lets go of a file that a request has deleted or replaced, once nobody here has it open. Accepts NULL. */
void volume_release_orphan(struct volume *v, const NsLease *lease);

/* ---- direct.c ---- */
/* Makes a RENAME with the store's own rename. -EOPNOTSUPP if it has none, or the paths have pending uploads. */
MUST_CHECK int volume_rename_direct(struct volume *v, struct volume_once *once, NsRequest q, NsReply **ret);
/* Makes a LINK of the open file @f by a copy in the store, which decides whether the name is free. */
MUST_CHECK int volume_link_direct(struct volume_file *f, struct volume_once *once, NsRequest q,
				  const char *path, NsReply **ret);
/* Fills @o, which borrows @path. */
void volume_object_set(const struct volume *v, struct volume_object *o, const char *path,
		       const struct source_object *from);

/* ---- watch.c: the session in which this node holds read leases ---- */
/* Keeps the session alive for a while, or starts one. */
void watch_use(struct volume *v);
/* Takes in the cache items of @reply, which is NULL if none came. It waits for the kernel of this node's other mounts. */
void watch_note_reply(struct volume *v, const NsRequest *q, const NsReply *reply, int64_t asked_ns);

/* ---- import.c ---- */
/* Lists a directory of the store. A refresh that is not @required gives up soon. */
MUST_CHECK int volume_import(struct volume *v, uint64_t dir, bool required);
/* The same, but -EOVERFLOW without any change if it has more than @entries_max entries. */
MUST_CHECK int volume_import_small(struct volume *v, uint64_t dir, bool required, size_t entries_max);
/* Brings the name that @asked is about up to date, by the cheaper of asking for it and listing its directory. 1 if it was only that
 * name, else 0 or -errno. */
MUST_CHECK int volume_import_name(struct volume *v, struct flat_listing *flat, const NsRequest *q,
				  const NsReply *asked);

/* Brings only the entry @name of @dir up to date, from the keys of @flat where it can. Returns as volume_import_name(). */
MUST_CHECK int volume_import_entry(struct volume *v, struct flat_listing *flat, uint64_t dir,
				   const char *name, bool required);
/* How an import asks the store. Unless it @is_patient, it gives up after a few seconds. */
struct discovery import_discovery(struct volume *v, bool is_patient);

/* Imports a directory for the LIST that @asked answers. -EOVERFLOW if it should be merged with the store's pages instead. */
MUST_CHECK int volume_import_for_listing(struct volume *v, struct flat_listing *flat, const NsReply *asked);
/* Whether the store lists the directory @path, but has no keys below it. A versioned MinIO bucket does so with delete markers. */
bool import_is_phantom(struct volume *v, const char *path, size_t len);

/* ---- prefixes.c ---- */
/* Imports the directory @listed, which the request @import has left out, if it has keys that Larder is not deleting. */
MUST_CHECK int import_deleted_prefix(struct volume *v, const NsRequest *import, NsInode *listed);

/* ---- journal.c ---- */
/* Deletes the empty journals that were kept for the next files. */
void journals_drop_spares(struct volume *v);

/* ---- listing.c ---- */
/* Writes the name from which the namespace lists what follows @last. */
void volume_list_after(const NsInode *last, char ret[NS_NAME_MAX + 3]);

/* ---- refresh.c ---- */
/* The cache has answered for @name in @dir. */
void refresh_note_lookup(struct volume *v, uint64_t dir, const char *name);

/* ---- locks.c ---- */
/* Renews the locks of all open files, and learns which were lost. */
void locks_renew_all(struct volume *v);

/* ---- content.c: one committed state of a file; immutable and reference-counted ---- */
struct content {
	atomic_uint refs;
	struct volume *volume;
	NsReply *reply;         /* owned; has the inode */
	struct extents extents; /* owned */
	bool sent_old_rights;   /* its upload had begun before its mode or owner changed */
	struct cache_object *_Atomic object;
	_Atomic uint64_t holder; /* id of the node that had the last remote blob */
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

MUST_CHECK int content_cache_file(struct content *c); /* as volume_cache_file() */

/* An object as the store and the cache name it. Do not copy it. */
struct store_file {
	struct peer_request id;
	char key[NS_PATH_MAX + 1];
};
/* The cache's name for a copy of the Scratch file @n. */
void scratch_file_of(struct volume *v, const NsInode *n, struct store_file *ret);
MUST_CHECK int store_key_of(const char *path, char ret[NS_PATH_MAX + 1], struct err *err);
MUST_CHECK int store_file_of(struct volume *v, const NsObject *object, struct store_file *ret,
			     struct err *err);

/* ---- replicas.c ---- */
struct holders {
	char *names[NS_HOLDERS_MAX]; /* owned */
	size_t count;
};
void holders_done(struct holders *h);
MUST_CHECK int holders_add(struct holders *h, const char *name);
/* Copies a local blob to other nodes, those in blob->holders first, until @h has @wanted. -ENOSPC, or -EHOSTUNREACH. */
MUST_CHECK int replicas_spread(struct volume *v, const NsBlob *blob, size_t wanted, struct holders *h);
/* Reads from this node's copy or another's. Errors as content_read(). */
MUST_CHECK int replicas_read(struct content *c, const struct extent *x, uint8_t *buffer, struct err *err);
/* Reads one byte of @x, without retrying. Errors as content_read(), or -EHOSTUNREACH if a live holder does not answer. */
MUST_CHECK int replicas_probe(struct content *c, const struct extent *x);
/* Stores a synced copy of the blob of node @from. */
MUST_CHECK int replicas_pull(struct volume *v, const char *from, struct blob_id id, uint32_t size);
enum peer_result replicas_serve(struct volume *v, const struct peer_request *q, uint8_t *out,
				uint32_t *checksums);
const Larder__V1__ClusterNode *member_named(const struct peer_members *members, const char *name);

/* ---- claims.c ---- */
struct claim {
	struct list link;               /* volume.claims */
	atomic_bool cancel;             /* the claim is lost, or its result is not wanted any more */
	_Atomic int64_t valid_until_ns; /* by clock_boot_ns(); after it, another node may have taken over */
	_Atomic uint64_t sent_bytes;    /* since the last renewal */
	int64_t renewed_ns;             /* guarded by volume.lock */
	struct volume *volume;
	NsChange *change; /* owned */
};
/* Starts renewing @change, which it takes, and which was asked for at the clock_boot_ns() @asked_ns. */
void claim_begin(struct claim *c, struct volume *v, NsChange *change, int64_t asked_ns);
void claim_end(struct claim *c);
/* A writer whose calls are canceled with the claim, and when that may have expired. */
MUST_CHECK int claim_writer(struct claim *c, struct source_writer *ret, struct err *err);
void claims_renew(struct volume *v);
void claims_cancel_all(struct volume *v);

/* ---- upload.c ---- */
/* Tests whether the store enforces conditions, on an object named after @id, and puts the result into @report. */
MUST_CHECK int upload_probe(struct volume *v, const struct source_writer *w, uint64_t id, NsRequest *report,
			    struct err *err);
/* The condition that the store has @known, or nothing if that is NULL. */
struct source_condition upload_condition(const NsObject *known);
/* What a program is told of the store's refusal @code. */
int upload_refusal_code(int code);
/* Claims the changes that are due and starts their uploads. */
MUST_CHECK int uploads_claim(struct volume *v, bool restarted);
MUST_CHECK int upload_writer(struct volume *v, struct source_writer *ret, struct err *err);

/* The tag of an upload that begins in the state of @reply. */
void upload_tag(const struct volume *v, const NsReply *reply, uint64_t version, char ret[SOURCE_TAG_MAX + 1]);

/* ---- send.c: puts the content of a file into the store ---- */
struct send_request {
	struct content *content; /* of any regular file, also one without a name */
	const struct source_writer *writer;
	const char *key;
	const struct source_condition *condition;
	const char *tag;
	const NsChange *
		change; /* the claim that this carries out; NULL: there is none, and no streamed parts are used */
	/* Copies this object inside the store instead; content may then be NULL. -EOPNOTSUPP if the store cannot. */
	const NsObject *copy_of;
	struct volume *volume;    /* needed only without content */
	const NsHeaders *headers; /* NULL: those of the inode */
	/* Inherits no headers, metadata or tags from the original. A file that an S3 client has put never inherits. */
	bool replaces_headers;
	_Atomic uint64_t *sent_bytes; /* counts what is read for sending; may be NULL */
};
/* Copies what the store has already, and sends the rest. Errors are those of write.h and content_read(). */
MUST_CHECK int send_content(const struct send_request *q, struct source_object *ret, struct err *err);

/* What is stored with an object. It borrows from the request and points into itself. */
struct send_attributes {
	struct source_attributes attributes;
	struct source_metadata metadata[SOURCE_METADATA_MAX];
	char rights[3][12]; /* the values of mode, owner and group */
	char like[NS_PATH_MAX + 1], tags[12 << 10];
};
void send_attributes_init(struct send_attributes *a, const struct send_request *q);

/* ---- headers.c: between the headers of S3 clients and the attributes of objects ---- */

/* Gives @a the content type, metadata, headers and tags of @h, which it borrows. */
void headers_to_attributes(const NsHeaders *h, struct send_attributes *a);

/* The source_reuse.part_bytes with which S3 gives an object of @size the ETag in @h, or 0 if there is none. Accepts NULL. */
uint64_t headers_part_bytes(const NsHeaders *h, uint64_t size);

/* ---- rights.c: modes, owners and symbolic links in the metadata of objects ---- */

/* Whether the store keeps them so. */
bool volume_stores_rights(const struct volume *v);
/* Adds those of @n to the metadata of @a. */
void rights_to_attributes(const NsInode *n, struct send_attributes *a);

/* Has the namespace learn the mode and owner of @dir from its marker, unless it knows them. False if the store does not answer. */
bool rights_describe_directory(struct volume *v, uint64_t dir);

/* ---- spill.c, under volume_file.op: moves the staged data of an open file into a temporary object ---- */

/* Whether the file should do that now, before the staging area is full. */
bool spill_is_due(struct volume_file *f);
/* -ENOSPC if that is impossible or would free too little. */
MUST_CHECK int spill_file(struct volume_file *f);

/* ---- collect.c: uploads that failed, whose parts the next attempt need not send again ---- */

/* Takes @upload, which has the content of @n. Accepts NULL. */
void unfinished_keep(struct volume *v, const NsInode *n, struct source_upload *upload);
/* The upload that was kept for the content of @n, now the caller's; or NULL. */
struct source_upload *unfinished_take(struct volume *v, const NsInode *n);
/* Aborts those that were kept before @before_ns. */
void unfinished_drop(struct volume *v, int64_t before_ns);

/* ---- warm.c: fills the cache with an uploaded object from the data that was uploaded ---- */
struct warming {
	struct list link;
	struct content *content; /* borrowed */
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

/* ---- scheduler.c, collect.c, repair.c: background work ---- */
MUST_CHECK int volume_start_thread(struct volume *v);
/* The volume is in use: polls within @ns. */
void volume_poll_soon(struct volume *v, int64_t ns);
int volume_collect(struct volume *v);
int volume_tidy(struct volume *v);
int volume_repair(struct volume *v);

/* ---- volumes.c ---- */

/* The directory that holds "staging" on the disk @place, from 0 to layout.other_count. Borrowed. */
int volumes_place_fd(const struct volumes *all, size_t place);

#define VOLUME_LOST_TEXT                                                                                             \
	"this node has mounts or unsaved writes which the masters have lost, and which may belong to this Dataset. " \
	"Restore a backup. Without one, save and discard the writes with larder pending --orphan, and mount again"

/* Whether a volume of the same name is still mounted, although the masters no longer answer for it. */
bool volume_has_lost_predecessor(struct volume *current);

#endif
