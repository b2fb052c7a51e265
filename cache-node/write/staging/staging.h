/*
 * staging - every blob, copy and orphan that a volume has on this node, and the space for them.
 */
#ifndef CACHE_NODE_WRITE_STAGING_STAGING_H
#define CACHE_NODE_WRITE_STAGING_STAGING_H

#include "cache-node/write/client/client.h"
#include "cache-node/write/staging/blobs.h"

#define REPLICA_WAIT_NS (15 * NS_PER_S) /* for a node that restarts */

/* ---- staging.c ---- */

/* What the volumes of a node share. The caller frees it with mem_free(); NULL: out of memory. */
MUST_CHECK struct staging_space *staging_space_new(const struct volumes_config *config);
/* Set up and free v->staging. 0 or -errno. */
MUST_CHECK int volume_staging_open(struct volume *v);
void volume_staging_close(struct volume *v);
/* The volume's blobs; borrowed. */
struct staging *volume_blobs(struct volume *v);
/* How much of this node's disks they take. */
uint64_t volume_local_bytes(const struct volume *v);
/* The directory that holds "staging" on the disk @place, from 0 to layout.other_count. Borrowed. */
int volumes_place_fd(const struct volumes *all, size_t place);

/* ---- space.c ---- */
/* Brings the limits of all volumes up to date. */
void volumes_share_space(struct volumes *all);
/* Gives a new volume the limits that the last such call has found for its dataset. */
void volume_take_share(struct volume *v);

struct allowance {
	uint64_t room, quota_room; /* as staging_room() and volume_quota_room() */
	uint64_t metadata_quota;   /* 0: none */
};

/* For the dataset @id, which is not open and has @staged_bytes in the cluster. */
struct allowance volumes_allowance(struct volumes *all, uint64_t id, uint64_t staged_bytes);
/* Whether what the dataset @id uses counts against the limits of others. */
bool volumes_share_quota(struct volumes *all, uint64_t id);
/* Adds the datasets that share a limit with one of @ids. 0, or -ENOMEM if some are missing. */
MUST_CHECK int volumes_add_quota_sharers(struct volumes *all, struct id_set *ids);
/* The bytes that the dataset's quota and its CacheQuota still allow it to stage; UINT64_MAX without any. */
uint64_t volume_quota_room(const struct volume *v);
/* The most bytes of metadata that the dataset can have now; 0: not known. */
uint64_t volume_metadata_limit(const struct volume *v);

/* Counts @delta, which may have wrapped around, more bytes as written but not committed. */
void volume_count_uncommitted(struct volume *v, uint64_t delta);

/* ---- room.c: back-pressure ---- */

struct room_wait {
	struct wait wait;
	uint64_t progress, most_room;
	int64_t progress_ns; /* when something last happened that makes room */
	int64_t reclaimed_ns;
	uint64_t bytes;       /* that the caller needs */
	bool has_retried;     /* since Cache volumes last made room */
	bool had_uploads;     /* on any node, at the last look */
	bool expects_uploads; /* that make room on this node */
};

/* Whether so little room is left that new blobs should go to other nodes. */
bool volume_is_nearly_full(struct volume *v);

/* Whether a new blob can leave this node again, for the store or for other nodes. */
bool volume_can_pass_on(struct volume *v);

/* Asks all who hold space that a writer of @v lacks to free it, in any dataset and on any node. False if none of them can. */
bool volumes_reclaim_for(struct volume *v);

/* Tells the other datasets that hold space which a writer of @v lacks that it waits, so that their snapshots free their clones. */
void volumes_announce_wait(struct volume *v);

/* Whether the Scratch dataset @v lacks room because datasets with a store hold more than their reserve on this node, or more than a
 * quarter of a quota that it shares with them. */
bool volumes_can_upload_for(struct volume *v);

/* As wait_begin(). */
struct room_wait room_wait_begin(struct volume *v);
/* After -ENOSPC: hurries uploads, and waits as wait_next() does. -ENOSPC once no room is to be expected. Hold no lock. */
MUST_CHECK int room_wait_next(struct room_wait *w);
/* For how long this thread's caller waits for a store that fails. */
int64_t room_outage_timeout_ns(void);
/* A count that advances while uploads or deletions make room on this node. */
uint64_t room_progress(const struct volume *v);
void room_note_progress(struct volume *v);

/* ---- shortage.c: Cache volumes give way ---- */

