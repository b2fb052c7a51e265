/*
 * private - the state of the part `staging`.
 */
#ifndef CACHE_NODE_WRITE_STAGING_PRIVATE_H
#define CACHE_NODE_WRITE_STAGING_PRIVATE_H

#include "cache-node/write/staging/disks.h"
#include "cache-node/write/staging/staging.h"

/* Blobs that need attention, in no order. */
struct blob_queue {
	struct blob_id *ids; /* owned */
	size_t count;
	bool is_incomplete; /* any other blob may need it too */
};

struct reclaim {
	_Atomic int64_t answered_ns; /* INT64_MAX: a request is under way */
	atomic_bool can_free;
};

/* What a Cache volume is asked to free. */
enum shortage { SHORTAGE_DISK, SHORTAGE_QUOTA, SHORTAGE_METADATA, SHORTAGES };

struct evictor {
	_Atomic int64_t check_nodes_ns; /* when to look for lost nodes; 0: never */
	atomic_bool has_expired_files;
	atomic_bool is_verified; /* no blob here can have been torn by a power cut */
	/* Under volume_staging.lock */
	struct demand {
		bool is_wanted;
		int64_t due_ns;
		uint64_t bytes_max; /* on this node, in the cluster, or of metadata */
		int64_t futile_ns;  /* when the last attempt began, if that found nothing to evict; else 0 */
	} demands[SHORTAGES];
	struct id_set opened; /* since the last report, like the next */
	uint64_t opens;
	int64_t report_ns; /* when the next is due */
};

/* References to the open volumes. */
struct open_volumes {
	struct volume **items;
	size_t count;
};

struct volume_staging {
	struct evictor evictor;
	_Atomic int64_t asked_ns;          /* when its writes last made a Cache volume evict */
	_Atomic uint64_t tenant_evictable; /* of tenant_others */
	_Atomic uint64_t quota_group;      /* the same for all datasets of a CacheQuota; 0: it has none */
	atomic_bool is_within_floor;       /* the Cache volumes of that CacheQuota are */

	struct reclaim reclaims[2]; /* of this node's disks, and of a quota */
	struct staging blobs;
	struct write_log *log; /* owned */
	_Atomic uint64_t uncommitted_bytes;
	_Atomic uint64_t tenant_limit,
		tenant_others; /* of its CacheQuota (0: none), and what other datasets stage under it */
	_Atomic int64_t sorted_out_ns; /* the last restore that it has dealt with */
	_Atomic int64_t hurried_ns;    /* when a writer without room last hurried the uploads, */
	atomic_bool has_uploads;       /* and whether there were any */
	_Atomic int64_t
		announced_ns; /* when its namespace was last told that a writer of another dataset waits */
	_Atomic uint64_t missing_blobs, short_blobs, delayed_blobs;
	atomic_bool hands_over;      /* the next repair is for repair_begin_handover(), */
	_Atomic uint64_t sole_bytes; /* and has left so much on no other running node */
	_Atomic uint64_t
		repaired_copies; /* the number of copies that all blobs had at the last repair; 0: unknown */

	_Atomic int64_t doubled_ns; /* when this node last got a blob with two copies, or had room for one */
	_Atomic int64_t shed_ns;    /* when the last JOB_SHED began that left it nearly full; 0: none has */
	atomic_bool lacks_copies;   /* a second copy could not be made since the last repair began */
	_Atomic uint64_t unreplaced_bytes; /* whose second copy was on an absent node at the last repair */

	_Atomic int64_t check_holders_ns; /* when JOB_REPAIR is to look for absent holders; 0: never */

	uint64_t sample_from; /* a lease; only for JOB_REPAIR, like the next */
	int64_t sampled_ns;
	int64_t scrubbed_ns; /* by the wall clock; only for JOB_SCRUB */

	/* Only JOB_COLLECT changes these */
	_Atomic int64_t taken_back_ns; /* the restore whose blobs it has taken back from the orphans */
	NsReply *garbage;              /* owned; has the position in the leader's log of dead blobs */

	pthread_mutex_t lock; /* a leaf; guards the rest */
	struct blob_queue watched, damaged, transit, surplus;
	uint64_t away_blobs; /* as of the last repair, like the next */
	char away_node[NS_NAME_MAX + 1];
};

/* Adds @id to a queue of @v, or with NULL marks that as incomplete. */
void blob_queue_add(struct volume *v, struct blob_queue *q, const struct blob_id *id);
/* Empties it, and returns its blobs sorted and without duplicates. The caller frees `ids`. */
struct blob_queue blob_queue_take(struct volume *v, struct blob_queue *q);
/* ---- for Cache volumes ---- */

