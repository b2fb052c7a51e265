/*
 * effect - finds the fields of a valid Dataset that change nothing, given its other fields. Pure.
 */
#ifndef COMMON_DATASET_EFFECT_H
#define COMMON_DATASET_EFFECT_H

#include "common/dataset/dataset.h"

/* Calls @visit with the path of each such field below spec, and with static text that completes "has no effect". */
void dataset_each_ineffective(const struct dataset *d,
			      void (*visit)(void *ctx, const char *field, const char *reason), void *ctx);

#endif
