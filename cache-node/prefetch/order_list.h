/*
 * order_list - the ioctl by which a job tells a mount what it will read (docs/jobs/train.md), and its parser. Pure.
 */
#ifndef CACHE_NODE_PREFETCH_ORDER_LIST_H
#define CACHE_NODE_PREFETCH_ORDER_LIST_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"

#define ORDER_LIST_IOCTL   0x50004c4fu /* _IOW('L', 'O', char[4096]) on x86-64 and arm64 */
#define ORDER_LIST_BYTES   4096u /* of its argument: the list's number, flags, then lines padded with NULs */
#define ORDER_LIST_TEXT_AT 8u
#define ORDER_LIST_REPLACE 1u /* flag: what the list had before is dropped */

struct order_list_item {
	const char *path; /* borrowed; without a NUL */
	size_t path_len;
	uint64_t offset, length; /* length 0: the whole file */
};

/* Parses the line at *@at, "PATH" or "PATH<tab>OFFSET<tab>LENGTH", and moves behind it and any empty lines.
 * 1; 0 at @end or a NUL; -EINVAL. */
MUST_CHECK int order_list_next(const char **at, const char *end, struct order_list_item *ret);

#endif
