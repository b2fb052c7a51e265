/*
 * kind - the interface that a kind of store implements.
 *
 * To add a store: make a folder beside s3/, embed struct source and struct source_op at the start of its own structs, fill in a
 * struct source_kind_ops, and add its constructor to the table in kinds.c. A store that speaks HTTP fills in a struct web_kind
 * instead (web/web.h), which supplies retries, hedging, rate limits and redirects. One with a paged listing API fills in a
 * struct rest_kind (rest/rest.h), which also supplies listings, credential renewal and error messages.
 *
 * Shards. To receive on several threads, source_new() calls the constructor once per thread. Each result is a shard: a complete
 * source that runs on one thread with its part of the connections, so a kind needs no locks for its own state. The caller sees
 * only the first shard, the primary. Lists and stats run there; reads go to any shard.
 */
#ifndef COMMON_SOURCE_KIND_H
#define COMMON_SOURCE_KIND_H

#include <pthread.h>
#include <stdatomic.h>

#include "common/base/list.h"
#include "common/base/workqueue.h"
#include "common/http/http.h"
#include "common/source/blocking.h"
#include "common/source/fallback.h"
#include "common/source/rates.h"
#include "common/source/source.h"
#include "common/source/pace.h"
#include "common/source/limit.h"

#define SOURCE_OP_TIME_NS \
	30000000000LL /* a list page or stat may take so long unless its request says otherwise */

/* Bits of source_op.wants: what other threads ask of an operation. */
enum { WANT_CANCEL = 1, WANT_RESUME = 2, WANT_HURRY = 4, WANT_MOVE = 8 };

struct source_op {
	struct list node; /* in source->ops, guarded by source->lock */
	struct source *source;
	atomic_uint wants;
	bool may_move; /* it is told of a successor, by WANT_MOVE; set before it begins */
	bool archived; /* its -EACCES is due to the storage class, not to the credentials */
};

struct source_kind_ops {
	/* Bits of op->wants were set. Any thread; the operation cannot end meanwhile. */
	void (*poke)(struct source_op *op);
	int (*set_credential)(struct source *s, const struct source_credential *c);
	int (*list)(struct source *s, const struct source_list_request *r, struct source_op **ret);
	int (*stat)(struct source *s, const struct source_stat_request *r, struct source_op **ret);
	int (*read)(struct source *s, const struct source_read_request *r, struct source_op **ret);
	/* Whether a read may run on any shard. Called on the primary, from any thread. NULL: the kind has no shards. */
	bool (*can_spread)(struct source *s, const struct source_read_request *r);
	/* Frees all but the base. No operation runs. */
	void (*done)(struct source *s);
};

/* What all shards of a source share to protect the store. */
struct source_limits {
	pthread_mutex_t lock; /* guards the rest; no other lock is taken under it */
	struct bucket rates[SOURCE_RATES];
	atomic_bool has_rate[SOURCE_RATES]; /* read without the lock, as the next */
	_Atomic int64_t limited_until_ns;
	/* The requests that were sent and have not ended, also between their tries, and when the first one since the store's
	 * last sign of life was sent (0: none was). No lock guards them. */
	_Atomic uint32_t open_requests;
	_Atomic int64_t silent_since_ns;
	struct throttle throttle, write_throttle;
	uint32_t refused_key; /* a hash of the key of the last write that was told to slow down */
	struct budget retry_budget, hedge_budget, body_budget;
	struct latency latency;
	struct body_rate body_rate;
};

