/*
 * sync_mode - what mounts need of a dataset to ask its stores for names. @config is that of a version.
 *
 * Threads: all calls from any thread, without a lock of the datasets.
 */
#ifndef CACHE_NODE_DATASETS_SYNC_MODE_H
#define CACHE_NODE_DATASETS_SYNC_MODE_H

#include <errno.h>

#include "cache-node/datasets/datasets.h"
#include "common/dataset/dataset.h"

/* A number that no other dataset of this process has or had. */
uint64_t node_dataset_serial(const struct node_dataset *d);

/* Grows whenever a dataset is added, changed or deleted. */
uint64_t datasets_change_count(void);

/* How that version is to be shown now. */
enum sync_mode node_dataset_sync_mode(struct node_dataset *d, uint64_t config);

/* 0 if that version has a listing; else -ERR_UNSUPPORTED with a message. */
MUST_CHECK int node_dataset_need_listing(struct node_dataset *d, uint64_t config, struct err *err);

/* The spec of that version, which lives as long as @d; NULL if it is not known. */
const struct dataset *node_dataset_spec_of(struct node_dataset *d, uint64_t config);

/* Its source number @index, which lives as long. 0, or -errno with a message. */
MUST_CHECK int node_dataset_source(struct node_dataset *d, uint64_t config, size_t index, struct source **ret,
				   struct err *err);

#endif
