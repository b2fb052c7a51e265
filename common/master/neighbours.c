#include "common/master/neighbours.h"

#include <errno.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/base/rng.h"
#include "common/frame/resolve.h"

struct neighbours {
	pthread_mutex_t lock; /* of the following */
	struct neighbour *items;
	uint32_t count, room;
	struct rng rng;
};

static bool is_one_place(const struct sockaddr_storage *at)
{
	const struct sockaddr_in *v4 = (const void *)at;
	const struct sockaddr_in6 *v6 = (const void *)at;

	if (at->ss_family == AF_INET)
		return v4->sin_port && v4->sin_addr.s_addr != INADDR_ANY;
	return at->ss_family == AF_INET6 && v6->sin6_port && !IN6_IS_ADDR_UNSPECIFIED(&v6->sin6_addr);
}

int neighbour_address_check(const char *address, struct err *err)
{
	struct sockaddr_storage at;
	socklen_t len;

	if (strlen(address) < NEIGHBOUR_ADDRESS_MAX && resolve_numeric(address, &at, &len, NULL) == 0 &&
	    is_one_place(&at))
		return 0;
	return err_set(err, -EINVAL,
		       "must be a numeric address that other nodes reach and a port, like 10.0.0.5:7069");
}

int neighbours_new(uint64_t seed, struct neighbours **ret)
{
	struct neighbours *n = mem_calloc(1, sizeof *n);

	if (!n)
		return -ENOMEM;
	n->rng = rng_seeded(seed);
	(void)pthread_mutex_init(&n->lock, NULL);
	*ret = n;
	return 0;
}

struct neighbours *neighbours_free(struct neighbours *n)
{
	if (!n)
		return NULL;
	(void)pthread_mutex_destroy(&n->lock);
	(void)mem_free(n->items);
	return mem_free(n);
}

/* Its place, or the first free one. The lock is held. */
static uint32_t find(const struct neighbours *n, const char *name)
{
	uint32_t i = 0;

	while (i < n->count && strcmp(n->items[i].name, name) != 0)
		i++;
	return i;
}

/* The lock is held. */
static int put_locked(struct neighbours *n, const struct neighbour *one)
{
	uint32_t i = find(n, one->name);

	if (i == NEIGHBOURS_MAX)
		return 0;
	if (i == n->room) {
		struct neighbour *more = mem_resize(n->items, 2 * (size_t)n->room + 1, sizeof *more);
		if (!more)
			return -ENOMEM;
		n->items = more;
		n->room = 2 * n->room + 1;
	}
	n->items[i] = *one;
	n->count += i == n->count;
	return 0;
}

int neighbours_put(struct neighbours *n, const char *name, const char *address)
{
	struct neighbour one;

	if (!name[0] || strlen(name) >= sizeof one.name || neighbour_address_check(address, NULL) != 0) {
		neighbours_drop(n, name);
		return 0;
	}
	(void)snprintf(one.name, sizeof one.name, "%s", name);
	(void)snprintf(one.address, sizeof one.address, "%s", address);
	(void)pthread_mutex_lock(&n->lock);
	int r = put_locked(n, &one);
	(void)pthread_mutex_unlock(&n->lock);
	return r;
}

void neighbours_drop(struct neighbours *n, const char *name)
{
	(void)pthread_mutex_lock(&n->lock);
	uint32_t i = name ? find(n, name) : 0;
	if (!name)
		n->count = 0;
	else if (i < n->count)
		memmove(&n->items[i], &n->items[--n->count], sizeof n->items[i]);
	(void)pthread_mutex_unlock(&n->lock);
}

uint32_t neighbours_pick(struct neighbours *n, struct neighbour *ret, uint32_t max)
{
	(void)pthread_mutex_lock(&n->lock);
	uint32_t count = MIN(n->count, max), first = n->count ? (uint32_t)rng_below(&n->rng, n->count) : 0;
	for (uint32_t i = 0; i < count; i++)
		ret[i] = n->items[(first + i) % n->count];
	(void)pthread_mutex_unlock(&n->lock);
	return count;
}
