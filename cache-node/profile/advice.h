/*
 * advice - which setting would shorten the waits or lower the requests of a profile. Pure.
 */
#ifndef CACHE_NODE_PROFILE_ADVICE_H
#define CACHE_NODE_PROFILE_ADVICE_H

#include "common/dataset/dataset.h"
#include "common/kube/json.h"

/* For one item of profile_collect(), which took @seconds: a list of sentences, owned by the caller. NULL: out of memory. */
MUST_CHECK cJSON *profile_advice(const cJSON *profile, const struct dataset *spec, uint32_t seconds);

#endif
