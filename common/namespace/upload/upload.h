/*
 * upload - the requests that hand out changes and record their outcomes.
 */
#ifndef COMMON_NAMESPACE_UPLOAD_UPLOAD_H
#define COMMON_NAMESPACE_UPLOAD_UPLOAD_H

#include "common/namespace/records/records.h"

/* ---- operations; namespace.proto describes each ---- */

ns_op ns_op_claim, ns_op_finish, ns_op_reserve, ns_op_settle, ns_op_end_stand_in, ns_op_discard, ns_op_retry,
	ns_op_undo;

/* One page of a step of namespace_restore(). */
ns_op restore_changes, restore_leases, restore_totals;

#endif
