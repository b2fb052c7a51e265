/*
 * data_groups - calls to the leaders of the masters' data groups. Threads: as masters.h.
 */
#ifndef COMMON_MASTER_DATA_GROUPS_H
#define COMMON_MASTER_DATA_GROUPS_H

#include "common/master/masters.h"

/* Sends @q to the leader of its namespace's group, following redirects and elections; it may arrive more than once. 0 with *ret
 * owned by the caller; -ETIMEDOUT or the leader's error, with a message. */
MUST_CHECK int masters_ask_data_group(struct masters *m, const char *method,
				      const Larder__V1__DataGroupRequest *q, int64_t timeout_ns,
				      Larder__V1__DataGroupReply **ret, struct err *err);

#endif
