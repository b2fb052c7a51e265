/*
 * events - keeps a listed dataset fresh from its store's change events (docs/design/versions.md).
 *
 * An event only names a key to list again. The dataset's thread applies the collected keys in one sync. The node that runs the
 * dataset's periodic syncs also has a thread that reads its queue; webhook events are applied by the node that gets them.
 */
#ifndef CACHE_NODE_DATASETS_EVENTS_H
#define CACHE_NODE_DATASETS_EVENTS_H

#include "cache-node/datasets/datasets.h"

/* Takes the body of a webhook request. -EOPNOTSUPP if the dataset has no webhook; otherwise as notification_parse(). Any thread. */
MUST_CHECK int node_dataset_notify(struct node_dataset *d, const char *message, size_t len);

#endif
