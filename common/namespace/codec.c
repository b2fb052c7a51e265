/*
 * Replicas compare their records, so the bytes must be those of protobuf-c. The decoder therefore takes only what an encoder
 * writes: known fields in ascending order, each in one piece. Anything else, valid or not, is left to protobuf-c.
 */
#include "common/namespace/codec.h"

#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "common/namespace/layout.h"

#define HEAD_MAX       (2u + VARINT_MAX) /* a tag, and a number or a length */
#define FIRST_CAPACITY ((size_t)1024)
#define MORE_BITS      UINT64_C(0x8080808080808080)
#define LENGTH_BYTES   4u /* at most, of a length that the decoder takes */

static bool is_number(const struct field *f)
{
	return f->type != PROTOBUF_C_TYPE_STRING && f->type != PROTOBUF_C_TYPE_BYTES && !f->layout;
}

static bool is_fixed(const struct field *f)
{
	return f->type == PROTOBUF_C_TYPE_FIXED64 || f->type == PROTOBUF_C_TYPE_FIXED32;
}

/* ---- encoding ---- */

static bool grow(struct codec_buffer *b, size_t more)
{
	size_t capacity = MAX(FIRST_CAPACITY, 2 * (b->len + more));
	uint8_t *bytes = mem_resize(b->bytes, capacity, 1);

	if (bytes)
		*b = (struct codec_buffer){bytes, b->len, capacity};
	return bytes != NULL;
}

static inline bool reserve(struct codec_buffer *b, size_t more)
{
	return b->capacity - b->len >= more || grow(b, more);
}

static inline uint8_t *write_varint(uint8_t *p, uint64_t value)
{
	if (value >> 56) { /* a time: eight bytes at once */
		uint64_t x = (value & 0xfffffff) | (value << 4 & UINT64_C(0x0fffffff00000000));
		x = (x & UINT64_C(0x00003fff00003fff)) | (x << 2 & UINT64_C(0x3fff00003fff0000));
		x = (x & UINT64_C(0x007f007f007f007f)) | (x << 1 & UINT64_C(0x7f007f007f007f00));
		put_le64(p, x | MORE_BITS);
		p += 8;
		value >>= 56;
	}
	for (; value >= 0x80; value >>= 7)
		*p++ = (uint8_t)(value | 0x80);
	*p = (uint8_t)value;
	return p + 1;
}

static inline uint8_t *put_number(uint8_t *p, const struct field *f, const void *at)
{
	if (f->element_bytes == sizeof(uint64_t) && !is_fixed(f))
		return write_varint(p, *(const uint64_t *)at);
	if (f->type == PROTOBUF_C_TYPE_FIXED64) {
		put_le64(p, *(const uint64_t *)at);
		return p + sizeof(uint64_t);
	}
	uint32_t value = *(const uint32_t *)at;
	if (f->type == PROTOBUF_C_TYPE_FIXED32) {
		put_le32(p, value);
		return p + sizeof value;
	}
	return write_varint(p, f->type == PROTOBUF_C_TYPE_BOOL     ? value != 0
			       : f->type == PROTOBUF_C_TYPE_UINT32 ? value
								   : (uint64_t)(int32_t)value);
}

/* Begins a field whose length is not known yet. Returns where its content starts, or 0. */
static size_t begin_nested(struct codec_buffer *b, const struct field *f)
{
	if (!reserve(b, HEAD_MAX))
		return 0;
	return b->len = (size_t)(write_varint(b->bytes + b->len, f->tag) - b->bytes) + 1;
}

static bool end_nested(struct codec_buffer *b, size_t start)
{
	size_t len = b->len - start, more = 0;

	for (size_t rest = len; rest >= 0x80; rest >>= 7)
		more++;
	if (!reserve(b, more))
		return false;
	if (more)
		memmove(b->bytes + start + more, b->bytes + start, len);
	(void)write_varint(b->bytes + start - 1, len);
	b->len += more;
	return true;
}

static bool encode_numbers(struct codec_buffer *b, const struct field *f, const char *items, size_t count)
{
	size_t start = begin_nested(b, f);

	if (!start || !reserve(b, count * VARINT_MAX))
		return false;
	for (size_t i = 0; i < count; i++)
		b->len = (size_t)(put_number(b->bytes + b->len, f, items + i * f->element_bytes) - b->bytes);
	return end_nested(b, start);
}

static bool encode_bytes(struct codec_buffer *b, const struct field *f, const void *bytes, size_t len)
{
	if (!len && !f->count_offset)
		return true;
	if (!reserve(b, HEAD_MAX + len))
		return false;
	uint8_t *p = write_varint(write_varint(b->bytes + b->len, f->tag), len);
	if (len)
		memcpy(p, bytes, len);
	b->len = (size_t)(p - b->bytes) + len;
	return true;
}

