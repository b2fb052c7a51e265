/*
 * copy - copies of large files that move no bytes. Threads and blocking: as in volume.h.
 */
#ifndef CACHE_NODE_WRITE_COPY_H
#define CACHE_NODE_WRITE_COPY_H

#include "cache-node/write/volume.h"

/* Appends up to *len bytes at @offset of @from to @to, which must end there, and sets *len. -EOPNOTSUPP, with nothing changed,
 * unless @from is a large stored file and @to has nothing but its first bytes, or it is staged and the call covers it. */
MUST_CHECK int volume_copy_range(struct volume_file *from, struct volume_file *to, uint64_t offset,
				 uint64_t *len);

/* If the synced file @f is such a copy, waits until the store has it. Until then it is lost if someone replaces the original. */
MUST_CHECK int volume_await_copy(struct volume_file *f);

#endif
