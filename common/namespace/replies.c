/*
 * Unpacks, copies and frees replies and their parts. A small file needs a dozen of them, and most of their fields are numbers, so
 * this visits only the fields that own memory. The result is laid out as protobuf-c would decode it.
 */
#include <string.h>

#include "common/base/mem.h"
#include "common/namespace/codec.h"
#include "common/namespace/layout.h"
#include "common/namespace/messages.h"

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
		free_message(f->layout, *(void **)at);
}

/* NOLINTNEXTLINE(misc-no-recursion): as above */
static void free_message(const struct layout *l, ProtobufCMessage *m)
{
	if (m->unknown_fields) {
		protobuf_c_message_free_unpacked(m, NULL);
		return;
	}
	for (const struct field *const *owner = l->owners; *owner; owner++) {
		const struct field *f = *owner;
		void *at = (char *)m + f->offset;

		if (!f->count_offset) {
			free_value(f, at);
		} else if (*(char **)at) {
			for (size_t i = 0; i < layout_count(m, f); i++)
				free_value(f, *(char **)at + i * f->element_bytes);
			(void)mem_free(*(char **)at);
		}
	}
	(void)mem_free(m);
}

NsReply *ns_reply_free(NsReply *reply)
{
	if (reply)
		free_message(layout_of(NS_TYPE(reply)), &reply->base);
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
		*(void **)at = copy_message(f->layout, *(void **)at, is_whole);
	}
}

/* NOLINTNEXTLINE(misc-no-recursion): as above */
static void *copy_message(const struct layout *l, const ProtobufCMessage *from, bool *is_whole)
{
	ProtobufCMessage *copy = copy_bytes(from, l->type->sizeof_message, is_whole);

	if (!copy)
		return NULL;
	*copy = (ProtobufCMessage){.descriptor = l->type};
	for (const struct field *const *owner = l->owners; *owner; owner++) {
		const struct field *f = *owner;
		void *at = (char *)copy + f->offset;

		if (!f->count_offset) {
			own_value(f, at, is_whole);
			continue;
		}
		char *items = *(void **)at =
			copy_bytes(*(void **)at, layout_count(copy, f) * f->element_bytes, is_whole);
		for (size_t i = 0; items && i < layout_count(copy, f); i++)
			own_value(f, items + i * f->element_bytes, is_whole);
	}
	return copy;
}

NsReply *ns_reply_copy(const NsReply *reply)
{
	bool is_whole = true;
	NsReply *copy = copy_message(layout_of(NS_TYPE(reply)), &reply->base, &is_whole);

	return is_whole ? copy : ns_reply_free(copy);
}

/* ---- unpacking ---- */

struct stack_arena {
	size_t used;
	max_align_t cells[4096 / sizeof(max_align_t)];
};

static void *stack_alloc(void *arena, size_t size)
{
	struct stack_arena *a = arena;
	size_t count = size / sizeof *a->cells + 1;

	if (count > LENGTH(a->cells) - a->used)
		return NULL;
	a->used += count;
	return &a->cells[a->used - count];
}

static void stack_free(UNUSED void *arena, UNUSED void *p)
{
}

void *codec_unpack(const ProtobufCMessageDescriptor *type, struct slice bytes)
{
	const struct layout *l = layout_of(type);
	struct stack_arena arena;
	bool is_whole = true;

	arena.used = 0;
	const ProtobufCMessage *m =
		l ? codec_decode(type, &(ProtobufCAllocator){stack_alloc, stack_free, &arena}, bytes) : NULL;
	if (!m)
		return protobuf_c_message_unpack(type, NULL, bytes.len, bytes.p);
	ProtobufCMessage *copy = copy_message(l, m, &is_whole);
	if (copy && !is_whole)
		free_message(l, TAKE(copy));
	return copy;
}
