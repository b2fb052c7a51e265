/*
 * owners - shows an entry without a stored owner as the caller's own, if the caller may write it (docs/design/fuse.md).
 *
 * The kernel lets only the owner set a mode or a time, and decides that by the attributes that it got last.
 *
 * Threads: all calls from any thread.
 */
#ifndef CACHE_NODE_FUSE_WRITABLE_OWNERS_H
#define CACHE_NODE_FUSE_WRITABLE_OWNERS_H

#include "cache-node/fuse/writable/kernel_cache.h"

struct rw_request;

/* NULL: out of memory. */
MUST_CHECK struct rw_owners *rw_owners_new(void);

/* Accepts NULL; returns NULL. */
struct rw_owners *rw_owners_free(struct rw_owners *o);

/* Adjusts the attributes of @n in the reply to @r, and how long the kernel may keep them under @nodeid. */
void rw_owners_show(struct rw_request *r, const NsInode *n, uint64_t nodeid, struct fuse_attr *attr,
		    struct kernel_timeouts *valid);

/* For a request that changes something: the kernel forgets what it has cached for another user. */
void rw_owners_note_writer(struct rw_request *r);

/* Adds the caller as the owner to a change of mode or group after which not all of those may write the entry.
 * Then, and with a set-group-ID bit, it also adds the group that the caller was shown.
 * For the root directory, it drops a user's change of mode, owner and group instead. 0 or -errno. */
MUST_CHECK int rw_owners_claim(struct rw_request *r, NsInode *wanted, uint32_t *mask);

#endif
