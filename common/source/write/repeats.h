/*
 * repeats - tells a writer that the store may yet carry out an earlier request of a call that has succeeded.
 */
#ifndef COMMON_SOURCE_WRITE_REPEATS_H
#define COMMON_SOURCE_WRITE_REPEATS_H

#include <stdint.h>

/* How many calls of this thread have repeated a request that had got no answer. */
uint64_t source_count_repeats(void);

#endif
