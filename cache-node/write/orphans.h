/*
 * orphans - staged data that no file of the masters refers to, because their state was lost or restored from a backup.
 *
 * It may be the only copy of an acknowledged write, so only an administrator deletes it. Threads: any.
 */
#ifndef CACHE_NODE_WRITE_ORPHANS_H
#define CACHE_NODE_WRITE_ORPHANS_H

#include "cache-node/write/volume.h"

/* The attribute of a directory of staged data or orphans that has the name of its dataset. */
#define STAGING_NAME_XATTR "user.larder.dataset"

/* Adds up the orphans on this node's disks. 0, or -errno; the earlier count then stays. */
int orphans_count(struct volumes *all);

/* A search for orphans fails only for these errors: a failed disk must not hide those on other disks, or block a drain. */
bool orphans_error_is_transient(int r);

/* Whether the volume has staged data that a restore may yet turn into orphans. Asks the masters. */
bool orphans_await_sorting(struct volume *v);

/* Whether the node has orphans, or cannot rule them out at the moment. Blocks. @all may be NULL. */
bool volumes_may_have_orphans(struct volumes *all);

/* The result of the last count. */
uint64_t orphans_bytes(const struct volumes *all);

/* Lists, reads or discards orphans, and hands the reply to the caller. Except for reading, q->orphan may also be "all" or a
 * dataset's NAMESPACE/NAME. 0, or -errno with a message. */
MUST_CHECK int orphans_handle(struct volumes *all, const Larder__V1__PendingRequest *q,
			      Larder__V1__PendingReply **ret, struct err *err);

/* Records the dataset's name on its staging directories, for orphans_have_name_of(). */
void orphans_label(struct volume *v);

/* Whether this node has staged data of an earlier dataset of that name, which the masters neither know nor have deleted. */
bool orphans_have_name_of(struct volume *current);

#endif
