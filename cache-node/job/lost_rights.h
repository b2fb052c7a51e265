/*
 * lost_rights - chooses the mode and owner of a directory whose own are lost: the narrowest that admit the owners of the
 * files below it.
 *
 * Threads: one at a time.
 */
#ifndef CACHE_NODE_JOB_LOST_RIGHTS_H
#define CACHE_NODE_JOB_LOST_RIGHTS_H

#include "cache-node/snapshot/index.h"
#include "cache-node/snapshot/path_map.h"

/* Starts zeroed. */
struct lost_rights {
	struct path_map paths;
	struct directory_users *directories;
};

/* Notes the file @e for each directory above it. Without a uid, it belongs to whoever looks. 0 or -ENOMEM. */
MUST_CHECK int lost_rights_add(struct lost_rights *l, const struct snapshot_entry *e);

/* Gives the directory @e its rights. False, and no change, if no file below it has an owner. */
bool lost_rights_choose(const struct lost_rights *l, struct snapshot_entry *e);

/* Frees what @l holds. */
void lost_rights_done(struct lost_rights *l);

#endif
