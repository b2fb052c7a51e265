/*
 * What the files behind member.h share.
 *
 *   member.c         identity, registration and heartbeats; starts the other tasks
 *   master_watch.c   the watch: datasets, quotas, nodes and jobs
 *   pull.c           credentials
 *   shares.c         this node's shares of cluster jobs
 *
 * The first three are a task each. Under member.lock only jobs.lock is taken.
 */
#ifndef CACHE_NODE_CLUSTER_INTERNAL_H
#define CACHE_NODE_CLUSTER_INTERNAL_H

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/cluster/member.h"
#include "cache-node/datasets/placement.h"
#include "common/base/list.h"
#include "common/base/task.h"
#include "common/master/certify.h"
#include "common/master/master_call.h"

/* What the shares of a cluster job depend on, as JobShare.cut_for and JobShare.eligibility. */
struct job_cut {
	uint64_t nodes, eligibility;
};

struct member {
	struct member_config c;
	struct task heartbeat_task, watch_task, pull_task;
	bool runs; /* until member_stop() */

	/* Set before the watch and pull tasks start. */
	int identity_fd; /* the directory of a certificate that this node renews; else -1 */
	struct certify *certify;
	struct tls *tls;
	struct masters *masters;
	struct master_call *pull_call, *watch_call;
	uint64_t capacity_bytes;

	/* Only for the heartbeat task. */
	bool is_watching, is_pulling; /* those tasks were started */
	bool serves;                  /* manifest chunks */
	uint32_t serve_tries;
	struct hash256 reported;     /* the report that the leader has */
	uint64_t registered_changes; /* info_changes at the last registration */
	int64_t failing_since_ns;    /* 0 while heartbeats succeed; -1 once their failure was logged */

	int watch_error;     /* as logged last; only for the watch task */
	uint32_t pull_count; /* of masters that were given up; only for the pull task */

	pthread_mutex_t lock; /* guards the rest */
	uint64_t incarnation; /* 0: it is not registered */
	uint64_t
		reports_life; /* of the leader that wants reports; 0: none does. Written by the heartbeat task */
	struct err trouble;
	struct list shares; /* the watch task adds them, and the heartbeat task frees them */
	uint32_t share_count;
	uint64_t turn; /* counts changes of the live nodes */
	struct job_cut cut_for;
	bool connected, left;
	atomic_bool draining;
	Larder__V1__NodeInfo *facts;   /* see member_set_platform_facts(); NULL: there are none */
	_Atomic uint64_t info_changes; /* of those two */
};

/* ---- master_watch.c ---- */

/* The run() of member.watch_task. */
int64_t member_watch(void *member);

/* ---- pull.c ---- */

/* The run() of member.pull_task. */
int64_t member_pull(void *member);

/* Gets the credentials that @spec names (NULL: any dataset), as far as a master has them now. From the watch task. */
void member_pull_for(struct member *m, const Larder__V1__Dataset *spec);

/* ---- shares.c ---- */

/* Applies the changes of jobs. @cut_for describes the live nodes if they have changed, and else is 0. 0; -EBUSY (too many run),
 * -ENOMEM. */
MUST_CHECK int member_shares_apply(struct member *m, const Larder__V1__Changes *c, struct job_cut cut_for);

/* Starts and stops shares, and puts their progress into @q->jobs, which the caller frees. Returns whether any job runs. */
bool member_shares_report(struct member *m, Larder__V1__HeartbeatRequest *q);

/* Cancels all, after the tasks have stopped. */
void member_shares_done(struct member *m);

#endif
