#include "cache-node/write/staging/log_format.h"

#include "cache-node/write/staging/blobs.h"
#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/message.h"

/* With the generation in it, a log that a user has written to a file cannot pass for records of this one. */
static uint32_t checksum_of(uint64_t generation, struct slice record)
{
	uint8_t seed[8];

	put_le64(seed, generation);
	return crc32c(crc32c(0, seed, sizeof seed), record.p, record.len);
}

void log_encode_head(uint64_t generation, struct slice record, uint8_t ret[LOG_HEAD_BYTES])
{
	put_le32(ret, checksum_of(generation, record));
	put_le32(ret + 4, (uint32_t)record.len);
}

bool log_next_record(uint64_t generation, struct slice segment, size_t *offset, struct slice *ret)
{
	for (; *offset + LOG_HEAD_BYTES < segment.len; *offset = log_next_block(*offset + 1)) {
		const uint8_t *head = (const uint8_t *)segment.p + *offset;
		*ret = (struct slice){head + LOG_HEAD_BYTES, get_le32(head + 4)};
		if (ret->len && ret->len <= segment.len - *offset - LOG_HEAD_BYTES &&
		    get_le32(head) == checksum_of(generation, *ret)) {
			*offset += LOG_HEAD_BYTES + ret->len;
			return true;
		}
	}
	return false;
}

NsLogRecord *log_decode_record(struct slice record)
{
	NsLogRecord *r = larder__ns__log_record__unpack(NULL, record.len, record.p);

	if (r && r->blob && (!r->data.len || r->data.len > BLOB_BLOCK_BYTES || r->data.len != r->blob->size))
		return (void *)message_free(&r->base);
	return r;
}
