/*
 * volumes - what the files that put the parts of the write path together call of each other.
 */
#ifndef CACHE_NODE_WRITE_VOLUMES_H
#define CACHE_NODE_WRITE_VOLUMES_H

#include "cache-node/write/upload/upload.h"

/* ---- names.c ---- */

/* Sends a request that changes a name or an attribute, and supplies its lease. WriteThrough waits until the store has a
 * changed name. -ECANCELED: q.expected does not hold. */
MUST_CHECK int volume_change(struct volume *v, struct volume_once *once, NsRequest q, NsReply **ret);

/* ---- scheduler.c ---- */

/* Starts v->thread. 0 or -errno. */
MUST_CHECK int volume_start_thread(struct volume *v);
/* JOB_TIDY: cleans up what dead workers have left in the namespace and the store. */
int volume_tidy(struct volume *v);

/* ---- report.c ---- */

/* Fetches what the other datasets under the CacheQuota of an open volume use, if that is due, and applies it. */
void volumes_refresh_quotas(struct volumes *all);

/* ---- volumes.c ---- */

#define VOLUME_LOST_TEXT                                                                                             \
	"this node has mounts or unsaved writes which the masters have lost, and which may belong to this Dataset. " \
	"Restore a backup. Without one, save and discard the writes with larder pending --orphan, and mount again"

/* Opens the volumes that have data or work on this node, and closes those that have had no use for a minute. Returns whether one
 * belonged to a deleted dataset. The thread of volumes_start() calls it every two seconds. */
bool volumes_tend(struct volumes *all);

/* Removes the staged data of the datasets that the masters have deleted. The same thread calls it. */
void volumes_prune(struct volumes *all);

/* Whether a volume of the same name is still mounted, although the masters no longer answer for it. */
bool volume_has_lost_predecessor(struct volume *current);

#endif
