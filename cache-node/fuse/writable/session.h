/*
 * session - a FUSE mount of a writable dataset. Node ids contain the namespace's inode ids, so it needs no table of them.
 *
 * Threads: each running request blocks one thread; they are started as needed (dispatch.c).
 */
#ifndef CACHE_NODE_FUSE_WRITABLE_SESSION_H
#define CACHE_NODE_FUSE_WRITABLE_SESSION_H

#include "cache-node/fuse/base/mount.h"
#include "cache-node/write/volume.h"

struct rw_session;

/* As session_new(), session_free() and session_stats_get(). @volume must outlive the session. */
MUST_CHECK int rw_session_new(const struct session_config *config, struct volume *volume,
			      struct rw_session **ret, struct err *err);
struct rw_session *rw_session_free(struct rw_session *s);
DEFINE_CLEANUP(struct rw_session *, rw_session_free)
void rw_session_stats(struct rw_session *s, struct session_stats *ret);

/* Adds what weakens the promises of this mount to the @status of its dataset. */
void rw_session_add_warnings(struct rw_session *s, Larder__V1__DatasetStatus *status);

/* Begins no further notification, and waits for those in progress until @until_ns (monotonic). One that waits for a reply of this
 * worker would keep its container from ending, and so its successor from starting. */
void rw_session_prepare_exit(struct rw_session *s, int64_t until_ns);

#endif
