/*
 * changed_keys - the keys of a flat store that events have named, and that a sync therefore lists again. Pure.
 */
#ifndef CACHE_NODE_SYNC_CHANGED_KEYS_H
#define CACHE_NODE_SYNC_CHANGED_KEYS_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"

#define CHANGED_BYTES_MAX    ((size_t)8 << 20) /* beyond that, everything counts as changed */
#define HADOOP_MARKER_SUFFIX "_$folder$"

/* Starts zeroed. Keys are relative to the source's prefix. */
struct changed_keys {
	struct changed_key {
		char *key;         /* owned; without a directory's slash */
		bool is_directory; /* also its markers, and everything below it */
		uint64_t
			state; /* this and the next as in struct notified_key; meaningless once the keys are sorted */
		int64_t time_ns;
	} *items;
	size_t count, capacity, bytes;
	bool all; /* then there are no items */
};

/* Adds the first @len bytes of @key. A directory marker counts as its directory. If memory is short, everything has changed. */
void changed_keys_add(struct changed_keys *c, const char *key, size_t len, bool is_directory);

/* Adds a copy of @k, which is from another set. */
void changed_keys_copy(struct changed_keys *to, const struct changed_key *k);

/* Sets what the event says about the key that was just added. */
void changed_keys_note_event(struct changed_keys *c, uint64_t state, int64_t time_ns);

/* Moves the keys of @from into @to. */
void changed_keys_merge(struct changed_keys *to, struct changed_keys *from);

/* Sorts the keys, and removes those that others cover. */
void changed_keys_sort(struct changed_keys *c);

/* Whether the sorted @c covers the file or directory with @key. */
bool changed_keys_cover(const struct changed_keys *c, const char *key, size_t len, bool is_directory);

/* Frees the keys, and zeroes @c. */
void changed_keys_done(struct changed_keys *c);

static inline bool changed_keys_any(const struct changed_keys *c)
{
	return c->all || c->count;
}

#endif
