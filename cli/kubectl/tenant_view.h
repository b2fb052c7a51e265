/*
 * tenant_view - an overview for the console made only of objects that the user could list. Pure.
 */
#ifndef CLI_KUBECTL_TENANT_VIEW_H
#define CLI_KUBECTL_TENANT_VIEW_H

#include "common/kube/json.h"

/* @jobs: DataLoads and DataEvicts, or NULL. The caller frees the result; NULL: out of memory. */
MUST_CHECK cJSON *tenant_view(const cJSON *datasets, const cJSON *jobs, const cJSON *claims, int64_t now_ns);

#endif
