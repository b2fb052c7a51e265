/*
 * layout - where the fields of the messages of namespace.proto are, in memory and on the wire.
 *
 * protobuf-c interprets a descriptor for each field of a message, set or not. These messages have up to 90 fields, few of which
 * are set, so codec.c and replies.c use these tables instead. They are built before main() and never change.
 */
#ifndef COMMON_NAMESPACE_LAYOUT_H
#define COMMON_NAMESPACE_LAYOUT_H

#include <protobuf-c/protobuf-c.h>
#include <stdint.h>

#define LAYOUT_NUMBERS 256u /* all field numbers are lower */

struct field {
	/* Unless the field is set, the aligned word at .word_offset equals .unset in the bits of .mask. */
	uint64_t mask, unset;
	uint16_t word_offset;
	uint16_t offset, count_offset; /* the second is 0 unless it is repeated */
	uint16_t tag;                  /* its number and wire type */
	uint8_t type, element_bytes;
	const struct layout *layout; /* of a message */
};

struct layout {
	const ProtobufCMessageDescriptor *type;
	const struct field *fields, *end; /* by number */
	const struct field **owners;      /* those that point to memory; ends with NULL */
	uint8_t index[LAYOUT_NUMBERS];    /* in .fields, by number; 0 also for an unknown one */
};

/* NULL for a type that is no request, reply or record. */
const struct layout *layout_of(const ProtobufCMessageDescriptor *type);

/* The number of elements of the repeated field @f. */
static inline size_t layout_count(const ProtobufCMessage *m, const struct field *f)
{
	return *(const size_t *)(const void *)((const char *)m + f->count_offset);
}

#endif
