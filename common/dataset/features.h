/*
 * features - which releases of nodes and masters can work together, and with which Datasets. Pure.
 *
 * Each program announces one protocol number. A release raises it if it adds a Dataset field or a data group format.
 */
#ifndef COMMON_DATASET_FEATURES_H
#define COMMON_DATASET_FEATURES_H

#include "api/larder/v1/master.pb-c.h"
#include "common/dataset/dataset.h"

#define PROTOCOL_PREVIOUS 6u /* of 0.6.0, the oldest release that may run beside this one */
#define PROTOCOL_CURRENT  7u

/* The protocol that a node needs for a data group of @format. */
uint32_t protocol_for_format(uint32_t format);

/* The name of a field that is set in @spec and that programs of PROTOCOL_PREVIOUS would ignore; NULL if there is none. */
const char *dataset_new_field(const Larder__V1__Dataset *spec);

#endif
