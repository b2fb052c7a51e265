/* Requests for objects against a server that answers by a script. */
#include <arpa/inet.h>
#include <dirent.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <linux/sockios.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>
#include <cmocka.h>

#include "common/base/clock.h"
#include "common/base/err.h"
#include "common/http/http.h"

/* ---- the server ---- */

enum { STEPS_MAX = 12, REQUEST_MAX = 16384 };

struct step {
	const char *answer;
	size_t piece; /* the answer is sent in such pieces, each seen to have been taken; 0: at once */
	bool close;   /* the connection ends after it */
};

struct server {
	struct step steps[STEPS_MAX]; /* one a request; without an answer: the connection ends unanswered */
	int count;
	int listening, connections, asked;
	char url[64];
	char request[REQUEST_MAX]; /* the last one */
	pthread_t thread;
	bool joined;
};

/* Whole, or cut where the client left. */
static bool read_request(struct server *s, int fd)
{
	size_t len = 0;

	while (len < sizeof s->request - 1) {
		ssize_t n = recv(fd, s->request + len, sizeof s->request - 1 - len, 0);
		if (n <= 0)
			return false;
		len += (size_t)n;
		s->request[len] = '\0';
		if (strstr(s->request, "\r\n\r\n"))
			return true;
	}
	return false;
}

static void wait_until_taken(int fd)
{
	const struct timespec ms = {.tv_nsec = NS_PER_MS};
	int left = 1;

	for (int i = 0; i < 5000 && left > 0; i++) { /* until the other side has acknowledged */
		assert_int_equal(ioctl(fd, SIOCOUTQ, &left), 0);
		if (left > 0)
			nanosleep(&ms, NULL);
	}
}

static void answer(int fd, const struct step *step)
{
	size_t len = strlen(step->answer), piece = step->piece ? step->piece : len;

	for (size_t at = 0; at < len; at += piece) {
		size_t n = MIN(piece, len - at);
		if (send(fd, step->answer + at, n, MSG_NOSIGNAL) != (ssize_t)n)
			return;
		if (step->piece)
			wait_until_taken(fd);
	}
}

/* One request after the other, on as few connections as the client and the script want. */
static void *serve(void *arg)
{
	struct server *s = arg;
	int fd = -1;

	while (s->asked < s->count) {
		if (fd < 0) {
			fd = accept(s->listening, NULL, NULL);
			s->connections++;
		}
		if (read_request(s, fd)) {
			const struct step *step = &s->steps[s->asked++];
			if (step->answer)
				answer(fd, step);
			if (step->answer && !step->close)
				continue;
		}
		close(fd);
		fd = -1;
	}
	if (fd >= 0)
		close(fd);
	return NULL;
}

static void server_start(struct server *s)
{
	struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t len = sizeof at;
	int one = 1;

	while (s->steps[s->count].answer || s->steps[s->count].close)
		s->count++;
	s->listening = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	assert_int_equal(setsockopt(s->listening, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one), 0);
	assert_int_equal(bind(s->listening, (struct sockaddr *)&at, sizeof at), 0);
	assert_int_equal(listen(s->listening, 64), 0);
	assert_int_equal(getsockname(s->listening, (struct sockaddr *)&at, &len), 0);
	snprintf(s->url, sizeof s->url, "http://127.0.0.1:%u/a%%20b?c=d", ntohs(at.sin_port));
	assert_int_equal(pthread_create(&s->thread, NULL, serve, s), 0);
}

/* ---- the client ---- */

enum { BODY_MAX = 1 << 16 };

struct client {
	struct server server;
	struct http_loop *loop;
	struct http_pool *pool;
	struct http_task task;
	struct http_transfer t;
	sem_t done;
	int pauses;         /* so often it has no room */
	const char *header; /* of its request; NULL: a usual one */
	int again;          /* so often it starts anew from done(), and only the last time counts */
	int status, heads;
	char body[BODY_MAX], words[256];
	size_t len;
	char etag[32];
};

