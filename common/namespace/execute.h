/*
 * execute - runs a request, for the hosts that observe it.
 */
#ifndef COMMON_NAMESPACE_EXECUTE_H
#define COMMON_NAMESPACE_EXECUTE_H

#include "common/namespace/txn.h"

/* Runs the request of @t, commits it if it is a mutation, and encodes the reply. 0 or -ENOMEM. */
MUST_CHECK int txn_answer(struct txn *t, struct namespace_reply *ret);

#endif
