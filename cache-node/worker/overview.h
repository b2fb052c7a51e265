/*
 * overview - merges the reports of all nodes into the document that the console and `larder top` show. Pure.
 */
#ifndef CACHE_NODE_WORKER_OVERVIEW_H
#define CACHE_NODE_WORKER_OVERVIEW_H

#include "api/larder/v1/master.pb-c.h"
#include "api/larder/v1/node.pb-c.h"
#include "common/dataset/dataset.h"
#include "common/kube/json.h"

struct overview {
	cJSON *json;
	uint32_t epoch;   /* changes with the set of workers whose counters were added */
	size_t workloads; /* rows */
	bool failed;      /* out of memory */
};

/* Starts with the datasets of this node's @status. overview_finish() must follow. */
void overview_init(struct overview *o, const Larder__V1__StatusReply *status, int64_t now_ns);

/* Adds the sources and the mode of the dataset @name. */
void overview_add_spec(struct overview *o, const char *name, const struct dataset *spec);

/* Adds a tag to the dataset @name. Its version has @bytes; 0 if that is not known. */
void overview_add_tag(struct overview *o, const char *name, const Larder__V1__Tag *tag, uint64_t bytes);

/* Adds a node's @report to a struct overview; NULL: the node did not answer. */
void overview_add_report(void *overview, const char *name, const Larder__V1__PeerReport *report);

/* These add what the masters say, after the reports. */
void overview_add_member(struct overview *o, const Larder__V1__ClusterNode *member);
void overview_add_masters(struct overview *o, const Larder__V1__GroupReply *group);
void overview_add_masters_error(struct overview *o, const char *node, const char *message);

/* The document, which the caller frees; NULL if memory ran out. */
MUST_CHECK cJSON *overview_finish(struct overview *o);

#endif
