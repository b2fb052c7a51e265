/*
 * backup - the job that stores a backup of the masters in a bucket, and deletes old ones.
 */
#ifndef OPERATOR_SHIM_BACKUP_H
#define OPERATOR_SHIM_BACKUP_H

#include "operator-shim/operator.h"

/* @source: JSON, as an item of a Dataset's spec.sources; it gets this process's own credentials. The newest @keep backups of the
 * same masters stay. Needs room for the backup in /tmp. rpc_init() was called. 0, or -errno with a message. */
MUST_CHECK int backup_run(const struct operator_config *c, const char *source, uint64_t keep,
			  struct err *err);

#endif
