/*
 * table_roots - the directories of a dataset that are known to be Delta Lake, Iceberg, Hudi or Lance tables.
 *
 * A directory becomes known when a file of its table metadata is read. The set has a fixed size and may forget a table, which
 * only costs requests. Paths have no slash at their start. Threads: any, without locks.
 */
#ifndef COMMON_DATASET_TABLE_ROOTS_H
#define COMMON_DATASET_TABLE_ROOTS_H

#include <stddef.h>

struct table_roots;

/* An empty set, which the caller frees with mem_free(). NULL: out of memory. */
struct table_roots *table_roots_new(void);

/* Notes that the file at @path exists. Accepts a NULL @roots. */
void table_roots_note(struct table_roots *roots, const char *path, size_t len);

/* Whether the file belongs to a table whose format never replaces it. A NULL @roots is an empty set. */
bool table_roots_is_immutable(const struct table_roots *roots, const char *path, size_t len);

#endif
