/*
 * fill - volumes that start with the files of a snapshot or of another volume (docs/design/kubernetes.md). Pure.
 */
#ifndef COMMON_KUBE_FILL_H
#define COMMON_KUBE_FILL_H

#include "common/dataset/dataset.h"
#include "common/kube/json.h"

#define HANDLE_NAME_MAX       128
#define SNAPSHOT_HANDLE_BYTES (4 * (DATASET_LABEL_MAX + 1) + HANDLE_NAME_MAX + 1)

/* NAMESPACE/DATASET[:POLICY]/[SCOPE/]NAME. The Dataset is the one whose spec.snapshots has the destination. */
struct snapshot_handle {
	char namespace_[DATASET_LABEL_MAX + 1], dataset[DATASET_LABEL_MAX + 1];
	char policy[DATASET_LABEL_MAX + 1]; /* "": its first */
	char scope[DATASET_LABEL_MAX +
		   1]; /* the namespace of the claim; "": the snapshot is not of a claim */
	char name[HANDLE_NAME_MAX + 1];
};

/* Whether a handle can have this name. */
bool snapshot_handle_accepts(const char *name);

/* 0, or -EINVAL with a message. */
MUST_CHECK int snapshot_handle_parse(const char *text, struct snapshot_handle *ret, struct err *err);

/* Returns @out. */
const char *snapshot_handle_format(const struct snapshot_handle *h, char out[SNAPSHOT_HANDLE_BYTES]);

/* Where the files of a new volume come from. */
struct fill_source {
	char dataset[DATASET_FULL_MAX]; /* "namespace/name" */
	const char *directory;          /* of a clone, borrowed from the volume; NULL for a snapshot */
	struct snapshot_handle snapshot;
};

/* Whether the PersistentVolume @volume has a source, and does not have all its files yet. */
bool fill_is_pending(const cJSON *volume);

/* Whether it is pending and may still get a claim. Tools move a retained volume between claims, so that can be Released for
 * a while. */
bool fill_is_wanted(const cJSON *volume);

/* The source of a pending volume. False if it is not pending, or its attribute is invalid. */
MUST_CHECK bool fill_read_source(const cJSON *volume, struct fill_source *ret);

/* The same, also for a volume that has been filled. */
MUST_CHECK bool fill_read_origin(const cJSON *volume, struct fill_source *ret);

#endif
