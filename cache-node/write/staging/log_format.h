/*
 * log_format - the records in a segment of the write-ahead log (docs/formats/staging.md). Pure.
 */
#ifndef CACHE_NODE_WRITE_STAGING_LOG_FORMAT_H
#define CACHE_NODE_WRITE_STAGING_LOG_FORMAT_H

#include "common/namespace/messages.h"

#define LOG_SEGMENT_BYTES (UINT32_C(1) << 20)
#define LOG_BLOCK_BYTES   4096u
#define LOG_HEAD_BYTES    8u

static inline size_t log_next_block(size_t offset)
{
	return (offset + LOG_BLOCK_BYTES - 1) / LOG_BLOCK_BYTES * LOG_BLOCK_BYTES;
}

/* What precedes @record in the segment with that @generation. */
void log_encode_head(uint64_t generation, struct slice record, uint8_t ret[LOG_HEAD_BYTES]);

/* Finds the next intact record from *@offset on, which it advances. False at the end. *ret borrows from @segment. */
bool log_next_record(uint64_t generation, struct slice segment, size_t *offset, struct slice *ret);

/* The caller frees it with message_free(). NULL if it is malformed, or memory is exhausted. */
MUST_CHECK NsLogRecord *log_decode_record(struct slice record);

#endif
