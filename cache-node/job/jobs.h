/*
 * jobs - the loads, evictions, syncs and scrubs that people asked this node for: those that run, and the last that ended.
 *
 * One with a client ends with it. A detached load or eviction goes on without, and after a restart of the worker, the node or the
 * machine: its spec lies in the state folder until it ended, and what is cached already is not fetched again (docs/formats/job.md).
 *
 * Threads: all calls from any thread. Each job has a thread of its own.
 */
#ifndef CACHE_NODE_JOB_JOBS_H
#define CACHE_NODE_JOB_JOBS_H

#include "cache-node/datasets/datasets.h"
#include "cache-node/job/job.h"
#include "common/base/attr.h"
#include "common/base/err.h"

#define JOBS_ENDED_MAX 50 /* are remembered, and the last that each dataset's spec asked for */
#define JOB_ID_BYTES   24 /* a number */

struct jobs;

/* Goes on with what a former process left below @state_fd, the state folder, which is borrowed. The first three must outlive
 * it. @new_node: more than a worker ended, and tiers may have gone with it: what specs ask for is loaded again. 0 or -ENOMEM. */
MUST_CHECK int jobs_new(struct datasets *datasets, struct volumes *volumes, struct cache *cache, int state_fd,
			bool new_node, struct jobs **ret);

/* Stops all, so that the next process goes on with what is detached. NULL is fine; returns NULL. */
struct jobs *jobs_free(struct jobs *all);
DEFINE_CLEANUP(struct jobs *, jobs_free)

/* Starts a job. A detached one: tells progress once, with its id, and returns. Else follows it to its end: as job_run();
 * when @progress answers false the job is cancelled. -EAGAIN: too many run. */
MUST_CHECK int jobs_run(struct jobs *all, const Larder__V1__JobSpec *spec, job_progress_fn progress,
			void *ctx, struct err *err);

/* Starts a job that nobody follows, and that ends with the worker. 0, or -errno with a message. */
MUST_CHECK int jobs_start(struct jobs *all, const Larder__V1__JobSpec *spec, struct err *err);

/* Starts this node's share of a job of the cluster, which nobody follows and no restart keeps. 0 with its id; as above. */
MUST_CHECK int jobs_share(struct jobs *all, const Larder__V1__JobSpec *of_all, char ret_id[JOB_ID_BYTES],
			  struct err *err);

/* Cancels a job, if there is one, and does not wait. */
void jobs_abandon(struct jobs *all, const char *id);

/* The jobs, the youngest first; with an @id that is not "" this one, and its failures. 0 with *ret owned by the caller
 * (larder__v1__jobs_reply__free_unpacked()); -ENOENT with words, -ENOMEM. */
MUST_CHECK int jobs_list(struct jobs *all, const char *id, Larder__V1__JobsReply **ret, struct err *err);

/* Cancels a job and waits for its end; one that has ended stays as it is. 0; -ENOENT with words. */
MUST_CHECK int jobs_cancel(struct jobs *all, const char *id, struct err *err);

/* Sees to it that what a dataset's spec.preload asks for is loaded, once for each version: a job that is for another version or
 * another spec is replaced. Not from two threads for one dataset. */
void jobs_preload(struct jobs *all, struct node_dataset *d);

/* The job that a dataset's spec.preload asked for last, owned by the caller; NULL: there is none. */
Larder__V1__Job *jobs_preload_get(struct jobs *all, const char *dataset);

/* Cancels the jobs of a dataset ("namespace/name") and waits for their end. */
void jobs_leaving(struct jobs *all, const char *dataset);

/* The directory for the temporary files of jobs; borrowed. */
int jobs_temp_dir_fd(const struct jobs *all);

/* The process is about to exit: cancels the jobs that clients wait for, which would otherwise delay that. It does not wait. */
void jobs_stop_attached(struct jobs *all);

#endif
