#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include <sys/mman.h>

#include "common/base/fd.h"
#include "common/base/test_folder.h"
#include "metadata/backup/backup.h"
#include "metadata/chunk/test_roots.h"
#include "metadata/state/test_rig.h"

#define BIG_BYTES (BACKUP_PIECE_MAX + 10)

/* Two datasets of a version each: both name .shared, "a/one" also .own, "a/two" has a note. */
struct world {
	struct rig *rig;
	char *dir;
	int chunks_fd;
	struct hash256 shared, own, note, roots[2];
};

static struct hash256 put_chunk(const struct world *w, const void *bytes, size_t len)
{
	const struct hash256 hash = hash256_of(bytes, len);
	char name[HASH256_HEX];

	hash256_hex(&hash, name);
	assert_int_equal(fd_write_file(w->chunks_fd, name, bytes, len, 0600), 0);
	return hash;
}

static struct hash256 add_version(struct world *w, const char *dataset, uint32_t names, bool noted)
{
	uint8_t bytes[TEST_ROOT_MAX(2)];
	struct hash256 root =
		put_chunk(w, bytes, test_root((struct hash256[]){w->shared, w->own}, names, bytes));
	struct rig *r = w->rig;

	assert_int_equal(
		ASK(r, DATASET_PUT, dataset_put, .dataset = S(dataset), .generation = 1, .keep_versions = 3),
		0);
	assert_int_equal(ASK(r, LEASE_TAKE, lease_take, S(dataset), S("n"), SECOND), 0);
	assert_int_equal(ASK(r, BUILD_BEGIN, build_begin, S(dataset), r->value, 0), 0);
	const struct command move = {.kind = noted ? COMMAND_HEAD_MOVE_NOTED : COMMAND_HEAD_MOVE,
				     .note = w->note,
				     .head_move = {S(dataset), r->value, 0, root, 1}};
	assert_int_equal(ask(r, &move), 0);
	return root;
}

static struct world world_new(size_t own_bytes)
{
	static const uint8_t zeros[BIG_BYTES];
	struct world w = {.rig = rig_new(), .dir = folder_new()};

	w.chunks_fd = folder_open(w.dir);
	w.shared = put_chunk(&w, "shared", 6);
	w.own = put_chunk(&w, zeros, own_bytes);
	w.note = put_chunk(&w, "note", 4);
	(void)put_chunk(&w, "garbage", 7);
	w.roots[0] = add_version(&w, "a/one", 2, false);
	w.roots[1] = add_version(&w, "a/two", 1, true);
	return w;
}

static void world_done(struct world *w)
{
	(void)rig_free(w->rig);
	(void)fd_close(w->chunks_fd);
	folder_free(w->dir);
}

static int to_file(void *fd, const void *bytes, size_t len)
{
	assert_true(len <= BACKUP_PIECE_MAX);
	return fd_write_full(*(int *)fd, bytes, len);
}

/* A file with it, or what went wrong. */
static int write_backup(const struct world *w)
{
	CLEANUP(fd_close) int fd = memfd_create("backup", MFD_CLOEXEC);
	struct state_view *v = NULL;
	int r = state_view_new(w->rig->state, &v);

	if (!r)
		r = backup_write(v, NULL, 77, w->chunks_fd, to_file, &fd, NULL);
	return r ? r : fd_take(&fd);
}

static int read_backup(int fd, struct backup_summary *ret)
{
	CLEANUP(state_free) struct state *s = NULL;

	return backup_read(fd, -1, ret, &s, NULL, NULL);
}

