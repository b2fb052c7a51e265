/*
 * driver - larder-csi: the services of the Container Storage Interface, and the kubelet's registration (docs/design/kubernetes.md).
 */
#ifndef CSI_DRIVER_CSI_DRIVER_H
#define CSI_DRIVER_CSI_DRIVER_H

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/kube/kube.h"

struct driver_config {
	const char *endpoint; /* path of its socket */
	const char *metrics;  /* ADDR:PORT, or NULL */
	const char
		*snapshots; /* gRPC address of the larder-node that takes snapshots; NULL: there are none */
	struct kube_config kubernetes; /* where the controller finds volumes; its server may be NULL */
	/* On a node; else NULL, and it is the controller alone. */
	const char *node_name;
	const char
		*mounter;   /* socket; the mounter then makes those of this driver, which only root reaches */
	const char *node;   /* gRPC address of larder-node */
	const char *state;  /* folder of the ledger */
	const char *mounts; /* where sessions are mounted */
	bool refuses_inline;      /* volumes in a pod's own spec */
	const char *registration; /* path of the socket that a kubelet finds; NULL: none */
	const char *keeper; /* path of the socket at which it keeps descriptors for the node; NULL: none */
};

/* Serves until @end_fd becomes readable: 0; or -errno with words. rpc_init() was called. */
MUST_CHECK int driver_run(const struct driver_config *c, int end_fd, struct err *err);

#endif
