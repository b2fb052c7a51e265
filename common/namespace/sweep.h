/*
 * sweep - removes the records that nobody needs any more.
 */
#ifndef COMMON_NAMESPACE_SWEEP_H
#define COMMON_NAMESPACE_SWEEP_H

#include "common/namespace/txn.h"

ns_op ns_op_sweep;

/* Whether no node sweeps the dataset, although its group is short of room or an upgrade has left work. */
bool sweep_is_overdue(const struct txn *t);

#endif
