/* The shared lookups, with a resolver that knows one name at four loopback addresses. */
#include <arpa/inet.h>
#include <dlfcn.h>
#include <netdb.h>
#include <poll.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <cmocka.h>

#include "common/base/err.h"
#include "common/http/addresses.h"
#include "common/http/http.h"

enum { ADDRESSES = 4, TRANSFERS = 96 };

static atomic_uint lookups;

/* Takes the place of the C library's function, for libcurl too. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *req, struct addrinfo **pai)
{
	int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **);
	void *symbol = dlsym(RTLD_NEXT, "getaddrinfo");
	char text[INET_ADDRSTRLEN];

	memcpy(&real, &symbol, sizeof real);
	lookups++;
	if (strcmp(name, "store.test") != 0)
		return EAI_NONAME;
	for (int i = 1; i <= ADDRESSES; i++, pai = &(*pai)->ai_next) {
		(void)snprintf(text, sizeof text, "127.0.0.%d", i);
		CHECK(real(text, service, req, pai) == 0);
	}
	return 0;
}

struct client {
	struct http_task start;
	struct http_loop *loop;
	struct http_pool *pool;
	struct http_transfer transfers[TRANSFERS];
	char url[64];
	sem_t ended;
	unsigned succeeded, unresolved;
};

static struct client client;

static int on_request(UNUSED struct http_transfer *t, struct http_request *ret)
{
	*ret = (struct http_request){.url = client.url, .proxy = "", .closes = true};
	return 0;
}

static int on_head(UNUSED struct http_transfer *t)
{
	return 0;
}

static void on_done(struct http_transfer *t, int status, const char *words)
{
	client.succeeded += !status && t->status == 204;
	client.unresolved +=
		status == -ERR_UNREACHABLE && t->stage == HTTP_STAGE_NAME && strstr(words, "unknown.test");
	(void)sem_post(&client.ended);
}

static void start_transfers(UNUSED struct http_task *task)
{
	static const struct http_transfer_ops ops = {.request = on_request, .head = on_head, .done = on_done};

	for (size_t i = 0; i < TRANSFERS; i++) {
		http_transfer_init(&client.transfers[i], &ops);
		http_transfer_start(client.pool, &client.transfers[i]);
	}
}

static void client_start(const char *host, int port)
{
	client = (struct client){0};
	(void)snprintf(client.url, sizeof client.url, "http://%s:%d/key", host, port);
	assert_int_equal(sem_init(&client.ended, 0, 0), 0);
	assert_int_equal(http_loop_new("test", &client.loop), 0);
	assert_int_equal(http_pool_new(client.loop, &(struct http_pool_config){TRANSFERS, 60 * NS_PER_S},
				       &client.pool),
			 0);
	http_task_init(&client.start, start_transfers);
	http_post(client.loop, &client.start);
}

static void client_finish(void)
{
	for (size_t i = 0; i < TRANSFERS; i++)
		assert_int_equal(sem_wait(&client.ended), 0);
	(void)http_pool_free(client.pool);
	(void)http_loop_free(client.loop);
}

/* Returns their common port. */
static int listen_on_all(struct pollfd ret[ADDRESSES])
{
	struct sockaddr_in address = {.sin_family = AF_INET};
	socklen_t len = sizeof address;

	for (uint32_t i = 0; i < ADDRESSES; i++) {
		address.sin_addr.s_addr = htonl(INADDR_LOOPBACK + i);
		ret[i] = (struct pollfd){socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), POLLIN, 0};
		assert_int_equal(bind(ret[i].fd, (struct sockaddr *)&address, len), 0);
		assert_int_equal(getsockname(ret[i].fd, (struct sockaddr *)&address, &len), 0);
		assert_int_equal(listen(ret[i].fd, TRANSFERS), 0);
	}
	return ntohs(address.sin_port);
}

static void answer_one(int listener)
{
	static const char response[] = "HTTP/1.1 204 No Content\r\n\r\n";
	char request[1024];
	int fd = accept4(listener, NULL, NULL, SOCK_CLOEXEC);

	assert_true(recv(fd, request, sizeof request, 0) > 0);
	assert_int_equal(send(fd, response, strlen(response), 0), strlen(response));
	assert_int_equal(close(fd), 0);
}

static void connections_share_a_lookup_and_spread_over_its_addresses(UNUSED void **state)
{
	struct pollfd listeners[ADDRESSES];
	unsigned accepted[ADDRESSES] = {0};
	int64_t began_ns = clock_mono_ns();

	client_start("store.test", listen_on_all(listeners));
	for (unsigned answered = 0; answered < TRANSFERS;) {
		assert_true(poll(listeners, ADDRESSES, 60000) > 0);
		for (size_t i = 0; i < ADDRESSES; i++) {
			if (!listeners[i].revents)
				continue;
			answer_one(listeners[i].fd);
			accepted[i]++;
			answered++;
		}
	}
	client_finish();
	assert_int_equal(client.succeeded, TRANSFERS);
	if (clock_mono_ns() - began_ns < HTTP_ADDRESSES_WAIT_NS) /* else the lookup may have been late */
		assert_int_equal(lookups, 1);
	for (size_t i = 0; i < ADDRESSES; i++) {
		assert_true(accepted[i] > 0);
		assert_int_equal(close(listeners[i].fd), 0);
	}
	assert_null(http_addresses_find(&(struct http_host){"store.test", 80},
					clock_mono_ns() + HTTP_ADDRESSES_KEPT_NS));
}

static void an_unknown_name_fails_with_its_name(UNUSED void **state)
{
	client_start("unknown.test", 80);
	client_finish();
	assert_int_equal(client.unresolved, TRANSFERS);
}

static void only_names_for_dns_are_looked_up(UNUSED void **state)
{
	static const char *const others[] = {
		"http://10.0.0.1:9000/a", "http://[::1]/", "http://a.localhost", "http://u:1@h/",
		"http://h:65536/",        "http://h:/",    "http:///a",          "h"};
	struct http_host host;

	for (size_t i = 0; i < LENGTH(others); i++)
		assert_false(http_host_of(others[i], &host));
	assert_true(http_host_of("https://b.s3.example?x=http://y:1", &host));
	assert_string_equal(host.name, "b.s3.example");
	assert_int_equal(host.port, 443);
	assert_true(http_host_of("http://minio:9000", &host));
	assert_int_equal(host.port, 9000);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(connections_share_a_lookup_and_spread_over_its_addresses),
		cmocka_unit_test(an_unknown_name_fails_with_its_name),
		cmocka_unit_test(only_names_for_dns_are_looked_up)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
