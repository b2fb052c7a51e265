/* Links: frames go both ways, and whoever is too long, too slow, silent or somebody else is cut off within a bound. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include <errno.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "common/base/bytes.h"
#include "common/frame/link.h"
#include "common/frame/resolve.h"
#include "common/frame/test_time.h"
#include "common/tls/test_certs.h"

#define MS NS_PER_MS

static const struct link_limits limits = {.body_max = 1 << 18,
					  .queue_bytes_max = 1 << 20,
					  .greet_ns = 3000 * MS,
					  .frame_ns = 2000 * MS,
					  .silence_ns = 4000 * MS};

static struct test_cert authority;
static struct tls *master;
static int64_t now = 1000 * MS;
static atomic_int ahead_s; /* so far the clock that people set is ahead */

/* Before that of libc, for this program: to set the machine's clock is not for a test. */
int clock_gettime(clockid_t id, struct timespec *ret)
{
	long rc = syscall(SYS_clock_gettime, id, ret);

	if (rc == 0 && id == CLOCK_REALTIME)
		ret->tv_sec += atomic_load(&ahead_s);
	return (int)rc;
}

/* One end: what came, and how it ended. */
struct end {
	struct link *link;
	int greeted, frames, rooms, ended;
	uint64_t bytes;
	uint32_t sum; /* over all bodies */
	int refuse;   /* frames are answered so */
	int why;
	char words[sizeof(struct err)];
};

static void on_greet(struct link *l)
{
	struct end *e = link_owner(l);

	e->greeted++;
	link_open(l);
}

static int on_frame(struct link *l, const struct frame *f, struct err *err)
{
	struct end *e = link_owner(l);

	e->frames++;
	e->bytes += f->len;
	for (uint32_t i = 0; i < f->len; i++)
		e->sum = e->sum * 31 + f->body[i];
	return e->refuse ? err_set(err, e->refuse, "frame %d is not liked", e->frames) : 0;
}

static void on_room(struct link *l)
{
	((struct end *)link_owner(l))->rooms++;
}

static void on_closed(struct link *l, int why, const struct err *err)
{
	struct end *e = link_owner(l);

	e->ended++;
	e->why = why;
	(void)snprintf(e->words, sizeof e->words, "%s", err->text);
	e->link = link_free(l);
}

static const struct link_ops ops = {
	.greet = on_greet, .frame = on_frame, .room = on_room, .closed = on_closed};

static struct link_config config(struct loop *l, struct end *e)
{
	return (struct link_config){.loop = l,
				    .tls = master,
				    .limits = &limits,
				    .ops = &ops,
				    .owner = e,
				    .wanted = {.roles = TLS_MASTER}};
}

/* ---- a listener, and the two ends of a connection ---- */

static int listen_somewhere(struct sockaddr_in *ret)
{
	socklen_t len = sizeof *ret;
	int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

	*ret = (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	assert_true(fd >= 0 && bind(fd, (struct sockaddr *)ret, sizeof *ret) == 0 && listen(fd, 8) == 0);
	assert_int_equal(getsockname(fd, (struct sockaddr *)ret, &len), 0);
	return fd;
}

static int accept_one(int listener)
{
	int fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);

	assert_true(fd >= 0);
	return fd;
}

static void join(struct loop *l, struct end *a, struct end *b)
{
	const struct link_config ca = config(l, a), cb = config(l, b);
	struct sockaddr_in at;
	int listener = listen_somewhere(&at);

	assert_int_equal(link_connect(&ca, (struct sockaddr *)&at, sizeof at, &a->link), 0);
	assert_int_equal(link_accept(&cb, accept_one(listener), &b->link), 0);
	(void)close(listener);
	UNTIL(l, a->greeted && b->greeted);
}

