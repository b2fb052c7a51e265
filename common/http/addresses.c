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
#include "common/base/rng.h"
#include "common/base/task.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."
enum { NAMES_MAX = 64, ADDRESSES_MAX = 64, FAILURES_MAX = 16 };

struct address {
	char text[INET6_ADDRSTRLEN];
};

static pthread_mutex_t entries_lock = PTHREAD_MUTEX_INITIALIZER; /* guards the next two */
static struct rng order;
static struct entry {
	struct http_host host; /* its port is unused; constant while is_pending */
	bool is_pending;
	int64_t since_ns; /* when the lookup began, or ended */
	size_t count;     /* of the last lookup that has ended; 0: it failed */
	struct address addresses[ADDRESSES_MAX];
	struct failure {
		struct address address; /* a store that rotates its addresses may no longer list it */
		int64_t until_ns;
	} failures[FAILURES_MAX];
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
static void keep_addresses(struct entry *e, const struct addrinfo *found)
{
	e->count = 0;
	for (const struct addrinfo *a = found; a && e->count < ADDRESSES_MAX; a = a->ai_next) {
		char *text = e->addresses[e->count++].text;

		if (getnameinfo(a->ai_addr, a->ai_addrlen, text, INET6_ADDRSTRLEN, NULL, 0, NI_NUMERICHOST) !=
			    0 ||
		    strchr(text, '%')) {
			e->count = 0;
			break;
		}
	}
}

static void look_up(void *ctx)
{
	struct entry *e = ctx;
	struct addrinfo *found = NULL;
	int r = getaddrinfo(e->host.name, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found);

	LOCK_GUARD(&entries_lock);
	keep_addresses(e, r ? NULL : found);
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
static struct entry *find(const struct http_host *host)
{
	for (struct entry *e = entries; e < entries + NAMES_MAX; e++)
		if (strcmp(e->host.name, host->name) == 0)
			return e;
	return NULL;
}

/* 0 if @address is not avoided. */
static int64_t avoided_until(const struct entry *e, const char *address, int64_t now_ns)
{
	for (const struct failure *f = e->failures; f < e->failures + FAILURES_MAX; f++)
		if (f->until_ns > now_ns && strcmp(f->address.text, address) == 0)
			return f->until_ns;
	return 0;
}

struct ranked {
	const char *address;
	int64_t rank;
};

static int by_rank(const void *first, const void *second)
{
	const struct ranked *a = first, *b = second;

	return (a->rank > b->rank) - (a->rank < b->rank);
}

char *http_addresses_find(const struct http_host *host, int64_t now_ns)
{
	struct ranked all[ADDRESSES_MAX];
	char list[ADDRESSES_MAX * (INET6_ADDRSTRLEN + sizeof ",[]")], *end = list;

	LOCK_GUARD(&entries_lock);
	const struct entry *e = find(host);
	if (!e || e->is_pending || !is_current(e, now_ns) || !e->count)
		return NULL;
	order = rng_seeded(rng_below(&order, UINT64_MAX) ^ (uint64_t)now_ns);
	for (size_t i = 0; i < e->count; i++) {
		int64_t until_ns = avoided_until(e, e->addresses[i].text, now_ns);

		all[i] = (struct ranked){e->addresses[i].text,
					 until_ns ? until_ns : -(int64_t)rng_below(&order, INT64_MAX)};
	}
	qsort(all, e->count, sizeof *all, by_rank);
	for (size_t i = 0; i < e->count; i++)
		end += snprintf(end, (size_t)(list + sizeof list - end),
				strchr(all[i].address, ':') ? ",[%s]" : ",%s", all[i].address);
	return mem_printf("+%s:%d:%s", host->name, host->port, list + 1);
}

static bool has_spare(const struct entry *e, const char *address, int64_t now_ns)
{
	for (const struct address *a = e->addresses; e->count > 1 && a < e->addresses + e->count; a++)
		if (strcmp(a->text, address) != 0 && !avoided_until(e, a->text, now_ns))
			return true;
	return false;
}

bool http_addresses_has_spare(const struct http_host *host, const char *address, int64_t now_ns)
{
	LOCK_GUARD(&entries_lock);
	const struct entry *e = find(host);

	return e && has_spare(e, address, now_ns);
}

bool http_addresses_note_failure(const struct http_host *host, const char *address, int64_t now_ns)
{
	LOCK_GUARD(&entries_lock);
	struct entry *e = find(host);

	if (!e)
		return false;
	struct failure *same = NULL, *oldest = e->failures;
	bool is_alone = true;
	for (struct failure *f = e->failures; f < e->failures + FAILURES_MAX; f++) {
		if (strcmp(f->address.text, address) == 0)
			same = f;
		else
			is_alone &= f->until_ns <= now_ns;
		oldest = f->until_ns < oldest->until_ns ? f : oldest;
	}
	struct failure *f = same ? same : oldest;
	(void)snprintf(f->address.text, sizeof f->address.text, "%s", address);
	f->until_ns = now_ns + HTTP_ADDRESSES_AVOID_NS;
	return is_alone && has_spare(e, address, now_ns);
}

/* Returns the entry of @host, or NULL if all are in use. It takes the place of the oldest name. The lock is held. */
static struct entry *claim(const struct http_host *host, int64_t now_ns, bool *ret_is_new)
{
	struct entry *e = find(host), *oldest = NULL;

	*ret_is_new = !e || !is_current(e, now_ns);
	for (struct entry *other = entries; !e && other < entries + NAMES_MAX; other++)
		if (!is_current(other, now_ns) && (!oldest || other->since_ns < oldest->since_ns))
			oldest = other;
	if (oldest) {
		e = oldest;
		*e = (struct entry){.host = *host};
	}
	if (e && *ret_is_new) {
		e->is_pending = true;
		e->since_ns = now_ns;
	}
	return e;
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
	e->count = 0;
	return false;
}
