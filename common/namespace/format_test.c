/*
 * Released masters refuse a field that they do not know, so a newer master has to refuse it too while their format is held.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/namespace/messages.h"

#define FIRST_FIELD_OF_FORMAT_4 130u
#define FIRST_FIELD_OF_FORMAT_5 170
#define FIRST_FIELD_OF_FORMAT_6 210
#define FIRST_FIELD_OF_FORMAT_7 230

/* A request with only @field, which is 1 or has one byte or item. The caller frees it. */
static NsRequest *request_with(const ProtobufCFieldDescriptor *field)
{
	bool has_length = field->type >= PROTOBUF_C_TYPE_STRING;
	bool is_fixed = field->type == PROTOBUF_C_TYPE_FIXED64;
	bool is_empty = field->type == PROTOBUF_C_TYPE_MESSAGE;
	uint32_t tag = field->id << 3 | (has_length ? 2u : is_fixed ? 1u : 0u);
	const uint8_t bytes[10] = {(uint8_t)(tag | 0x80), (uint8_t)(tag >> 7), !is_empty, has_length};

	return larder__ns__request__unpack(NULL, is_fixed ? 10 : has_length && !is_empty ? 4 : 3, bytes);
}

static void each_format_refuses_every_later_field(void **state)
{
	const ProtobufCMessageDescriptor *type = NS_TYPE(request);

	for (const ProtobufCFieldDescriptor *f = type->fields; f < type->fields + type->n_fields; f++) {
		if (f->id < FIRST_FIELD_OF_FORMAT_4)
			continue;
		NsRequest *q = request_with(f);

		assert_non_null(q);
		uint32_t format = f->id < FIRST_FIELD_OF_FORMAT_5   ? 4
				  : f->id < FIRST_FIELD_OF_FORMAT_6 ? 5
				  : f->id < FIRST_FIELD_OF_FORMAT_7 ? 6
								    : 7;
		assert_true(ns_format_accepts(format, q));
		if (ns_format_accepts(format - 1, q))
			fail_msg("format %u accepts %s", format - 1, f->name);
		larder__ns__request__free_unpacked(q, NULL);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(each_format_refuses_every_later_field)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