static int send_frame(struct end *e, uint8_t type, uint32_t len)
{
	uint8_t *p = link_reserve(e->link, FRAME_HEADER_BYTES + len);

	if (!p)
		return -EBUSY;
	for (uint32_t i = 0; i < len; i++)
		p[FRAME_HEADER_BYTES + i] = (uint8_t)(i * 7 + len);
	frame_encode(type, len, p);
	link_commit(e->link);
	return 0;
}

static void part(struct end *a, struct end *b)
{
	a->link = link_free(a->link);
	b->link = link_free(b->link);
}

static void frames_of_all_sizes_go_both_ways(void **state)
{
	struct loop *l = test_time_loop(&now);
	struct end a = {0}, b = {0};
	uint64_t sent = 0;

	join(l, &a, &b);
	for (uint32_t len = 0; len <= limits.body_max; len = len * 2 + 1) {
		assert_int_equal(send_frame(&a, 1, len), 0);
		assert_int_equal(send_frame(&b, 2, len), 0);
		sent += len;
	}
	UNTIL(l, a.bytes == sent && b.bytes == sent);
	assert_int_equal(a.sum, b.sum);
	assert_int_equal(a.frames, b.frames);
	assert_string_equal(link_peer(a.link)->name, "1");
	assert_true(link_was_accepted(b.link) && !link_was_accepted(a.link));
	a.link = link_free(a.link);
	UNTIL(l, b.ended);
	assert_int_equal(b.why, 0);
	assert_string_equal(b.words, "the peer shut down the connection");
	part(&a, &b);
	(void)loop_free(l);
}

static void frames_that_hurry_need_no_turn_and_all_of_one_read_are_told(void **state)
{
	struct loop *l = test_time_loop(&now);
	struct end a = {0}, b = {0};

	join(l, &a, &b);
	for (int i = 0; i < 3; i++) { /* a record of TLS each */
		assert_int_equal(send_frame(&a, 1, 10), 0);
		link_hurry(a.link);
		assert_int_equal(link_queued(a.link), 0);
	}
	UNTIL(l, b.frames == 3);
	part(&a, &b);
	(void)loop_free(l);
}

static void a_full_queue_says_so_and_tells_when_there_is_room(void **state)
{
	struct loop *l = test_time_loop(&now);
	struct end a = {0}, b = {0};
	int sent = 0;

	join(l, &a, &b);
	while (send_frame(&a, 1, 100000) == 0)
		sent++;
	assert_int_equal(sent, limits.queue_bytes_max / (100000 + FRAME_HEADER_BYTES));
	assert_int_equal(a.rooms, 0);
	UNTIL(l, b.frames == sent);
	assert_int_equal(a.rooms, 1);
	assert_int_equal(link_queued(a.link), 0);
	assert_int_equal(send_frame(&a, 1, 100000), 0);
	UNTIL(l, b.frames == sent + 1);
	part(&a, &b);
	(void)loop_free(l);
}

static void a_frame_that_is_not_liked_ends_the_link(void **state)
{
	struct loop *l = test_time_loop(&now);
	struct end a = {0}, b = {.refuse = -EPERM};

	join(l, &a, &b);
	assert_int_equal(send_frame(&a, 1, 10), 0);
	assert_int_equal(send_frame(&a, 1, 10), 0);
	UNTIL(l, a.ended && b.ended);
	assert_int_equal(b.why, -EPERM);
	assert_string_equal(b.words, "frame 1 is not liked");
	assert_int_equal(b.frames, 1);
	part(&a, &b);
	(void)loop_free(l);
}

static void idle_links_live_and_silent_ones_end(void **state)
{
	struct loop *l = test_time_loop(&now);
	struct end a = {0}, b = {0};

	join(l, &a, &b);
	for (int i = 0; i < 40; i++) { /* ten times as long as silence may last, a quarter at a time */
		now += limits.silence_ns / 4;
		for (int k = 0; k < 20; k++)
			assert_int_equal(loop_turn(l, now), 0);
	}
	assert_int_equal(a.ended + b.ended, 0);
	assert_int_equal(a.frames + b.frames, 0); /* pings are nobody else's */
	now += 2 * limits.silence_ns;
	UNTIL(l, a.ended && b.ended);
	assert_string_equal(a.words, "nothing was received within 4000 ms");
	part(&a, &b);
	(void)loop_free(l);
}