/* As staging_room() and volume_quota_room(), with what the eviction of other datasets' files would add. */
uint64_t volume_expected_room(struct volume *v);
uint64_t volume_expected_quota_room(const struct volume *v);

/* After @v has staged data: starts evictions before any writer has to wait. Hold no lock. */
void shortage_prevent(struct volume *v);

/* After the masters have @refused a request for lack of room: waits for evictions as wait_next() does, or returns -ENOSPC. */
MUST_CHECK int shortage_await_metadata(struct wait *w, const NsRequest *refused);

/* ---- evictor.c: only for Cache volumes ---- */

/* JOB_EVICT. */
int evictor_run(struct volume *v);

/* After each @poll: requests that job if it has work. */
void evictor_tend(struct volume *v, const NsReply *poll, bool members_changed);

/* The file @id was opened for reading. */
void evictor_note_open(struct volume *v, uint64_t id);

/* Evicts @bytes below the directory @dir. 0 if it has evicted any, -ENOSPC if not, or -errno. */
MUST_CHECK int evictor_free_below(struct volume *v, uint64_t dir, uint64_t bytes);

/* ---- losses.c: only for Cache volumes ---- */

/* Whether the node @name does not run, and is not just restarting. It may ask the masters. */
bool losses_node_is_lost(struct volume *v, const char *name);

/* Unlinks the file @n, unless it has another version by now. */
MUST_CHECK int losses_drop_file(struct volume *v, const NsInode *n);

/* ---- replicas.c ---- */

struct holders {
	char *names[NS_HOLDERS_MAX]; /* owned */
	size_t count;
};

/* Free all names, and add a copy of one. */
void holders_done(struct holders *h);
MUST_CHECK int holders_add(struct holders *h, const char *name);
enum spread {
	SPREAD_COPIES,
	SPREAD_FOR_WRITER, /* asks slow nodes last */
	SPREAD_IF_TIMELY,  /* gives -ETIMEDOUT rather than wait for them */
	SPREAD_FOR_DRAIN,  /* may go beyond the dataset's selector, but never to a draining node */
	SPREAD_IF_ROOMY,   /* as SPREAD_IF_TIMELY, but only to nodes that stay and have much room */
};

/* Copies a local blob to other nodes, those in blob->holders first, until @h has @wanted. -ENOSPC, or -EHOSTUNREACH. */
MUST_CHECK int replicas_spread(struct volume *v, const NsBlob *blob, size_t wanted, enum spread how,
			       struct holders *h);

/* Fills the empty @ret with this node and those that replicas_spread() would try first for @lease, @wanted in all.
 * -EHOSTUNREACH if there are too few, or this node is draining. */
MUST_CHECK int replicas_choose(struct volume *v, uint64_t lease, size_t wanted, struct holders *ret);

/* Has @node look for pending changes. False unless it answers, and has the dataset open. */
bool replicas_wake(struct volume *v, const Larder__V1__ClusterNode *node);

/* Has all @logs but the first sync a batch of records, and calls @meanwhile. 0 or -EHOSTUNREACH. */
MUST_CHECK int replicas_push(struct volume *v, const struct holders *logs, struct slice batch,
			     void (*meanwhile)(void *ctx), void *ctx);

/* The running nodes that have a tier and match the dataset's selector. If there are none, that is this node. */
struct pool {
	size_t others;
	bool has_self;
};

/* As this node knows it now. */
struct pool replicas_pool(struct volume *v);

/* Whether it knows of no other running node, with or without a tier. */
bool replicas_node_is_alone(struct volume *v);

/* What has become of the holders of a blob that cannot be read. */
struct absence {
	enum { HOLDER_PRESENT, HOLDERS_GONE, HOLDER_AWAY } state; /* away also if that is unknown */
	int64_t gone_for_ns;                                      /* at least */
	char node[NS_NAME_MAX + 1]; /* the one that is away, else a running one, or empty */
};

/* It may ask the masters. */
struct absence replicas_absence(struct volume *v, const NsBlob *blob);
/* Reads from this node's copy or another's, first from the node with the id *@holder, which it updates. -ESTALE: no file
 * has the blob any more. -ENODATA: each holder is gone, or has read all its disks and lacks it. -EUCLEAN: the same, except that
 * one has a damaged copy or a disk that gives errors. -EHOSTDOWN: one is away. -EHOSTUNREACH: a live holder does not answer, or
 * the blob has just moved to another. -EREMOTE: it has moved to a temporary object. A mount waits for a holder as it does for
 * the masters.
 * @x is a part of the file's extent @whole, whose sending many readers may share. */