static struct client *client_of(struct http_transfer *t)
{
	return CONTAINER_OF(t, struct client, t);
}

static int on_request(struct http_transfer *t, struct http_request *ret)
{
	struct client *c = client_of(t);

	if (!c->header)
		c->header = "Range: bytes=0-4";
	*ret = (struct http_request){.url = c->server.url, .headers = &c->header, .header_count = 1};
	return 0;
}

static void on_header(struct http_transfer *t, const char *name, size_t name_len, const char *value,
		      size_t value_len)
{
	if (name_len == 4 && strncasecmp(name, "etag", 4) == 0)
		snprintf(client_of(t)->etag, sizeof client_of(t)->etag, "%.*s", (int)value_len, value);
}

static int on_head(struct http_transfer *t)
{
	client_of(t)->heads++;
	return t->status == 418 ? -EPROTO : 0;
}

static void go_on(struct http_task *task)
{
	struct client *c = CONTAINER_OF(task, struct client, task);

	http_transfer_resume(&c->t);
}

static bool has_room(struct client *c)
{
	if (c->pauses == 0)
		return true;
	c->pauses--;
	http_task_init(&c->task, go_on);
	http_post(c->loop, &c->task);
	return false;
}

static enum http_taken on_body(struct http_transfer *t, const uint8_t *p, size_t len, size_t *ret_used)
{
	struct client *c = client_of(t);

	assert_true(len <= sizeof c->body - c->len);
	if (!has_room(c)) {
		*ret_used = len / 2; /* the rest comes again */
		memcpy(c->body + c->len, p, *ret_used);
		c->len += *ret_used;
		return HTTP_PAUSED;
	}
	memcpy(c->body + c->len, p, len);
	c->len += len;
	return HTTP_TAKEN;
}

static void on_done(struct http_transfer *t, int status, const char *words)
{
	struct client *c = client_of(t);

	if (c->again > 0) {
		c->again--;
		c->len = 0;
		http_transfer_start(c->pool, t);
		return;
	}
	c->status = status;
	snprintf(c->words, sizeof c->words, "%s", words);
	sem_post(&c->done);
}

static void start(struct http_task *task)
{
	struct client *c = CONTAINER_OF(task, struct client, task);

	http_transfer_start(c->pool, &c->t);
}

/* Gets the object once more. */
static void get(struct client *c)
{
	static const struct http_transfer_ops ops = {.request = on_request,
						     .header = on_header,
						     .head = on_head,
						     .body = on_body,
						     .done = on_done};
	struct timespec at;

	c->len = 0;
	memset(c->body, 0, sizeof c->body);
	http_transfer_init(&c->t, &ops);
	http_task_init(&c->task, start);
	http_post(c->loop, &c->task);
	clock_gettime(CLOCK_REALTIME, &at);
	at.tv_sec += 30;
	assert_int_equal(sem_timedwait(&c->done, &at), 0);
}

static struct client *client_new(const struct step *steps, size_t count)
{
	const struct http_pool_config config = {.connections_max = 4, .connect_timeout_ns = 5 * NS_PER_S};
	struct client *c = calloc(1, sizeof *c);

	assert_non_null(c);
	assert_true(count < STEPS_MAX);
	memcpy(c->server.steps, steps, count * sizeof *steps);
	server_start(&c->server);
	assert_int_equal(sem_init(&c->done, 0, 0), 0);
	assert_int_equal(http_loop_new("test", &c->loop), 0);
	assert_int_equal(http_pool_new(c->loop, &config, &c->pool), 0);
	return c;
}

/* What the server saw, once it has done all its steps. */
static const struct server *seen(struct client *c)
{
	if (!c->server.joined)
		pthread_join(c->server.thread, NULL);
	c->server.joined = true;
	return &c->server;
}

static void client_end(struct client *c)
{
	c->pool = http_pool_free(c->pool);
	c->loop = http_loop_free(c->loop);
	close(seen(c)->listening);
	sem_destroy(&c->done);
	free(c);
}