/* Empty if memory is exhausted. */
struct open_volumes take_volumes(struct volumes *all);

/* For CLEANUP(open_volumes). */
void cleanup_open_volumes(struct open_volumes *open);

/* Opens the Cache volumes that have data under the same CacheQuota as @v. */
void volume_open_evictable_siblings(struct volume *v);

/* The room below the dataset's own quota; UINT64_MAX without one. */
uint64_t volume_own_quota_room(const struct volume *v);

struct lack {
	uint64_t bytes; /* that have to go */
	bool can_wait;  /* for the next round of the whole cluster */
};

/* Has the Cache volume @v evict what is lacking, out of @used bytes. False if an attempt since @since_ns has found nothing. */
bool evictor_demand(struct volume *v, enum shortage kind, uint64_t used, struct lack lack, int64_t since_ns);

/* Evicts files of the tenant in whose claim @q adds a name, if that is near its limit on files. 0 if it has evicted any,
 * -EAGAIN if the tenant has room below such a limit already, else -ENOSPC or -errno. */
MUST_CHECK int evictor_free_names(struct volume *v, const NsRequest *q);

/* Has lost nodes looked for within @ns. */
void evictor_check_nodes_soon(struct volume *v, int64_t ns);

/* Makes Cache volumes evict if @v cannot stage @bytes with room to spare. False if it can, or if none has found anything
 * since @since_ns. */
bool shortage_relieve(struct volume *v, uint64_t bytes, int64_t since_ns);

/* The same for the disks of this node alone. */
bool shortage_relieve_disk(struct volume *v, uint64_t bytes, int64_t since_ns);

/* Unlink the files of the nodes that are lost; those whose blobs this node lacks. */
MUST_CHECK int losses_drop_nodes(struct volume *v);
MUST_CHECK int losses_drop_own(struct volume *v);

/* The name of this node sorts before those of all other @members, which may be NULL. */
bool volume_is_first_member(const struct volume *v, const struct peer_members *members);

/* This node's copy has failed its checksum, or is missing. */
void repair_note_damage(struct volume *v, struct blob_id id);
/* Stores a synced copy of the blob of node @from. -ENODATA if that lacks it, or does not run. */
MUST_CHECK int replicas_pull(struct volume *v, const char *from, struct blob_id id, uint32_t size);
/* Calls @visit for each directory of the dataset's orphans, which it borrows, until it fails. 0 or -errno. */
MUST_CHECK int orphans_each_directory(struct volume *v, int (*visit)(void *ctx, size_t place, int dir_fd),
				      void *ctx);
MUST_CHECK int orphans_note_sorted_out(struct volume *v, int64_t restored_ns);

/* Set up v->staging->log, and restore the blobs that a power cut has torn; free it, or NULL. */
MUST_CHECK int write_log_open(struct volume *v);
void write_log_free(struct write_log *l);
/* A visitor for the main directory of a struct staging: writes the files of a segment's blobs, unsynced. 0 or -errno. */
int write_log_unpack_segment(void *staging, const char *name);

/* Has each holder of @blob verify and sync its copy, and fills the empty @ret. -EAGAIN if one does not, is not a running node
 * of the pool that stays, or is among the @silent ones, to which it adds a node that has kept it waiting in vain; or -ENOMEM. */
MUST_CHECK int replicas_confirm(struct volume *v, const NsBlob *blob, struct id_set *silent,
				struct holders *ret);
/* Deletes the copies in the queue `surplus` that are no longer needed for @wanted ones, and leaves the others there. */
void surplus_drop(struct volume *v, size_t wanted);
/* Deletes this node's copy, if the masters list no holder but those that have @confirmed theirs. Else -EAGAIN or -errno. */
MUST_CHECK int surplus_delete(struct volume *v, struct blob_id id, struct holders *confirmed);
/* Whether this node's copy of a blob with that @record, which may be NULL, is not among its holders. */
bool surplus_is_unlisted(const struct volume *v, const NsBlob *record);

/* Visits the blobs that the masters expect on this node, until @visit returns non-zero. Returns that, 0 or -errno. */
MUST_CHECK int repair_each_held(struct volume *v, int (*visit)(void *ctx, const NsBlob *b), void *ctx);
/* Whether this node takes a second copy of @bytes. */
bool second_copy_fits(struct volume *v, uint64_t bytes);

/* 1 if the last restore may yet bring this blob back from the orphans, else 0 or -errno. */
int collect_may_take_back(struct volume *v, struct blob_id id);

/* See collect_begin_transit(). */
bool collect_is_in_transit(struct volume *v, struct blob_id id);

#endif
