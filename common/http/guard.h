/*
 * guard - the addresses that requests to a user's URL may connect to.
 *
 * The check runs on the address of each new socket, so it covers redirects and names that resolve differently each time.
 */
#ifndef COMMON_HTTP_GUARD_H
#define COMMON_HTTP_GUARD_H

#include <errno.h>
#include <netinet/in.h>

#include "common/base/attr.h"
#include "common/base/err.h"

#define HTTP_GUARD_RULES_MAX 98

struct http_guard {
	size_t count;
	struct http_guard_rule {
		struct in6_addr network; /* IPv4 as ::ffff:a.b.c.d */
		uint8_t bits;
		bool allow;
	} rules[HTTP_GUARD_RULES_MAX];
};

/* Denies link-local and cloud metadata addresses and @deny, and allows @allow. Both are comma-separated addresses or CIDR
 * blocks, or NULL. The longest matching prefix decides, and @allow wins a tie. 0, or -EINVAL with a message. Pure. */
MUST_CHECK int http_guard_init(struct http_guard *g, const char *deny, const char *allow, struct err *err);

/* Whether @host may be connected to. A host that is not a numeric address is allowed. Pure. */
bool http_guard_allows(const struct http_guard *g, const char *host);

/* The guard of one transfer. */
struct http_guard_use {
	const struct http_guard *guard;
	char denied[INET6_ADDRSTRLEN];  /* the last address that was denied, or "" */
	char allowed[INET6_ADDRSTRLEN]; /* the last address that a socket was opened for, or "" */
};

/* Makes the libcurl handle @easy obey @use->guard; @use must outlive the transfer. False: @url itself names a denied address,
 * which the check of sockets would miss behind a proxy. */
MUST_CHECK bool http_guard_apply(void *easy, const char *url, struct http_guard_use *use);

/* Whether the guard is why the transfer failed; then @out has the message. */
bool http_guard_explain(const struct http_guard_use *use, char *out, size_t size);

#endif
