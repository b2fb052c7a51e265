/*
 * Blob files: what was appended is read back, damage is an error, and the space is accounted for.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cache-node/write/staging/disks.h"
#include "common/base/err.h"
#include "common/base/fd.h"
#include "common/base/hash.h"
#include "common/base/rng.h"
#include "common/base/test_folder.h"

#define SIZE 200001u

static const struct blob_id id = {0xabc, 7};
static struct staging_space space;
static struct staging staging;
static struct blob_writer writer;
static uint8_t data[SIZE], got[SIZE];
static int parent_fd;

static int set_up(void **state)
{
	struct rng rng = rng_seeded(1);

	for (size_t i = 0; i < SIZE; i++)
		data[i] = (uint8_t)rng_next(&rng);
	*state = folder_new();
	parent_fd = folder_open(*state);
	space.bytes_max = SIZE + 10000;
	assert_int_equal(staging_open(&staging, parent_fd, 1, &space), 0);
	assert_int_equal(blob_create(&writer, &staging, id, false), 0);
	assert_int_equal(blob_append(&writer, data, 70000), 0);
	return blob_append(&writer, data + 70000, SIZE - 70000);
}

static bool always(void *restored_ns, uint64_t dataset, int64_t *ret_restored_ns)
{
	*ret_restored_ns = restored_ns ? *(int64_t *)restored_ns : 0;
	return true;
}

static int tear_down(void **state)
{
	assert_int_equal(blob_delete(&staging, id, proof_of_discard()), 0);
	assert_int_equal(space.bytes, 0);
	staging_close(&staging);
	staging_prune(parent_fd, always, NULL);
	assert_int_equal(unlinkat(parent_fd, "staging", AT_REMOVEDIR), 0);
	close(parent_fd);
	folder_free(*state);
	return 0;
}

static void the_next_worker_seals_what_fitted(void **state)
{
	assert_int_equal(blob_append(&writer, data, 10000), -ENOSPC);
	close(writer.fd);
	staging_close(&staging);
	assert_int_equal(staging_open(&staging, parent_fd, 1, &space), 0);
	assert_int_equal(blob_read(&staging, id, 0, got, 1, false), -ERR_CORRUPT);
	assert_int_equal(blob_resume(&writer, &staging, id), 0);
	assert_int_equal(blob_seal(&writer), 0);
	assert_int_equal(blob_read(&staging, id, 5, got, SIZE - 5, false), 0);
	assert_memory_equal(got, data + 5, SIZE - 5);
	assert_int_equal(blob_read(&staging, id, 5, got, SIZE - 4, false), -ERR_CORRUPT);
}

static void a_copy_from_passed_checksums_equals_the_original(void **state)
{
	const uint32_t first = 2 * BLOB_BLOCK_BYTES;
	uint32_t checksums[4];

	assert_int_equal(blob_seal(&writer), 0);
	const struct blob_header original = writer.header;
	assert_int_equal(blob_read_summed(&staging, id, 5, got, BLOB_BLOCK_BYTES, checksums), 0);
	assert_int_equal(checksums[0], crc32c(0, data + 5, BLOB_BLOCK_BYTES - 5));
	assert_int_equal(checksums[1], crc32c(0, data + BLOB_BLOCK_BYTES, 5));
	assert_int_equal(blob_read_summed(&staging, id, 0, got, SIZE, checksums), 0);
	assert_int_equal(blob_delete(&staging, id, proof_of_discard()), 0);
	assert_int_equal(blob_create(&writer, &staging, id, true), 0);
	assert_int_equal(blob_append_summed(&writer, got, first, checksums), 0);
	assert_int_equal(blob_append_summed(&writer, got + first, SIZE - first, checksums + 2), 0);
	assert_int_equal(blob_seal(&writer), 0);
	assert_memory_equal(&writer.header, &original, sizeof original);
	assert_true(blob_is_present(&staging, id, SIZE, true));
}

static void flip(int fd, off_t at)
{
	uint8_t byte;

	assert_int_equal(pread(fd, &byte, 1, at), 1);
	byte ^= 1;
	assert_int_equal(pwrite(fd, &byte, 1, at), 1);
}

static void a_damaged_label_is_dropped_and_costs_no_data(void **state)
{
	static const struct blob_label text = {5, "a\0b/c"};
	const off_t start = sizeof writer.header, end = start + 8 + (off_t)text.len;
	CLEANUP(fd_close) int fd = dup(writer.fd);
	struct blob_label label;

	assert_false(blob_read_label(&staging, id, &label));
	assert_int_equal(blob_seal_labeled(&writer, &text), 0);
	for (off_t at = start; at < end; at++) {
		flip(fd, at);
		assert_false(blob_read_label(&staging, id, &label));
		assert_true(blob_is_present(&staging, id, SIZE, true));
		flip(fd, at);
	}
	assert_true(blob_read_label(&staging, id, &label));
	assert_int_equal(label.len, text.len);
	assert_memory_equal(label.bytes, text.bytes, text.len);
}

static void a_blob_from_the_log_has_its_label(void **state)
{
	const struct blob_id other = {0xabc, 8};
	struct blob_label text = {.len = BLOB_LABEL_MAX};
	struct blob_label label;

	assert_int_equal(blob_seal(&writer), 0);
	assert_false(blob_read_label(&staging, id, &label));
	memset(text.bytes, 'x', BLOB_LABEL_MAX);
	assert_int_equal(blob_put(&staging, other, data, 100, &text, false), 0);
	assert_true(blob_read_label(&staging, other, &label));
	assert_memory_equal(&label, &text, sizeof text);
	assert_true(blob_is_present(&staging, other, 100, true));
	assert_int_equal(blob_delete(&staging, other, proof_of_discard()), 0);
}

static void any_flipped_bit_is_noticed(void **state)
{
	int fd = dup(writer.fd);

	CHECK(fd >= 0 && blob_seal(&writer) == 0);
	for (off_t at = 0; at < 4096 + SIZE; at += at < (off_t)sizeof writer.header - 1 ? 1 : 4099) {
		flip(fd, at);
		assert_int_equal(blob_read(&staging, id, 0, got, SIZE, false), -ERR_CORRUPT);
		assert_false(blob_is_present(&staging, id, SIZE, true));
		flip(fd, at);
	}
	assert_true(blob_is_present(&staging, id, SIZE, true));
	close(fd);
}

static void the_reserve_is_only_for_guaranteed_bytes(void **state)
{
	uint64_t used = space.bytes;

	close(writer.fd);
	space.bytes_max = 4 * used;
	assert_int_equal(staging_reserve(&staging), used);
	assert_int_equal(staging_room(&staging), 3 * used);
	staging.guaranteed_bytes = 0;
	assert_int_equal(staging_room(&staging), 2 * used);
	space.bytes += 2 * used; /* of another dataset */
	assert_int_equal(staging_room(&staging), 0);
	staging.guaranteed_bytes = used + 4096;
	assert_int_equal(staging_room(&staging), 4096);
	space.bytes -= 2 * used;
}

