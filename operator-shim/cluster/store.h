/*
 * store - the operator's copy of the objects that it watches, and its work queue: an object is due when it has changed, when
 * somebody wants it to be, and after a failure, each time later. One that is gone is due until it was dealt with.
 *
 * Objects are kept as text, a fifth of what they take parsed. No copy is replaced by an older one: versions of one kind are numbers
 * that rise (KEP-5504), so neither a late event nor a stale list undoes what a write has answered.
 *
 * Threads: any, but work is taken and memos are touched by one alone.
 */
#ifndef OPERATOR_SHIM_CLUSTER_STORE_H
#define OPERATOR_SHIM_CLUSTER_STORE_H

#include "operator-shim/cluster/resources.h"

#define STORE_OBJECTS_MAX         200000
#define STORE_COMPLAINTS_MAX      1000 /* among them; more, and larger ones, are ignored */
#define STORE_COMPLAINT_BYTES_MAX 4096

/* What the operator remembers of an object beside its status. It may always be lost. */
struct memo {
	char uid[40];           /* of the object that the rest is about */
	uint64_t read;          /* the generation that was handed on to the masters */
	char namespace_uid[40]; /* of a dataset, where the gateway runs; "": not known yet */
	uint64_t unfilled;      /* of a dataset: a hash of the directories that were handed on as unfilled */
	uint64_t cluster;       /* of a grant: to which */
	int64_t pause_ns;       /* of a grant: between looks at a namespace that accepts no claims */
	int64_t written_ns;     /* when its status was, CLOCK_MONOTONIC */
	uint64_t job;           /* of an operation or a sync request, while it runs */
	uint64_t fill_job;      /* the same, of a volume that is being filled */
	bool has_no_fill_job;   /* of a filled volume: the masters have confirmed it */
	int64_t rollout_ns;     /* of a DaemonSet: when its pods may be listed next */
	uint64_t
		source_bytes; /* of a dataset: what nodes have told and its status does not say yet; the next too */
	uint64_t local_bytes, peer_bytes, read_bytes, load_bytes;
	uint64_t traffic; /* all that it says */
	char *homes; /* owned: the names of those nodes, each ended by a line break; NULL: not known yet */
	int64_t pods_told_ns; /* of a dataset: when its pods were last looked at for the next */
	bool has_pods_to_tell; /* a node has published it since without passthrough, or without a way to its store */
	bool has_checked_pods;       /* of a dataset: for nested mounts */
	int64_t pods_due_ns;         /* the next such check; 0: none is planned */
	int64_t pins_due_ns;         /* of a dataset: when to look for the Jobs of its pins again */
	uint64_t volumes_generation; /* of a dataset: the one for which its volumes were reconciled */
	bool flushed;                /* see sync_before_deletion() */
	bool ready;
	cJSON *loads; /* owned, may be NULL. Of a gated pod: the versions that it waits for, and the outcomes of its loads */
	uint64_t waits_for;         /* of a gated pod: a hash of its last event */
	uint64_t claims_generation; /* of a dataset: the one whose pvc sources were last found in order, */
	int64_t claims_ns;          /* and until when that is believed */
	uint64_t staged_bytes, metadata_bytes; /* of a quota: what its own datasets hold */
};

struct store;

/* 0 and hands *ret to the caller; -errno. */
MUST_CHECK int store_new(struct store **ret);
struct store *store_free(struct store *s);
DEFINE_CLEANUP(struct store *, store_free)

/* Becomes readable when something is due sooner than store_take() said. */
int store_fd(const struct store *s);

/* ---- what the API server says ---- */

/* @object is so now, or was so when it went; it is trimmed. 0; -ENOSPC, -ENOMEM. */
MUST_CHECK int store_put(struct store *s, enum kind kind, cJSON *object, bool is_gone);

/* The same of the answer to a write, where the store has that object: its event may come late. */
void store_update(struct store *s, enum kind kind, cJSON *object);

/* All of a kind are put between the two; others that are not newer than @version are gone. */
void store_list_begins(struct store *s, enum kind kind);
void store_list_ends(struct store *s, enum kind kind, const char *version);

/* Whether each kind before KIND_POD was listed once. */
bool store_is_whole(struct store *s);

/* ---- looking ---- */

/* A copy, owned by the caller. 0; -ENOENT, -ENOMEM. */
MUST_CHECK int store_get(struct store *s, const struct key *k, cJSON **ret);

/* Whether there is such an object. */
bool store_has(struct store *s, const struct key *k);

/* Calls @visit with a copy of each object of a kind that is about @dataset (NULL: with all), until that answers other than 0, which
 * is returned; -ENOMEM. It may use the store. */
MUST_CHECK int store_each(struct store *s, enum kind kind, const char *dataset,
			  int (*visit)(void *ctx, const cJSON *object), void *ctx);

/* Borrowed until store_done() of that object; NULL: there is none. */
struct memo *store_memo(struct store *s, const struct key *k);

/* How many datasets there are, and how many of their memos do not say that they are ready, or where their homes are. */
struct store_counts {
	uint64_t datasets, unready, homeless;
};
struct store_counts store_count(struct store *s); /* the thread of the memos */

/* ---- the queue; times are of CLOCK_MONOTONIC ---- */

/* Those of a kind that are about @dataset (NULL: all) are due now; that one. */
void store_want(struct store *s, enum kind kind, const char *dataset);
void store_want_one(struct store *s, const struct key *k);

struct work {
	struct key key;
	char dataset[DATASET_FULL_MAX];
	cJSON *object; /* NULL: it is gone */
	struct memo *memo;
	int64_t again_ns; /* set by who works: when it is due again at the latest; INT64_MAX: when it changes */
	char awaited[DATASET_LABEL_MAX + 1]; /* the same: and soon after a pod of this namespace has ended */
};

/* The next that is due, to be given back by store_done(). False: none is before *ret_next_ns. */
MUST_CHECK bool store_take(struct store *s, int64_t now_ns, struct work *ret, int64_t *ret_next_ns);
void store_done(struct store *s, struct work *w, bool failed, int64_t now_ns);

#endif
