/*
 * changes - a log of the objects whose cached bytes or owners have changed, for cache_changes().
 *
 * It is a ring, and exists only from the first cache_changes_begin() on. A live object is noted when its last reference goes;
 * until then readers of the log find it in the table.
 */
#ifndef CACHE_NODE_CACHE_TABLE_CHANGES_H
#define CACHE_NODE_CACHE_TABLE_CHANGES_H

#include "cache-node/cache/table/object.h"

struct change_log {
	struct change {
		struct hash256 id;
		uint16_t share;
	} *items; /* owned */
	size_t room;
	uint64_t count; /* since the first */
};

/* Both are called under table.lock. The second notes @o if it has changed while it was live. */
void changes_note(struct cache *c, const struct hash256 *id, uint16_t share);
void changes_note_put(struct cache_object *o);

#endif