MUST_CHECK int replicas_read(struct volume *v, _Atomic uint64_t *holder, const struct extent *x,
			     const struct extent *whole, uint8_t *buffer);
/* The same for one byte of @x, without retrying. */
MUST_CHECK int replicas_probe(struct volume *v, const struct extent *x);

/* Whether such a @result says that no node can give the data now. Only -ENODATA shows that none has it. */
static inline bool replicas_lack_data(int result)
{
	return result == -ENODATA || result == -EUCLEAN || result == -EHOSTDOWN || result == -EHOSTUNREACH;
}

/* Answers a peer's request to read or to copy a blob. */
enum peer_result replicas_serve(struct volume *v, const struct peer_request *q, uint8_t *out,
				uint32_t *checksums);
/* NULL unless that node is running. Borrowed from @members. */
const Larder__V1__ClusterNode *member_named(const struct peer_members *members, const char *name);

/* The id of the other node that has the newest data of the evictable file @n; else 0. */
uint64_t replicas_find_maker(struct volume *v, const NsInode *n);

/* As replicas_probe() for a Cache volume: it waits a moment for a worker that restarts, and updates *@holder. Unless @buffer is
 * NULL, it reads all of @x into that. */
MUST_CHECK int replicas_probe_evictable(struct volume *v, _Atomic uint64_t *holder, const struct extent *x,
					uint8_t *buffer);

/* ---- second_copies.c: the copy that Scratch has by default, as long as nothing else needs its room ---- */

/* Whether this is Scratch without write.replicas, in a format that has them. */
bool second_copies_are_wanted(const struct volume *v);
/* How many nodes should get new data. */
size_t volume_copies(struct volume *v);
/* If a second copy is wanted, tries to add a holder to @h. 0 unless that leaves it with one; else as replicas_spread(). */
int second_copy_add(struct volume *v, const NsBlob *blob, struct holders *h);
/* JOB_SHED: while this node is nearly full, deletes its copies of blobs that another node has too. */
int second_copies_shed(struct volume *v);
/* Starts that job if it may free something, and returns whether it may. */
bool second_copies_make_room(struct volume *v);
/* The same for all datasets of the node. */
bool volumes_shed_copies(struct volumes *all);

/* ---- log.c: the write-ahead log ---- */

/* Where some records lie. All zero at first. */
struct log_range {
	uint64_t start, end;
};

/* Keeps all later records from being deleted. */
struct log_pin {
	struct list link;
	uint64_t segment;
};

/* Appends an encoded record, which then survives the worker, and extends @range. Its blob has a file already.
 * -ENOSPC if the log is full. */
MUST_CHECK int write_log_append(struct volume *v, struct slice record, struct log_range *range);
/* Makes those records survive a power cut. */
MUST_CHECK int write_log_sync(struct volume *v, struct log_range range);
/* @pin is borrowed until the second call. @from_start is only for the time before the first checkpoint. */
void write_log_pin(struct volume *v, struct log_pin *pin, bool from_start);
void write_log_unpin(struct volume *v, struct log_pin *pin);

/* Borrows a record and its encoding. Returns 0 to go on, or -errno. */
typedef int log_visit_fn(void *ctx, const NsLogRecord *record, struct slice bytes);
/* Visit one encoded record; all intact ones that @from keeps, and NULL for each segment that is missing. One that cannot be
 * read ends that with its error. */
MUST_CHECK int write_log_decode(struct slice bytes, log_visit_fn *visit, void *ctx);
MUST_CHECK int write_log_each(struct volume *v, const struct log_pin *from, log_visit_fn *visit, void *ctx);
/* Writes the file for the blob of another node's record. */
MUST_CHECK int write_log_put_blob(struct volume *v, const NsLogRecord *record);
/* The same for a record of this node's log, whatever room there is. */
[[nodiscard]] int write_log_restore_blob(struct volume *v, const NsLogRecord *record);
/* Whether a blob in the log may have no file, because writing that has failed. */
bool write_log_lacks_blobs(struct volume *v);
/* JOB_CHECKPOINT, which is wanted while it has segments. */
int write_log_checkpoint(struct volume *v);
bool write_log_has_segments(const struct volume *v);
/* JOB_MAKE_SPARES: keeps files ready for the next blobs while it has segments. */
int write_log_make_spares(struct volume *v);

