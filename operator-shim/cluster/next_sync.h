/*
 * next_sync - status.nextSync of a Dataset, from what its nodes report. Pure.
 */
#ifndef OPERATOR_SHIM_CLUSTER_NEXT_SYNC_H
#define OPERATOR_SHIM_CLUSTER_NEXT_SYNC_H

#include "api/larder/v1/node.pb-c.h"
#include "operator-shim/cluster/conditions.h"

/* Returns the one of two nodes' reports that has the later knowledge of the schedule. @best may be NULL. */
const Larder__V1__DatasetStatus *next_sync_choose(const Larder__V1__DatasetStatus *best,
						  const Larder__V1__DatasetStatus *other, int64_t now_ns);

/* Sets the field by @report. A later time alone changes nothing, so that a sync costs no write to the API server: call this
 * after setting the other fields. With NULL, the field stays. */
void next_sync_report(struct status *s, const Larder__V1__DatasetStatus *report);

#endif
