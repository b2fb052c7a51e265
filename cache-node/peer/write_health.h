/*
 * write_health - what copies, log records and uploads have shown of other nodes. Each is named by its id.
 */
#ifndef CACHE_NODE_PEER_WRITE_HEALTH_H
#define CACHE_NODE_PEER_WRITE_HEALTH_H

#include "cache-node/peer/health.h"

struct peers;

/* The longest that a writer waits for one node while another node or the store can take its place. */
#define WRITE_PATIENCE_MAX_NS (8 * NS_PER_S)

/* How long to wait for a copy of @bytes on @node before asking another node; 0 if @node is to be passed over. */
int64_t write_health_patience(struct peers *p, uint64_t node, uint64_t bytes);

/* A writer has left @node after @waited_ns. The result is for the next call. */
struct health_suspect write_health_note_late(struct peers *p, uint64_t node, int64_t waited_ns);

/* @node has stored a copy in @took_ns, which decides about the node that was @late, if any. */
void write_health_note_copy(struct peers *p, uint64_t node, int64_t took_ns,
			    const struct health_suspect *late);

/* @node was unreachable, or has failed a copy at once. That counts if it goes on while the node is live. */
void write_health_note_failure(struct peers *p, uint64_t node);

/* Counts a fault that needs no comparison with another node. */
void write_health_blame(struct peers *p, struct health_suspect s);

/* HEALTH_SLOW concerns copies, and HEALTH_FAILING uploads. */
enum health_state write_health_of(struct peers *p, uint64_t node);

#endif
