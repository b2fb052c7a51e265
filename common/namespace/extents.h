/*
 * extents - maps the ranges of a file to blobs and to its object in the store. Pure, and allocates nothing.
 *
 * A list is sorted and has no overlaps. What it does not cover reads as zeros.
 */
#ifndef COMMON_NAMESPACE_EXTENTS_H
#define COMMON_NAMESPACE_EXTENTS_H

#include <stddef.h>
#include <stdint.h>

#define BLOB_BYTES_MAX (UINT32_C(16) << 20)
#define EXTENTS_MAX    65536u
#define FILE_BYTES_MAX (UINT64_C(5) << 40)

struct blob_id {
	uint64_t lease, sequence;
};

struct extent {
	uint64_t offset, length;
	struct blob_id blob; /* lease 0: the object, in which the bytes have the same offset as in the file */
	uint64_t blob_offset;
};
/* Arrays of it are stored and sent as they are. */
static_assert(sizeof(struct extent) == 40 && __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__,
	      "this is the stored format");

struct extents {
	struct extent *items;
	size_t count;
};

static inline uint64_t extent_end(const struct extent *x)
{
	return x->offset + x->length;
}

/* For qsort() and bsearch(). */
int blob_id_compare(const void *a, const void *b);

/* Sorts @ids and removes duplicates. Returns how many are left. */
size_t blob_ids_sort(struct blob_id *ids, size_t count);

/* The part of @x within [@from, @to), which it must overlap. */
struct extent extent_clip(struct extent x, uint64_t from, uint64_t to);

/* The index of the first extent that ends after @offset. */
size_t extents_find(const struct extents *e, uint64_t offset);

/* Append @x, or what @source has within [@from, @to). @e must have room. */
void extents_append(struct extents *e, struct extent x);
void extents_append_range(struct extents *e, const struct extents *source, uint64_t from, uint64_t to);

/* Writes @x over the list, which must have room for two more. */
void extents_put(struct extents *e, struct extent x);

/* Drops everything from @size on. */
void extents_truncate(struct extents *e, uint64_t size);

/* Fills the empty @e with @top over the first @keep_bytes of @bottom. It needs room for bottom->count + 2 * top->count.
 * An extent of @top without a blob makes a hole. */
void extents_overlay(struct extents *e, const struct extents *bottom, uint64_t keep_bytes,
		     const struct extents *top);

/* Writes the distinct blobs in sorted order to @ret, which has room for e->count, and returns their number. */
size_t extents_blobs(const struct extents *e, struct blob_id *ret);

/* Whether @e is a well-formed list of blob extents for a file of @size bytes. */
bool extents_are_staged(const struct extents *e, uint64_t size);

/* The same, but it may have extents without a blob. */
bool extents_are_valid(const struct extents *e, uint64_t size);
/* The sum of their lengths. */
uint64_t extents_bytes(const struct extents *e);

#endif