static void each_tenant_leaves_room_for_the_next(void **state)
{
	uint64_t used = space.bytes;

	close(writer.fd);
	space.has_tenants = true;
	space.bytes_max = 32 * used;
	staging.guaranteed_bytes = 0;
	assert_int_equal(staging_room(&staging), 19 * used); /* 8 are for uploads, and 4 for other tenants */
	space.bytes += 19 * used;
	staging.sibling_bytes = 19 * used;
	assert_int_equal(staging_room(&staging), 0);
	staging.sibling_bytes =
		0; /* they are another tenant's: it may grow until it holds as much as is free */
	assert_int_equal(staging_room(&staging), 3 * used / 2);
	space.bytes -= 19 * used;
	space.has_tenants = false;
}

static void blobs_stay_readable_while_they_move_to_another_place(void **state)
{
	char *folder = folder_new();
	int new_fd = folder_open(folder);
	atomic_bool stop = false;
	uint64_t used = space.bytes;

	close(writer.fd);
	assert_int_equal(fd_write_file(staging.dir_fd, "journal-5", "entry", 5, 0600), 0);
	staging_close(&staging);
	space.layout = (struct staging_layout){.other_fds = {parent_fd}, .other_count = 1, .gathers = true};
	assert_int_equal(staging_open(&staging, new_fd, 1, &space), 0);
	assert_int_equal(unlinkat(staging.dir_fd, "journal-5", 0), 0);
	assert_int_equal(staging_gather(&staging, &stop), -EBUSY); /* it is not sealed */
	assert_int_equal(blob_resume(&writer, &staging, id), 0);
	assert_int_equal(blob_seal(&writer), 0);
	assert_true(blob_is_present(&staging, id, SIZE, true));
	assert_false(staging_has_files(new_fd));

	assert_int_equal(staging_gather(&staging, &stop), 0);
	assert_false(staging_has_files(parent_fd));
	assert_int_equal(blob_read(&staging, id, 0, got, SIZE, false), 0);
	assert_memory_equal(got, data, SIZE);
	assert_int_equal(space.bytes, used);
	space.layout = (struct staging_layout){0};
	assert_int_equal(blob_delete(&staging, id, proof_of_discard()), 0);
	staging_prune(new_fd, always, NULL);
	assert_int_equal(unlinkat(new_fd, "staging", AT_REMOVEDIR), 0);
	close(new_fd);
	folder_free(folder);
}

