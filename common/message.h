/*
 * message - protobuf-c messages in memory: copies, and unpacking bytes that nobody vouches for. Pure.
 *
 * A message that one of these gives is the caller's, who ends it with message_free() or its type's own free_unpacked().
 */
#ifndef COMMON_MESSAGE_H
#define COMMON_MESSAGE_H

#include <protobuf-c/protobuf-c.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/hash.h"

/* For a string field of a message that is only read. */
static inline char *message_text(const char *text)
{
	return (char *)(uintptr_t)text;
}

/* NULL is fine; returns NULL. */
ProtobufCMessage *message_free(ProtobufCMessage *m);
DEFINE_CLEANUP(ProtobufCMessage *, message_free)

/* Of its bytes, none of which stay in memory. 0, -ENOMEM. */
MUST_CHECK int message_hash(const ProtobufCMessage *m, struct hash256 *ret);

/* NULL when out of memory. */
MUST_CHECK void *message_copy(const ProtobufCMessage *m);

/* NULL when the bytes are no message of @type, or would take more than @memory_max bytes: hostile ones grow a hundredfold. */
MUST_CHECK void *message_unpack(const ProtobufCMessageDescriptor *type, const uint8_t *bytes, size_t len,
				size_t memory_max);

#endif
