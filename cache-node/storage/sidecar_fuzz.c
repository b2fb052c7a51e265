/*
 * The sidecar decoder over bytes nobody vouches for; what it takes must survive a round trip.
 *
 * Decoders: cache-node/storage/sidecar.c
 */
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "cache-node/storage/sidecar.h"
#include "common/base/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The ranges that a writer copies to the file hold all that setting @block has changed. */
static void check_ranges(const uint8_t *map, size_t size, uint64_t object_size, uint64_t block)
{
	const struct sidecar_range ranges[] = {sidecar_crcs_at(object_size, block, 1),
					       sidecar_bits_at(block, 1)};
	CLEANUP(mem_free) void *file = mem_dup(map, size);
	CLEANUP(mem_free) void *changed = mem_dup(map, size);

	CHECK(file && changed);
	sidecar_set(changed, object_size, block, ~sidecar_crc(map, object_size, block));
	for (size_t i = 0; i < LENGTH(ranges); i++) {
		CHECK(ranges[i].offset + ranges[i].length <= sidecar_bytes(object_size));
		memcpy((uint8_t *)file + ranges[i].offset, (uint8_t *)changed + ranges[i].offset,
		       ranges[i].length);
	}
	CHECK(memcmp(file, changed, size) == 0);
}

/* An origin encodes to the bytes that it came from, unless the header can hold all of it. */
static void check_origin(const uint8_t *bytes, size_t len, uint64_t object_size)
{
	struct sidecar_origin origin = {0};
	uint8_t out[SIDECAR_ORIGIN_MAX];

	CHECK(sidecar_origin_decode(bytes, len, object_size, &origin) == len);
	CHECK(!len || (origin.key[0] && origin.offset + object_size <= origin.file_size));
	size_t out_len = sidecar_origin_encode(&origin, object_size, out);
	if (out_len)
		CHECK(out_len == len && memcmp(out, bytes, len) == 0);
	else
		CHECK(!len || (origin.file_size == object_size && strlen(origin.key) < SIDECAR_KEY_BYTES));
}

/* In a copy: what was set is there, what was cleared is not, and the others stay as they were. */
static void change(const uint8_t *data, size_t size, uint64_t object_size)
{
	uint64_t blocks = sidecar_blocks(object_size), count = sidecar_count(data, object_size);
	uint8_t *map = blocks ? mem_dup(data, size) : NULL;

	if (!map)
		return;
	for (uint64_t b = 0; b < blocks; b = 2 * b + 1) {
		bool had = sidecar_has(map, b);
		check_ranges(map, size, object_size, b);
		sidecar_set(map, object_size, b, (uint32_t)b);
		CHECK(sidecar_has(map, b) && sidecar_crc(map, object_size, b) == (uint32_t)b);
		CHECK(sidecar_count(map, object_size) == count + !had);
		CHECK(sidecar_clear(map, b) && !sidecar_clear(map, b));
		count -= had;
	}
	(void)mem_free(map);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct sidecar_header h, again;
	if (sidecar_decode(data, size, &h) != 0)
		return 0;
	CHECK(sidecar_count(data, h.size) <= sidecar_blocks(h.size));
	for (uint64_t b = 0; b < sidecar_blocks(h.size); b++)
		(void)sidecar_crc(data, h.size, b);
	change(data, size, h.size);
	check_origin(data + sidecar_bytes(h.size), size - sidecar_bytes(h.size), h.size);
	char name[SIDECAR_KEY_BYTES];
	sidecar_name(name, h.key);
	CHECK(strcmp(name, h.key + strlen(h.key) - strlen(name)) == 0); /* older ones held more of it */
	uint8_t out[SIDECAR_HEADER_BYTES];
	sidecar_encode(&h, out);
	/* Only the header is written anew, so a longer sidecar has no whole copy to compare with. */
	if (size == SIDECAR_HEADER_BYTES) {
		CHECK(sidecar_decode(out, sizeof out, &again) == 0);
		CHECK(again.size == h.size && hash256_compare(&again.id, &h.id) == 0);
		CHECK(validator_equal(&again.validator, &h.validator));
		CHECK(memcmp(&again.owners, &h.owners, sizeof h.owners) == 0);
	}
	return 0;
}