static bool encode_message(struct codec_buffer *b, const struct layout *l, const ProtobufCMessage *m);

/* A string, bytes or a message. */
/* NOLINTNEXTLINE(misc-no-recursion): as deep as the messages nest */
static bool encode_value(struct codec_buffer *b, const struct field *f, const void *at)
{
	const ProtobufCBinaryData *bytes = at;

	if (f->type == PROTOBUF_C_TYPE_BYTES)
		return encode_bytes(b, f, bytes->data, bytes->len);
	const void *value = *(const void *const *)at;
	if (!f->layout || !value)
		return encode_bytes(b, f, value, value ? strlen(value) : 0);
	size_t start = begin_nested(b, f);
	return start && encode_message(b, f->layout, value) && end_nested(b, start);
}

/* NOLINTNEXTLINE(misc-no-recursion): as above */
static bool encode_repeated(struct codec_buffer *b, const struct field *f, const char *items, size_t count)
{
	if (is_number(f))
		return encode_numbers(b, f, items, count);
	for (size_t i = 0; i < count; i++)
		if (!encode_value(b, f, items + i * f->element_bytes))
			return false;
	return true;
}

/* NOLINTNEXTLINE(misc-no-recursion): as above */
static inline bool encode_field(struct codec_buffer *b, const struct field *f, const ProtobufCMessage *m)
{
	const void *at = (const char *)m + f->offset;

	if ((f->tag & 7) == PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED)
		return f->count_offset ? encode_repeated(b, f, *(const char *const *)at, layout_count(m, f))
				       : encode_value(b, f, at);
	if (!reserve(b, HEAD_MAX))
		return false;
	b->len = (size_t)(put_number(write_varint(b->bytes + b->len, f->tag), f, at) - b->bytes);
	return true;
}

/* NOLINTNEXTLINE(misc-no-recursion): as above */
static bool encode_message(struct codec_buffer *b, const struct layout *l, const ProtobufCMessage *m)
{
	if (!l || m->n_unknown_fields) {
		if (!reserve(b, protobuf_c_message_get_packed_size(m)))
			return false;
		b->len += protobuf_c_message_pack(m, b->bytes + b->len);
		return true;
	}
	for (const struct field *f = l->fields, *end = l->end; f < end; f++) {
		uint64_t word;
		memcpy(&word, (const char *)m + f->word_offset, sizeof word);
		if ((word & f->mask) != f->unset && !encode_field(b, f, m))
			return false;
	}
	return true;
}

int codec_encode(struct codec_buffer *b, const ProtobufCMessage *m)
{
	return reserve(b, 1) && encode_message(b, layout_of(m->descriptor), m) ? 0 : -ENOMEM;
}

/* ---- decoding: each function reads from @p up to @end, and returns the next position, or NULL ---- */

static inline const uint8_t *parse_varint(const uint8_t *p, const uint8_t *end, uint64_t *ret)
{
	uint64_t value = 0;
	unsigned shift = 0;

	if (end - p >= 8 && (get_le64(p) & MORE_BITS) == MORE_BITS) { /* a time: eight bytes at once */
		uint64_t x = get_le64(p);
		x = (x & UINT64_C(0x007f007f007f007f)) | (x & UINT64_C(0x7f007f007f007f00)) >> 1;
		x = (x & UINT64_C(0x00003fff00003fff)) | (x & UINT64_C(0x3fff00003fff0000)) >> 2;
		value = (x & 0xfffffff) | (x & UINT64_C(0x0fffffff00000000)) >> 4;
		p += 8;
		shift = 56;
	}
	for (; p < end && (shift < 63 || *p <= 1); shift += 7) {
		value |= (uint64_t)(*p & 0x7f) << shift;
		if (*p++ < 0x80) {
			*ret = value;
			return p;
		}
	}
	return NULL;
}

static inline const uint8_t *get_tag(const uint8_t *p, const uint8_t *end, unsigned *ret)
{
	*ret = *p;
	if (*p < 0x80)
		return p + 1;
	if (end - p < 2)
		return NULL;
	*ret = (*p & 0x7fu) | (unsigned)p[1] << 7;
	return p + 2;
}

static const uint8_t *get_slice(const uint8_t *p, const uint8_t *end, struct slice *ret)
{
	uint64_t len;

	p = parse_varint(p, p + MIN((size_t)(end - p), (size_t)LENGTH_BYTES), &len);
	if (!p || len > (size_t)(end - p))
		return NULL;
	*ret = (struct slice){p, len};
	return p + len;
}