static void state_and_chunks_come_back_and_no_garbage(void **state)
{
	struct world w = world_new(BIG_BYTES);
	const struct state_status was = state_status(w.rig->state);
	CLEANUP(fd_close) int fd = write_backup(&w);
	CLEANUP(state_free) struct state *s = NULL;
	char *dir = folder_new(), name[HASH256_HEX];
	CLEANUP(fd_close) int to = folder_open(dir);
	struct backup_summary is;

	assert_int_equal(backup_read(fd, to, &is, &s, NULL, NULL), 0);
	assert_same(s, &was);
	assert_int_equal(is.cluster, 77);
	assert_int_equal(is.versions, 2);
	assert_int_equal(is.chunks, 5);
	assert_int_equal(is.incomplete, 0);
	const struct hash256 all[] = {w.shared, w.own, w.note, w.roots[0], w.roots[1]};
	for (size_t i = 0, len; i < LENGTH(all); i++) {
		CLEANUP(free_str) char *bytes = NULL;
		hash256_hex(&all[i], name);
		assert_int_equal(fd_read_file(to, name, BIG_BYTES, &bytes, &len), 0);
		assert_memory_equal(hash256_of(bytes, len).bytes, all[i].bytes, HASH256_BYTES);
	}
	folder_free(dir);
	world_done(&w);
}

static void versions_that_lack_a_chunk_are_counted(void **state)
{
	static const char *const firsts[] = {"a/one", "a/one", "a/two", "a/two"};

	for (size_t i = 0; i < 2 * LENGTH(firsts); i++) {
		struct world w = world_new(10);
		const struct hash256 gone[] = {w.shared, w.own, w.note, w.roots[1]};
		struct backup_summary is;
		char name[HASH256_HEX];
		hash256_hex(&gone[i / 2], name);
		assert_int_equal(unlinkat(w.chunks_fd, name, 0), 0);
		if (i % 2)
			folder_write(w.dir, name, "rotten");
		CLEANUP(fd_close) int fd = write_backup(&w);
		assert_int_equal(read_backup(fd, &is), 0);
		assert_int_equal(is.incomplete, i < 2 ? 2 : 1);
		assert_string_equal(is.first, firsts[i / 2]);
		world_done(&w);
	}
}

static void every_flipped_bit_every_cut_and_a_byte_more_are_found(void **state)
{
	struct world w = world_new(10);
	CLEANUP(fd_close) int fd = write_backup(&w);
	off_t len = lseek(fd, 0, SEEK_END);
	struct backup_summary is;

	for (off_t at = 0; at < 8 * len; at++) {
		uint8_t was, now;
		assert_int_equal(pread(fd, &was, 1, at / 8), 1);
		now = was ^ 1 << at % 8;
		assert_int_equal(pwrite(fd, &now, 1, at / 8), 1);
		int r = read_backup(fd, &is);
		assert_true(r == -ERR_CORRUPT || r == -ERR_UNSUPPORTED);
		assert_int_equal(pwrite(fd, &was, 1, at / 8), 1);
	}
	assert_int_equal(read_backup(fd, &is), 0);
	for (off_t cut = len + 1; cut >= 0; cut -= 1 + (cut == len + 1)) {
		assert_int_equal(ftruncate(fd, cut), 0);
		assert_int_equal(read_backup(fd, &is), -ERR_CORRUPT);
	}
	world_done(&w);
}

static void without_memory_nothing_is_left_out_in_silence(void **state)
{
	struct world w = world_new(10);
	struct backup_summary is = {0};
	int r = -ENOMEM;

	for (int64_t n = 0; r == -ENOMEM; n++) {
		mem_fail_after(n, 0);
		CLEANUP(fd_close) int fd = write_backup(&w);
		r = fd < 0 ? fd : read_backup(fd, &is);
		mem_fail_after(-1, 0);
	}
	assert_int_equal(r, 0);
	assert_int_equal(is.chunks, 5);
	world_done(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(state_and_chunks_come_back_and_no_garbage),
		cmocka_unit_test(versions_that_lack_a_chunk_are_counted),
		cmocka_unit_test(every_flipped_bit_every_cut_and_a_byte_more_are_found),
		cmocka_unit_test(without_memory_nothing_is_left_out_in_silence),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
