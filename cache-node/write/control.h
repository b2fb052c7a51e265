/*
 * control - what administrators do with pending changes: flush, list, retry and discard them.
 *
 * Threads: any. Calls block for a few seconds at most, and return 0 or -errno with a message; -EROFS if the dataset is read-only.
 */
#ifndef CACHE_NODE_WRITE_CONTROL_H
#define CACHE_NODE_WRITE_CONTROL_H

#include "cache-node/write/volume.h"

/* Makes a string of a path from a request, without slashes at its ends. */
MUST_CHECK int volumes_parse_path(ProtobufCBinaryData bytes, char ret[NS_PATH_MAX + 1], struct err *err);

/* Starts a flush of @path ("": everything) if reply->started_ns is 0, and fills in its progress. Release that with
 * volumes_flush_reply_done(), also after a failure. */
MUST_CHECK int volumes_flush(struct volumes *all, struct node_dataset *d, const char *path,
			     Larder__V1__FlushReply *reply, struct err *err);
void volumes_flush_reply_done(Larder__V1__FlushReply *reply);

/* Carries out @q, and hands its reply to the caller. */
MUST_CHECK int volumes_pending(struct volumes *all, struct node_dataset *d,
			       const Larder__V1__PendingRequest *q, Larder__V1__PendingReply **ret,
			       struct err *err);

/* As volumes_flush(). A call that continues a flush waits up to half a second for its uploads to end. */
MUST_CHECK int volumes_await_flush(struct volumes *all, struct node_dataset *d, const char *path,
				   Larder__V1__FlushReply *reply, struct err *err);

#endif