#define HELLO "HTTP/1.1 200 OK\r\nETag: \"x\"\r\nContent-Length: 5\r\n\r\nhello"

static void expect_hello(const struct client *c)
{
	assert_string_equal(c->words, "");
	assert_int_equal(c->status, 0);
	assert_int_equal(c->len, 5);
	assert_memory_equal(c->body, "hello", 5);
}

/* ---- */

static void objects_come_one_after_the_other_on_one_connection(void **state)
{
	const struct step steps[] = {{.answer = HELLO}, {.answer = HELLO}, {.answer = HELLO}};
	struct client *c = client_new(steps, LENGTH(steps));

	for (int i = 0; i < 3; i++) {
		get(c);
		expect_hello(c);
		assert_string_equal(c->etag, "\"x\"");
		assert_memory_equal(c->t.peer, "127.0.0.1 port ", 15);
	}
	assert_int_equal(seen(c)->connections, 1);
	assert_non_null(strstr(seen(c)->request, "GET /a%20b?c=d HTTP/1.1\r\nHost: 127.0.0.1:"));
	assert_non_null(strstr(seen(c)->request, "\r\nRange: bytes=0-4\r\n"));
	client_end(c);
}

static void an_answer_in_pieces_is_put_together(void **state)
{
	for (size_t piece = 1; piece < 9; piece += 3) {
		const struct step steps[] = {{.answer = HELLO, .piece = piece}, {.answer = HELLO}};
		struct client *c = client_new(steps, LENGTH(steps));

		get(c);
		expect_hello(c);
		get(c);
		assert_int_equal(seen(c)->connections, 1);
		client_end(c);
	}
}

static void who_has_no_room_gets_the_rest_later(void **state)
{
	const struct step steps[] = {{.answer = HELLO}, {.answer = HELLO, .piece = 1}, {.answer = HELLO}};

	struct client *c = client_new(steps, LENGTH(steps));

	for (int i = 0; i < 3; i++) {
		c->pauses = 2;
		get(c);
		expect_hello(c);
	}
	assert_int_equal(seen(c)->connections, 1);
	client_end(c);
}

/* A server may end an idle connection at any time: nobody is told, the request goes out once more. */
static void a_connection_that_ended_while_idle_costs_no_request(void **state)
{
	const struct step steps[] = {
		{.answer = HELLO, .close = true}, {.answer = HELLO}, {.close = true}, {.answer = HELLO}};
	struct client *c = client_new(steps, LENGTH(steps));

	for (int i = 0; i < 3; i++) { /* the third is asked for on a connection that then ends unanswered */
		get(c);
		expect_hello(c);
	}
	assert_int_equal(seen(c)->asked, 4);
	client_end(c);
}

static void a_body_that_is_cut_short_is_a_failure_and_says_by_how_much(void **state)
{
	const struct step steps[] = {
		{.answer = "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhello", .close = true},
		{.answer = HELLO}};
	struct client *c = client_new(steps, LENGTH(steps));

	get(c);
	assert_int_equal(c->status, -ERR_UNREACHABLE);
	assert_int_equal(c->t.stage, HTTP_STAGE_ANSWER);
	assert_non_null(strstr(c->words, "4 bytes"));
	get(c);
	expect_hello(c);
	client_end(c);
}

static void a_first_connection_that_ends_unanswered_is_a_failure(void **state)
{
	const struct step steps[] = {{.close = true}, {.answer = HELLO}};
	struct client *c = client_new(steps, LENGTH(steps));

	get(c);
	assert_int_equal(c->status, -ERR_UNREACHABLE);
	get(c);
	expect_hello(c);
	client_end(c);
}

static void chunked_bodies_are_decoded(void **state)
{
#define CHUNKS "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n"
	const struct step steps[] = {{.answer = CHUNKS}, {.answer = CHUNKS}};
	struct client *c = client_new(steps, LENGTH(steps));

	get(c);
	expect_hello(c);
	assert_int_equal(c->heads, 1);
	get(c);
	expect_hello(c);
	assert_int_equal(seen(c)->asked, 2);
	client_end(c);
}