static void write_blob(uint64_t sequence, bool copy, size_t expected_place)
{
	assert_int_equal(blob_create(&writer, &staging, (struct blob_id){1, sequence}, copy), 0);
	assert_int_equal(writer.place, expected_place);
	assert_int_equal(blob_append(&writer, data, SIZE), 0);
	assert_int_equal(blob_seal(&writer), 0);
	assert_int_equal(blob_sync(&staging, writer.header.id), 0);
}

static void blobs_go_to_the_disk_with_most_room(void **state)
{
	char *folder = folder_new();
	int second_fd = folder_open(folder);
	atomic_bool stop = false;
	uint64_t used = space.bytes;

	assert_int_equal(blob_seal(&writer), 0);
	staging_close(&staging);
	space.bytes_max = 3 * used;
	space.layout = (struct staging_layout){.other_fds = {second_fd},
					       .other_count = 1,
					       .disk_count = 1,
					       .disk_bytes_max = {3 * used},
					       .gathers = true};
	assert_int_equal(staging_open(&staging, parent_fd, 1, &space), 0);
	space.layout.disk_count = 0;
	assert_int_equal(staging_room(&staging), 2 * used);
	write_blob(1, false, 0);
	space.layout.disk_count = 1;
	assert_int_equal(staging_room(&staging), 4 * used);
	write_blob(2, false, 1);
	write_blob(1, true, 0); /* a copy replaces the blob where it is */
	assert_int_equal(staging_note_result(&staging, 1, -EIO), -EIO);
	write_blob(3, false, 0);
	assert_int_equal(staging_room(&staging), 0);
	space.places[1].avoided_until_ns = 0;
	write_blob(4, true, 1);
	assert_int_equal(staging_gather(&staging, &stop), 0);
	assert_int_equal(space.places[1].bytes, 2 * used);

	staging_close(&staging);
	space.layout.disk_count = 0; /* it is retired */
	assert_int_equal(staging_open(&staging, parent_fd, 1, &space), 0);
	assert_int_equal(staging_gather(&staging, &stop), 0);
	assert_false(staging_has_files(second_fd));
	for (struct blob_id b = {1, 1}; b.sequence <= 4; b.sequence++) {
		assert_true(blob_is_present(&staging, b, SIZE, true));
		assert_int_equal(blob_delete(&staging, b, proof_of_discard()), 0);
	}
	space.layout = (struct staging_layout){0};
	staging_prune(second_fd, always, NULL);
	assert_int_equal(unlinkat(second_fd, "staging", AT_REMOVEDIR), 0);
	close(second_fd);
	folder_free(folder);
}