struct source {
	const struct source_kind_ops *kind;
	struct source_loop *loop;
	char *label;
	const struct write_driver *writes;                 /* NULL: read-only */
	atomic_int conditions;                             /* enum condition_support */
	atomic_bool needs_equal_parts;                     /* in multipart uploads, as R2 does */
	atomic_int copy_conditions;                        /* the same for the target of a copy */
	atomic_int delete_conditions;                      /* and for a deletion */
	_Atomic int64_t probe_after_ns, discover_after_ns; /* after a probe or a discovery without a result */
	atomic_int deletes;                                /* enum delete_support */
	atomic_int markers;                                /* enum marker_support */
	_Atomic int64_t markers_after_ns;                  /* after a refused probe of that */
	_Atomic int64_t versioning_after_ns; /* until then, the bucket may have versions and is not asked */
	atomic_bool knows_marker_modes;      /* whether markers keep their metadata */
	atomic_bool has_versions;            /* a read or a deletion has named a version */
	_Atomic int64_t prefixes_after_ns;   /* of source_probe_prefixes(); INT64_MAX once it has a result */
	struct fallback_record fallbacks[FALLBACK_KINDS]; /* guarded by lock */
	atomic_uint discovered; /* capabilities that the store reported; with SOURCE_CAN_WRITE they are all */
	struct blocking_pool blocking;
	struct source_observer observer;
	pthread_mutex_t lock; /* guards ops, closing and pace; taken before the locks of the loop */
	pthread_cond_t idle;  /* ops became empty */
	struct list ops;
	bool closing;
	uint32_t connections; /* this shard's maximum; 0 if the kind has none */
	bool costly_requests; /* each read is expensive for the store, so they are few and of the largest size */
	struct source *primary, *next_shard;
	atomic_uint load; /* length of ops */
	/* From here to the counters: used in the primary only. */
	uint32_t shard_count;
	uint32_t party; /* of links.h */
	atomic_bool freeing;
	struct source *_Atomic successor; /* written under lock, as the next */
	bool successor_shares_domain;
	atomic_bool is_abandoned; /* it has failed since it got that successor */
	atomic_uint
		shards_open[2]; /* how many get new reads, and new writes; fewer while the store throttles */
	struct source_limits limits;
	struct pace pace;
	_Atomic uint64_t request_bytes; /* what it says */
	_Atomic unsigned doublings;     /* the same */
	_Atomic bool far;               /* the same */
	_Atomic bool
		wants_large_reads; /* set by the kind: whatever the pace, the store pays much for each request */
	struct source_notice
		*notices; /* guarded by lock; owned, one of each kind, or NULL before the first */
	uint64_t noticed[SOURCE_NOTICE_KINDS]; /* the same; counts of the latest listing alone */
	_Atomic int64_t skew_ns;               /* see source_skew_ns() */
	_Atomic int64_t denied_ns;             /* see source_denied_ns() */
	_Atomic uint64_t requests, retries, hedges, errors, bytes, denied, first_byte_ns_sum,
		first_byte_count;
	_Atomic uint64_t by_kind[SOURCE_REQUEST_KINDS];
};

/* One receiving thread. source_loop_new() makes an array of them. */
struct source_loop {
	struct http_loop *http;
	struct workqueue *blocking; /* shared; the fallback of the sources' blocking pools */
	uint32_t count;             /* first element only: length of the array */
	atomic_uint next;           /* first element only: where the next source gets its primary */
};

/* Allocates a source behind a zeroed base and sets base.kind. Sends nothing. 0, -EINVAL with a message, -ENOMEM. */
typedef int source_constructor(struct source_loop *loop, const struct source_config *config,
			       struct source **ret, struct err *err);
source_constructor source_s3_new, source_http_new, source_file_new, source_gcs_new, source_azure_new,
	source_hdfs_new, source_hf_new, source_oci_new;

/* The table of kinds. NULL: this build has no such kind. */
source_constructor *source_constructor_of(enum source_kind kind);

/* Records @count entries that were skipped or need the user's attention. @name, one of them, is copied. Any thread. */
void source_notice_add(struct source *s, enum source_notice_kind kind, uint64_t count, const char *name,
		       size_t name_len);

/* Locks and returns the limits that @s shares with the other shards. */
struct source_limits *source_limits_lock(struct source *s);
void source_limits_unlock(struct source *s);

/* Divides the throttle's @window among the shards; returns how many requests @s may run at once. */
uint32_t source_shard_window(struct source *s, uint32_t window, bool of_writes);

/* The shard that should take a new operation of the primary @s. */
struct source *source_idle_shard(struct source *s, bool for_write);

#define SOURCE_TEMPORARY_PREFIX ".larder-upload-"

/* Whether the last component of @key starts with SOURCE_TEMPORARY_PREFIX. */
bool source_is_temporary(const char *key, size_t len);

/* Of objects that hold written data until its file is uploaded. Only the masters know when one may be deleted. */
#define SOURCE_SPILL_PREFIX ".larder-moved-spill-"

/* Of what is kept of a file whose writer was killed. */
#define SOURCE_KEPT_PREFIX ".larder-kept-"

/* Whether listings hide @key: it is temporary, or its last component starts with one of those two. */
bool source_is_hidden(const char *key, size_t len);

/* A new operation of @s is known from here on. */
void source_op_begin(struct source *s, struct source_op *op);

/* Counts the result of an operation, before its done callback. */
void source_op_count(struct source_op *op, int status);

/* The operation has ended, its done callback returned: forgets it. From here on nobody pokes it, the source may be gone,
 * and the kind frees it. */
void source_op_end(struct source_op *op);

#endif
