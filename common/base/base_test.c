#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include <cmocka.h>

#include "common/base/bytes.h"
#include "common/base/cold_copy.h"
#include "common/base/err.h"
#include "common/base/fd.h"
#include "common/base/hash.h"
#include "common/base/list.h"
#include "common/base/mem.h"
#include "common/base/meminfo.h"
#include "common/base/rng.h"

static void cold_copy_copies_exactly_its_range(void **state)
{
	uint8_t from[2400];

	(void)state;
	for (size_t i = 0; i < sizeof from; i++)
		from[i] = (uint8_t)(i % 251 + 1);
	for (size_t len = 0; len <= sizeof from; len++) {
		uint8_t to[sizeof from + 2] = {0};
		cold_copy(to + 1, from + sizeof from - len, len);
		assert_memory_equal(to + 1, from + sizeof from - len, len);
		assert_int_equal(to[0] | to[len + 1], 0);
	}
}

static void crc32c_matches_rfc3720_vectors(void **state)
{
	uint8_t buf[32];

	memset(buf, 0, sizeof buf);
	assert_int_equal(crc32c(0, buf, 32), 0x8a9136aa);
	memset(buf, 0xff, sizeof buf);
	assert_int_equal(crc32c(0, buf, 32), 0x62a8ab43);
	for (size_t i = 0; i < sizeof buf; i++)
		buf[i] = (uint8_t)i;
	assert_int_equal(crc32c(0, buf, 32), 0x46dd794e);
	for (size_t cut = 0; cut <= sizeof buf; cut++)
		assert_int_equal(
			crc32c_combine(crc32c(0, buf, cut), crc32c(0, buf + cut, 32 - cut), 32 - cut),
			0x46dd794e);
}

static void crc32c_is_the_same_whichever_way_it_is_reckoned(void **state)
{
	enum { N = 20000 };
	struct rng r = rng_seeded(8);
	uint8_t *p = malloc(N);

	for (size_t i = 0; i < N; i++)
		p[i] = (uint8_t)rng_next(&r);
	for (int i = 0; i < 2000; i++) {
		size_t at = (size_t)rng_below(&r, 70), len = (size_t)rng_below(&r, i % 2 ? 600 : N - 70);
		uint32_t before = (uint32_t)rng_next(&r);
		uint32_t want = crc32c_by(CRC32C_BYTES, before, p + at, len);
		for (enum crc32c_way way = CRC32C_STREAMS; way <= CRC32C_FOLDING && crc32c_can(way); way++)
			assert_int_equal(crc32c_by(way, before, p + at, len), want);
	}
	free(p);
}

static void crc32c_of_long_input_equals_that_of_its_parts(void **state)
{
	enum { N = 100003 };
	struct rng r = rng_seeded(7);
	uint8_t *p = malloc(N);

	for (size_t i = 0; i < N; i++)
		p[i] = (uint8_t)rng_next(&r);
	uint32_t whole = crc32c(0, p, N), parts = 0;
	for (size_t at = 0, n; at < N; at += n) {
		n = MIN((size_t)rng_below(&r, 500) + 1, N - at);
		parts = crc32c(parts, p + at, n);
	}
	assert_int_equal(whole, parts);
	free(p);
}

static void siphash_matches_the_papers_vector(void **state)
{
	uint8_t key[16], in[15];

	for (size_t i = 0; i < 16; i++)
		key[i] = (uint8_t)i;
	for (size_t i = 0; i < 15; i++)
		in[i] = (uint8_t)i;
	assert_true(siphash24(key, in, 15) == 0xa129ca6149be45e5ULL);
	/* Of its reference code: each way in which the last bytes are taken. */
	assert_true(siphash24(key, in, 0) == 0x726fdb47dd0e0e31ULL);
	assert_true(siphash24(key, in, 7) == 0xab0200f58b01d137ULL);
	assert_true(siphash24(key, in, 8) == 0x93f5f5799a932462ULL);
	assert_true(siphash24(key, in, 9) == 0x9e0082df0ba9e4b0ULL);
}

