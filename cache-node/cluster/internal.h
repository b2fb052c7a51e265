/*
 * What the files behind member.h share. Not for others.
 *
 *   member.c   identity, registration and heartbeats; starts the others
 *   hear.c     the watch: datasets, quotas, nodes, jobs
 *   pull.c     credentials
 *   shares.c   jobs of the cluster
 *
 * The first three have a thread each. Under member.lock only jobs.lock is taken.
 */
#ifndef CACHE_NODE_CLUSTER_INTERNAL_H
#define CACHE_NODE_CLUSTER_INTERNAL_H

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/cluster/member.h"
#include "cache-node/datasets/placement.h"
#include "common/base/list.h"
#include "common/master/certify.h"
#include "common/master/errand.h"

/* What the shares of a cluster job depend on, as JobShare.cut_for and JobShare.eligibility. */
struct job_cut {
	uint64_t nodes, eligibility;
};

struct member {
	struct member_config c;
	/* Set before the other threads start. */
	int identity_fd; /* where it is certified; else -1 */
	struct certify *certify;
	struct tls *tls;
	struct masters *masters;
	struct errand *pull_errand, *hear_errand;
	uint64_t capacity_bytes;
	pthread_t thread, hearer, puller;
	bool runs, hears, pulls; /* those were started */
	bool serves;             /* chunks; the member's own thread's, as the next */
	uint32_t serve_tries;
	struct hash256 reported; /* that the leader has; the same */

	pthread_mutex_t lock; /* of the following */
	pthread_cond_t wake;
	struct masters_watch *watch; /* NULL: none now */
	uint64_t incarnation;        /* 0: it is not registered */
	uint64_t reports_life; /* of the leader that wants reports; 0: none does. Written by the own thread */
	struct err trouble;
	struct list shares; /* the thread that hears adds them, the member's own frees them */
	uint32_t share_count;
	uint64_t turn; /* counts changes of the nodes that live */
	struct job_cut cut_for;
	bool news; /* of shares: the next heartbeat is due */
	bool connected, left, ends;
	atomic_bool draining;
	Larder__V1__NodeInfo *facts;   /* see member_set_platform_facts(); NULL: there are none */
	_Atomic uint64_t info_changes; /* of those two */
	uint64_t registered_changes;   /* what the masters were told; of the member's own thread */
};

/* ---- member.c ---- */

/* Waits for @ns, or with @news until there is some. False: the member ends. */
MUST_CHECK bool member_rest(struct member *m, int64_t ns, bool news);

/* ---- hear.c ---- */

/* The thread; @arg is the member. */
void *member_hear(void *arg);

/* ---- pull.c ---- */

/* The same. */
void *member_pull(void *arg);

/* Gets the credentials that @spec names, as far as a master has them now. From the thread that hears. */
void member_pull_for(struct member *m, const Larder__V1__Dataset *spec);

/* ---- shares.c ---- */

/* Takes what the watch tells of jobs; @cut_for: the nodes that live, where they have changed, else 0. 0; -EBUSY (too many run),
 * -ENOMEM. */
MUST_CHECK int member_shares_hear(struct member *m, const Larder__V1__Changes *c, struct job_cut cut_for);

/* Begins and ends shares, and puts how far they are into @q, whose .jobs are the caller's. Whether any job runs. */
bool member_shares_tell(struct member *m, Larder__V1__HeartbeatRequest *q);

/* Cancels all, when the threads have ended. */
void member_shares_done(struct member *m);

#endif
