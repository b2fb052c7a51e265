/*
 * private - what only the files of upload/ share.
 */
#ifndef COMMON_NAMESPACE_UPLOAD_PRIVATE_H
#define COMMON_NAMESPACE_UPLOAD_PRIVATE_H

#include "common/namespace/upload/upload.h"

/* ---- conflict.c ---- */

/* Apply the outcome CONFLICT. True if the caller still has to save or drop @c. */
bool conflict_at_target(struct txn *t, NsChange *c, NsInode *ours);

/* The same for the outcome STALE_SOURCE. */
bool conflict_at_source(struct txn *t, NsChange *c);

/* If @n is a copy of another writer's object that is not stored yet, releases it. That object then counts as unknown, and stays. */
bool conflict_drop_copy(struct txn *t, NsInode *n, bool is_restore);

#endif
