/*
 * flush - waits until the pending writes of a dataset are in its store.
 */
#ifndef CLI_COMMANDS_FLUSH_H
#define CLI_COMMANDS_FLUSH_H

#include "cli/node_client.h"

/* Flushes all writable datasets of a node that is about to stop, as long as the uploads make progress and @interrupted (may be
 * NULL) returns false. Reports what remains, which is uploaded after the next start. False if anything does. */
MUST_CHECK bool flush_before_stop(struct rpc_client *node, bool (*interrupted)(void *ctx), void *ctx);

#endif