static inline const uint8_t *decode_number(const uint8_t *p, const uint8_t *end, const struct field *f,
					   void *at)
{
	uint64_t value = 0;

	if (!is_fixed(f)) {
		p = parse_varint(p, end, &value);
	} else if (end - p >= f->element_bytes) {
		value = f->element_bytes == sizeof value ? get_le64(p) : get_le32(p);
		p += f->element_bytes;
	} else {
		return NULL;
	}
	if (f->element_bytes == sizeof value)
		*(uint64_t *)at = value;
	else
		*(uint32_t *)at = f->type == PROTOBUF_C_TYPE_BOOL ? value != 0 : (uint32_t)value;
	return p;
}

static void *allocate(ProtobufCAllocator *arena, size_t size)
{
	return arena->alloc(arena->allocator_data, size);
}

static void *decode_message(const struct layout *l, ProtobufCAllocator *arena, struct slice bytes);

/* A string, bytes or a message. */
/* NOLINTNEXTLINE(misc-no-recursion): as deep as the messages nest */
static const uint8_t *decode_value(const uint8_t *p, const uint8_t *end, const struct field *f,
				   ProtobufCAllocator *arena, void *at)
{
	struct slice s;

	if (!(p = get_slice(p, end, &s)))
		return NULL;
	if (f->layout)
		return (*(void **)at = decode_message(f->layout, arena, s)) ? p : NULL;
	uint8_t *copy = allocate(arena, s.len + 1);
	if (!copy)
		return NULL;
	*(uint8_t *)mempcpy(copy, s.p, s.len) = 0;
	if (f->type == PROTOBUF_C_TYPE_STRING)
		*(void **)at = copy;
	else
		*(ProtobufCBinaryData *)at = (ProtobufCBinaryData){s.len, s.len ? copy : NULL};
	return p;
}

static char *make_items(const struct field *f, ProtobufCAllocator *arena, char *m, size_t count)
{
	*(size_t *)(void *)(m + f->count_offset) = count;
	return *(char **)(void *)(m + f->offset) = allocate(arena, count * f->element_bytes);
}

static const uint8_t *decode_numbers(const uint8_t *p, const uint8_t *end, const struct field *f,
				     ProtobufCAllocator *arena, char *m)
{
	struct slice s;

	if (!(end = get_slice(p, end, &s)))
		return NULL;
	size_t count = is_fixed(f) ? s.len / f->element_bytes : 0;
	for (p = s.p; !is_fixed(f) && p < end; p++)
		count += *p < 0x80;
	if (!count)
		return NULL;
	char *items = make_items(f, arena, m, count);
	p = items ? s.p : NULL;
	for (size_t i = 0; p && i < count; i++)
		p = decode_number(p, end, f, items + i * f->element_bytes);
	return p == end ? p : NULL;
}

/* NOLINTNEXTLINE(misc-no-recursion): as above */
static const uint8_t *decode_values(const uint8_t *p, const uint8_t *end, const struct field *f,
				    ProtobufCAllocator *arena, char *m)
{
	struct slice s;
	size_t count = 0;
	unsigned tag = f->tag;

	for (const uint8_t *next = p; next && tag == f->tag; count++) {
		next = get_slice(next, end, &s);
		next = next && next < end ? get_tag(next, end, &tag) : NULL;
	}
	char *items = make_items(f, arena, m, count);
	if (!items)
		return NULL;
	for (size_t i = 0; p && i < count; i++)
		p = decode_value(i ? get_tag(p, end, &tag) : p, end, f, arena, items + i * f->element_bytes);
	return p;
}

/* NOLINTNEXTLINE(misc-no-recursion): as above */
static void *decode_message(const struct layout *l, ProtobufCAllocator *arena, struct slice bytes)
{
	void *m = allocate(arena, l->type->sizeof_message);
	const uint8_t *p = bytes.p, *end = bytes.len ? p + bytes.len : p;
	const struct field *lowest = l->fields;

	if (!m)
		return NULL;
	protobuf_c_message_init(l->type, m);
	while (p != end) {
		unsigned tag;
		if (!(p = get_tag(p, end, &tag)))
			return NULL;
		const struct field *f = l->fields + l->index[(tag >> 3) % LAYOUT_NUMBERS];
		if (f->tag != tag || f < lowest)
			return NULL;
		lowest = f + 1;
		if ((tag & 7) != PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED)
			p = decode_number(p, end, f, (char *)m + f->offset);
		else if (!f->count_offset)
			p = decode_value(p, end, f, arena, (char *)m + f->offset);
		else
			p = (is_number(f) ? decode_numbers : decode_values)(p, end, f, arena, m);
		if (!p)
			return NULL;
	}
	return m;
}

void *codec_decode(const ProtobufCMessageDescriptor *type, ProtobufCAllocator *arena, struct slice bytes)
{
	const struct layout *l = layout_of(type);
	void *m = l ? decode_message(l, arena, bytes) : NULL;

	return m ? m : protobuf_c_message_unpack(type, arena, bytes.len, bytes.p);
}
