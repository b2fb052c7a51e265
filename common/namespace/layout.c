#include "common/namespace/layout.h"

#include <string.h>

#include "common/namespace/messages.h"

#define TYPES_MAX  48u
#define FIELDS_MAX 768u /* of all types */

static struct layout layouts[TYPES_MAX];
static struct field fields[FIELDS_MAX];
static const struct field *owners[FIELDS_MAX + TYPES_MAX];

/* That of @type, or the first unused one. */
static struct layout *find(const ProtobufCMessageDescriptor *type)
{
	struct layout *l = layouts;

	while (l->type && l->type != type)
		l++;
	return l;
}

const struct layout *layout_of(const ProtobufCMessageDescriptor *type)
{
	const struct layout *l = find(type);

	return l->type ? l : NULL;
}

static const struct layout *add_type(const ProtobufCMessageDescriptor *type)
{
	struct layout *l = find(type);

	CHECK(l + 1 < layouts + TYPES_MAX);
	l->type = type;
	return l;
}

/* Of the types that namespace.proto uses. */
static uint8_t element_bytes(ProtobufCType type)
{
	if (type == PROTOBUF_C_TYPE_BYTES)
		return sizeof(ProtobufCBinaryData);
	if (type == PROTOBUF_C_TYPE_STRING || type == PROTOBUF_C_TYPE_MESSAGE)
		return sizeof(void *);
	if (type == PROTOBUF_C_TYPE_FIXED64 || type == PROTOBUF_C_TYPE_UINT64 ||
	    type == PROTOBUF_C_TYPE_INT64)
		return sizeof(uint64_t);
	CHECK(type == PROTOBUF_C_TYPE_FIXED32 || type == PROTOBUF_C_TYPE_UINT32 ||
	      type == PROTOBUF_C_TYPE_INT32 || type == PROTOBUF_C_TYPE_ENUM || type == PROTOBUF_C_TYPE_BOOL);
	return sizeof(uint32_t);
}

static bool is_number(ProtobufCType type)
{
	return type != PROTOBUF_C_TYPE_STRING && type != PROTOBUF_C_TYPE_BYTES &&
	       type != PROTOBUF_C_TYPE_MESSAGE;
}

static ProtobufCWireType wire_type(const ProtobufCFieldDescriptor *d)
{
	if (d->label == PROTOBUF_C_LABEL_REPEATED || !is_number(d->type))
		return PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED;
	return d->type == PROTOBUF_C_TYPE_FIXED64   ? PROTOBUF_C_WIRE_TYPE_64BIT
	       : d->type == PROTOBUF_C_TYPE_FIXED32 ? PROTOBUF_C_WIRE_TYPE_32BIT
						    : PROTOBUF_C_WIRE_TYPE_VARINT;
}

static struct field make_field(const ProtobufCFieldDescriptor *d)
{
	bool repeats = d->label == PROTOBUF_C_LABEL_REPEATED;
	unsigned tested = repeats ? d->quantifier_offset : d->offset;
	struct field f = {.unset = !repeats && d->type == PROTOBUF_C_TYPE_STRING ? (uintptr_t)d->default_value
										 : 0,
			  .word_offset = (uint16_t)(tested / sizeof f.mask * sizeof f.mask),
			  .offset = (uint16_t)d->offset,
			  .count_offset = repeats ? (uint16_t)d->quantifier_offset : 0,
			  .tag = (uint16_t)(d->id << 3 | wire_type(d)),
			  .type = (uint8_t)d->type,
			  .element_bytes = element_bytes(d->type),
			  .layout = d->type == PROTOBUF_C_TYPE_MESSAGE ? add_type(d->descriptor) : NULL};

	CHECK(d->id < LAYOUT_NUMBERS && (repeats || d->label == PROTOBUF_C_LABEL_NONE));
	CHECK(d->flags == (repeats && is_number(d->type) ? PROTOBUF_C_FIELD_FLAG_PACKED : 0));
	memset((uint8_t *)&f.mask + tested % sizeof f.mask, UINT8_MAX,
	       repeats ? sizeof(size_t) : MIN((size_t)f.element_bytes, sizeof f.mask));
	return f;
}

__attribute__((constructor)) static void make_layouts(void)
{
	const ProtobufCMessageDescriptor *const roots[] = {
		NS_TYPE(inode),   NS_TYPE(change),     NS_TYPE(totals), NS_TYPE(reply),
		NS_TYPE(request), NS_TYPE(client),     NS_TYPE(lease),  NS_TYPE(blob),
		NS_TYPE(scope),   NS_TYPE(delegation), NS_TYPE(policy), NS_TYPE(usage),
		NS_TYPE(reader),  NS_TYPE(marker),     NS_TYPE(locks),  NS_TYPE(suspended_lease)};
	struct field *f = fields;
	const struct field **owner = owners;

	static_assert(sizeof(void *) == sizeof f->mask, "a word holds a pointer, and a message whole words");
	for (size_t i = 0; i < LENGTH(roots); i++)
		(void)add_type(roots[i]);
	for (struct layout *l = layouts; l->type; l++, owner++) {
		CHECK(l->type->n_fields <= (size_t)(fields + FIELDS_MAX - f));
		l->fields = f;
		l->owners = owner;
		for (unsigned i = 0; i < l->type->n_fields; i++, f++) {
			*f = make_field(&l->type->fields[i]);
			l->index[l->type->fields[i].id] = (uint8_t)i;
			if ((f->tag & 7) == PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED)
				*owner++ = f;
		}
		l->end = f;
	}
}