static void who_does_not_answer_is_given_up(void **state)
{
	struct loop *l = test_time_loop(&now);
	struct end a = {0}, b = {0};
	const struct link_config ca = config(l, &a), cb = config(l, &b);
	struct sockaddr_in at;
	int listener = listen_somewhere(&at), fd, client;

	/* Connected, but nobody speaks TLS: seen from both sides. */
	assert_int_equal(link_connect(&ca, (struct sockaddr *)&at, sizeof at, &a.link), 0);
	fd = accept_one(listener);
	client = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	assert_int_equal(connect(client, (struct sockaddr *)&at, sizeof at), 0);
	assert_int_equal(link_accept(&cb, accept_one(listener), &b.link), 0);
	for (int i = 0; i < 10; i++)
		assert_int_equal(loop_turn(l, now), 0);
	now += limits.greet_ns - 1;
	assert_int_equal(loop_turn(l, now), 0);
	assert_int_equal(a.ended + b.ended, 0);
	now += 1;
	UNTIL(l, a.ended && b.ended);
	assert_string_equal(a.words, "the TLS handshake did not finish within 3000 ms");
	assert_string_equal(b.words, a.words);
	(void)close(fd);
	(void)close(client);
	(void)close(listener);

	/* Nobody listens there any more. */
	a = (struct end){0};
	assert_int_equal(link_connect(&ca, (struct sockaddr *)&at, sizeof at, &a.link), 0);
	UNTIL(l, a.ended);
	assert_string_equal(a.words, "Connection refused");
	(void)loop_free(l);
}

/* ---- a peer with a good certificate and bad manners ---- */

static struct tls_conn *rude_peer(struct loop *l, struct end *e)
{
	static const struct tls_wanted wanted = {.roles = TLS_MASTER};
	const struct link_config c = config(l, e);
	struct tls_conn *rude = NULL;
	struct sockaddr_in at;
	struct err err = {0};
	int listener = listen_somewhere(&at), fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

	assert_int_equal(connect(fd, (struct sockaddr *)&at, sizeof at), 0);
	assert_int_equal(fcntl(fd, F_SETFL, O_NONBLOCK), 0);
	assert_int_equal(link_accept(&c, accept_one(listener), &e->link), 0);
	assert_int_equal(tls_connect(master, fd, &wanted, &rude), 0);
	UNTIL(l, tls_handshake(rude, &err) == 0);
	(void)close(listener);
	return rude;
}

static void frames_that_are_too_long_or_none_at_all_are_refused_by_their_first_bytes(void **state)
{
	static const struct {
		size_t at;
		uint32_t value;
		const char *words;
	} cases[] = {{8, (1 << 18) + 1, "the peer sent a frame longer than 262144 bytes"},
		     {8, UINT32_MAX, "the peer sent a frame longer than 262144 bytes"},
		     {4, 9, "the peer uses an unsupported frame version"},
		     {0, 9, "the peer sent an invalid or corrupt frame"},
		     {12, 9, "the peer sent an invalid or corrupt frame"}};
	struct loop *l = test_time_loop(&now);

	for (size_t i = 0; i < LENGTH(cases); i++) {
		struct end e = {0};
		struct tls_conn *rude = rude_peer(l, &e);
		uint8_t header[FRAME_HEADER_BYTES];
		struct err err = {0};
		frame_encode(1, 0, header);
		put_le32(header + cases[i].at, cases[i].value);
		assert_int_equal(tls_write(rude, header, sizeof header, &err), sizeof header);
		UNTIL(l, e.ended);
		assert_string_equal(e.words, cases[i].words);
		(void)tls_conn_free(rude);
	}
	(void)loop_free(l);
}

