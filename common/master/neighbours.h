/*
 * neighbours - the other nodes that live and give chunks, by name, with where they do.
 *
 * Threads: all calls from any thread.
 */
#ifndef COMMON_MASTER_NEIGHBOURS_H
#define COMMON_MASTER_NEIGHBOURS_H

#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/tls/name.h"

#define NEIGHBOURS_MAX        16384u
#define NEIGHBOUR_ADDRESS_MAX 64 /* with its NUL */

struct neighbours;

struct neighbour {
	char name[TLS_LABEL_MAX + 1]; /* as its certificate must have it */
	char address[NEIGHBOUR_ADDRESS_MAX];
};

/* Whether a node may tell others @address: numeric, so that nobody waits for a name server; of one machine and one port. 0; -EINVAL
 * with words. */
MUST_CHECK int neighbour_address_check(const char *address, struct err *err);

/* An empty table. 0 and hands *ret to the caller; -ENOMEM. */
MUST_CHECK int neighbours_new(uint64_t seed, struct neighbours **ret);

/* NULL is fine; returns NULL. */
struct neighbours *neighbours_free(struct neighbours *n);

/* The node @name is at @address from now on; nowhere if that is "" or may not be told. One more than NEIGHBOURS_MAX is left
 * out. 0 or -ENOMEM. */
MUST_CHECK int neighbours_put(struct neighbours *n, const char *name, const char *address);

/* Forgets one, also if it is not known; NULL: all. */
void neighbours_drop(struct neighbours *n, const char *name);

/* Copies at most @max of them, each once, beginning anywhere. How many. */
uint32_t neighbours_pick(struct neighbours *n, struct neighbour *ret, uint32_t max);

#endif
