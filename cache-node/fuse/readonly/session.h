/*
 * session - one read-only FUSE mount in the worker: libfuse attached to the mount's descriptor, the threads that read requests into
 * the shared slots, and the tree of a dataset behind them.
 *
 * A session is made from what the supervisor holds, whether it is new or was served by a worker that died: the shared
 * memory says which, and the requests it left are answered first.
 *
 * Threads: a few request threads and a notifier belong to a session; completions of reads come on the cache's threads.
 * Lock order: session.tree (read for an operation, write for a change of version) -> nodes.lock -> session.opens_lock.
 */
#ifndef CACHE_NODE_FUSE_READONLY_SESSION_H
#define CACHE_NODE_FUSE_READONLY_SESSION_H

#include "cache-node/fuse/base/mount.h"

/* Attaches, answers what a former worker left, serves. 0, -errno with words. */
MUST_CHECK int session_new(const struct session_config *config, struct session **ret, struct err *err);

/* Ends a session whose mount is gone (the request threads have met ENODEV); frees it. NULL is fine; returns NULL. */
struct session *session_free(struct session *s);
DEFINE_CLEANUP(struct session *, session_free)

/* Shows another version from here on: unchanged files keep their nodes, the kernel is told what changed, open files and
 * directory handles go on in theirs. 0, also when it is shown already; -EBUSY for now: too many versions are in use, or the mounter
 * cannot tell what is mounted inside; -ETIMEDOUT: it is silent; -errno. */
MUST_CHECK int session_switch(struct session *s, const struct vfs_version *version, struct err *err);

/* The object was sealed: files of it that are open in cached mode get a new node, so that new opens pass through. */
void session_object_sealed(struct session *s, const struct hash256 *object);

/* Somebody asks for the object to leave: what nobody has open any more does not hold it. */
void session_object_wanted(struct session *s, const struct hash256 *object);

/* The object was damaged and dropped: files of it that are open in any mode get a new node, so that new opens do not read the
 * damaged file. Who has it open goes on with that. */
void session_object_spoiled(struct session *s, const struct hash256 *object);

/* What the session did since this worker serves it. Any thread. */
void session_stats_get(struct session *s, struct session_stats *ret);

#endif
