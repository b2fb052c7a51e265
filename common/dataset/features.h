/*
 * features - which releases of nodes and masters can work together, and with which Datasets. Pure.
 *
 * Each program announces one protocol number. A release raises it if it adds a Dataset field or a data group format.
 */
#ifndef COMMON_DATASET_FEATURES_H
#define COMMON_DATASET_FEATURES_H

#include "api/larder/v1/master.pb-c.h"
#include "common/dataset/dataset.h"

#define PROTOCOL_PREVIOUS 5u /* of 0.5.0, the oldest release that may run beside this one */
#define PROTOCOL_CURRENT  6u

/* Announces this build's protocol in @info. The strings are static. */
void node_info_set_protocol(Larder__V1__NodeInfo *info);

/* The protocol of the node that has sent @info; 0 for a release before 0.5.0. */
uint32_t node_info_protocol(const Larder__V1__NodeInfo *info);

/* The protocol that a node needs for a data group of @format. */
uint32_t protocol_for_format(uint32_t format);

/* The name of a field that is set in @spec and that programs of PROTOCOL_PREVIOUS would ignore; NULL if there is none. */
const char *dataset_new_field(const Larder__V1__Dataset *spec);

#endif
