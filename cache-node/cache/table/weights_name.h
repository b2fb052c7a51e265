/*
 * weights_name - recognizes a model's files, and the shards that belong together, by their paths or first bytes. Pure.
 */
#ifndef CACHE_NODE_CACHE_TABLE_WEIGHTS_NAME_H
#define CACHE_NODE_CACHE_TABLE_WEIGHTS_NAME_H

#include <stddef.h>
#include <stdint.h>

#define WEIGHTS_SHARDS_MAX 512u /* the files of a larger set count as separate models */

struct weights_name {
	uint64_t header_bytes,
		footer_bytes;         /* that a reader of metadata may touch, with the kernel's read-ahead */
	uint32_t shards;              /* M of "-N-of-M"; else 1 */
	size_t number_at, number_end; /* where N is in the path; both 0 without it */
};

/* False if @path is not that of a weights file. *@ret then describes a single file. */
bool weights_name_parse(const char *path, struct weights_name *ret);

/* The same by the first bytes of a file, whatever its name. Sets *@ret only if it returns true. */
bool weights_name_sniff(const uint8_t *start, size_t length, struct weights_name *ret);

/* Whether the paths are equal, or those of weights files that differ only in the number of the shard. */
bool weights_name_same_model(const char *a, const char *b);

#endif
