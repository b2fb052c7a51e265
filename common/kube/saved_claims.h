/*
 * saved_claims - the dynamically provisioned claims in a backup, as objects that can be created in another cluster. Pure.
 */
#ifndef COMMON_KUBE_SAVED_CLAIMS_H
#define COMMON_KUBE_SAVED_CLAIMS_H

#include "common/base/err.h"
#include "common/kube/json.h"

/* Takes lists of volumes and of claims, which may be the same. Returns a list of {volume, claim} for each Bound claim that
 * Larder provisioned and no pod owns. The caller frees it; NULL: out of memory. */
MUST_CHECK cJSON *saved_claims_make(const cJSON *volumes, const cJSON *claims);

/* Rebuilds one untrusted entry of that list from the fields that Larder's volumes and claims have. A volume with onDelete: delete
 * gets the policy Retain, because another cluster may still use its directory. 0 and the caller frees *ret; -EINVAL; -ENOMEM. */
MUST_CHECK int saved_claims_rebuild(const cJSON *saved, cJSON **ret, struct err *err);

#endif