static void a_sum_of_pieces_is_that_of_the_whole(void **state)
{
	static const uint8_t bytes[1000] = {1, 2, 3};
	struct hash256 whole = hash256_of(bytes, sizeof bytes), pieces;
	struct hash256_sum *sum = NULL;

	assert_int_equal(hash256_sum_new(&sum), 0);
	for (size_t at = 0, n = 0; at < sizeof bytes; at += n, n = MIN(n + 1, sizeof bytes - at))
		hash256_sum_add(sum, bytes + at, n);
	pieces = hash256_sum_end(sum);
	assert_int_equal(hash256_compare(&whole, &pieces), 0);
	(void)hash256_sum_free(sum);
}

static void varints_round_trip_and_refuse_overlong_forms(void **state)
{
	const uint64_t values[] = {0, 1, 127, 128, 300, UINT32_MAX, UINT64_MAX};

	for (size_t i = 0; i < LENGTH(values); i++) {
		uint8_t buf[VARINT_MAX];
		size_t n = put_varint(buf, values[i]);
		struct reader r = reader_over(buf, n), cut = reader_over(buf, n - 1);
		assert_true(read_varint(&r) == values[i]);
		assert_false(r.bad);
		(void)read_varint(&cut);
		assert_true(cut.bad);
	}
	struct reader overlong = reader_over("\x80\x00", 2),
		      huge = reader_over("\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02", 10);
	(void)read_varint(&overlong);
	assert_true(overlong.bad);
	(void)read_varint(&huge);
	assert_true(huge.bad);
}

static void reader_stays_bad_and_never_passes_the_end(void **state)
{
	struct reader r = reader_over("abc", 3);

	assert_int_equal(read_le16(&r), 'a' | 'b' << 8);
	assert_ptr_equal(read_bytes(&r, 2), NULL);
	assert_int_equal(read_u8(&r), 0);
	assert_true(r.bad);
}

static void hex_decodes_what_it_encodes(void **state)
{
	char text[2 * 3 + 1];
	uint8_t back[3];

	hex_encode((const uint8_t *)"\x00\xaf\xff", 3, text);
	assert_string_equal(text, "00afff");
	assert_int_equal(hex_decode(text, back, 3), 0);
	assert_memory_equal(back, "\x00\xaf\xff", 3);
	assert_int_equal(hex_decode("00afg0", back, 3), -EINVAL);
	assert_int_equal(hex_decode("00afff00", back, 3), -EINVAL);
}

static void errors_wrap_from_the_inside_out(void **state)
{
	struct err e = {0};

	assert_int_equal(err_set(&e, -ENOENT, "no \"%s\"", "x"), -ENOENT);
	assert_int_equal(err_wrap(&e, -ENOENT, "reading y"), -ENOENT);
	assert_string_equal(e.text, "reading y: no \"x\"");
	assert_int_equal(err_to_errno(-ERR_UNREACHABLE), EIO);
	assert_int_equal(err_from_grpc(err_to_grpc(-EACCES)), -EACCES);
	assert_int_equal(err_from_grpc(err_to_grpc(-EINVAL)), -EINVAL);
	assert_string_equal(err_words(NULL, -ERR_CORRUPT), "corrupt data");
}

static void allocation_fails_where_the_test_says(void **state)
{
	mem_fail_after(1, 0);
	void *a = mem_alloc(1), *b = mem_alloc(1), *c = mem_alloc(1);
	mem_fail_after(-1, 0);
	assert_non_null(a);
	assert_null(b);
	assert_non_null(c);
	mem_free(a);
	mem_free(c);
}

static void lists_keep_order_through_splice_and_removal(void **state)
{
	struct list a, b, n[4];

	list_init(&a);
	list_init(&b);
	list_push_back(&a, &n[1]);
	list_push_front(&a, &n[0]);
	list_push_back(&b, &n[2]);
	list_push_back(&b, &n[3]);
	list_splice(&a, &b);
	assert_true(list_empty(&b));
	list_remove(&n[2]);
	struct list *want[] = {&n[0], &n[1], &n[3]};
	size_t i = 0;
	list_for_each (p, &a) {
		CHECK(i < LENGTH(want));
		assert_ptr_equal(p, want[i++]);
	}
	assert_int_equal(i, 3);
}

