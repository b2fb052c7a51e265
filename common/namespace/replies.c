/*
 * Copies and frees replies. A small file needs a dozen of them, and most of their fields are numbers, so this visits only the
 * fields that own memory. The result is laid out as protobuf-c would decode it.
 */
#include <string.h>

#include "common/base/mem.h"
#include "common/namespace/messages.h"

#define TYPES_MAX  32u
#define FIELDS_MAX 48u

struct field {
	uint16_t offset, count_offset; /* the second is 0 unless it is repeated */
	uint8_t type, element_bytes;
	uint8_t layout; /* of a message */
};

/* The first is that of a reply. */
static struct layout {
	const ProtobufCMessageDescriptor *type;
	unsigned count;
	struct field fields[FIELDS_MAX];
} layouts[TYPES_MAX];

static uint8_t index_of(const ProtobufCMessageDescriptor *type)
{
	uint8_t i = 0;

	for (; layouts[i].type && layouts[i].type != type; i++)
		CHECK(i + 2u < TYPES_MAX);
	layouts[i].type = type;
	return i;
}

/* Of the types that namespace.proto repeats. */
static uint8_t element_bytes(ProtobufCType type)
{
	if (type == PROTOBUF_C_TYPE_STRING || type == PROTOBUF_C_TYPE_MESSAGE)
		return sizeof(void *);
	CHECK(type == PROTOBUF_C_TYPE_FIXED32 || type == PROTOBUF_C_TYPE_FIXED64 ||
	      type == PROTOBUF_C_TYPE_UINT64 || type == PROTOBUF_C_TYPE_INT64);
	return type == PROTOBUF_C_TYPE_FIXED32 ? sizeof(uint32_t) : sizeof(uint64_t);
}

static void add_field(struct layout *l, const ProtobufCFieldDescriptor *f)
{
	bool repeats = f->label == PROTOBUF_C_LABEL_REPEATED, nests = f->type == PROTOBUF_C_TYPE_MESSAGE;

	if (!repeats && !nests && f->type != PROTOBUF_C_TYPE_STRING && f->type != PROTOBUF_C_TYPE_BYTES)
		return;
	CHECK(l->count < FIELDS_MAX && !(f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF));
	l->fields[l->count++] = (struct field){.offset = (uint16_t)f->offset,
					       .count_offset = repeats ? (uint16_t)f->quantifier_offset : 0,
					       .type = (uint8_t)f->type,
					       .element_bytes = repeats ? element_bytes(f->type) : 0,
					       .layout = nests ? index_of(f->descriptor) : 0};
}

__attribute__((constructor)) static void make_layouts(void)
{
	for (struct layout *l = &layouts[index_of(&larder__ns__reply__descriptor)]; l->type; l++)
		for (unsigned i = 0; i < l->type->n_fields; i++)
			add_field(l, &l->type->fields[i]);
}

static size_t count_of(const ProtobufCMessage *m, const struct field *f)
{
	return *(const size_t *)(const void *)((const char *)m + f->count_offset);
}

/* ---- freeing ---- */

static void free_message(const struct layout *l, ProtobufCMessage *m);

/* NOLINTNEXTLINE(misc-no-recursion): as deep as the messages nest */
static void free_value(const struct field *f, void *at)
{
	if (f->type == PROTOBUF_C_TYPE_STRING && *(char **)at != protobuf_c_empty_string)
		(void)mem_free(*(char **)at);
	else if (f->type == PROTOBUF_C_TYPE_BYTES)
		(void)mem_free(((ProtobufCBinaryData *)at)->data);
	else if (f->type == PROTOBUF_C_TYPE_MESSAGE && *(void **)at)
		free_message(&layouts[f->layout], *(void **)at);
}

/* NOLINTNEXTLINE(misc-no-recursion): as above */
static void free_message(const struct layout *l, ProtobufCMessage *m)
{
	if (m->unknown_fields) {
		protobuf_c_message_free_unpacked(m, NULL);
		return;
	}
	for (const struct field *f = l->fields; f < l->fields + l->count; f++) {
		void *at = (char *)m + f->offset;

		if (!f->count_offset) {
			free_value(f, at);
		} else if (*(char **)at) {
			for (size_t i = 0; i < count_of(m, f); i++)
				free_value(f, *(char **)at + i * f->element_bytes);
			(void)mem_free(*(char **)at);
		}
	}
	(void)mem_free(m);
}

NsReply *ns_reply_free(NsReply *reply)
{
	if (reply)
		free_message(layouts, &reply->base);
	return NULL;
}

/* ---- copying ---- */

static void *copy_message(const struct layout *l, const ProtobufCMessage *from, bool *is_whole);

static void *copy_bytes(const void *from, size_t len, bool *is_whole)
{
	void *copy = len ? mem_dup(from, len) : NULL;

	*is_whole &= copy || !len;
	return copy;
}

/* Replaces what the value at @at points to by a copy. */
/* NOLINTNEXTLINE(misc-no-recursion): as above */
static void own_value(const struct field *f, void *at, bool *is_whole)
{
	if (f->type == PROTOBUF_C_TYPE_STRING) {
		char **text = at;
		bool is_default = !f->count_offset && (!*text || !**text);
		*text = is_default ? ns_text(protobuf_c_empty_string)
				   : copy_bytes(*text, strlen(*text) + 1, is_whole);
	} else if (f->type == PROTOBUF_C_TYPE_BYTES) {
		ProtobufCBinaryData *bytes = at;
		bytes->data = copy_bytes(bytes->data, bytes->len, is_whole);
	} else if (f->type == PROTOBUF_C_TYPE_MESSAGE && *(void **)at) {
		*(void **)at = copy_message(&layouts[f->layout], *(void **)at, is_whole);
	}
}

/* NOLINTNEXTLINE(misc-no-recursion): as above */
static void *copy_message(const struct layout *l, const ProtobufCMessage *from, bool *is_whole)
{
	ProtobufCMessage *copy = copy_bytes(from, l->type->sizeof_message, is_whole);

	if (!copy)
		return NULL;
	*copy = (ProtobufCMessage){.descriptor = l->type};
	for (const struct field *f = l->fields; f < l->fields + l->count; f++) {
		void *at = (char *)copy + f->offset;

		if (!f->count_offset) {
			own_value(f, at, is_whole);
			continue;
		}
		char *items = *(void **)at =
			copy_bytes(*(void **)at, count_of(copy, f) * f->element_bytes, is_whole);
		for (size_t i = 0; items && i < count_of(copy, f); i++)
			own_value(f, items + i * f->element_bytes, is_whole);
	}
	return copy;
}

NsReply *ns_reply_copy(const NsReply *reply)
{
	bool is_whole = true;
	NsReply *copy = copy_message(layouts, &reply->base, &is_whole);

	return is_whole ? copy : ns_reply_free(copy);
}
