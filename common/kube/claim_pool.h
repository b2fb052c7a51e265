/*
 * claim_pool - reads the names of api/claim_pool.h. Pure.
 */
#ifndef COMMON_KUBE_CLAIM_POOL_H
#define COMMON_KUBE_CLAIM_POOL_H

#include <stdint.h>

#include "api/claim_pool.h"
#include "common/base/json.h"

#define POOL_MEMBERS_MAX 1000u

/* Whether @node has the form of a member's name. */
bool pool_is_member(const char *node);

/* Each returns false if its argument is not of a pool, or is malformed. */
MUST_CHECK bool pool_member_of_claim(const cJSON *claim, char ret[POOL_MEMBER_SIZE]);
MUST_CHECK bool pool_ordinal_of_pod(const char *pod, uint32_t *ret);
MUST_CHECK bool pool_wanted(const cJSON *stateful_set, uint32_t *ret);

#endif
