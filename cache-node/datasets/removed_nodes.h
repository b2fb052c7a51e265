/*
 * removed_nodes - tells a node that is away from one that is gone. The masters list a silent node until its Node is deleted or
 * out of service, or an administrator removes it. Threads: any.
 */
#ifndef CACHE_NODE_DATASETS_REMOVED_NODES_H
#define CACHE_NODE_DATASETS_REMOVED_NODES_H

#include <stdint.h>

#include "common/base/attr.h"

#define REMOVED_NAME_BYTES 256u

struct datasets;

/* The last removals that this process has heard of. */
struct removed_nodes {
	struct removed_node {
		char name[REMOVED_NAME_BYTES];
		int64_t time_ns; /* by clock_mono_ns() */
	} items[64];
	uint64_t count;
	uint32_t listed;   /* a hash of the name that the masters last confirmed, */
	int64_t listed_ns; /* and when */
	struct absent_node {
		char name[REMOVED_NAME_BYTES];
		uint64_t departures;
		int64_t stopped_at_ns; /* by clock_mono_ns(); 0 if it was lost */
	} absent[64];                  /* the last answers for datasets_node_stopped_ns() */
	uint64_t absent_count;
};

/* The masters' watch says that @name was removed. */
void datasets_note_removed_node(struct datasets *all, const char *name);

/* Gets the next such name from *@position on, which starts at 0, of those of the last ten minutes. False if there is none. */
bool datasets_next_removed_node(struct datasets *all, uint64_t *position, char ret[REMOVED_NAME_BYTES]);

/* Asks the masters. 1 if @name is gone, for at least *ret_age_ns; 0 if it is a member; -errno if that is unknown. */
MUST_CHECK int datasets_node_is_gone(struct datasets *all, const char *name, int64_t *ret_age_ns);

/* Asks the masters for how long @name has been down after an orderly shutdown; 1 if it is a peer again. 0 if it was lost or
 * removed, or that is unknown. All datasets share the answer while @departures, of the caller's peer_members, is the same. */
int64_t datasets_node_stopped_ns(struct datasets *all, const char *name, uint64_t departures);

#endif
