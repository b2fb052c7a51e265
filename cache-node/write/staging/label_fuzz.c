/*
 * Any bytes as a blob's label: what is accepted lies within the blob and the file, and is accepted again once it is encoded.
 *
 * Decoders: cache-node/write/staging/label_format.c
 */
#include <string.h>

#include "cache-node/write/staging/label_format.h"
#include "common/base/attr.h"
#include "common/base/mem.h"

#define BLOB_BYTES 100000u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct blob_id id = {1, 2};
	struct blob_label stored = {.len = (uint32_t)size};
	struct label label, again;

	if (size)
		memcpy(stored.bytes, data, MIN(size, sizeof stored.bytes));
	if (!label_decode(&stored, id, BLOB_BYTES, &label))
		return 0;
	CHECK(label.size <= FILE_BYTES_MAX && label.extent_count + label.hole_count <= LABEL_RANGES_MAX);
	for (size_t i = 0; i < label.extent_count + label.hole_count; i++) {
		const struct extent *x = &label.ranges[i];

		CHECK(x->length && x->offset < extent_end(x) && extent_end(x) <= label.size);
		CHECK(i >= label.extent_count || x->blob_offset + x->length <= BLOB_BYTES);
	}
	const struct extents own = {label.ranges, label.extent_count};

	label_encode(&(struct labeled_file){label.path, label.size, label.sequence, &own}, id, &stored);
	CHECK(label_decode(&stored, id, BLOB_BYTES, &again) && strcmp(again.path, label.path) == 0);
	CHECK(again.has_positions && again.extent_count == own.count &&
	      memcmp(again.ranges, own.items, own.count * sizeof *own.items) == 0);
	return 0;
}
