/*
 * sweep - removes the records that nobody needs any more.
 */
#ifndef COMMON_NAMESPACE_SWEEP_H
#define COMMON_NAMESPACE_SWEEP_H

#include "common/namespace/txn.h"

ns_op ns_op_sweep;

#endif
