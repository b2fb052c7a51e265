/* A store with eight loopback addresses, of which some fail. */
#include <arpa/inet.h>
#include <dlfcn.h>
#include <netdb.h>
#include <poll.h>

#include "common/source/kind.h"
#include "common/source/stream.h"
#include "common/source/testing.h"

enum { ADDRESSES = 8, CONNECTIONS_MAX = 512, READERS = 32, SILENT = -1 };

/* Takes the place of the C library's function, for libcurl too. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *req, struct addrinfo **pai)
{
	int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **);
	void *symbol = dlsym(RTLD_NEXT, "getaddrinfo");
	char text[INET_ADDRSTRLEN];

	memcpy(&real, &symbol, sizeof real);
	if (!strstr(name, ".test"))
		return EAI_NONAME;
	for (int i = 1; i <= ADDRESSES; i++, pai = &(*pai)->ai_next) {
		(void)snprintf(text, sizeof text, "127.0.0.%d", i);
		CHECK(real(text, service, req, pai) == 0);
	}
	return 0;
}

static struct store {
	struct pollfd fds[ADDRESSES + CONNECTIONS_MAX]; /* the listeners first */
	size_t address[ADDRESSES + CONNECTIONS_MAX], count;
	atomic_int status[ADDRESSES]; /* 0: it works */
	atomic_uint requests[ADDRESSES];
	atomic_bool stops;
	pthread_t thread;
	struct source_loop *loop;
	struct source *source;
} store;

static void answer(size_t i)
{
	char request[2048], response[200];
	int status = store.status[store.address[i]];

	if (recv(store.fds[i].fd, request, sizeof request, 0) <= 0) {
		(void)close(store.fds[i].fd);
		store.fds[i].fd = -1;
		return;
	}
	store.requests[store.address[i]]++;
	int len = snprintf(response, sizeof response, "HTTP/1.1 %d X\r\nContent-Length: 1\r\n\r\n1",
			   status ? status : 200);
	if (status != SILENT)
		(void)send(store.fds[i].fd, response, (size_t)len, MSG_NOSIGNAL);
}

static void *serve(UNUSED void *arg)
{
	while (!store.stops) {
		size_t count = poll(store.fds, store.count, 20) > 0 ? store.count : 0;

		for (size_t i = 0; i < count; i++) {
			if (store.fds[i].revents && i >= ADDRESSES) {
				answer(i);
			} else if (store.fds[i].revents) {
				CHECK(store.count < LENGTH(store.fds));
				store.address[store.count] = i;
				store.fds[store.count++] = (struct pollfd){
					accept4(store.fds[i].fd, NULL, NULL, SOCK_CLOEXEC), POLLIN, 0};
			}
		}
	}
	return NULL;
}

static int set_up(UNUSED void **state)
{
	static int number;
	struct sockaddr_in address = {.sin_family = AF_INET};
	socklen_t len = sizeof address;
	char endpoint[64];

	store = (struct store){.count = ADDRESSES};
	for (uint32_t i = 0; i < ADDRESSES; i++) {
		address.sin_addr.s_addr = htonl(INADDR_LOOPBACK + i);
		store.fds[i] = (struct pollfd){socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), POLLIN, 0};
		assert_int_equal(bind(store.fds[i].fd, (struct sockaddr *)&address, len), 0);
		assert_int_equal(getsockname(store.fds[i].fd, (struct sockaddr *)&address, &len), 0);
		assert_int_equal(listen(store.fds[i].fd, CONNECTIONS_MAX), 0);
	}
	(void)snprintf(endpoint, sizeof endpoint, "http://store%d.test:%d", ++number,
		       ntohs(address.sin_port));
	assert_int_equal(setenv("no_proxy", "*", 1), 0);
	assert_int_equal(pthread_create(&store.thread, NULL, serve, NULL), 0);
	assert_int_equal(source_loop_new("test", &store.loop), 0);
	return source_new(store.loop,
			  &(struct source_config){
				  .kind = SOURCE_S3,
				  .s3 = {.bucket = "b", .endpoint = endpoint},
				  .connect_timeout_ns = 600 * NS_PER_S, /* so only a failover ends silence */
				  .without_hedging = true},
			  &store.source, NULL);
}

static int tear_down(UNUSED void **state)
{
	(void)source_free(store.source);
	(void)source_loop_free(store.loop);
	store.stops = true;
	assert_int_equal(pthread_join(store.thread, NULL), 0);
	while (store.count--)
		if (store.fds[store.count].fd >= 0)
			(void)close(store.fds[store.count].fd);
	return 0;
}

static void read_together(size_t count)
{
	struct source_stream *streams[READERS];
	char byte;

	for (size_t i = 0; i < count; i++)
		assert_int_equal(source_stream_open(store.source,
						    &(struct source_original){.key = "k", .size = 1}, 1, NULL,
						    &streams[i]),
				 0);
	for (size_t i = 0; i < count; i++) {
		assert_int_equal(source_stream_read(streams[i], &byte, 1, NULL), 0);
		(void)source_stream_free(streams[i]);
	}
}

/* Returns the address that has the pool's only connection. */
static size_t break_used_address(int status)
{
	size_t used = 0;

	read_together(1);
	while (!store.requests[used])
		used++;
	store.status[used] = status;
	return used;
}

static bool is_throttled(void)
{
	bool was_cut = source_limits_lock(store.source)->throttle.cut_ns != INT64_MIN;

	source_limits_unlock(store.source);
	return was_cut;
}

static void readers_avoid(int status)
{
	size_t failing = break_used_address(status);

	read_together(1);
	for (int round = 0; round < 4; round++)
		read_together(READERS);
	assert_int_equal(store.requests[failing], 2);
	assert_false(is_throttled());
}

static void an_address_that_refuses_gets_no_retry_and_slows_nobody(UNUSED void **state)
{
	readers_avoid(503);
}

static void nor_does_a_silent_one(UNUSED void **state)
{
	readers_avoid(SILENT);
}

static void refusals_from_several_addresses_slow_the_source(UNUSED void **state)
{
	struct source_stream *stream;

	for (size_t i = 0; i < ADDRESSES; i++)
		store.status[i] = 503;
	assert_int_equal(source_stream_open(store.source, &(struct source_original){.key = "k", .size = 1}, 1,
					    NULL, &stream),
			 0);
	for (int i = 0; i < 60000 && !is_throttled(); i++)
		(void)poll(NULL, 0, 1);
	assert_true(is_throttled());
	for (size_t i = 0; i < ADDRESSES; i++)
		store.status[i] = 0;
	assert_int_equal(source_stream_read(stream, &(char){0}, 1, NULL), 0);
	(void)source_stream_free(stream);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(an_address_that_refuses_gets_no_retry_and_slows_nobody,
						set_up, tear_down),
		cmocka_unit_test_setup_teardown(nor_does_a_silent_one, set_up, tear_down),
		cmocka_unit_test_setup_teardown(refusals_from_several_addresses_slow_the_source, set_up,
						tear_down)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
