/*
 * expiry - applies the change events of OnDemand and writable datasets on all nodes.
 */
#ifndef CACHE_NODE_WORKER_EXPIRY_H
#define CACHE_NODE_WORKER_EXPIRY_H

#include "cache-node/worker/console.h"

/* For struct dataset_expirer, with a struct console. It fails unless every node has confirmed them. */
int expiry_apply(void *console, struct node_dataset *d, const struct changed_keys *keys, struct err *err);

/* Applies the keys that another node has sent. */
void expiry_answer_peer(const struct console *c, const Larder__V1__PeerQuery *q,
			Larder__V1__PeerReport *report);

#endif
