/*
 * json - fields that several kinds of Kubernetes objects share. Pure; arguments and results are as in common/base/json.h.
 */
#ifndef COMMON_KUBE_JSON_H
#define COMMON_KUBE_JSON_H

#include "common/base/json.h"

/* The condition of that @type in a @status, or NULL; whether it is True. */
const cJSON *condition_find(const cJSON *status, const char *type);
bool condition_holds(const cJSON *status, const char *type);

/* Writes the Dataset that a PersistentVolume shows to @out, as "namespace/name". The namespace is empty if the volume takes that
 * of its claim and has none. False if the name does not fit. */
bool kube_volume_dataset(const cJSON *volume, char *out, size_t size);

/* Whether a Node is about to be removed. A cordon comes before kubectl drain; the autoscalers set a taint instead. */
bool kube_node_is_leaving(const cJSON *node);

#endif
