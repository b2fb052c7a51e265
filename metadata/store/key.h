/*
 * key - keys and the bounds of key ranges, held by value. Pure.
 */
#ifndef METADATA_STORE_KEY_H
#define METADATA_STORE_KEY_H

#include <string.h>

#include "metadata/store/database.h"

struct bound {
	size_t len;
	uint8_t bytes[DATABASE_BOUND_MAX];
};

/* Orders keys as kv_next() does; returns as memcmp(). */
static inline int slice_compare(struct slice a, struct slice b)
{
	int order = a.len && b.len ? memcmp(a.p, b.p, MIN(a.len, b.len)) : 0;

	return order ? order : (a.len > b.len) - (a.len < b.len);
}

/* The bytes of @b; borrowed. */
static inline struct slice bound_slice(const struct bound *b)
{
	return (struct slice){b->bytes, b->len};
}

/* Sets @b to @key or, with @after, to the lowest key above it. */
static inline void bound_set(struct bound *b, struct slice key, bool after)
{
	CHECK(key.len + after <= sizeof b->bytes);
	if (key.len)
		memmove(b->bytes, key.p, key.len);
	b->len = key.len;
	if (after)
		b->bytes[b->len++] = 0;
}

/* Sets @b just above all keys that begin with @prefix. */
static inline void bound_set_end(struct bound *b, struct slice prefix)
{
	bound_set(b, prefix, false);
	while (b->len && b->bytes[b->len - 1] == UINT8_MAX)
		b->len--;
	if (b->len) {
		b->bytes[b->len - 1]++;
	} else {
		b->len = sizeof b->bytes;
		memset(b->bytes, UINT8_MAX, b->len);
	}
}

#endif
