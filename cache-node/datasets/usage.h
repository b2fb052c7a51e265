/*
 * usage - counts how much of a dataset's current version is cached, Private to datasets/.
 *
 * The cache's own counters cannot tell: they include older versions and file system overhead. One thread counts, only when a status
 * is wanted and the cache has changed. A large dataset is counted once for each version, by walking what is cached or,
 * where that is about as short, by scanning the manifest. From then on its sums follow the cache's log of changes.
 * Where they cannot, the thread spends at most a tenth of its time on counting the dataset again.
 */
#ifndef CACHE_NODE_DATASETS_USAGE_H
#define CACHE_NODE_DATASETS_USAGE_H

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/datasets/placement.h"
#include "cache-node/datasets/usage_sums.h"

struct usage {
	uint64_t version, placement; /* of the count; placement is the ring's mark */
	uint64_t total;              /* bytes of the version */
	uint64_t local;              /* of those, cached on this node */
	uint64_t unshared;           /* of local, what other nodes cannot read */
	uint64_t primary,
		primary_total; /* cached bytes, and all bytes, of the stripes whose primary owner is this node */
};

/* In a dataset; guarded by node_dataset.lock. */
struct usage_state {
	struct usage last;
	struct hash256 root;
	struct cache_dataset_stats before; /* when the count began */
	uint64_t node_changes;             /* the same for the whole cache */
	int64_t counted_ns, took_ns;       /* of the last full count */
	bool is_stale;                     /* the running sums were given up since */
};

/* The running sums of a large dataset. In a dataset; only the counting thread uses it. */
struct usage_running {
	const void *set; /* the sources that they are for; NULL: there are none */
	struct usage_sums sums;
	struct ring *ring;  /* a reference, or NULL */
	uint64_t position;  /* in the cache's log of changes */
	bool was_scanned;   /* so they include objects that only other datasets are charged for ... */
	bool others_cached; /* ... and there may be more of those now */
};

/* The keys that may be cached although a version lacks them, so that a count looks only those up in its manifest. In a dataset;
 * only the counting thread uses it. */
struct usage_suspects {
	uint64_t version, config; /* that they are complete for; version 0: none */
	struct hash256 root;
	uint64_t *hashes; /* of the keys; owned */
	size_t count, room;
};

/* In struct datasets. */
struct usage_counter {
	pthread_mutex_t lock; /* a leaf */
	pthread_cond_t changed;
	uint64_t wanted, done; /* rounds */
	atomic_bool stop;
	bool runs; /* the thread starts on first use */
	pthread_t thread;
};

/* Initializes the counter; joins its thread. */
void usage_init(struct usage_counter *c);
void usage_stop(struct usage_counter *c);

/* Frees the running sums, and leaves none. */
void usage_running_done(struct usage_running *r);

/* Counts a version under @ring (may be NULL), on the calling thread. usage.primary_total is right only @with_total, which
 * scans the manifest. 0 or -errno. */
MUST_CHECK int usage_count(struct node_dataset *d, const struct catalog_head *head, const struct ring *ring,
			   bool with_total, struct usage *ret);

/* Puts the last count into a status. Under node_dataset.lock. */
void usage_describe(struct node_dataset *d, Larder__V1__DatasetStatus *s);

#endif
