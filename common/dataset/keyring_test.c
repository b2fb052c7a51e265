#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <cmocka.h>

#include "common/dataset/keyring.h"

static int put(struct keyring *k, unsigned number, uint64_t generation)
{
	Larder__V1__Credential c = LARDER__V1__CREDENTIAL__INIT;
	Larder__V1__KeyValue pair = LARDER__V1__KEY_VALUE__INIT, *pairs[] = {&pair};
	char namespace_[16], name[16];

	(void)snprintf(namespace_, sizeof namespace_, "n%u", number % 7);
	(void)snprintf(name, sizeof name, "s%u", number);
	c.namespace_ = namespace_;
	c.secret = pair.key = name;
	c.generation = generation;
	c.data = pairs;
	c.n_data = 1;
	return generation ? keyring_put(k, &c) : keyring_note(k, &c);
}

static void what_is_put_is_found_until_it_is_replaced_or_dropped(void **state)
{
	struct keyring k = {.count = 0};

	for (unsigned i = 0; i < 100; i++)
		assert_int_equal(put(&k, i * 37 % 100, 1), 0);
	assert_int_equal(put(&k, 8, 2), 0);
	assert_int_equal(put(&k, 9, 0), 0);
	assert_int_equal(k.count, 100);
	assert_int_equal(keyring_get(&k, "n1", "s8")->generation, 2);
	assert_string_equal(keyring_get(&k, "n1", "s8")->data[0]->key, "s8");
	assert_int_equal(keyring_get(&k, "n2", "s9")->n_data, 0);
	assert_null(keyring_get(&k, "n2", "s8"));
	keyring_drop(&k, "n2", "s8");
	keyring_drop(&k, "n1", "s8");
	assert_null(keyring_get(&k, "n1", "s8"));
	assert_int_equal(k.count, 99);
	while (k.count)
		keyring_drop(&k, k.items[k.count / 2]->namespace_, k.items[k.count / 2]->secret);
	assert_int_equal(k.bytes, 0);
	keyring_done(&k);
}

static void a_full_one_takes_changes_and_no_more_names(void **state)
{
	struct keyring k = {.count = 0};

	for (unsigned i = 0; i < KEYRING_MAX; i++)
		assert_int_equal(put(&k, i, 1), 0);
	assert_int_equal(put(&k, KEYRING_MAX, 1), -ENOSPC);
	assert_int_equal(put(&k, 5, 2), 0);
	keyring_done(&k);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(what_is_put_is_found_until_it_is_replaced_or_dropped),
		cmocka_unit_test(a_full_one_takes_changes_and_no_more_names),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
