/*
 * space - how much a writable dataset may stage.
 */
#ifndef CACHE_NODE_WRITE_SPACE_H
#define CACHE_NODE_WRITE_SPACE_H

#include <stdint.h>

struct volume;

/* The most that the dataset's quota and its CacheQuota ever let it stage; UINT64_MAX without any. */
uint64_t volume_quota(const struct volume *v);

#endif
