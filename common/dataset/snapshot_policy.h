/*
 * snapshot_policy - the rules of spec.snapshots and of sources[].snapshot. Pure.
 */
#ifndef COMMON_DATASET_SNAPSHOT_POLICY_H
#define COMMON_DATASET_SNAPSHOT_POLICY_H

#include "common/dataset/dataset.h"

/* Appends a policy, whose store has one empty source. The fields of a policy are assigned to the last one. 0, or -errno with a
 * message. */
MUST_CHECK int dataset_add_snapshot_policy(struct dataset *d, struct err *err);

/* Whether a destination may have the field @name of a source. */
bool snapshot_destination_takes(const char *name);

/* Rewrites a message about the source of a policy's store, so that it names the destination of policy @index. Returns @code. */
int snapshot_destination_error(struct err *err, int code, size_t index);

/* Checks all of the above in a dataset with valid sources, and completes the policies. 0, or -errno with a message. */
MUST_CHECK int dataset_complete_snapshots(struct dataset *d, struct err *err);

/* Whether one of two stores lies inside the other. */
bool dataset_sources_overlap(const struct dataset_source *a, const struct dataset_source *b);

/* Whether both are reached at the same service with the same credentials, so that the service can copy from one to the other. */
bool dataset_sources_share_access(const struct dataset_source *a, const struct dataset_source *b);

/* Parses sources[].at, which is in RFC 3339. Returns nanoseconds since 1970, or 0 if it is no time after that. */
int64_t dataset_time_parse(const char *text);

#endif
