#include "common/fabric/devices.h"

#include <dlfcn.h>
#include <errno.h>
#include <netinet/in.h>
#include <rdma/fabric.h>
#include <rdma/fi_domain.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

#define LIBRARY     "libfabric.so.1"
#define API_VERSION FI_VERSION(1, 11)

struct library {
	typeof(fi_getinfo) *get_info;
	typeof(fi_dupinfo) *copy_info;
};

void fabric_prepare_process(void)
{
	static const char *const settings[][2] = {
		/* A cached registration would outlive fabric_unregister(), and the cache's monitor patches the C library. */
		{"FI_MR_CACHE_MAX_COUNT", "0"},
		{"FI_MR_CACHE_MONITOR", "disabled"},
		/* No messages are sent, so their buffers can be few and small. */
		{"FI_OFI_RXM_BUFFER_SIZE", "1024"},
		{"FI_OFI_RXM_MSG_RX_SIZE", "16"},
		/* The default makes the completion queue too large for some devices. It does not limit the peers. */
		{"FI_UNIVERSE_SIZE", "128"},
		/* Debian's libfabric links two libraries that would install their own signal handlers. */
		{"IPATH_NO_BACKTRACE", "1"},
		{"HFI_NO_BACKTRACE", "1"}};
	struct rlimit locked;

	for (size_t i = 0; i < LENGTH(settings); i++)
		(void)setenv(settings[i][0], settings[i][1],
			     0); /* NOLINT(concurrency-mt-unsafe): no threads yet */
	if (getrlimit(RLIMIT_MEMLOCK, &locked) == 0 &&
	    setrlimit(RLIMIT_MEMLOCK, &(struct rlimit){RLIM_INFINITY, RLIM_INFINITY}) != 0)
		(void)setrlimit(RLIMIT_MEMLOCK, &(struct rlimit){locked.rlim_max, locked.rlim_max});
}

/* Stores the address of the function @name in the function pointer at @ret. */
static bool find_function(void *handle, const char *name, void *ret)
{
	void *address = dlsym(handle, name);

	memcpy(ret, (const void *)&address, sizeof address);
	return address != NULL;
}

/* The library is never unloaded: its providers may have threads. */
static int load(struct library *lib, struct fabric_devices *d, struct err *err)
{
	void *handle = dlopen(LIBRARY, RTLD_NOW | RTLD_LOCAL);

	if (handle && find_function(handle, "fi_getinfo", (void *)&lib->get_info) &&
	    find_function(handle, "fi_dupinfo", (void *)&lib->copy_info) &&
	    find_function(handle, "fi_freeinfo", (void *)&d->free_info) &&
	    find_function(handle, "fi_fabric", (void *)&d->open_fabric))
		return 0;
	return err_set(err, -ENOENT, "cannot load libfabric (package libfabric1): %s",
		       dlerror()); /* NOLINT(concurrency-mt-unsafe): glibc keeps it per thread */
}

/* @provider may be NULL. */
static int query(const struct library *lib, struct fabric_devices *d, const char *provider)
{
	struct fi_info *hints = lib->copy_info(NULL);

	if (!hints)
		return -ENOMEM;
	hints->caps = FI_RMA | FI_WRITE | FI_REMOTE_WRITE;
	hints->mode = FI_CONTEXT | FI_CONTEXT2;
	hints->ep_attr->type = FI_EP_RDM;
	hints->domain_attr->threading = FI_THREAD_DOMAIN;
	hints->domain_attr->data_progress = FI_PROGRESS_MANUAL;
	hints->domain_attr->mr_mode = FI_MR_LOCAL | FI_MR_VIRT_ADDR | FI_MR_ALLOCATED | FI_MR_PROV_KEY;
	hints->fabric_attr->prov_name = (char *)(uintptr_t)provider; /* only read */
	int r = lib->get_info(API_VERSION, NULL, NULL, 0, hints, &d->all);
	hints->fabric_attr->prov_name = NULL;
	d->free_info(hints);
	return r;
}

/* False if the device's address is not an IP address. */
static bool ip_address_of(const struct fi_info *info, struct sockaddr_storage *ret)
{
	bool is_ip = info->addr_format == FI_SOCKADDR || info->addr_format == FI_SOCKADDR_IN ||
		     info->addr_format == FI_SOCKADDR_IN6;

	*ret = (struct sockaddr_storage){0};
	if (is_ip && info->src_addr)
		memcpy(ret, info->src_addr, MIN(info->src_addrlen, sizeof *ret));
	return ret->ss_family == AF_INET || ret->ss_family == AF_INET6;
}

