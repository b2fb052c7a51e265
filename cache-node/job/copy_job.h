/*
 * copy_job - copies a file or a directory tree into a writable dataset (docs/design/copies.md).
 */
#ifndef CACHE_NODE_JOB_COPY_JOB_H
#define CACHE_NODE_JOB_COPY_JOB_H

#include "cache-node/job/file_queue.h"

/* Runs a COPY on the calling thread, and reports like job_run(). Returns 0 also if some files failed. With a message: -EINVAL for
 * paths that cannot be copied, -EROFS, -ENOENT, -E2BIG for a large copy that is not confirmed, -ECANCELED. */
MUST_CHECK int copy_job_run(const struct job_request *q, struct err *err);

#endif