static void a_frame_that_comes_byte_by_byte_is_cut_off(void **state)
{
	struct loop *l = test_time_loop(&now);
	struct end e = {0};
	struct tls_conn *rude = rude_peer(l, &e);
	uint8_t bytes[FRAME_HEADER_BYTES + 100] = {0};
	struct err err = {0};
	size_t sent = 0;

	frame_encode(1, 100, bytes);
	UNTIL(l, e.greeted);
	while (!e.ended && sent < sizeof bytes) {
		assert_int_equal(tls_write(rude, bytes + sent++, 1, &err), 1);
		for (int k = 0; k < 5; k++)
			assert_int_equal(loop_turn(l, now + MS), 0);
		now += 100 * MS;
	}
	assert_int_equal(e.ended, 1);
	assert_string_equal(e.words, "the peer did not finish a frame within 2000 ms");
	assert_in_range(sent, 20, sizeof bytes - 1);
	(void)tls_conn_free(rude);
	(void)loop_free(l);
}

static void a_peer_that_takes_nothing_is_cut_off(void **state)
{
	struct loop *l = test_time_loop(&now);
	struct end e = {0};
	struct tls_conn *rude = rude_peer(l, &e);
	uint8_t ping[FRAME_HEADER_BYTES];
	struct err err = {0};

	frame_encode(LINK_PING, 0, ping);
	UNTIL(l, e.greeted);
	for (int i = 0; i < 200 && !e.ended; i++) { /* it speaks, but does not listen */
		while (e.link && send_frame(&e, 1, 200000) == 0)
			;
		if (!e.ended)
			assert_int_equal(tls_write(rude, ping, sizeof ping, &err), sizeof ping);
		assert_int_equal(loop_turn(l, now + MS), 0);
		if (i > 100)
			now += 500 * MS;
	}
	assert_int_equal(e.ended, 1);
	assert_string_equal(e.words, "the peer accepted no data within 2000 ms");
	(void)tls_conn_free(rude);
	(void)loop_free(l);
}

static void a_peer_whose_certificate_expires_has_to_connect_anew(void **state)
{
	struct loop *l = test_time_loop(&now);
	struct end a = {0}, b = {0};

	join(l, &a, &b);
	atomic_store(&ahead_s, 2 * 3600); /* certificates of tests are good for an hour */
	for (int64_t then = now; !a.ended && now - then < 60 * NS_PER_S; now += MS)
		assert_int_equal(loop_turn(l, now + MS), 0);
	atomic_store(&ahead_s, 0);
	assert_int_equal(a.why, -EACCES);
	assert_string_equal(a.words, "its certificate has expired since it connected");
	part(&a, &b);
	(void)loop_free(l);
}

static void a_peer_that_is_revoked_is_cut_off_and_not_greeted_again(void **state)
{
	struct loop *l = test_time_loop(&now);
	struct end a = {0}, b = {0}, c = {0}, d = {0};
	const struct link_config cc = config(l, &c), cd = config(l, &d);
	struct sockaddr_in at;
	int listener = listen_somewhere(&at);

	join(l, &a, &b);
	assert_int_equal(tls_revoke(master, (char *[]){(char[]){"node/1"}, (char[]){"master/1"}}, 2), 0);
	assert_int_equal(link_connect(&cc, (struct sockaddr *)&at, sizeof at, &c.link), 0);
	assert_int_equal(link_accept(&cd, accept_one(listener), &d.link), 0);
	(void)close(listener);
	UNTIL(l, c.ended || c.greeted);
	for (int64_t then = now; !a.ended && now - then < 60 * NS_PER_S; now += MS)
		assert_int_equal(loop_turn(l, now), 0);
	assert_int_equal(tls_revoke(master, NULL, 0), 0);
	assert_string_equal(a.words, "the peer master/1 is revoked");
	assert_string_equal(c.words, a.words);
	assert_int_equal(c.greeted + d.greeted, 0);
	part(&a, &b);
	part(&c, &d);
	(void)loop_free(l);
}

