/*
 * items - the values of the cache items that nodes hold under read leases.
 */
#ifndef COMMON_NAMESPACE_ITEMS_H
#define COMMON_NAMESPACE_ITEMS_H

#include "common/namespace/txn.h"

/* Fills in the current value and the lifetime of @item. */
void items_describe(struct txn *t, NsCacheItem *item);

/* ---- operations; namespace.proto describes each ---- */

ns_op ns_op_session, ns_op_watch;

#endif
