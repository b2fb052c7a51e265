/*
 * Copies a reply field by field. Encoding and decoding it costs several times as much, and a small file needs a dozen replies.
 */
#include <string.h>

#include "common/base/mem.h"
#include "common/namespace/messages.h"

static void *copy_message(const ProtobufCMessage *from, bool *is_whole);

static void *copy_bytes(const void *from, size_t len, bool *is_whole)
{
	void *copy = len ? mem_dup(from, len) : NULL;

	*is_whole &= copy || !len;
	return copy;
}

/* Replaces what the value at @at points to by a copy. */
/* NOLINTNEXTLINE(misc-no-recursion): as deep as the messages nest */
static void own_value(const ProtobufCFieldDescriptor *f, void *at, bool *is_whole)
{
	if (f->type == PROTOBUF_C_TYPE_STRING) {
		char **text = at;
		bool is_default = f->label != PROTOBUF_C_LABEL_REPEATED && (!*text || !**text);
		*text = is_default ? ns_text(f->default_value)
				   : copy_bytes(*text, strlen(*text) + 1, is_whole);
	} else if (f->type == PROTOBUF_C_TYPE_BYTES) {
		ProtobufCBinaryData *bytes = at;
		bytes->data = copy_bytes(bytes->data, bytes->len, is_whole);
	} else if (f->type == PROTOBUF_C_TYPE_MESSAGE && *(void **)at) {
		*(void **)at = copy_message(*(void **)at, is_whole);
	}
}

/* Of the types that namespace.proto repeats. */
static size_t element_bytes(ProtobufCType type)
{
	if (type == PROTOBUF_C_TYPE_STRING || type == PROTOBUF_C_TYPE_MESSAGE)
		return sizeof(void *);
	CHECK(type == PROTOBUF_C_TYPE_FIXED32 || type == PROTOBUF_C_TYPE_FIXED64 ||
	      type == PROTOBUF_C_TYPE_UINT64 || type == PROTOBUF_C_TYPE_INT64);
	return type == PROTOBUF_C_TYPE_FIXED32 ? sizeof(uint32_t) : sizeof(uint64_t);
}

/* NOLINTNEXTLINE(misc-no-recursion): as above */
static void *copy_message(const ProtobufCMessage *from, bool *is_whole)
{
	const ProtobufCMessageDescriptor *type = from->descriptor;
	ProtobufCMessage *copy = copy_bytes(from, type->sizeof_message, is_whole);

	if (!copy)
		return NULL;
	*copy = (ProtobufCMessage){.descriptor = type};
	for (const ProtobufCFieldDescriptor *f = type->fields; f < type->fields + type->n_fields; f++) {
		void *at = (char *)copy + f->offset;
		if (f->label != PROTOBUF_C_LABEL_REPEATED) {
			own_value(f, at, is_whole);
			continue;
		}
		size_t count = *(size_t *)(void *)((char *)copy + f->quantifier_offset),
		       each = element_bytes(f->type);
		char *items = *(void **)at = copy_bytes(*(void **)at, count * each, is_whole);
		for (size_t i = 0; items && i < count; i++)
			own_value(f, items + i * each, is_whole);
	}
	return copy;
}

NsReply *ns_reply_copy(const NsReply *reply)
{
	bool is_whole = true;
	NsReply *copy = copy_message(&reply->base, &is_whole);

	return is_whole ? copy : ns_reply_free(copy);
}
