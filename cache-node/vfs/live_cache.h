/*
 * live_cache - the node's one cache of what stores said about names and directories. It is private to live.h.
 *
 * It has a fixed budget and evicts the least recently used item. Threads: all calls from any thread.
 */
#ifndef CACHE_NODE_VFS_LIVE_CACHE_H
#define CACHE_NODE_VFS_LIVE_CACHE_H

#include <errno.h>
#include <pthread.h>

#include "cache-node/vfs/live.h"
#include "cache-node/vfs/packed_names.h"
#include "common/base/cancel.h"
#include "common/base/hash_table.h"
#include "common/base/list.h"

#define LIVE_NAME_BYTES (VFS_PATH_MAX + 3) /* of a name or key with a slash, one more byte and a NUL */

enum live_kind {
	LIVE_NAME,       /* what there is at a path */
	LIVE_OBJECT,     /* the object with a key, whether or not a directory has that name too */
	LIVE_DIRECTORY,  /* children of a directory */
	LIVE_PAGE,       /* some of them, for lookups alone; see live_pages.h */
	LIVE_KEYS_LEVEL, /* keys with a prefix, grouped by directory */
	LIVE_KEYS_BELOW, /* all keys with a prefix */
};

/* What was asked. Items whose paths differ only in a final slash are neighbors. */
struct live_key {
	uint64_t dataset; /* its serial */
	uint64_t config;
	uint64_t root; /* the start of the version's hash, for a directory; else 0 */
	enum live_kind kind;
	bool whole; /* a directory is listed to its end, however large it is */
	const char *path;
	size_t path_len;
	const char *after; /* a listing starts after this; may be "" */
};

struct live_item {
	struct live_key key;      /* its strings are in `text` */
	_Atomic int64_t began_ns; /* when the store was asked; LIVE_EXPIRED after an invalidation */

	/* The answer. Only its loader touches it until it is loaded, and nobody changes it later. */
	struct directory entries;    /* of a name: none or one */
	struct packed_names *packed; /* owned; a page has these in place of entries */
	char *last;                  /* owned. NULL: the listing is complete; else it continues after this */
	const struct freshness *freshness; /* of the spec at that time */
	bool is_of_hub;                    /* see hub_layout.h */
	bool is_fallback;                  /* the store failed, and these are the manifest's entries */

	_Atomic uint32_t hits;                     /* of a page: lookups that it has answered */
	const struct vfs_record **_Atomic ordered; /* owned; see live_item_order() */

	/* The cache's lock guards the rest. */
	struct hash_link link;
	struct list age; /* empty once it is evicted */
	int64_t used_ns;
	size_t bytes;
	unsigned refs; /* one is the cache's, until it is evicted */
	bool loading;
	int status;
	char text[];
};

#define LIVE_EXPIRED (INT64_MIN / 2)

/* Decides whether an item will do. It runs under the cache's lock. */
typedef bool live_accept_fn(const void *ctx, const struct live_item *item);

/* A reference to the newest loaded neighbor of @key that @accepts takes, or NULL. */
struct live_item *live_cache_find(const struct live_key *key, live_accept_fn *accepts, const void *ctx);

/* The neighbors of @key that @accepts takes expire. */
void live_cache_expire(const struct live_key *key, live_accept_fn *accepts, const void *ctx);

/* How to get an item that is not cached. */
struct live_load {
	struct live_key key;
	int64_t since_ns; /* a running load of the same key is joined if it began at this time or later */
	struct cancel_token *cancel;
	int (*load)(void *ctx, struct live_item *item,
		    struct err *err); /* fills in the answer; may be repeated */
	void *ctx;
	const struct source_caller *caller; /* may be NULL */
};

/* Loads an item, and hands a reference to the caller. It replaces an older item with the same key. 0 or -errno. */
MUST_CHECK int live_cache_load(const struct live_load *how, struct live_item **ret, struct err *err);

/* Remembers a copy of @record, or with NULL a miss, unless a newer answer is known. */
void live_cache_put(const struct live_key *key, const struct vfs_record *record, int64_t began_ns);

/* Drops a reference. Accepts NULL; returns NULL. */
struct live_item *live_item_unref(struct live_item *item);
DEFINE_CLEANUP(struct live_item *, live_item_unref)

/* Writes the text by which a listing sorts @record: its key, or in a directory its name as in a key, and a directory's slash. */
void live_item_name(const struct live_item *item, const struct vfs_record *record, char ret[LIVE_NAME_BYTES]);

/* The records of a listing in that order, borrowed from it. NULL: out of memory. */
const struct vfs_record *const *live_item_order(struct live_item *item);

/* The place in that order, which must exist, of the first record that is not less than @from. */
size_t live_item_seek(const struct live_item *item, const char *from);

#endif
