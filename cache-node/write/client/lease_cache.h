/*
 * lease_cache - the names and inodes of one dataset that this node holds read leases on (docs/design/leases.md).
 *
 * Replies and notices arrive in any order, so each item keeps the namespace's clock, and one that was revoked stays as a marker.
 * Nothing is evicted singly: a cache that has grown too large is emptied, and starts a new session.
 *
 * Threads: all calls from any thread. None blocks. Times are those of clock_boot_ns().
 */
#ifndef CACHE_NODE_WRITE_CLIENT_LEASE_CACHE_H
#define CACHE_NODE_WRITE_CLIENT_LEASE_CACHE_H

#include <pthread.h>

#include "common/base/hash_table.h"
#include "common/namespace/messages.h"

#define LEASE_CACHE_AHEAD_NS (3 * NS_SECOND)

struct lease_cache {
	pthread_mutex_t lock; /* a leaf; guards the rest */
	uint64_t session;     /* 0: none, and the cache is empty */
	int64_t valid_until_ns;
	struct hash_table items; /* owned, by their keys */
	size_t bytes;
	_Atomic size_t *node_bytes; /* of all caches of the node; borrowed */
};

/* It starts empty, without a session. */
void lease_cache_init(struct lease_cache *c, _Atomic size_t *node_bytes);

/* Empties it and forgets its session. It stays usable. */
void lease_cache_done(struct lease_cache *c);

/* The session that requests should name, or 0. */
uint64_t lease_cache_session(struct lease_cache *c);

/* Until when that lasts. */
int64_t lease_cache_session_end(struct lease_cache *c);

/* Follows the reply to a WATCH that named the session @named: it is @session now, and lasts until @valid_until_ns. If those differ,
 * the cache is emptied. False if it has left @named meanwhile. */
bool lease_cache_renew(struct lease_cache *c, uint64_t named, uint64_t session, int64_t valid_until_ns);

/* Takes in an item or a notice of @session that was asked for at @asked_ns. Returns whether a mount may now show something outdated
 * or unleased for it. */
bool lease_cache_put(struct lease_cache *c, uint64_t session, const NsCacheItem *item, int64_t asked_ns);

/* Finds the inode that @name is in @dir, or 0 if there is none. Returns until when that holds unless revoked; 0 if unknown. */
int64_t lease_cache_name(struct lease_cache *c, uint64_t dir, const char *name, uint64_t *ret);

/* The inode that @name is in @dir, even if that has outlived its listing; 0 if it is absent, revoked or unknown. */
uint64_t lease_cache_last_name(struct lease_cache *c, uint64_t dir, const char *name);

/* Whether @name in @dir was not revoked, but has outlived its listing. */
bool lease_cache_has_expired(struct lease_cache *c, uint64_t dir, const char *name);

/* Whether the answer about @name in @dir is in the last third of its lifetime, and ends within LEASE_CACHE_AHEAD_NS. */
bool lease_cache_expires_soon(struct lease_cache *c, uint64_t dir, const char *name);

/* A reply with the inode @id and the clock, and if wanted its extents, which the caller frees; NULL if they are unknown. */
NsReply *lease_cache_inode(struct lease_cache *c, uint64_t id, bool with_extents);

/* The same without extents, even if its lease has expired: only good for a guess. */
NsReply *lease_cache_last_inode(struct lease_cache *c, uint64_t id);

/* Until when the inode @id is known to be as it was at @clock_ns, unless revoked; else 0. */
int64_t lease_cache_inode_end(struct lease_cache *c, uint64_t id, int64_t clock_ns);

/* Remembers which inodes the LIST reply @page has, if it is the only page of its directory. */
void lease_cache_note_listing(struct lease_cache *c, const NsReply *page);

/* What a LIST of @dir would give now, without its path and in no certain order, which the caller frees; NULL unless all of that is
 * leased. */
NsReply *lease_cache_listing(struct lease_cache *c, uint64_t dir);

/* Whether it has the names of @dir, as of the masters' @clock_ns or later, and they do not expire soon. */
bool lease_cache_has_fresh_listing(struct lease_cache *c, uint64_t dir, int64_t clock_ns);

#endif
