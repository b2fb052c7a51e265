/*
 * batch - several requests, or their replies, in one message (docs/formats/namespace.md). Pure.
 */
#ifndef COMMON_NAMESPACE_BATCH_H
#define COMMON_NAMESPACE_BATCH_H

#include "common/namespace/namespace.h"

#define BATCH_PARTS_MAX 64u

/* Whether @message is a batch. No single request begins like one. */
bool batch_is(struct slice message);

/* Adds a copy of @part to @batch, which is all zero at first. 0 or -ENOMEM. */
MUST_CHECK int batch_add(struct namespace_reply *batch, struct slice part);

/* Takes the next part off the front of @rest, which is a whole batch at first. False at its end, or where it is malformed. */
bool batch_next(struct slice *rest, struct slice *ret);

#endif
