/*
 * snapshot_job - takes, lists, verifies and deletes snapshots (docs/design/snapshots.md). A restore is a copy job.
 */
#ifndef CACHE_NODE_JOB_SNAPSHOT_JOB_H
#define CACHE_NODE_JOB_SNAPSHOT_JOB_H

#include "cache-node/job/file_queue.h"

/* Runs the spec's action on the calling thread, and reports like job_run(). With a message: -ENOENT; -EEXIST for a name that is
 * taken; -E2BIG if it is not confirmed; -EDQUOT beyond maxBytes; -EBUSY if the files keep changing; -ECANCELED. */
MUST_CHECK int snapshot_job_run(const struct job_request *q, struct err *err);

#endif
