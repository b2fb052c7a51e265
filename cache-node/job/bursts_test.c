#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cache-node/job/bursts.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

#define MS(count) ((int64_t)(count) * NS_PER_MS)

struct fixture {
	struct bursts *bursts;
	Larder__V1__FileVersionsReply *reply;
};

static int set_up(void **state)
{
	static struct fixture f;

	f = (struct fixture){bursts_new(), mem_alloc(sizeof *f.reply)};
	larder__v1__file_versions_reply__init(f.reply);
	*state = &f;
	return 0;
}

static int tear_down(void **state)
{
	struct fixture *f = *state;

	(void)bursts_free(f->bursts);
	larder__v1__file_versions_reply__free_unpacked(f->reply, NULL);
	return 0;
}

static void lose(struct fixture *f, const char *path, int written_ms, int lost_ms, enum burst_change change)
{
	assert_int_equal(bursts_add(f->bursts, path, MS(written_ms), MS(lost_ms), change), 0);
}

/* Each half second, a temporary file is renamed to `status`. */
static void rename_steadily(struct fixture *f, int from_ms, int until_ms)
{
	for (int ms = from_ms; ms < until_ms; ms += 500) {
		lose(f, "run/status", ms - 490, ms + 10, FILE_REPLACED);
		lose(f, "run/temporary", ms, ms + 20, FILE_DELETED);
	}
}

static const Larder__V1__ChangeBurst *newest(struct fixture *f, size_t max)
{
	assert_int_equal(bursts_report(f->bursts, max, f->reply), 0);
	assert_true(f->reply->n_bursts > 0);
	return f->reply->bursts[0];
}

static void deletions_stand_apart_from_a_steady_writer(void **state)
{
	struct fixture *f = *state;

	for (int ms = 100000; ms < 109000; ms += 1000)
		lose(f, "log", ms - 1000, ms, FILE_REPLACED);
	lose(f, "run/ab/2", 108500, 111000, FILE_DELETED);
	lose(f, "run/a/1", 1000, 110005, FILE_DELETED);
	lose(f, "run/empty", 0, 110003, DIRECTORY_DELETED);
	lose(f, "alone", 0, 220000, DIRECTORY_DELETED);
	lose(f, "old", 1000, 7000, FILE_DELETED);
	const Larder__V1__ChangeBurst *removal = newest(f, 3);

	assert_true(f->reply->n_bursts == 3 && f->reply->more);
	assert_true(removal->deleted == 2 && !removal->replaced && removal->path.len == 3);
	assert_int_equal(removal->before_ns, MS(110002));
	assert_int_equal(f->reply->bursts[1]->replaced + f->reply->bursts[2]->replaced, 9);
}

static void the_time_of_a_removal_follows_the_last_write(void **state)
{
	struct fixture *f = *state;

	rename_steadily(f, 100000, 110000);
	for (int i = 0; i < 20; i++)
		lose(f, "run/result", 100100 + 500 * i, 109819 - i, FILE_DELETED);
	lose(f, "run/status", 109510, 109820, FILE_DELETED);
	lose(f, "run/config", 1000, 109050, FILE_REPLACED);
	const Larder__V1__ChangeBurst *removal = newest(f, 10);

	assert_true(removal->deleted == 21 && !removal->replaced && f->reply->n_bursts <= 4);
	assert_int_equal(removal->before_ns, MS(109799));
}

static void so_it_does_if_all_files_are_recent(void **state)
{
	struct fixture *f = *state;

	for (int i = 0; i < 5; i++) {
		lose(f, "temporary", 100000 + 30 * i, 100020 + 30 * i, FILE_DELETED);
		lose(f, "file", 100010 + 30 * i, 100900 + i, FILE_DELETED);
	}
	assert_true(newest(f, 10)->before_ns >= MS(100130));
}

static void a_steady_writer_does_not_divide_a_long_removal(void **state)
{
	struct fixture *f = *state;

	rename_steadily(f, 100000, 200000);
	for (int i = 0; i < 1000; i++)
		lose(f, "old/file", 1000, 150100 + 10 * i, i % 2 ? FILE_DELETED : FILE_REPLACED);
	(void)newest(f, 10);
	assert_int_equal(f->reply->n_bursts, 4); /* the writer's last step, and its others after and before */
	assert_true(f->reply->bursts[2]->deleted >= 500 && f->reply->bursts[2]->replaced >= 500);
	assert_in_range(f->reply->bursts[2]->before_ns, MS(149500), MS(150099));
}

