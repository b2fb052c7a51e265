/*
 * tokens - makes a rename take effect once, although its client may repeat it through any node. Only successes are remembered.
 */
#ifndef COMMON_NAMESPACE_TOKENS_H
#define COMMON_NAMESPACE_TOKENS_H

#include "common/namespace/txn.h"

/* Before a request. Returns true if it has answered a repetition. It fails a PROGRESS whose token was undone. */
bool token_begin(struct txn *t);

/* After a mutation that has succeeded. */
void token_end(struct txn *t);

#endif