static bool is_same_host(const struct sockaddr_storage *a, const struct sockaddr_storage *b)
{
	const struct sockaddr_in *a4 = (const void *)a, *b4 = (const void *)b;
	const struct sockaddr_in6 *a6 = (const void *)a, *b6 = (const void *)b;

	return a->ss_family == b->ss_family &&
	       (a->ss_family == AF_INET ? a4->sin_addr.s_addr == b4->sin_addr.s_addr
					: IN6_ARE_ADDR_EQUAL(&a6->sin6_addr, &b6->sin6_addr));
}

enum rank { RANK_LOCAL, RANK_IPV6, RANK_OTHER, RANK_FALLBACK, RANK_PREFERRED };

static enum rank rank_of(const struct fi_info *info, const struct fabric_preference *p)
{
	struct sockaddr_storage address;
	const struct sockaddr_in *v4 = (const void *)&address;
	const struct sockaddr_in6 *v6 = (const void *)&address;

	if (!ip_address_of(info, &address))
		return RANK_OTHER;
	for (size_t i = 0; i < p->count; i++)
		if (is_same_host(&address, &p->addresses[i]))
			return RANK_PREFERRED;
	if (p->fallback && !strstr(info->fabric_attr->prov_name, "verbs") &&
	    is_same_host(&address, p->fallback))
		return RANK_FALLBACK;
	if (address.ss_family == AF_INET)
		return ntohl(v4->sin_addr.s_addr) >> 24 == IN_LOOPBACKNET ? RANK_LOCAL : RANK_OTHER;
	return IN6_IS_ADDR_LOOPBACK(&v6->sin6_addr) || IN6_IS_ADDR_LINKLOCAL(&v6->sin6_addr) ? RANK_LOCAL
											     : RANK_IPV6;
}

static bool has_device(const struct fabric_devices *d, const char *name)
{
	for (size_t i = 0; i < d->count; i++)
		if (strcmp(d->infos[i]->domain_attr->name, name) == 0)
			return true;
	return false;
}

/* libfabric lists each device once for each of its addresses, and the best provider first. */
static void choose(struct fabric_devices *d, const struct fabric_preference *p)
{
	const char *provider = d->all->fabric_attr->prov_name;
	enum rank best = RANK_LOCAL;

	for (struct fi_info *info = d->all; info; info = info->next) {
		enum rank rank = rank_of(info, p);
		if (strcmp(info->fabric_attr->prov_name, provider) != 0 || rank < best)
			continue;
		if (rank > best)
			d->count = 0;
		best = rank;
		if (d->count < LENGTH(d->infos) && !has_device(d, info->domain_attr->name))
			d->infos[d->count++] = info;
	}
	(void)snprintf(d->provider, sizeof d->provider, "%s", provider);
	(void)snprintf(d->description, sizeof d->description, "%s on", provider);
	for (size_t i = 0; i < d->count; i++) {
		size_t len = strlen(d->description);
		(void)snprintf(d->description + len, sizeof d->description - len, "%s %s", i ? "," : "",
			       d->infos[i]->domain_attr->name);
	}
}

int fabric_devices_find(const struct fabric_preference *preference, struct fabric_devices *ret,
			struct err *err)
{
	const char *wanted = getenv("FI_PROVIDER"); /* NOLINT(concurrency-mt-unsafe): nobody sets it */
	struct fabric_devices d = {0};
	struct library lib = {0};

	int r = load(&lib, &d, err);
	if (r)
		return r;
	if (wanted && *wanted && query(&lib, &d, NULL) != 0)
		return err_set(err, -ENODEV,
			       "libfabric finds no usable device for FI_PROVIDER=%.80s; see fi_info", wanted);
	if (!d.all && query(&lib, &d, "efa") != 0 && query(&lib, &d, "verbs;ofi_rxm") != 0)
		return err_set(err, -ENODEV,
			       "libfabric finds no EFA or verbs device; check /dev/infiniband, and that the "
			       "device has an IP address");
	choose(&d, preference);
	*ret = d;
	return 0;
}

void fabric_devices_done(struct fabric_devices *d)
{
	if (d->all)
		d->free_info(d->all);
	*d = (struct fabric_devices){0};
}
