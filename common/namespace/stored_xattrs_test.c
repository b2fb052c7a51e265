#include "common/namespace/stored_xattrs.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

static struct stored_xattrs memory;

static NsInode decoded(const char *value)
{
	NsInode n = {NS_INIT(inode)};

	stored_xattrs_decode(value, &memory, &n);
	return n;
}

static void a_value_survives_decoding_and_encoding(void **state)
{
	static const char *const values[] = {"-", "a=", "label=cat&b%20%26=%00%FF%3D%3F%25"};
	char text[STORED_XATTRS_BYTES + 1];

	for (size_t i = 0; i < LENGTH(values); i++) {
		const NsInode n = decoded(values[i]);

		assert_true(n.stores_xattrs && n.n_xattrs == i && stored_xattrs_encode(&n, text));
		assert_string_equal(text, values[i]);
	}
	assert_string_equal(memory.list[1]->name, "user.b &");
	assert_int_equal(memory.list[1]->value.len, 5);
}

static void a_malformed_value_gives_no_attributes(void **state)
{
	static const char *const values[] = {"a", "=b", "a=1&&b=2", "a=%0", "a%00b=1", "a=1&a=2"};
	char text[STORED_XATTRS_BYTES + 2] = "a=";

	for (size_t i = 0; i < LENGTH(values); i++)
		assert_false(decoded(values[i]).stores_xattrs);
	memset(text + 2, 'x', STORED_XATTRS_BYTES - 2);
	assert_true(decoded(text).stores_xattrs);
	text[STORED_XATTRS_BYTES] = 'x';
	assert_false(decoded(text).stores_xattrs);
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(a_value_survives_decoding_and_encoding),
					   cmocka_unit_test(a_malformed_value_gives_no_attributes)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
