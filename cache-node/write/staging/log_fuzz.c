/*
 * Any bytes as a segment of the write-ahead log, and as one record: what is found lies within them, and a record is found again.
 *
 * Decoders: cache-node/write/staging/log_format.c
 */
#include <string.h>

#include "cache-node/write/staging/log_format.h"
#include "common/base/mem.h"
#include "common/message.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct slice input = {data, size};
	CLEANUP(mem_free) void *segment = mem_alloc(LOG_HEAD_BYTES + size);
	struct slice found;

	for (size_t offset = 0; log_next_record(1, input, &offset, &found);)
		CHECK(offset <= size && (const uint8_t *)found.p + found.len == data + offset);
	if (!segment || !size)
		return 0;
	log_encode_head(1, input, segment);
	memcpy((uint8_t *)segment + LOG_HEAD_BYTES, data, size);
	CHECK(log_next_record(1, (struct slice){segment, LOG_HEAD_BYTES + size}, &(size_t){0}, &found) &&
	      found.len == size);

	NsLogRecord *record = log_decode_record(found);
	if (record) {
		CHECK(!record->blob || record->blob->size == record->data.len);
		(void)message_free(&record->base);
	}
	return 0;
}
