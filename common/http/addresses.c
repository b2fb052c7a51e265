#include "common/http/addresses.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/task.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."
enum { NAMES_MAX = 64, LIST_BYTES = 2048 };

static pthread_mutex_t entries_lock = PTHREAD_MUTEX_INITIALIZER; /* guards the next */
static struct entry {
	struct http_host host; /* its port is unused; constant while is_pending */
	bool is_pending;
	int64_t since_ns;      /* when the lookup began, or ended */
	char list[LIST_BYTES]; /* separated by commas; "": the lookup failed */
} entries[NAMES_MAX];

bool http_host_of(const char *url, struct http_host *ret)
{
	const char *name = strstr(url, "://");

	if (!name)
		return false;
	name += strlen("://");
	size_t len = strspn(name, NAME_CHARACTERS);
	const char *rest = name + len;
	unsigned long port = strncasecmp(url, "https:", strlen("https:")) == 0 ? 443 : 80;
	if (*rest == ':' && isdigit((unsigned char)rest[1])) {
		port = strtoul(rest + 1, NULL, 10);
		rest += 1 + strspn(rest + 1, "0123456789");
	}
	if (!len || len >= sizeof ret->name || port > UINT16_MAX || !strchr("/?#", *rest))
		return false;
	memcpy(ret->name, name, len);
	ret->name[len] = '\0';
	ret->port = (uint16_t)port;
	const char *dot = strrchr(ret->name, '.'), *last = dot ? dot + 1 : ret->name;
	return !isdigit((unsigned char)*last) && strcasecmp(last, "localhost") != 0;
}

/* Addresses that do not fit are left out. One with a scope cannot be written, so libcurl has to look that name up. */
static void format_list(const struct addrinfo *found, char ret[LIST_BYTES])
{
	char text[NI_MAXHOST];
	size_t len = 0;

	for (const struct addrinfo *a = found; a && len + INET6_ADDRSTRLEN + 4 < LIST_BYTES; a = a->ai_next) {
		if (getnameinfo(a->ai_addr, a->ai_addrlen, text, sizeof text, NULL, 0, NI_NUMERICHOST) != 0 ||
		    strchr(text, '%')) {
			len = 0;
			break;
		}
		len += (size_t)snprintf(ret + len, LIST_BYTES - len,
					a->ai_family == AF_INET6 ? "%s[%.45s]" : "%s%.45s", len ? "," : "",
					text);
	}
	ret[len] = '\0';
}

static void look_up(void *ctx)
{
	struct entry *e = ctx;
	struct addrinfo *found = NULL;
	int r = getaddrinfo(e->host.name, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found);

	LOCK_GUARD(&entries_lock);
	format_list(r ? NULL : found, e->list);
	e->is_pending = false;
	e->since_ns = clock_mono_ns();
	if (!r)
		freeaddrinfo(found);
}

static bool is_current(const struct entry *e, int64_t now_ns)
{
	return e->is_pending || (e->since_ns && now_ns - e->since_ns < HTTP_ADDRESSES_KEPT_NS);
}

/* The lock is held. */
static struct entry *find_current(const struct http_host *host, int64_t now_ns)
{
	for (struct entry *e = entries; e < entries + NAMES_MAX; e++)
		if (is_current(e, now_ns) && strcmp(e->host.name, host->name) == 0)
			return e;
	return NULL;
}

char *http_addresses_find(const struct http_host *host, int64_t now_ns)
{
	LOCK_GUARD(&entries_lock);
	const struct entry *e = find_current(host, now_ns);

	return e && !e->is_pending && e->list[0] ? mem_printf("+%s:%d:%s", host->name, host->port, e->list)
						 : NULL;
}

/* Returns the current entry of @host, or NULL if all are in use. The lock is held. */
static struct entry *claim(const struct http_host *host, int64_t now_ns, bool *ret_is_new)
{
	struct entry *e = find_current(host, now_ns);

	*ret_is_new = !e;
	if (e)
		return e;
	for (e = entries; e < entries + NAMES_MAX; e++) {
		if (is_current(e, now_ns))
			continue;
		e->host = *host;
		e->is_pending = true;
		e->since_ns = now_ns;
		return e;
	}
	return NULL;
}

bool http_addresses_look_up(const struct http_host *host, int64_t now_ns)
{
	bool is_new;

	(void)pthread_mutex_lock(&entries_lock);
	struct entry *e = claim(host, now_ns, &is_new);
	bool is_worth_waiting = e && e->is_pending && now_ns - e->since_ns < HTTP_ADDRESSES_WAIT_NS;
	(void)pthread_mutex_unlock(&entries_lock);
	if (!e || !is_new || task_spawn("dns", host->name, look_up, e) == 0)
		return is_worth_waiting;
	LOCK_GUARD(&entries_lock);
	e->is_pending = false;
	e->list[0] = '\0';
	return false;
}
