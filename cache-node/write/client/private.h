/*
 * private - the state of the part `client`.
 */
#ifndef CACHE_NODE_WRITE_CLIENT_PRIVATE_H
#define CACHE_NODE_WRITE_CLIENT_PRIVATE_H

#include "cache-node/write/client/batcher.h"
#include "cache-node/write/client/client.h"
#include "common/dataset/glob_set.h"

#define SENDERS_MAX 256u

struct client_patterns {
	pthread_mutex_t lock; /* a leaf; guards the rest */
	struct glob_cache cache;
	char *warning; /* owned; may be NULL */
	const struct dataset *warned_spec;
};

struct volume_client {
	struct volume *volume;
	struct batcher batcher;
	struct lease_cache cache;
	struct client_patterns patterns;
	struct client_policy *policy; /* owned; under patterns.lock */
	struct lifetimes *_Atomic lifetimes;
	_Atomic uint64_t metadata_quota;

	struct work_item watch;
	atomic_bool watching;
	_Atomic int64_t used_ns;          /* when the cache was last wanted */
	_Atomic int64_t report_wanted_ns; /* as of the last WATCH */
	pthread_rwlock_t listeners_lock;
	struct list listeners;

	atomic_bool deleted;    /* the masters have reported the dataset as deleted */
	atomic_bool unanswered; /* the last request of a replaced volume timed out */
	_Atomic int64_t in_contact_since_ns;
	_Atomic int64_t silent_since_ns; /* 0: the masters answer */

	pthread_mutex_t lock;         /* a leaf; guards the rest */
	char replaced_directory[256]; /* see Totals */
	struct volume_totals totals;
	struct sender {
		uint64_t id, sequence;
	} senders[SENDERS_MAX]; /* idle values of Request.client */
	size_t sender_count;
};

/* Adds spec.freshness to @q, which then borrows from @v until the second call. */
void volume_add_lifetimes(struct volume *v, NsRequest *q);
void volume_free_lifetimes(struct volume *v);
/* Takes in the cache items of @reply, which is NULL if none came. It waits for the kernel of this node's other mounts. */
void watch_note_reply(struct volume *v, const NsRequest *q, const NsReply *reply, int64_t asked_ns);

/* policy.c: attaches the policy of the present spec to the mutation @q; frees all policies. */
void volume_add_policy(struct volume *v, NsRequest *q);
void volume_free_policies(struct volume *v);

#endif
