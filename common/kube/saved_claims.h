/*
 * saved_claims - the dynamically provisioned claims in a backup, as objects that can be created in another cluster. Pure.
 */
#ifndef COMMON_KUBE_SAVED_CLAIMS_H
#define COMMON_KUBE_SAVED_CLAIMS_H

#include "common/kube/json.h"

/* Takes lists of volumes and of claims, which may be the same. Returns a list of {volume, claim} for each Bound claim that
 * Larder provisioned and no pod owns. The caller frees it; NULL: out of memory. */
MUST_CHECK cJSON *saved_claims_make(const cJSON *volumes, const cJSON *claims);

#endif
