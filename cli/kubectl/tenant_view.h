/*
 * tenant_view - an overview for the console made only of objects that the user could list. Pure.
 */
#ifndef CLI_KUBECTL_TENANT_VIEW_H
#define CLI_KUBECTL_TENANT_VIEW_H

#include "cli/names.h"
#include "common/kube/json.h"

/* @jobs: DataLoads and DataEvicts, or NULL. The caller frees the result; NULL: out of memory. */
MUST_CHECK cJSON *tenant_view(const cJSON *datasets, const cJSON *jobs, const cJSON *claims, int64_t now_ns);

/* Copies the tags of the Datasets in @view from a node's @overview. False without memory. */
MUST_CHECK bool tenant_view_add_tags(cJSON *view, const cJSON *overview);

/* Appends to @list the VolumeSnapshots of the claim @of, or of the @claims in that Dataset. False without memory. */
MUST_CHECK bool tenant_view_add_snapshots(cJSON *list, const cJSON *volume_snapshots, const cJSON *claims,
					  const struct dataset_ref *of);

#endif
