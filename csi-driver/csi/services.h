/*
 * services - the methods of larder-csi. Each checks its request, and leaves the work to terms.h and volumes.h.
 *
 * Threads: each call has one of its own.
 */
#ifndef CSI_DRIVER_CSI_SERVICES_H
#define CSI_DRIVER_CSI_SERVICES_H

#include <stdatomic.h>

#include "common/monitor/monitor.h"
#include "common/rpc/tasks.h"
#include "csi-driver/csi/driver.h"
#include "csi-driver/csi/volumes.h"

#define SERVICES_METHODS 17
#define SERVICES_MADE    1024 /* volumes whose making is remembered */

/* The ctx of the server. */
struct services {
	const struct driver_config *config;
	struct volumes *volumes; /* NULL: this is no node */
	struct rpc_tasks tasks;
	_Atomic bool registered; /* as the kubelet said */
	_Atomic uint64_t calls[SERVICES_METHODS], failures[SERVICES_METHODS];
	pthread_mutex_t lock; /* of the following */
	struct {
		uint64_t name, terms;
	} made[SERVICES_MADE]; /* a ring */
	size_t made_count;
};

extern const struct rpc_method services_methods[SERVICES_METHODS];

/* As monitor_config.fill, of a struct services. */
void services_fill(void *services, struct page *p);

#endif
