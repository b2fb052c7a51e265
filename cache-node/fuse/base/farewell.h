/*
 * farewell - answers for a mount that nobody can serve any more: its memory is laid out as another version of the program does it,
 * or damaged. Who asks for anything there waits until another mount has taken its place, or for a while, and gets ESTALE.
 * The kernel then looks up the path anew and finds the new mount: nobody notices but who had a file open.
 *
 * Threads: one of its own, which ends by itself.
 */
#ifndef CACHE_NODE_FUSE_BASE_FAREWELL_H
#define CACHE_NODE_FUSE_BASE_FAREWELL_H

#include <stdint.h>

#include "common/base/attr.h"

struct farewell;

/* Begins for the mount behind @dev_fd, which is duplicated; answers after @patience_ns though no other mount came. 0 with *ret
 * for farewell_end(), -errno. */
MUST_CHECK int farewell_new(int dev_fd, int64_t patience_ns, struct farewell **ret);

/* Another mount has taken its place: what waits is answered, and the descriptor let go of. Does not wait. Frees @f; NULL is
 * fine. */
void farewell_end(struct farewell *f);

/* The mount can be served after all: returns when nothing is read from its device here any more, within a second. Frees @f; NULL is
 * fine. */
void farewell_stop(struct farewell *f);

#endif
