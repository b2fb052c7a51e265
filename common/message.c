#include "common/message.h"

#include <errno.h>
#include <string.h>

#include "common/base/mem.h"

void *message_copy(const ProtobufCMessage *m)
{
	size_t len = protobuf_c_message_get_packed_size(m);
	uint8_t *bytes = mem_alloc(len);

	if (!bytes)
		return NULL;
	(void)protobuf_c_message_pack(m, bytes);
	ProtobufCMessage *copy = protobuf_c_message_unpack(m->descriptor, NULL, len, bytes);
	(void)mem_free(bytes);
	return copy;
}

/* Counts what was taken, not what was given back: a message is unpacked once, from an empty budget. */
struct budget {
	size_t left;
};

static void *budget_alloc(void *arg, size_t size)
{
	struct budget *b = arg;

	if (size > b->left)
		return NULL;
	b->left -= size;
	return mem_alloc(size);
}

static void budget_free(void *arg, void *p)
{
	(void)arg;
	(void)mem_free(p);
}

void *message_unpack(const ProtobufCMessageDescriptor *type, const uint8_t *bytes, size_t len,
		     size_t memory_max)
{
	struct budget budget = {.left = memory_max};
	ProtobufCAllocator allocator = {
		.alloc = budget_alloc, .free = budget_free, .allocator_data = &budget};

	return protobuf_c_message_unpack(type, &allocator, len, bytes);
}

ProtobufCMessage *message_free(ProtobufCMessage *m)
{
	if (m)
		protobuf_c_message_free_unpacked(m, NULL);
	return NULL;
}

int message_hash(const ProtobufCMessage *m, struct hash256 *ret)
{
	size_t len = protobuf_c_message_get_packed_size(m);
	uint8_t *bytes = mem_alloc(len);
	if (!bytes)
		return -ENOMEM;
	(void)protobuf_c_message_pack(m, bytes);
	*ret = hash256_of(bytes, len);
	explicit_bzero(bytes, len); /* may be a secret */
	(void)mem_free(bytes);
	return 0;
}