/* Tokens may be long. */
static void a_long_request_costs_no_connection(void **state)
{
	const struct step steps[] = {{.answer = HELLO}, {.answer = HELLO}};
	struct client *c = client_new(steps, LENGTH(steps));
	char header[10000] = "Authorization: Bearer ";

	memset(header + strlen(header), 'x', sizeof header - strlen(header) - 1);
	c->header = header;
	for (int i = 0; i < 2; i++) {
		get(c);
		expect_hello(c);
	}
	assert_int_equal(seen(c)->connections, 1);
	assert_non_null(strstr(seen(c)->request, header));
	client_end(c);
}

static void bytes_behind_an_answer_are_not_the_next_one(void **state)
{
	const struct step steps[] = {{.answer = HELLO HELLO},
				     {.answer = "HTTP/1.1 418 No\r\nContent-Length: 0\r\n\r\n" HELLO},
				     {.answer = HELLO}};
	struct client *c = client_new(steps, LENGTH(steps));

	get(c);
	expect_hello(c);
	get(c);
	assert_int_equal(c->status, -EPROTO);
	get(c);
	expect_hello(c);
	assert_int_equal(seen(c)->connections, 3);
	client_end(c);
}

/* A list of files may name thousands of servers. */
static void connections_to_many_servers_are_no_more_than_the_pool_may_have(void **state)
{
	const struct http_pool_config one = {.connections_max = 1, .connect_timeout_ns = 5 * NS_PER_S};
	const struct step steps[] = {{.answer = HELLO}, {.answer = HELLO}};
	struct client *c = client_new(steps, 2), *other = client_new(steps, 1);
	char url[sizeof c->server.url];

	http_pool_free(c->pool);
	assert_int_equal(http_pool_new(c->loop, &one, &c->pool), 0);
	get(c);
	usleep(2000); /* libcurl closes the oldest connection, and counts age in milliseconds */
	memcpy(url, c->server.url, sizeof url);
	memcpy(c->server.url, other->server.url, sizeof url);
	get(c);
	memcpy(c->server.url, url, sizeof url);
	get(c);
	expect_hello(c);
	assert_int_equal(seen(c)->connections, 2);
	client_end(c);
	client_end(other);
}

