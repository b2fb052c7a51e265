#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/base/test_folder.h"
#include "csi-driver/csi/ledger.h"

#define SOME_NAME "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

static void the_next_driver_has_what_was_saved_and_not_removed(UNUSED void **state)
{
	char *dir = folder_new();
	struct record *kept, *removed, *unsaved;
	struct ledger l, second;

	assert_int_equal(ledger_init(&l, dir, NULL), 0);
	assert_int_equal(ledger_init(&second, dir, NULL), -EBUSY);
	ledger_done(&second);
	assert_int_equal(ledger_add(&l, RECORD_PUBLISHED, "/a \"path\"", &kept, NULL), 0);
	assert_int_equal(ledger_add(&l, RECORD_STAGED, "/a \"path\"", &removed, NULL), 0);
	assert_int_equal(ledger_add(&l, RECORD_SESSION, "s", &unsaved, NULL), 0);
	memcpy(kept->session, "s", 2);
	kept->terms = UINT64_MAX - 1;
	kept->id[3] = 9;
	kept->done = kept->busy = true;
	assert_int_equal(ledger_save(&l, kept, NULL) | ledger_save(&l, removed, NULL), 0);
	ledger_remove(&l, removed);
	ledger_done(&l);
	folder_write(dir, SOME_NAME, "{\"larderVolume\": 2}");

	assert_int_equal(ledger_init(&l, dir, NULL), 0);
	kept = ledger_find(&l, RECORD_PUBLISHED, "/a \"path\"");
	assert_true(l.count == 1 && kept->terms == UINT64_MAX - 1 && kept->id[3] == 9 && kept->done &&
		    !kept->busy);
	assert_string_equal(kept->session, "s");
	assert_int_equal(folder_count(dir, SOME_NAME), 1);
	ledger_done(&l);
	folder_free(dir);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_next_driver_has_what_was_saved_and_not_removed)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
