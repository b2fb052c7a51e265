/*
 * browse - one page of a directory, with the nodes that cache each file. One node lists it, and all count its objects.
 */
#ifndef CACHE_NODE_WORKER_BROWSE_H
#define CACHE_NODE_WORKER_BROWSE_H

#include "cache-node/worker/directory_page.h"
#include "cache-node/worker/node_status.h"
#include "common/kube/json.h"

#define BROWSE_OBJECT_BYTES (sizeof(struct hash256) + 8) /* of each entry in PeerQuery.objects */

struct browse {
	cJSON *json;
	bool failed; /* out of memory */
	uint64_t placement;
	size_t count;
	struct browse_entry {
		cJSON *json;
		uint64_t staged_inode; /* 0: it has no written data outside the store */
		uint64_t most, primary,
			holders; /* bytes on the node that has most, bytes on primary owners, nodes */
	} entries[PAGE_ENTRIES];
	uint8_t objects[PAGE_ENTRIES * BROWSE_OBJECT_BYTES];
	Larder__V1__PeerQuery query; /* for browse_count() on each node */
};

/* Lists the page. @q must outlive @b. 0, and browse_finish() must follow; -errno with a message. */
MUST_CHECK int browse_init(struct browse *b, const struct status_sources *parts,
			   const Larder__V1__BrowseRequest *q, struct err *err);

/* Adds a node's @report, which may be NULL, to a struct browse. */
void browse_add_report(void *browse, const char *node, const Larder__V1__PeerReport *report);

/* The document, which the caller frees; NULL if memory ran out. */
MUST_CHECK cJSON *browse_finish(struct browse *b);

/* Fills in what this node caches of the page. 0 or -errno; in both cases @report owns what was added. */
MUST_CHECK int browse_count(const struct status_sources *parts, const Larder__V1__PeerQuery *q,
			    Larder__V1__PeerReport *report);

#endif
