/*
 * services - the methods of larder-csi. Each checks its request, and leaves the work to terms.h, volumes.h and snapshots.h.
 *
 * Threads: each call has one of its own.
 */
#ifndef CSI_DRIVER_CSI_SERVICES_H
#define CSI_DRIVER_CSI_SERVICES_H

#include <stdatomic.h>

#include "common/monitor/monitor.h"
#include "common/rpc/tasks.h"
#include "csi-driver/csi/driver.h"
#include "csi-driver/csi/snapshots.h"
#include "csi-driver/csi/volumes.h"

#define SERVICES_METHODS 20

/* The ctx of the server. */
struct services {
	const struct driver_config *config;
	struct volumes *volumes; /* NULL: this is no node */
	struct rpc_tasks tasks;
	_Atomic bool registered; /* as the kubelet said */
	_Atomic uint64_t calls[SERVICES_METHODS], failures[SERVICES_METHODS];
	struct provisioned provisioned;
	struct snapshots *snapshots; /* NULL: it has no cache node to take them */
};

extern const struct rpc_method services_methods[SERVICES_METHODS];

/* As monitor_config.fill, of a struct services. */
void services_fill(void *services, struct page *p);

#endif
