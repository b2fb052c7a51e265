/*
 * coverage - remembers which parts of a file were read, and tells a reader that takes all of it in some order from one that picks
 * a column or a slice. Both jump, but only the first fills the gaps that its jumps have left. Pure.
 */
#ifndef CACHE_NODE_CACHE_TABLE_COVERAGE_H
#define CACHE_NODE_CACHE_TABLE_COVERAGE_H

#include <stdint.h>

struct coverage;

/* For a file of @size bytes. It takes at most 32 KiB, and the caller frees it with mem_free(). NULL: out of memory. */
[[nodiscard]] struct coverage *coverage_new(uint64_t size);

/* Notes a read within the file, of at least one byte. @is_jump: it continues no earlier read. */
void coverage_note(struct coverage *c, uint64_t offset, uint64_t length, bool is_jump);

/* Whether most of the gaps that jumps have left are filled by now. */
bool coverage_fills_gaps(const struct coverage *c);

#endif
