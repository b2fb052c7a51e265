#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "api/larder/v1/master.pb-c.h"
#include "bench/load/dialect.h"

static void what_is_written_to_the_masters_is_found_in_their_answer(void **state)
{
	static uint8_t bytes[2 * (REQUEST_BESIDES + VALUE_BYTES_MAX)];

	for (uint32_t len = VALUE_BYTES_MIN; len <= VALUE_BYTES_MAX; len += 7) {
		const struct wish w = {"space", UINT64_MAX, UINT64_MAX - len, len, UINT64_MAX, 3};
		Larder__V1__KeptDataset d = LARDER__V1__KEPT_DATASET__INIT, *list = &d;
		Larder__V1__DatasetsReply reply = LARDER__V1__DATASETS_REPLY__INIT;
		size_t used = dialect_larder.write_request(&w, bytes);
		assert_true(used <= REQUEST_BESIDES + len);
		Larder__V1__PutDatasetRequest *q = larder__v1__put_dataset_request__unpack(NULL, used, bytes);
		assert_int_equal(strlen(q->dataset->sources[0]->file->path), len);
		assert_int_equal(q->id->number, 3);
		d.id = 300;
		d.spec = q->dataset;
		reply.n_datasets = 1;
		reply.datasets = &list;
		used = larder__v1__datasets_reply__pack(&reply, bytes);
		assert_int_equal(dialect_larder.value_of(bytes, used), w.value);
		assert_int_equal(dialect_larder.value_of(bytes, used - 1), 0);
		larder__v1__put_dataset_request__free_unpacked(q, NULL);
	}
}

static void etcd_is_asked_and_understood(void **state)
{
	static const char put[] = "\x0a\x04s/k7\x12\x18/42/xxxxxxxxxxxxxxxxxxxx";
	static const char range[] = "\x0a\x02\x18\x05\x12\x0e\x0a\x04s/k7\x10\x02\x2a\x04/42/\x20\x01";
	const struct wish w = {.space = "s", .key = 7, .value = 42, .bytes = VALUE_BYTES_MIN};
	uint8_t bytes[REQUEST_BESIDES + VALUE_BYTES_MIN];

	assert_int_equal(dialect_etcd.write_request(&w, bytes), sizeof put - 1);
	assert_memory_equal(bytes, put, sizeof put - 1);
	assert_int_equal(dialect_etcd.value_of((const uint8_t *)range, sizeof range - 1), 42);
	assert_int_equal(dialect_etcd.value_of((const uint8_t *)range, 4),
			 0); /* the header alone: no such key */
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(what_is_written_to_the_masters_is_found_in_their_answer),
		cmocka_unit_test(etcd_is_asked_and_understood),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