static void descriptors_pass_over_a_socket_and_cut_messages_leak_none(void **state)
{
	int pair[2], fds[FD_PASS_MAX], pipe_fds[2];
	size_t count;
	char buf[4];

	assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair), 0);
	assert_int_equal(pipe2(pipe_fds, O_CLOEXEC), 0);
	assert_int_equal(fd_send(pair[0], "abcd", 4, pipe_fds, 2), 0);
	assert_int_equal(fd_recv(pair[1], buf, sizeof buf, fds, &count), 4);
	assert_int_equal(count, 2);
	fd_close(fds[0]);
	fd_close(fds[1]);
	assert_int_equal(fd_send(pair[0], "abcdef", 6, pipe_fds, 1), 0);
	assert_int_equal(fd_recv(pair[1], buf, sizeof buf, fds, &count), -EMSGSIZE);
	assert_int_equal(count, 0);
	for (int i = 0; i < 2; i++) {
		fd_close(pair[i]);
		fd_close(pipe_fds[i]);
	}
}

static void files_are_replaced_whole(void **state)
{
	char dir[] = "/tmp/larder-base-XXXXXX";
	char *text;
	size_t len;

	assert_non_null(mkdtemp(dir));
	int d = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	assert_int_equal(fd_write_file(d, "f", "one", 3, 0600), 0);
	assert_int_equal(fd_write_file(d, "f", "two!", 4, 0600), 0);
	assert_int_equal(fd_read_file(d, "f", 4, &text, &len), 0);
	assert_string_equal(text, "two!");
	mem_free(text);
	assert_int_equal(fd_read_file(d, "f", 3, &text, &len), -EFBIG);
	assert_int_equal(fd_read_file(d, "g", 3, &text, &len), -ENOENT);
	assert_int_equal(unlinkat(d, "f", 0), 0);
	fd_close(d);
	assert_int_equal(rmdir(dir), 0);
}

static void *write_again_and_again(void *arg)
{
	int d = *(int *)arg;
	intptr_t bad = 0;

	for (int i = 0; i < 200; i++)
		bad |= fd_write_file(d, "same", "bytes", 5, 0400) != 0;
	return (void *)bad;
}

static void two_threads_that_write_one_file_at_once_both_succeed(void **state)
{
	char path[] = "/tmp/larder-base-XXXXXX";
	pthread_t thread;
	void *bad;

	assert_non_null(mkdtemp(path));
	int d = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	assert_true(d >= 0);
	assert_int_equal(pthread_create(&thread, NULL, write_again_and_again, &d), 0);
	assert_null(write_again_and_again(&d));
	assert_int_equal(pthread_join(thread, &bad), 0);
	assert_null(bad);
	assert_int_equal(unlinkat(d, "same", 0), 0);
	assert_int_equal(rmdir(path), 0); /* no temporary name is left */
	fd_close(d);
}

static void memory_is_left_on_a_machine_that_runs_this(void **state)
{
	assert_true(meminfo_left(false) > 0);
	assert_true(meminfo_left(true) > 1 << 20);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(cold_copy_copies_exactly_its_range),
		cmocka_unit_test(crc32c_matches_rfc3720_vectors),
		cmocka_unit_test(crc32c_is_the_same_whichever_way_it_is_reckoned),
		cmocka_unit_test(crc32c_of_long_input_equals_that_of_its_parts),
		cmocka_unit_test(siphash_matches_the_papers_vector),
		cmocka_unit_test(a_sum_of_pieces_is_that_of_the_whole),
		cmocka_unit_test(varints_round_trip_and_refuse_overlong_forms),
		cmocka_unit_test(reader_stays_bad_and_never_passes_the_end),
		cmocka_unit_test(hex_decodes_what_it_encodes),
		cmocka_unit_test(errors_wrap_from_the_inside_out),
		cmocka_unit_test(allocation_fails_where_the_test_says),
		cmocka_unit_test(lists_keep_order_through_splice_and_removal),
		cmocka_unit_test(descriptors_pass_over_a_socket_and_cut_messages_leak_none),
		cmocka_unit_test(files_are_replaced_whole),
		cmocka_unit_test(two_threads_that_write_one_file_at_once_both_succeed),
		cmocka_unit_test(memory_is_left_on_a_machine_that_runs_this),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
