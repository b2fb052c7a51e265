/*
 * pods - the pods of Larder's chart, as the API server tells them. Pure.
 */
#ifndef CLI_KUBECTL_PODS_H
#define CLI_KUBECTL_PODS_H

#include "common/kube/json.h"

#define PODS_OF_LARDER "app.kubernetes.io/part-of=larder" /* selectors */
#define PODS_OF_NODES  "app.kubernetes.io/name in (larder-node,larder-pool)"

/* Whether it is one of that @component, like "larder-node", and is not on its way out. */
bool pod_is_of(const cJSON *pod, const char *component);

/* Whether `larder` can be run in it: a ready one of larder-node, on @node unless that is NULL. */
bool pod_can_run(const cJSON *pod, const char *node);

/* Such a one of the list @pods, borrowed; NULL if there is none. It prefers the Nodes in @homes, and those whose Lease in @leases
 * was renewed last, because the pod of a dead node stays ready for a minute. Both lists may be NULL. */
const cJSON *pods_choose(const cJSON *pods, const cJSON *homes, const cJSON *leases, const char *node);

#endif
