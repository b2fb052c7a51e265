/*
 * private - the state of the part `delegation`.
 *
 * Lock order: volume_delegations.order or .intake, then .lock. Only the first two are held while appending to the log.
 */
#ifndef CACHE_NODE_WRITE_DELEGATION_PRIVATE_H
#define CACHE_NODE_WRITE_DELEGATION_PRIVATE_H

#include "cache-node/write/delegation/delegation.h"
#include "common/namespace/batch.h"
#include "common/namespace/delegated_tree.h"

#define REFUSALS_MAX   64u
#define BUSY_FILES_MAX 128u

/* Why a directory is wanted. */
enum grant_kind {
	GRANT_OWN,      /* for new files, and this node has made it */
	GRANT_EXISTING, /* for new files */
	GRANT_REMOVALS, /* also for removing and renaming its stored files */
	GRANT_KINDS
};

/* A request that the masters lack. */
struct record {
	struct list link;
	uint64_t sequence;
	int64_t queued_ns;
	uint64_t staged_bytes;        /* of its blobs, which count as uncommitted */
	bool has_blob;                /* which only the logs make durable */
	struct namespace_reply batch; /* owned; what the replicas get, until they have it */
	size_t len;
	uint8_t request[];
};

/* The one that this worker holds. Fields from `refs` on are guarded by volume_delegations.lock. */
struct delegation {
	struct work_item sender;
	struct volume *volume;
	uint64_t id, session;
	int64_t restored_ns;
	struct holders logs; /* this node first */
	struct log_pin pin;

	unsigned refs;
	enum { DELEGATION_STARTING, DELEGATION_OPEN, DELEGATION_ENDING, DELEGATION_ENDED } state;
	enum { LOGS_IDLE, LOGS_SYNCING, LOGS_FAILED } logs_state;
	bool was_recalled;
	struct delegated_tree *tree;         /* owned */
	int64_t began_ns, until_ns, used_ns; /* by clock_boot_ns() */
	int64_t clock_offset_ns;             /* from there to the masters' clock, or a little less */
	int64_t stamp_ns;                    /* of the last record */
	struct list queue;
	uint64_t queued, durable,
		sent; /* the last record that is in this node's log; synced in all; at the masters */
	struct log_range range;           /* of the queued ones */
	unsigned changes, grants;         /* of names; that it has asked for */
	bool has_kind[GRANT_KINDS];       /* among those */
	uint8_t pushed[PEER_RECORDS_MAX]; /* only for the thread that syncs the logs */
	uint64_t refused[REFUSALS_MAX];   /* hashes of what it has asked for in vain */
};

/* For one kind of grant, or for one file. */
struct delegation_demand {
	struct write_burst requests; /* changes of names, or commits */
	unsigned misses;             /* delegations in a row that were not worth their cost */
	bool has_paid;               /* the last one of this burst was */
	int64_t recalled_ns;
};

/* A file that this node has committed lately. */
struct busy_file {
	uint64_t id, version;
	struct delegation_demand demand;
	uint64_t delegation; /* for which it was last wanted, until that ends */
	unsigned commits;    /* since then */
};

struct volume_delegations {
	struct volume *volume;
	struct work_item recovery;
	atomic_bool is_recovering; /* the masters may lack requests that a former worker has answered */

	pthread_mutex_t intake; /* guards the next two */
	struct list logged;     /* the delegations of other nodes and of former workers that are in the log */
	_Atomic int64_t take_over_ns; /* of the first of those; 0: none */

	pthread_mutex_t order;       /* held from answering a mutation until it is queued */
	pthread_mutex_t lock;        /* guards the rest */
	pthread_cond_t work, synced; /* for the sender; for writers */
	struct delegation *current;  /* a reference, or NULL */
	struct delegation_demand demands[GRANT_KINDS];
	uint64_t existing_dir; /* the last one that was found to be of that kind */
	struct busy_file busy_files[BUSY_FILES_MAX];
};

/* ---- holder.c ---- */

/* Accepts NULL; returns NULL. */
struct delegation *delegation_unref(struct delegation *d);
DEFINE_CLEANUP(struct delegation *, delegation_unref)

/* Under the lock: it answers nothing more, and is returned. */
void delegation_stop(struct delegation *d);

/* ---- grant.c ---- */

/* Before the CREATE, REMOVE or RENAME @q: asks for what it needs, if this node is making many such changes. */
void delegation_consider(struct volume *v, const NsRequest *q);

/* Under the lock: @d is no longer the current one. */
void delegation_note_end(struct delegation *d);

/* ---- sender.c ---- */

/* With room for a request of @len bytes. The caller frees it with the next. NULL: out of memory. */
MUST_CHECK struct record *record_new(size_t len);
void record_free(struct volume *v, struct record *r);

/* Waits until the records up to @sequence are durable. False if that has failed, which ends @d. */
bool delegation_make_durable(struct delegation *d, uint64_t sequence);

/* The same, but it only waits until the replicas have them in memory. */
bool delegation_share(struct delegation *d, uint64_t sequence);

/* Makes the blob of a record that the masters did not apply an orphan. */
[[nodiscard]] int record_keep_blob(struct volume *v, const NsBlob *blob, int64_t time_ns);

/* Runs delegation.sender, and takes a reference. */
void delegation_run_sender(struct work_item *work);

/* Sends and frees all @records, of which all logs have those up to @durable. After an error, the rest is still in the list. */
MUST_CHECK int records_send(struct volume *v, struct list *records, uint64_t durable);

/* Ends the delegation @id. The masters refuse that unless they have its records up to @sequence. */
MUST_CHECK int delegation_send_return(struct volume *v, uint64_t id, uint64_t sequence);

/* ---- recovery.c ---- */

/* Finds the delegations in the log, and starts to return those of a former worker. */
MUST_CHECK int delegations_recover(struct volume *v);
void delegations_free_logged(struct volume *v);

#endif
