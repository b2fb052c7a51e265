/*
 * delegation - lets a node answer the requests of a burst of changes to names, and those for files that it keeps writing
 * (docs/design/delegation.md).
 */
#ifndef CACHE_NODE_WRITE_DELEGATION_DELEGATION_H
#define CACHE_NODE_WRITE_DELEGATION_DELEGATION_H

#include "cache-node/write/staging/staging.h"

/* ---- grant.c ---- */

/* A small COMMIT under @lease has taken the file @id from the version @base to @version. Asks for the file if that happens often.
 * The caller keeps other commits of it out. */
void delegation_note_commit(struct volume *v, uint64_t id, uint64_t lease, uint64_t base, uint64_t version);

/* ---- holder.c ---- */

/* Set up and free v->delegations. 0 or -errno. */
MUST_CHECK int delegations_open(struct volume *v);
void delegations_close(struct volume *v);

/* As in struct volume_hooks. The @id 0 recalls any. */
MUST_CHECK int delegation_answer(struct volume *v, const NsRequest *q, bool is_repeated, NsReply **ret);
void delegation_recall_own(struct volume *v, uint64_t id);
int64_t delegation_lease_end(struct volume *v, uint64_t id, const NsReply *reply);

/* Whether the current delegation has issued or adopted @lease. */
bool delegation_has_lease(struct volume *v, uint64_t lease);

/* A reply with the inode @id from the current delegation, which may be outdated; else NULL. The caller frees it. */
MUST_CHECK NsReply *delegation_inode(struct volume *v, uint64_t id);

/* Answers a COMMIT with one small, sealed blob of @data that has no holders yet, and makes both durable with one flush.
 * Without a reply, *ret_recorded says whether the masters will get it all the same, with the copies that could be made. */
MUST_CHECK NsReply *delegation_commit(struct volume *v, NsRequest q, void *data, struct blob_label *label,
				      bool *ret_recorded);

/* Waits until the creation, the lease and the attributes of the file @id are durable, or with 0 those of all files. */
MUST_CHECK int delegation_sync(struct volume *v, uint64_t id);

/* Waits until the masters have all that this node has answered itself. */
MUST_CHECK int delegation_return_own(struct volume *v);

/* ---- recovery.c ---- */

/* Serves a PEER_LOG_APPEND. */
MUST_CHECK int delegations_receive(struct volume *v, struct slice batch);

/* Whether the log has records that the masters may refuse, after which their blobs have to become orphans. */
bool delegations_have_late_log(struct volume *v);

/* After a @poll: requests the next job if that is due. */
void delegations_schedule_takeover(struct volume *v, const NsReply *poll);

/* JOB_TAKE_OVER: sends the records that holders have left, and reports logs that are gone. */
int delegations_take_over(struct volume *v);

#endif
