#include "cache-node/write/staging/label_format.h"

#include <string.h>

#include "common/base/attr.h"

/* The extents, the holes and the path follow it. */
struct head {
	uint64_t size, sequence, fingerprint;
	uint16_t has_positions, extent_count, hole_count, path_len;
};

struct range {
	uint64_t offset;
	union {
		struct {
			uint32_t length, blob_offset;
		};
		uint64_t hole_length;
	};
};

static_assert(sizeof(struct head) == 32 && sizeof(struct range) == 16, "this is the stored format");
static_assert(LABEL_RANGES_MAX == (BLOB_LABEL_MAX - sizeof(struct head)) / sizeof(struct range),
	      "the length of a label bounds its ranges");

/* The finalizer of SplitMix64. It is part of the stored format. */
static uint64_t mix(uint64_t x)
{
	x = (x ^ x >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
	x = (x ^ x >> 27) * UINT64_C(0x94d049bb133111eb);
	return x ^ x >> 31;
}

uint64_t label_fingerprint(const struct extent *x)
{
	uint64_t source = mix(mix(mix(x->blob.lease) + x->blob.sequence) + x->offset - x->blob_offset);

	return mix(source + extent_end(x)) - mix(source + x->offset);
}

/* Fills in the positions of @h and @ranges, of which there is @room for so many. */
static void find_ranges(const struct extents *e, struct blob_id id, size_t room, struct head *h,
			struct range *ranges)
{
	size_t count = 0;
	uint64_t at = 0;

	for (size_t i = 0; i < e->count; i++) {
		const struct extent *x = &e->items[i];

		h->fingerprint += label_fingerprint(x);
		if (blob_id_compare(&x->blob, &id) != 0)
			continue;
		if (count == room)
			return;
		ranges[count++] = (struct range){.offset = x->offset,
						 .length = (uint32_t)x->length,
						 .blob_offset = (uint32_t)x->blob_offset};
	}
	h->has_positions = 1;
	h->extent_count = (uint16_t)count;
	for (size_t i = 0; i <= e->count && count < room; i++) {
		uint64_t next = i < e->count ? e->items[i].offset : h->size;

		if (next > at)
			ranges[count++] = (struct range){.offset = at, .hole_length = next - at};
		at = i < e->count ? extent_end(&e->items[i]) : at;
	}
	h->hole_count = (uint16_t)(count - h->extent_count);
}

void label_encode(const struct labeled_file *file, struct blob_id id, struct blob_label *ret)
{
	struct head h = {.size = file->size,
			 .sequence = file->sequence,
			 .path_len = (uint16_t)strnlen(file->path, LABEL_PATH_MAX)};
	struct range ranges[LABEL_RANGES_MAX];

	if (file->extents)
		find_ranges(file->extents, id, (BLOB_LABEL_MAX - sizeof h - h.path_len) / sizeof *ranges, &h,
			    ranges);
	size_t range_bytes = ((size_t)h.extent_count + h.hole_count) * sizeof *ranges;

	memcpy(ret->bytes, &h, sizeof h);
	if (range_bytes)
		memcpy(ret->bytes + sizeof h, ranges, range_bytes);
	memcpy(ret->bytes + sizeof h + range_bytes, file->path, h.path_len);
	ret->len = (uint32_t)(sizeof h + range_bytes + h.path_len);
}

bool label_decode(const struct blob_label *stored, struct blob_id id, uint64_t blob_bytes, struct label *ret)
{
	struct head h;
	struct range r;

	if (stored->len < sizeof h || stored->len > BLOB_LABEL_MAX)
		return false;
	memcpy(&h, stored->bytes, sizeof h);
	size_t count = (size_t)h.extent_count + h.hole_count;
	if (h.path_len > LABEL_PATH_MAX || stored->len != sizeof h + count * sizeof r + h.path_len)
		return false;
	for (size_t i = 0; i < count; i++) {
		memcpy(&r, stored->bytes + sizeof h + i * sizeof r, sizeof r);
		if (i < h.extent_count && (uint64_t)r.blob_offset + r.length > blob_bytes)
			return false;
		ret->ranges[i] = i < h.extent_count
					 ? (struct extent){r.offset, r.length, id, r.blob_offset}
					 : (struct extent){r.offset, r.hole_length, {0, 0}, r.offset};
	}
	memcpy(ret->path, stored->bytes + stored->len - h.path_len, h.path_len);
	ret->path[h.path_len] = '\0';
	ret->size = h.size;
	ret->sequence = h.sequence;
	ret->fingerprint = h.fingerprint;
	ret->has_positions = h.has_positions != 0;
	ret->extent_count = h.extent_count;
	ret->hole_count = h.hole_count;
	return extents_are_staged(&(struct extents){ret->ranges, h.extent_count}, h.size) &&
	       extents_are_valid(&(struct extents){ret->ranges + h.extent_count, h.hole_count}, h.size);
}