static void an_orphan_keeps_its_disk_in_use(void **state)
{
	char *folder = folder_new();
	int fd = folder_open(folder);

	assert_int_equal(mkdirat(fd, "orphans", 0700), 0);
	assert_int_equal(mkdirat(fd, "orphans/1-2", 0700), 0);
	int dir = openat(fd, "orphans/1-2", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	assert_int_equal(fd_write_file(dir, "complete", "", 0, 0600), 0);
	assert_false(staging_has_files(fd));
	assert_int_equal(fd_write_file(dir, blob_name_of(id).text, "data", 4, 0600), 0);
	assert_true(staging_has_files(fd));

	assert_int_equal(unlinkat(dir, blob_name_of(id).text, 0), 0);
	assert_int_equal(unlinkat(dir, "complete", 0), 0);
	assert_int_equal(unlinkat(fd, "orphans/1-2", AT_REMOVEDIR), 0);
	assert_int_equal(unlinkat(fd, "orphans", AT_REMOVEDIR), 0);
	close(dir);
	close(fd);
	folder_free(folder);
}

/* Removes the orphans of the restore at time 5, which must be just the file @name. */
static void remove_orphans(const char *name)
{
	char path[100];

	(void)snprintf(path, sizeof path, "orphans/0000000000000001-5/%s", name);
	assert_int_equal(unlinkat(parent_fd, path, 0), 0);
	assert_int_equal(unlinkat(parent_fd, "orphans/0000000000000001-5", AT_REMOVEDIR), 0);
	assert_int_equal(unlinkat(parent_fd, "orphans", AT_REMOVEDIR), 0);
}

static void a_deleted_dataset_leaves_orphans_if_the_node_has_missed_a_restore(void **state)
{
	int64_t restored_ns = 5;

	assert_int_equal(blob_seal(&writer), 0);
	staging_close(&staging);
	staging_prune(parent_fd, always, &restored_ns);
	assert_int_equal(staging_open(&staging, parent_fd, 1, &space), 0);
	assert_false(blob_exists(&staging, id));
	remove_orphans(blob_name_of(id).text);
}

static void a_blob_is_deleted_only_with_evidence(void **state)
{
	char *holders[] = {ns_text("other"), ns_text("own")};
	const struct proof unfounded[] = {{},
					  proof_of_release(0, nullptr, 0),
					  proof_of_release(1, &(NsBlob){NS_INIT(blob), .references = 1}, 0),
					  proof_of_deleted_dataset(0, 0),
					  proof_of_holders(holders, 0, "own"),
					  proof_of_holders(holders, 2, "own"),
					  proof_of_checkpoint(0, 0),
					  proof_of_copy(parent_fd),
					  proof_of_copy(staging.dir_fd)};

	assert_int_equal(blob_append(&writer, (const uint8_t *)"x", 1), 0);
	assert_int_equal(blob_seal(&writer), 0);
	for (size_t i = 0; i < LENGTH(unfounded); i++)
		assert_int_equal(blob_delete(&staging, id, unfounded[i]), -EPERM);
	assert_int_equal(staging_delete_record(staging.dir_fd, blob_name_of(id).text), -EPERM);
	assert_int_equal(fd_write_file(parent_fd, blob_name_of(id).text, "cut", 3, 0600), 0);
	assert_int_equal(blob_delete(&staging, id, proof_of_copy(parent_fd)), -EPERM);
	assert_int_equal(unlinkat(parent_fd, blob_name_of(id).text, 0), 0);
	assert_int_equal(restore_mark_sorted(staging.dir_fd, 1, 5), 0);
	assert_int_equal(blob_delete(&staging, id, proof_of_release(1, nullptr, 5)), 0);
	assert_false(staging_has_files(parent_fd));
	remove_orphans("complete");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(
			a_deleted_dataset_leaves_orphans_if_the_node_has_missed_a_restore, set_up, tear_down),
		cmocka_unit_test_setup_teardown(a_blob_is_deleted_only_with_evidence, set_up, tear_down),
		cmocka_unit_test_setup_teardown(the_next_worker_seals_what_fitted, set_up, tear_down),
		cmocka_unit_test_setup_teardown(blobs_go_to_the_disk_with_most_room, set_up, tear_down),
		cmocka_unit_test_setup_teardown(a_copy_from_passed_checksums_equals_the_original, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_damaged_label_is_dropped_and_costs_no_data, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(a_blob_from_the_log_has_its_label, set_up, tear_down),
		cmocka_unit_test(an_orphan_keeps_its_disk_in_use),
		cmocka_unit_test_setup_teardown(any_flipped_bit_is_noticed, set_up, tear_down),
		cmocka_unit_test_setup_teardown(each_tenant_leaves_room_for_the_next, set_up, tear_down),
		cmocka_unit_test_setup_teardown(the_reserve_is_only_for_guaranteed_bytes, set_up, tear_down),
		cmocka_unit_test_setup_teardown(blobs_stay_readable_while_they_move_to_another_place, set_up,
						tear_down),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
