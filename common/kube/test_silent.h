/*
 * test_silent - a port that takes connections and never says a word, and an account to ask it with. Included by tests only.
 */
#ifndef COMMON_KUBE_TEST_SILENT_H
#define COMMON_KUBE_TEST_SILENT_H

#include <arpa/inet.h>

#include "common/tls/test_certs.h"

struct test_silent {
	int fd;
	char url[32];
	char *account;
};

static inline struct test_silent test_silent_new(void)
{
	struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	struct test_silent s = {.fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0),
				.account = folder_new()};
	struct test_cert authority = test_authority_new();
	CLEANUP(fd_close) int dir = folder_open(s.account);
	socklen_t len = sizeof at;

	CHECK(s.fd >= 0 && bind(s.fd, (struct sockaddr *)&at, len) == 0 && listen(s.fd, 64) == 0);
	CHECK(getsockname(s.fd, (struct sockaddr *)&at, &len) == 0);
	(void)snprintf(s.url, sizeof s.url, "https://127.0.0.1:%u", ntohs(at.sin_port));
	test_pem_write(s.account, "ca.crt", NULL, authority.x, NULL);
	CHECK(fd_write_file(dir, "token", "own\n", 4, 0600) == 0);
	test_cert_free(&authority);
	return s;
}

static inline void test_silent_done(struct test_silent *s)
{
	(void)fd_close(s->fd);
	folder_free(s->account);
}

#endif
