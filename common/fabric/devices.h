/*
 * devices - finds the RDMA devices of this machine through libfabric, which is loaded at run time.
 */
#ifndef COMMON_FABRIC_DEVICES_H
#define COMMON_FABRIC_DEVICES_H

#include <stddef.h>
#include <sys/socket.h>

#include "common/base/attr.h"
#include "common/base/err.h"

#define FABRIC_DEVICES_MAX  32u
#define FABRIC_PROVIDER_MAX 31u /* bytes of a provider's name */

struct fi_info;
struct fi_fabric_attr;
struct fid_fabric;

/* Devices of one provider. */
struct fabric_devices {
	char provider[FABRIC_PROVIDER_MAX + 1];
	char description[256]; /* such as "verbs;ofi_rxm on mlx5_0, mlx5_1" */
	size_t count;
	struct fi_info *infos[FABRIC_DEVICES_MAX]; /* borrowed from `all` */
	/* Private to common/fabric. */
	struct fi_info *all;
	int (*open_fabric)(struct fi_fabric_attr *attr, struct fid_fabric **ret, void *context);
	void (*free_info)(struct fi_info *info);
};

/* Sets libfabric's environment variables, unless the user has, and raises the limit of locked memory as far as it may. Call it
 * before the process has threads. */
void fabric_prepare_process(void);

/* Which devices to use where a provider has several. */
struct fabric_preference {
	const struct sockaddr_storage
		*addresses; /* if devices have some of these IP addresses, only those are used */
	size_t count;
	const struct sockaddr_storage
		*fallback; /* else the same for this one, with providers that need no device; may be NULL */
};

/* Finds the devices of the provider that FI_PROVIDER names, else those for EFA or verbs: a provider that runs over TCP is never
 * chosen silently. It may block for a second. 0, and the caller ends *ret with fabric_devices_done(); -errno with a message. */
MUST_CHECK int fabric_devices_find(const struct fabric_preference *preference, struct fabric_devices *ret,
				   struct err *err);

/* Frees what @d holds, after all endpoints on its devices are closed. */
void fabric_devices_done(struct fabric_devices *d);

#endif
