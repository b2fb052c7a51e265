/*
 * stripe - the pieces in which files are spread over nodes, or kept if no tier holds them whole.
 * A file of one stripe keeps its own cache id. Pure.
 */
#ifndef CACHE_NODE_CACHE_TABLE_STRIPE_H
#define CACHE_NODE_CACHE_TABLE_STRIPE_H

#include "cache-node/cache/cache.h"
#include "common/base/bytes.h"

static inline uint64_t stripe_count(uint64_t file_size)
{
	return (file_size + CACHE_STRIPE_BYTES - 1) / CACHE_STRIPE_BYTES;
}

static inline uint64_t stripe_bytes(uint64_t file_size, uint64_t index)
{
	return MIN(file_size - index * CACHE_STRIPE_BYTES, CACHE_STRIPE_BYTES);
}

static inline struct hash256 stripe_id(const struct hash256 *file, uint64_t file_size, uint64_t index)
{
	uint8_t number[8];

	put_le64(number, index);
	const struct hash_part parts[] = {{file->bytes, HASH256_BYTES}, {number, sizeof number}};
	return file_size > CACHE_STRIPE_BYTES ? hash256_of_parts(parts, LENGTH(parts)) : *file;
}

/* The spec of one stripe of a file. */
static inline struct cache_object_spec stripe_spec(const struct cache_object_spec *file, uint64_t index)
{
	struct cache_object_spec s = *file;

	s.id = stripe_id(&file->id, file->size, index);
	s.size = stripe_bytes(file->size, index);
	s.base = index * CACHE_STRIPE_BYTES;
	s.source_size = file->size;
	s.route.is_stripe = true;
	return s;
}

#endif