/* Whether a dataset has a log but no volume. With @unsorted_since_ns, only on a disk that is not sorted for that restore. */
bool write_log_is_left(struct volumes *all, uint64_t dataset, int64_t unsorted_since_ns);
/* Writes the blobs in that log to their files. Returns 0, -EBUSY if the dataset has an open volume, or -errno. */
MUST_CHECK int write_log_salvage(struct volumes *all, uint64_t dataset);
/* Deletes that log without reading it. Returns as write_log_salvage(). */
MUST_CHECK int write_log_discard(struct volumes *all, uint64_t dataset);
/* Salvages that log, syncs the files, and deletes the log. Returns as write_log_salvage(). */
MUST_CHECK int write_log_retire(struct volumes *all, uint64_t dataset);

/* ---- log_copies.c ---- */

/* Encodes @record, and adds it to @batch and to this node's log. Either of @batch and @range may be NULL. */
MUST_CHECK int write_log_add(struct volume *v, const NsLogRecord *record, struct namespace_reply *batch,
			     struct log_range *range);
/* Syncs @range here while the other @logs sync @batch. */
MUST_CHECK int write_log_replicate(struct volume *v, const struct holders *logs, struct slice batch,
				   struct log_range range);
/* Makes a sealed local blob of one block durable in that way, and fills the empty @ret. */
MUST_CHECK int write_log_blob(struct volume *v, NsBlob *blob, struct blob_label *label, struct holders *ret);

/* ---- collect.c ---- */

/* Asks the masters about the blobs @ids. @visit gets the record of each, which has no references while the blob can still be
 * committed, or NULL if no file can refer to it any more. It stops at the first error. */
typedef int blob_visit_fn(void *ctx, struct blob_id id, const NsBlob *record, const NsTotals *totals);
MUST_CHECK int blobs_locate(struct volume *v, const struct blob_id *ids, size_t count, blob_visit_fn *visit,
			    void *ctx);
/* Has a blob that may never be committed looked at, until it is committed or deleted. */
void collect_watch(struct volume *v, struct blob_id id);
/* From the first call to the second, the local blob @id is only on its way to other nodes, and this node does not confirm that
 * it holds it. The second deletes it if @holders, which may be NULL, have been committed for it. The first returns false if it
 * must stay. */
bool collect_begin_transit(struct volume *v, struct blob_id id);
void collect_end_transit(struct volume *v, struct blob_id id, const struct holders *holders);

/* JOB_COLLECT: deletes the blobs that no file can refer to. */
int volume_collect(struct volume *v);

/* ---- repair.c ---- */

/* JOB_REPAIR: restores the number of copies, if something may have changed it. */
int volume_repair(struct volume *v);
/* Has all blobs of this node looked at. */
void repair_request(struct volume *v);
/* A node may have left, or begun to drain. The same then follows if it holds blobs, and is not just restarting. */
void repair_note_departure(struct volume *v);
/* After each poll: requests the job if a delay has ended, or if @members_changed and surplus copies wait. */
void repair_tend(struct volume *v, bool members_changed);
/* Requests one if a node of @h, which were just committed as the holders of a blob, has left since it got its copy. */
void repair_check_holders(struct volume *v, const struct holders *h);
/* Starts copying the blobs that want several copies and have no other running holder, without waiting for the repair delay. */
void repair_begin_handover(struct volume *v);
/* Waits for that. Returns an upper bound of the bytes that no other running node has. */
uint64_t repair_await_handover(struct volume *v, int64_t deadline_ns);
/* As volumes_scrub(), for one volume. */
MUST_CHECK int volume_scrub(struct volume *v, volumes_scrub_fn *report, void *ctx);
/* JOB_SCRUB: verifies the next part of the blobs, so that all are verified once in volumes_config.scrub_ns. */
int volume_scrub_some(struct volume *v);
/* As of the last repair; see WriteStatus. */
void repair_describe(const struct volume *v, Larder__V1__WriteStatus *status);

/* ---- orphans.c ---- */

/* Whether the blobs that the restore at @restored_ns has left without a file have been set aside. */
bool orphans_are_sorted_out(struct volume *v, int64_t restored_ns);
/* Whether orphans have come or gone since the last call. */
bool orphans_have_changed(struct volumes *all);

#endif
