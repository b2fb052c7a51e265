/*
 * job - load or evict files of a dataset, those that match globs or those of a list, with progress and a bounded list of failures.
 */
#ifndef CACHE_NODE_JOB_JOB_H
#define CACHE_NODE_JOB_JOB_H

#include <stdint.h>

#include "api/larder/v1/types.pb-c.h"
#include "cache-node/datasets/datasets.h"
#include "cache-node/job/job_record.h"
#include "cache-node/job/part.h"
#include "common/base/attr.h"
#include "common/base/err.h"

/* Unless the spec sets a number, a load has so many files in flight, and more while they fit the node's read-ahead budget ... */
#define JOB_CONCURRENCY 8
#define JOB_FILES_PER_CONNECTION \
	2 /* ... up to this many for each connection: one is fetched while another is stored */

struct volumes;

/* Takes a progress message (borrowed); false: nobody is interested any more, stop. */
typedef bool (*job_progress_fn)(void *ctx, const Larder__V1__JobProgress *progress);

/* Runs a LOAD or EVICT to its end on the calling thread, or this node's part of it (part.h); tells progress
 * about twice a second and once at the end. 0 also when files failed (state PARTLY), as a path of the list does that is not there;
 * -ECANCELED after @cancel, which may be NULL; -ENOENT when no version or no file matches; -EINVAL as job_spec_check().
 * Only a writable dataset needs @volumes, and only one that is no snapshot needs @temp_dir_fd. */
MUST_CHECK int job_run(struct node_dataset *d, struct volumes *volumes, int temp_dir_fd,
		       const Larder__V1__JobSpec *spec, job_progress_fn progress, void *ctx,
		       struct cancel_token *cancel, struct err *err);

#endif
