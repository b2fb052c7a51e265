/*
 * codec - encodes and decodes the messages of namespace.proto with the results of protobuf-c, several times faster. Pure.
 */
#ifndef COMMON_NAMESPACE_CODEC_H
#define COMMON_NAMESPACE_CODEC_H

#include <protobuf-c/protobuf-c.h>

#include "common/kv/kv.h"

/* All zero at first. Its user frees .bytes, also after an error. */
struct codec_buffer {
	uint8_t *bytes;
	size_t len, capacity;
};

/* Appends @m. 0, and then .bytes is not NULL; or -ENOMEM. */
MUST_CHECK int codec_encode(struct codec_buffer *b, const ProtobufCMessage *m);

/* NULL if @bytes are no message of @type, or if @arena is full. Its allocator is not told of all that is unused. */
MUST_CHECK void *codec_decode(const ProtobufCMessageDescriptor *type, ProtobufCAllocator *arena,
			      struct slice bytes);

/* The same in memory that protobuf-c frees, or ns_reply_free() as part of a reply (replies.c). It may drop unknown fields. */
MUST_CHECK void *codec_unpack(const ProtobufCMessageDescriptor *type, struct slice bytes);

#endif
