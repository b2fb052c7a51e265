/*
 * limits - what the masters, the operator and the nodes must agree on.
 */
#ifndef COMMON_DATASET_LIMITS_H
#define COMMON_DATASET_LIMITS_H

/* In a cluster. Nodes have room for more, since a deleted dataset stays on a node while it is mounted. */
#define DATASETS_MAX 10000u

#endif
