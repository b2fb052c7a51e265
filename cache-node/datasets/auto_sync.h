/*
 * auto_sync - when a dataset without spec.sync.interval is listed again. The masters give one of the nodes that use it the turn.
 */
#ifndef CACHE_NODE_DATASETS_AUTO_SYNC_H
#define CACHE_NODE_DATASETS_AUTO_SYNC_H

#include "cache-node/datasets/datasets.h"
#include "api/larder/v1/master.pb-c.h"

enum dataset_use {
	USE_MOUNT,   /* that follows new versions; to be noted just before each heartbeat */
	USE_REQUEST, /* for the newest version: to the gateway, or of a first use that has stopped waiting */
	USE_KINDS
};

/* Takes no lock. */
void node_dataset_note_use(struct node_dataset *d, enum dataset_use use);

/* Fills in q->followed, which the caller frees with one mem_free(). It stays empty without memory. */
void datasets_claim_turns(struct datasets *all, Larder__V1__HeartbeatRequest *q);

/* Takes the turns of the reply, and ends all others. */
void datasets_take_turns(struct datasets *all, const Larder__V1__HeartbeatReply *reply);

#endif
