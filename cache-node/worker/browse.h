/*
 * browse - one page of a directory, with the nodes that cache each file. Every node counts the same page of the same version.
 */
#ifndef CACHE_NODE_WORKER_BROWSE_H
#define CACHE_NODE_WORKER_BROWSE_H

#include "cache-node/worker/node_status.h"
#include "common/kube/json.h"

#define BROWSE_ENTRIES 100u

struct browse {
	cJSON *json;
	bool failed; /* out of memory */
	uint64_t placement;
	size_t count;
	struct browse_entry {
		cJSON *json;
		uint64_t most, primary,
			holders; /* bytes on the node that has most, bytes on primary owners, nodes */
	} entries[BROWSE_ENTRIES];
};

/* Lists the page of the current version, whose number it puts in @q. 0, and browse_finish() must follow; -errno with a message. */
MUST_CHECK int browse_init(struct browse *b, const struct status_sources *parts, Larder__V1__PeerQuery *q,
			   struct err *err);

/* Adds a node's @report, which may be NULL, to a struct browse. */
void browse_add_report(void *browse, const char *node, const Larder__V1__PeerReport *report);

/* The document, which the caller frees; NULL if memory ran out. */
MUST_CHECK cJSON *browse_finish(struct browse *b);

/* Fills in what this node caches of the page. 0 or -errno; in both cases @report owns what was added. */
MUST_CHECK int browse_count(const struct status_sources *parts, const Larder__V1__PeerQuery *q,
			    Larder__V1__PeerReport *report);

#endif
