/*
 * jobs_impl - what the files behind jobs.h share: jobs.c (their life), jobs_files.c (what outlives the process), preload.c (those
 * that specs ask for). Not for others.
 */
#ifndef CACHE_NODE_JOB_JOBS_IMPL_H
#define CACHE_NODE_JOB_JOBS_IMPL_H

#include <pthread.h>

#include "cache-node/job/jobs.h"
#include "common/base/list.h"
#include "common/base/task.h"

struct jobs {
	struct datasets *datasets;
	struct volumes *volumes;
	struct cache *cache;
	int dir_fd;
	struct task canceller;
	pthread_mutex_t lock;   /* guards all below */
	pthread_cond_t changed; /* a job has made progress or ended */
	struct list list;       /* the oldest first */
	uint64_t last;          /* number */
	uint32_t users;         /* of all jobs */
	bool stopping;
	bool is_exiting; /* see jobs_stop_attached() */
};

struct entry {
	struct list link;
	struct jobs *all;
	uint64_t number;
	struct task task;
	char subject[JOB_ID_BYTES + DATASET_FULL_MAX]; /* of the task: the id and the dataset */
	Larder__V1__Job *job; /* jobs.lock, but its spec stays as it is while the task runs */
	uint32_t users;       /* jobs.lock, as all below */
	uint64_t news;        /* counts updates of the progress */
	int64_t from_ns;      /* not before (CLOCK_MONOTONIC) */
	bool cancelled;
	bool ended;    /* and written, where it is detached: nothing of it changes any more */
	int code;      /* of the end */
	bool replaced; /* a preload in whose place there is another, or none: forgotten when it ended */
};

/* The id of a job. */
void job_id(uint64_t number, char out[JOB_ID_BYTES]);

/* Takes @job on success; NULL when out of memory. */
struct entry *entry_new(struct jobs *all, Larder__V1__Job *job);
struct entry *entry_free(struct entry *e); /* returns NULL */

/* Starts a job, and gives the caller a reference. Returns 0, or -errno with a message. */
MUST_CHECK int jobs_begin(struct jobs *all, const Larder__V1__JobSpec *spec, struct entry **ret,
			  struct err *err);

/* Releases a reference, which may free the entry. The lock is held. */
void jobs_release(struct entry *e);

/* Cancels a job unless it has ended. It does not wait. The lock is held. */
void jobs_request_cancel(struct entry *e);

/* Forgets preloads that were replaced, and of the others the oldest that ended. The lock is held. */
void jobs_forget_some(struct jobs *all);

/* Whether it works on the dataset "namespace/name", or copies to it. */
bool jobs_is_of(const struct entry *e, const char *dataset);

/* A copy for people: without what may be long, and with its failures only where it is looked at alone. The lock is held. */
Larder__V1__Job *jobs_view(const struct entry *e, bool alone);

/* Writes a detached job, which no other thread changes meanwhile. 0, -errno. */
MUST_CHECK int jobs_save(const struct entry *e);
void jobs_remove_file(const struct entry *e);

/* Makes the folder of jobs below @state_fd and reads what is there into the list, by number. */
void jobs_load_files(struct jobs *all, int state_fd);

#endif
