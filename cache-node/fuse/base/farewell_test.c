/*
 * A mount that nobody can serve, with the test as the kernel.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include <cmocka.h>

#include "cache-node/fuse/base/farewell.h"
#include "common/base/clock.h"
#include "common/base/fd.h"

#define PATIENCE_MS 20000

static void ask(int kernel, uint32_t opcode, uint64_t unique)
{
	const struct fuse_in_header in = {.len = sizeof in, .opcode = opcode, .unique = unique};

	assert_int_equal(write(kernel, &in, sizeof in), sizeof in);
}

static bool tells_within(int kernel, int timeout_ms)
{
	struct pollfd p = {.fd = kernel, .events = POLLIN};

	return poll(&p, 1, timeout_ms) == 1;
}

static void expect(int kernel, int32_t error, uint64_t unique)
{
	struct fuse_out_header out;

	assert_true(tells_within(kernel, PATIENCE_MS));
	assert_int_equal(read(kernel, &out, sizeof out), sizeof out);
	assert_int_equal(out.error, error);
	assert_int_equal(out.unique, unique);
}

static int begin(int64_t patience_ns, struct farewell **f)
{
	int pair[2];

	assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair), 0);
	assert_int_equal(farewell_new(pair[0], patience_ns, f), 0);
	fd_close(pair[0]);
	return pair[1];
}

static void who_asks_waits_for_the_next_mount_and_looks_again(void **state)
{
	struct farewell *f;
	int kernel = begin(INT64_MAX / 2, &f);

	ask(kernel, FUSE_LOOKUP, 2);
	assert_false(tells_within(kernel, 50));
	farewell_end(f);
	expect(kernel, 7, 0); /* what a former worker had read is sent again */
	expect(kernel, -ESTALE, 2);
	ask(kernel, FUSE_FORGET, 4);
	ask(kernel, FUSE_READ, 6);
	expect(kernel, -ESTALE, 6);
	assert_true(tells_within(kernel, PATIENCE_MS)); /* it lets go */
	assert_int_equal(read(kernel, &(char){0}, 1), 0);
	fd_close(kernel);
}

static void where_no_mount_comes_the_answer_does(void **state)
{
	struct farewell *f;
	int kernel = begin(50 * NS_PER_MS, &f);

	ask(kernel, FUSE_GETATTR, 2);
	expect(kernel, 7, 0);
	expect(kernel, -ESTALE, 2);
	assert_false(tells_within(kernel, 1000)); /* and it stays, for the next one who asks */
	ask(kernel, FUSE_GETATTR, 4);
	expect(kernel, -ESTALE, 4);
	fd_close(kernel); /* unmounted */
	farewell_end(f);
}

static void one_that_is_served_after_all_is_left_to_its_server(void **state)
{
	struct farewell *f;
	int kernel = begin(INT64_MAX / 2, &f);

	ask(kernel, FUSE_LOOKUP, 2);
	farewell_stop(f);
	assert_true(read(kernel, &(char){0}, 1) <= 0); /* nothing was answered, and it has let go */
	fd_close(kernel);
	kernel = begin(0, &f);
	ask(kernel, FUSE_LOOKUP, 2);
	expect(kernel, 7, 0);
	expect(kernel, -ESTALE, 2);
	farewell_stop(f); /* also when it answers already */
	fd_close(kernel);
}

/* As that of a device whose request was taken back: poll() says that there is one, and read() waits for the next. */
static void a_request_that_is_taken_back_before_it_is_read_holds_up_no_successor(void **state)
{
	struct farewell *f;
	int pair[2], more = 4096;

	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair), 0);
	assert_int_equal(setsockopt(pair[0], SOL_SOCKET, SO_RCVLOWAT, &more, sizeof more), 0);
	assert_int_equal(farewell_new(pair[0], 0, &f), 0);
	expect(pair[1], 7, 0);
	ask(pair[1], FUSE_FORGET, 2);
	while (tells_within(pair[0], 0)) /* it is read */
		(void)usleep(1000);
	farewell_stop(f);
	assert_false(fcntl(pair[0], F_GETFL) & O_NONBLOCK); /* its server waits for requests */
	fd_close(pair[0]);
	fd_close(pair[1]);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(who_asks_waits_for_the_next_mount_and_looks_again),
		cmocka_unit_test(where_no_mount_comes_the_answer_does),
		cmocka_unit_test(one_that_is_served_after_all_is_left_to_its_server),
		cmocka_unit_test(a_request_that_is_taken_back_before_it_is_read_holds_up_no_successor),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