/* ---- addresses ---- */

struct question {
	struct resolve q;
	int status, answers;
	char words[sizeof(struct err)];
};

static void on_answer(struct resolve *r, int status, const struct err *err)
{
	struct question *q = CONTAINER_OF(r, struct question, q);

	q->status = status;
	q->answers++;
	(void)snprintf(q->words, sizeof q->words, "%s", err->text);
}

static void addresses_are_numbers_or_names_with_a_port(void **state)
{
	static const struct {
		const char *address;
		int status;
		const char *words;
	} cases[] = {{"127.0.0.1:7069", 0, ""},
		     {"[::1]:7069", 0, ""},
		     {"localhost:7069", 0, ""},
		     {"127.0.0.1", -EINVAL, "\"127.0.0.1\" is not an address of the form HOST:PORT"},
		     {"::1:7069", -EINVAL, "\"::1:7069\" is not an address of the form HOST:PORT"},
		     {":7069", -EINVAL, "\":7069\" is not an address of the form HOST:PORT"}};
	struct loop *l = test_time_loop(&now);
	struct resolver *r = NULL;
	char name[RESOLVE_ADDRESS_MAX + 100];
	struct question q;

	assert_int_equal(resolver_new(l, &r), 0);
	for (size_t i = 0; i < LENGTH(cases); i++) {
		q = (struct question){0};
		resolve_init(&q.q, on_answer);
		resolve_start(r, &q.q, cases[i].address);
		assert_int_equal(q.answers, 0);
		UNTIL(l, q.answers);
		assert_int_equal(q.status, cases[i].status);
		assert_string_equal(q.words, cases[i].words);
		if (!q.status)
			assert_int_equal(ntohs(((struct sockaddr_in *)&q.q.to)->sin_port), 7069);
	}
	memset(name, 'a', sizeof name);
	(void)snprintf(name + sizeof name - 6, 6, ":7069");
	resolve_init(&q.q, on_answer);
	q.answers = 0;
	resolve_start(r, &q.q, name);
	UNTIL(l, q.answers);
	assert_int_equal(q.status, -EINVAL);

	/* One that is not wanted any more is not answered, wherever it is by now. */
	q.answers = 0;
	resolve_start(r, &q.q, "localhost:1");
	resolve_cancel(r, &q.q);
	resolve_start(r, &q.q, "localhost:2");
	UNTIL(l, q.answers);
	assert_int_equal(q.answers, 1);
	assert_int_equal(ntohs(((struct sockaddr_in *)&q.q.to)->sin_port), 2);
	(void)resolver_free(r);
	(void)loop_free(l);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(frames_of_all_sizes_go_both_ways),
		cmocka_unit_test(frames_that_hurry_need_no_turn_and_all_of_one_read_are_told),
		cmocka_unit_test(a_full_queue_says_so_and_tells_when_there_is_room),
		cmocka_unit_test(a_frame_that_is_not_liked_ends_the_link),
		cmocka_unit_test(idle_links_live_and_silent_ones_end),
		cmocka_unit_test(who_does_not_answer_is_given_up),
		cmocka_unit_test(frames_that_are_too_long_or_none_at_all_are_refused_by_their_first_bytes),
		cmocka_unit_test(a_frame_that_comes_byte_by_byte_is_cut_off),
		cmocka_unit_test(a_peer_that_takes_nothing_is_cut_off),
		cmocka_unit_test(a_peer_whose_certificate_expires_has_to_connect_anew),
		cmocka_unit_test(a_peer_that_is_revoked_is_cut_off_and_not_greeted_again),
		cmocka_unit_test(addresses_are_numbers_or_names_with_a_port),
	};

	(void)signal(SIGPIPE, SIG_IGN);
	authority = test_authority_new();
	master = test_tls(&authority, "spiffe://larder.example/master/1");
	int r = cmocka_run_group_tests(tests, NULL, NULL);
	(void)tls_free(master);
	test_cert_free(&authority);
	return r;
}
