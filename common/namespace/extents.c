#include "common/namespace/extents.h"

#include <stdlib.h>
#include <string.h>

#include "common/base/attr.h"

int blob_id_compare(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(struct blob_id));
}

struct extent extent_clip(struct extent x, uint64_t from, uint64_t to)
{
	uint64_t start = MAX(x.offset, from), end = MIN(extent_end(&x), to);

	return (struct extent){start, end - start, x.blob, x.blob_offset + (start - x.offset)};
}

size_t extents_find(const struct extents *e, uint64_t offset)
{
	size_t low = 0, high = e->count;

	while (low < high) {
		size_t middle = (low + high) / 2;
		if (extent_end(&e->items[middle]) > offset)
			high = middle;
		else
			low = middle + 1;
	}
	return low;
}

void extents_append(struct extents *e, struct extent x)
{
	if (e->count) {
		struct extent *last = &e->items[e->count - 1];
		if (extent_end(last) == x.offset && blob_id_compare(&last->blob, &x.blob) == 0 &&
		    last->blob_offset + last->length == x.blob_offset) {
			last->length += x.length;
			return;
		}
	}
	e->items[e->count++] = x;
}

void extents_append_range(struct extents *e, const struct extents *source, uint64_t from, uint64_t to)
{
	for (size_t i = extents_find(source, from);
	     from < to && i < source->count && source->items[i].offset < to; i++)
		extents_append(e, extent_clip(source->items[i], from, to));
}

void extents_put(struct extents *e, struct extent x)
{
	size_t first = extents_find(e, x.offset ? x.offset - 1 : 0), last = extents_find(e, extent_end(&x));
	struct extent pieces[3];
	struct extents middle = {pieces, 0};

	if (first < e->count && e->items[first].offset < x.offset)
		extents_append(&middle, extent_clip(e->items[first], 0, x.offset));
	extents_append(&middle, x);
	if (last < e->count)
		extents_append(&middle, extent_clip(e->items[last++], extent_end(&x), UINT64_MAX));
	memmove(e->items + first + middle.count, e->items + last, (e->count - last) * sizeof x);
	memcpy(e->items + first, pieces, middle.count * sizeof x);
	e->count = first + middle.count + (e->count - last);
}

void extents_truncate(struct extents *e, uint64_t size)
{
	size_t i = extents_find(e, size);

	if (i < e->count && e->items[i].offset < size) {
		e->items[i].length = size - e->items[i].offset;
		i++;
	}
	e->count = i;
}

void extents_overlay(struct extents *e, const struct extents *bottom, uint64_t keep_bytes,
		     const struct extents *top)
{
	uint64_t at = 0;

	for (size_t i = 0; i < top->count; i++) {
		extents_append_range(e, bottom, at, MIN(top->items[i].offset, keep_bytes));
		if (top->items[i].blob.lease)
			extents_append(e, top->items[i]);
		at = extent_end(&top->items[i]);
	}
	extents_append_range(e, bottom, at, keep_bytes);
}

size_t blob_ids_sort(struct blob_id *ids, size_t count)
{
	size_t distinct = 0;

	if (count)
		qsort(ids, count, sizeof *ids, blob_id_compare);
	for (size_t i = 0; i < count; i++)
		if (!distinct || blob_id_compare(&ids[distinct - 1], &ids[i]) != 0)
			ids[distinct++] = ids[i];
	return distinct;
}

size_t extents_blobs(const struct extents *e, struct blob_id *ret)
{
	size_t all = 0;

	for (size_t i = 0; i < e->count; i++)
		if (e->items[i].blob.lease)
			ret[all++] = e->items[i].blob;
	return blob_ids_sort(ret, all);
}

bool extents_are_valid(const struct extents *e, uint64_t size)
{
	uint64_t at = 0;

	for (size_t i = 0; i < e->count; i++) {
		const struct extent *x = &e->items[i];
		if (x->blob.lease &&
		    (x->length > BLOB_BYTES_MAX || x->blob_offset > BLOB_BYTES_MAX - x->length))
			return false;
		if (!x->length || x->offset < at || x->offset > size || x->length > size - x->offset)
			return false;
		at = extent_end(x);
	}
	return size <= FILE_BYTES_MAX;
}

bool extents_are_staged(const struct extents *e, uint64_t size)
{
	for (size_t i = 0; i < e->count; i++)
		if (!e->items[i].blob.lease)
			return false;
	return extents_are_valid(e, size);
}

uint64_t extents_bytes(const struct extents *e)
{
	uint64_t bytes = 0;

	for (size_t i = 0; i < e->count; i++)
		bytes += e->items[i].length;
	return bytes;
}
