/*
 * warning - adds a warning to the status of a dataset.
 */
#ifndef CACHE_NODE_DATASETS_WARNING_H
#define CACHE_NODE_DATASETS_WARNING_H

#include "cache-node/datasets/datasets.h"

/* Appends a warning, made printable. Takes @text, which may be NULL. */
void dataset_status_warn(Larder__V1__DatasetStatus *s, char *text);

/* The same for a warning that does not make the Dataset Degraded. */
void dataset_status_recount(Larder__V1__DatasetStatus *s, char *text);

/* The same for a warning that a store fails or does not answer. The console shows those of a Dataset as one problem. */
void dataset_status_warn_of_outage(Larder__V1__DatasetStatus *s, char *text);

#endif