/* Some servers say 408 before they end an idle connection. It may be there before the next request is, which is no answer to it. */
static void what_came_before_a_request_is_no_answer_to_it(void **state)
{
	enum { LENGTH_OF_IT = 30000 }; /* more than is looked at together with the head */
	static char text[LENGTH_OF_IT + 256];
	const struct step steps[] = {{.answer = text}, {.answer = HELLO}};
	int at = snprintf(text, sizeof text, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", LENGTH_OF_IT);

	memset(text + at, 'x', LENGTH_OF_IT);
	at += LENGTH_OF_IT;
	snprintf(text + at, sizeof text - (size_t)at,
		 "HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n");
	struct client *c = client_new(steps, LENGTH(steps));
	c->again = 1;
	get(c);
	expect_hello(c);
	assert_int_equal(c->t.status, 200);
	assert_int_equal(seen(c)->connections, 2);
	client_end(c);
}

static void a_refusal_comes_with_its_body_and_a_head_may_end_it(void **state)
{
	const struct step steps[] = {
		{.answer = "HTTP/1.1 404 Not Found\r\nContent-Length: 5\r\n\r\nhello"},
		{.answer = "HTTP/1.1 418 No\r\nContent-Length: 5\r\n\r\nhello"},
		{.answer = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"},
	};
	struct client *c = client_new(steps, LENGTH(steps));

	get(c);
	expect_hello(c);
	assert_int_equal(c->t.status, 404);
	get(c);
	assert_int_equal(c->status, -EPROTO);
	get(c);
	assert_int_equal(c->status, 0);
	assert_int_equal(c->len, 0);
	client_end(c);
}

static int descriptors(void)
{
	DIR *d = opendir("/proc/self/fd");
	int count = 0;

	while (readdir(d))
		count++;
	closedir(d);
	return count;
}

static void no_descriptor_is_left_of_connections_that_ended(void **state)
{
	const struct step one[] = {{.answer = HELLO, .close = true}};
	struct client *c = client_new(one, 1); /* what the first one opens for good is open then */
	get(c);
	client_end(c);
	int before = descriptors();
	struct step steps[STEPS_MAX - 1];

	for (size_t i = 0; i < LENGTH(steps); i++)
		steps[i] = (struct step){.answer = HELLO, .close = true};
	c = client_new(steps, LENGTH(steps));
	for (size_t i = 0; i < LENGTH(steps); i++) {
		get(c);
		expect_hello(c);
	}
	client_end(c);
	assert_int_equal(descriptors(), before);
}

/* Connections of ours that the other side has ended. */
static int half_closed(void)
{
	DIR *d = opendir("/proc/self/fd");
	int count = 0;

	for (const struct dirent *e; (e = readdir(d));) {
		struct tcp_info info = {0};
		socklen_t len = sizeof info;
		int fd = (int)strtoul(e->d_name, NULL, 10);
		if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 &&
		    info.tcpi_state == TCP_CLOSE_WAIT)
			count++;
	}
	closedir(d);
	return count;
}

static void a_connection_that_ends_after_a_pause_is_closed(void **state)
{
	const struct timespec ms = {.tv_nsec = NS_PER_MS};
	const struct step steps[] = {{.answer = HELLO, .close = true}};
	struct client *c = client_new(steps, LENGTH(steps));

	http_pool_idle_timeout(c->pool, NS_PER_MS);
	c->pauses = 1;
	get(c);
	expect_hello(c);
	(void)seen(c);
	for (int i = 0; i < 5000 && half_closed() > 0; i++)
		nanosleep(&ms, NULL);
	assert_int_equal(half_closed(), 0);
	client_end(c);
}

/* Sources are freed by any thread. */
static void a_pool_may_end_while_its_server_ends_an_idle_connection(void **state)
{
	const struct step steps[] = {{.answer = HELLO, .close = true}};

	for (int i = 0; i < 50; i++) {
		struct client *c = client_new(steps, LENGTH(steps));

		get(c);
		expect_hello(c);
		client_end(c);
	}
}

static int without_proxies(void **state)
{
	static const char *const names[] = {"http_proxy", "all_proxy", "ALL_PROXY"};

	for (size_t i = 0; i < LENGTH(names); i++)
		unsetenv(names[i]);
	return 0;
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(objects_come_one_after_the_other_on_one_connection),
		cmocka_unit_test(an_answer_in_pieces_is_put_together),
		cmocka_unit_test(who_has_no_room_gets_the_rest_later),
		cmocka_unit_test(a_connection_that_ended_while_idle_costs_no_request),
		cmocka_unit_test(a_body_that_is_cut_short_is_a_failure_and_says_by_how_much),
		cmocka_unit_test(a_first_connection_that_ends_unanswered_is_a_failure),
		cmocka_unit_test(chunked_bodies_are_decoded),
		cmocka_unit_test(a_long_request_costs_no_connection),
		cmocka_unit_test(bytes_behind_an_answer_are_not_the_next_one),
		cmocka_unit_test(connections_to_many_servers_are_no_more_than_the_pool_may_have),
		cmocka_unit_test(what_came_before_a_request_is_no_answer_to_it),
		cmocka_unit_test(a_refusal_comes_with_its_body_and_a_head_may_end_it),
		cmocka_unit_test(no_descriptor_is_left_of_connections_that_ended),
		cmocka_unit_test(a_connection_that_ends_after_a_pause_is_closed),
		cmocka_unit_test(a_pool_may_end_while_its_server_ends_an_idle_connection),
	};
	return cmocka_run_group_tests_name("transfer", tests, without_proxies, NULL);
}
