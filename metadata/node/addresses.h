/*
 * addresses - where the other members are, in the file `addresses` of a member's folder: a line "ID ADDRESS" each.
 * It saves a member that starts from asking; what it lacks, the others bring when they call. So it is replaced whole,
 * but not synced.
 */
#ifndef METADATA_NODE_ADDRESSES_H
#define METADATA_NODE_ADDRESSES_H

#include "common/base/attr.h"
#include "metadata/node/transport.h"

/* Tells @t what the file says; there may be none, and lines that make no sense are passed over. 0 or -errno. */
MUST_CHECK int addresses_read(int dir_fd, struct transport *t);

/* Writes what @t knows. 0 or -errno. */
MUST_CHECK int addresses_write(int dir_fd, const struct transport *t);

#endif
