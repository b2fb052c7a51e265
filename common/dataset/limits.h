/*
 * limits - what the masters, the operator and the nodes must agree on.
 */
#ifndef COMMON_DATASET_LIMITS_H
#define COMMON_DATASET_LIMITS_H

#include <stdint.h>

/* In a cluster. Nodes have room for more, since a deleted dataset stays on a node while it is mounted. */
#define DATASETS_MAX 10000u

/* The unit of spec.cache.span. */
#define DATASET_STRIPE_BYTES (UINT64_C(16) << 20)

#endif
