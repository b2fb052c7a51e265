/*
 * leftovers - finds and removes the temporary objects, incomplete directories and open uploads in the store of a writable
 * dataset (docs/troubleshooting.md). Threads and blocking are as in volume.h.
 */
#ifndef CACHE_NODE_WRITE_LEFTOVERS_H
#define CACHE_NODE_WRITE_LEFTOVERS_H

#include "api/larder/v1/node.pb-c.h"
#include "cache-node/write/volume.h"

/* Borrows its arguments. Returns 0 to go on, or -errno to stop. */
typedef int leftover_fn(void *ctx, const Larder__V1__Leftover *leftover);

/* Visits those that @q selects, after it has removed them if @q asks for that. 0, or -errno with a message. */
MUST_CHECK int volume_each_leftover(struct volume *v, const Larder__V1__LeftoversRequest *q,
				    leftover_fn *visit, void *ctx, struct err *err);

/* What earlier listings have met, as a warning that the caller owns; or NULL. It sends nothing. */
MUST_CHECK char *volume_leftovers_warning(struct volume *v);

#endif