static void pruning_does_not_move_the_time_of_a_removal_before_its_files(void **state)
{
	struct fixture *f = *state;

	for (int ms = 100000; ms < 120000; ms += 1000)
		lose(f, "checkpoint", ms, MIN(ms + 3100, 120500), FILE_DELETED);
	assert_true(newest(f, 10)->before_ns >= MS(119000));
}

static void the_time_of_a_replaced_directory_precedes_its_markers(void **state)
{
	struct fixture *f = *state;

	lose(f, "run/site/a", 1000, 50000, FILE_REPLACED);
	lose(f, "run/log", 1000, 50001, FILE_REPLACED);
	assert_int_equal(bursts_add_marker(f->bursts, "run/site", MS(40000), MS(45000)), 0);
	assert_int_equal(bursts_add_marker(f->bursts, "run/site", MS(45000), INT64_MAX), 0);
	assert_int_equal(bursts_add_marker(f->bursts, "run/site", MS(20000), MS(39999)), 0);
	assert_int_equal(bursts_add_marker(f->bursts, "run-2", MS(10000), INT64_MAX), 0);
	assert_int_equal(newest(f, 1)->before_ns, MS(39999));
}

static void a_marker_below_a_removal_does_not_move_its_time_before_its_files(void **state)
{
	struct fixture *f = *state;

	lose(f, "run/log", 45000, 50000, FILE_DELETED);
	lose(f, "run/step-1/a", 1000, 50001, FILE_DELETED);
	assert_int_equal(bursts_add_marker(f->bursts, "run/step-2", MS(40000), MS(50002)), 0);
	assert_int_equal(newest(f, 1)->before_ns, MS(49999));
}

static void upload(struct fixture *f, int written_ms, int stored_ms)
{
	assert_int_equal(bursts_add_upload(f->bursts, MS(stored_ms), MS(written_ms), MS(stored_ms)), 0);
}

static void the_time_of_a_removal_precedes_the_uploads_that_overtook_it(void **state)
{
	struct fixture *f = *state;

	upload(f, 900, 1000);
	upload(f, 20000, 20100); /* it was stored before the removal */
	upload(f, 30100, 30200);
	upload(f, 30150, 90000);
	upload(f, 95000, 95000);
	lose(f, "table/monday", 1000, 90100, FILE_DELETED);
	assert_int_equal(newest(f, 10)->before_ns, MS(30199));
}

static void but_not_the_files_that_it_loses(void **state)
{
	struct fixture *f = *state;

	for (int ms = 1000; ms < 9000; ms += 300)
		upload(f, ms, ms);
	lose(f, "table/monday", 4300, 9000, FILE_DELETED);
	assert_int_equal(newest(f, 10)->before_ns, MS(4300));
}

static void a_removal_that_pauses_is_one_burst(void **state)
{
	struct fixture *f = *state;

	for (int ms = 200000; ms < 300000; ms += 40000)
		lose(f, "run/a", 1000, ms, FILE_DELETED);
	lose(f, "run/b", 1000, 100000, FILE_DELETED);
	assert_true(newest(f, 10)->deleted == 3 && f->reply->n_bursts == 2);
	assert_int_equal(f->reply->bursts[0]->before_ns, MS(199999));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(the_time_of_a_removal_precedes_the_uploads_that_overtook_it,
						set_up, tear_down),
		cmocka_unit_test_setup_teardown(but_not_the_files_that_it_loses, set_up, tear_down),
		cmocka_unit_test_setup_teardown(a_removal_that_pauses_is_one_burst, set_up, tear_down),
		cmocka_unit_test_setup_teardown(deletions_stand_apart_from_a_steady_writer, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(the_time_of_a_removal_follows_the_last_write, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(so_it_does_if_all_files_are_recent, set_up, tear_down),
		cmocka_unit_test_setup_teardown(a_steady_writer_does_not_divide_a_long_removal, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(pruning_does_not_move_the_time_of_a_removal_before_its_files,
						set_up, tear_down),
		cmocka_unit_test_setup_teardown(the_time_of_a_replaced_directory_precedes_its_markers, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(
			a_marker_below_a_removal_does_not_move_its_time_before_its_files, set_up, tear_down),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
