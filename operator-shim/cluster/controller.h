/*
 * controller - the operator in Kubernetes (docs/design/kubernetes.md): makes masters, volumes, labels and statuses say
 * what the objects ask for.
 */
#ifndef OPERATOR_SHIM_CLUSTER_CONTROLLER_H
#define OPERATOR_SHIM_CLUSTER_CONTROLLER_H

#include "operator-shim/operator.h"

/* Until @end_fd becomes readable: 0; or -errno with words, -ERR_LEASE_LOST among them. rpc_init() was called. */
MUST_CHECK int controller_run(const struct operator_config *c, int end_fd, struct err *err);

/* Whether the hook Job in @names ("NAMESPACE/RELEASE/JOB") runs because Helm is uninstalling that release. 1, 0 or -errno. */
MUST_CHECK int controller_is_uninstalling(const struct kube_config *kubernetes, const char *names,
					  struct err *err);

/* Before Larder is taken out of a cluster, while an operator still runs: deletes all Datasets and grants, waits until their volumes
 * and labels are gone, and deletes the authority's Secret @authority ("NAMESPACE/NAME"). 0; with words: -EBUSY (pods have datasets
 * mounted, and nothing was touched), -ETIMEDOUT, ... */
MUST_CHECK int controller_uninstall(const struct kube_config *kubernetes, const char *authority,
				    struct err *err);

/* After that: enables the DaemonSets @sweepers ("NAMESPACE/NAME,...") and waits until they are ready: four minutes, or two hours
 * while one of them is still deleting. 0; with words: -ETIMEDOUT, ... */
MUST_CHECK int controller_await_sweep(const struct kube_config *kubernetes, const char *sweepers,
				      struct err *err);

/* Labels that namespace so that Pod Security admits the mounter. 0; with words: -ERR_CONFLICT (it has another level), ... */
MUST_CHECK int controller_allow_privilege(const struct kube_config *kubernetes, const char *namespace_,
					  struct err *err);

/* Takes that label away again, unless somebody else has set it too. 0, -errno with words. */
MUST_CHECK int controller_end_privilege(const struct kube_config *kubernetes, const char *namespace_,
					struct err *err);

/* Raises the requests of the masters' claims that are smaller to the size in "NAMESPACE/SIZE". 0, or -errno with a message. */
MUST_CHECK int controller_enlarge_claims(const struct kube_config *kubernetes, const char *wanted,
					 struct err *err);

#endif
