#include "common/http/guard.h"

#include <arpa/inet.h>
#include <curl/curl.h>
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>

#include "common/base/quantity.h"

/* Link-local networks, then the metadata services outside them: AWS and Google on IPv6, Alibaba, Azure's WireServer. */
#define DENIED_BY_DEFAULT "169.254.0.0/16,fe80::/10,fd00:ec2::/32,fd20:ce::254,100.100.100.200,168.63.129.16"

enum { IPV4_AT = 12, IPV4_BITS = 32, IPV6_BITS = 128 };
static const uint8_t mapped[IPV4_AT] = {[10] = 0xff, 0xff}, nat64[IPV4_AT] = {0, 0x64, 0xff, 0x9b};

/* Returns the width of the address in bits, or 0 if @text is none. */
static unsigned parse_address(const char *text, struct in6_addr *ret)
{
	if (inet_pton(AF_INET6, text, ret) == 1)
		return IPV6_BITS;
	memcpy(ret->s6_addr, mapped, IPV4_AT);
	return inet_pton(AF_INET, text, ret->s6_addr + IPV4_AT) == 1 ? IPV4_BITS : 0;
}

static bool parse_rule(const char *text, size_t len, struct http_guard_rule *ret)
{
	char copy[INET6_ADDRSTRLEN + 4] = "", *length = copy;

	if (len >= sizeof copy)
		return false;
	memcpy(copy, text, len);
	unsigned width = parse_address(strsep(&length, "/"), &ret->network);
	uint64_t bits = width;
	if (!width || (length && number_parse(length, width, &bits) != 0))
		return false;
	ret->bits = (uint8_t)(IPV6_BITS - width + bits);
	return true;
}

static int add_rules(struct http_guard *g, const char *list, bool allow, struct err *err)
{
	for (size_t len; list && *(list += strspn(list, ", ")); list += len) {
		len = strcspn(list, ", ");
		if (g->count == LENGTH(g->rules))
			return err_set(err, -EINVAL, "more than %d networks", HTTP_GUARD_RULES_MAX);
		if (!parse_rule(list, len, &g->rules[g->count]))
			return err_set(err, -EINVAL,
				       "\"%.*s\" is not an address or a network like 10.0.0.0/8",
				       (int)MIN(len, (size_t)60), list);
		g->rules[g->count++].allow = allow;
	}
	return 0;
}

int http_guard_init(struct http_guard *g, const char *deny, const char *allow, struct err *err)
{
	g->count = 0;
	int rc = add_rules(g, DENIED_BY_DEFAULT, false, err);
	if (rc == 0)
		rc = add_rules(g, deny, false, err);
	return rc ? rc : add_rules(g, allow, true, err);
}

static bool matches(const struct http_guard_rule *rule, const struct in6_addr *a)
{
	unsigned bytes = rule->bits / 8u, rest = rule->bits % 8u;

	return memcmp(rule->network.s6_addr, a->s6_addr, bytes) == 0 &&
	       (!rest || (rule->network.s6_addr[bytes] ^ a->s6_addr[bytes]) >> (8 - rest) == 0);
}

/* Where a connection really goes: NAT64 leads to IPv4, and the unspecified address to loopback. */
static void normalize(struct in6_addr *a)
{
	if (memcmp(a->s6_addr, nat64, IPV4_AT) == 0)
		memcpy(a->s6_addr, mapped, IPV4_AT);
	if (IN6_IS_ADDR_UNSPECIFIED(a))
		*a = in6addr_loopback;
	else if (IN6_IS_ADDR_V4MAPPED(a) && a->s6_addr32[3] == 0)
		a->s6_addr32[3] = htonl(INADDR_LOOPBACK);
}

bool http_guard_allows(const struct http_guard *g, const char *host)
{
	const struct http_guard_rule *best = NULL;
	struct in6_addr a;

	if (!parse_address(host, &a))
		return true;
	normalize(&a);
	for (size_t i = 0; i < g->count; i++)
		if (matches(&g->rules[i], &a) && (!best || g->rules[i].bits >= best->bits))
			best = &g->rules[i];
	return !best || best->allow;
}

static bool check(struct http_guard_use *use, const char *host)
{
	if (http_guard_allows(use->guard, host))
		return true;
	(void)snprintf(use->denied, sizeof use->denied, "%.45s", host);
	return false;
}

static curl_socket_t open_socket(void *arg, curlsocktype purpose, struct curl_sockaddr *to)
{
	struct http_guard_use *use = arg;
	char host[NI_MAXHOST];

	(void)purpose;
	if (to->family == AF_UNIX ||
	    getnameinfo(&to->addr, to->addrlen, host, sizeof host, NULL, 0, NI_NUMERICHOST) != 0)
		return CURL_SOCKET_BAD;
	host[strcspn(host, "%")] = '\0';
	if (!check(use, host))
		return CURL_SOCKET_BAD;
	(void)snprintf(use->allowed, sizeof use->allowed, "%.45s", host);
	return socket(to->family, to->socktype | SOCK_CLOEXEC, to->protocol);
}

bool http_guard_apply(void *easy, const char *url, struct http_guard_use *use)
{
	char *host = NULL;
	bool allowed = true;

	if (!use->guard)
		return true;
	(void)curl_easy_setopt(easy, CURLOPT_OPENSOCKETFUNCTION, open_socket);
	(void)curl_easy_setopt(easy, CURLOPT_OPENSOCKETDATA, use);
	CURLU *parsed = curl_url();
	if (parsed && curl_url_set(parsed, CURLUPART_URL, url, CURLU_PATH_AS_IS) == CURLUE_OK &&
	    curl_url_get(parsed, CURLUPART_HOST, &host, 0) == CURLUE_OK) {
		host[strcspn(host, "]")] = '\0';
		allowed = check(use, host + (*host == '['));
	}
	curl_free(host);
	curl_url_cleanup(parsed);
	return allowed;
}

bool http_guard_explain(const struct http_guard_use *use, char *out, size_t size)
{
	if (*use->allowed || !*use->denied)
		return false;
	(void)snprintf(out, size,
		       "sources may not connect to %s; an administrator can allow it "
		       "(chart value sources.allowNetworks, or LARDER_ALLOW_NETWORKS)",
		       use->denied);
	return true;
}
