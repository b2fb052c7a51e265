#include "common/source/oci/reference.h"

#include <arpa/inet.h>
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/base/mem.h"
#include "common/base/text.h"

#define DIGITS     "0123456789"
#define LOWER      "abcdefghijklmnopqrstuvwxyz" DIGITS
#define ALNUM      "ABCDEFGHIJKLMNOPQRSTUVWXYZ" LOWER
#define DOCKER_HUB "registry-1.docker.io"

enum { NAME_MAX_BYTES = 255 };

bool oci_is_digest(const char *text)
{
	const char *hex = text_after(text, "sha256:");

	return hex && strspn(hex, DIGITS "abcdef") == 64 && !hex[64];
}

static bool is_docker_hub(const char *host)
{
	return strcmp(host, "docker.io") == 0 || strcmp(host, "index.docker.io") == 0;
}

/* Returns what follows HOST[:PORT], or NULL. */
static const char *skip_registry(const char *p)
{
	size_t len = *p == '[' ? strspn(p + 1, DIGITS "abcdefABCDEF:") : strspn(p, ALNUM "-.");

	if (!len || (*p == '[' && p[len + 1] != ']'))
		return NULL;
	p += *p == '[' ? len + 2 : len;
	len = *p == ':' ? strspn(p + 1, DIGITS) : 0;
	return len >= 1 && len <= 5 ? p + 1 + len : p;
}

/* Returns what follows the components of a repository, each with a slash before it, or NULL. */
static const char *skip_repository(const char *p)
{
	do {
		if (*p != '/' || !strspn(p + 1, LOWER))
			return NULL;
		p += 1 + strspn(p + 1, LOWER "-_.");
	} while (*p == '/');
	return p;
}

bool oci_reference_parse(const char *text, struct oci_reference *ret)
{
	const char *path = skip_registry(text), *tag = path ? skip_repository(path) : NULL;

	if (!tag || path - text > NAME_MAX_BYTES || tag - path > NAME_MAX_BYTES)
		return false;
	size_t tag_len = *tag == ':' && strspn(tag + 1, ALNUM "_") ? strspn(tag + 1, ALNUM "_.-") : 0;
	const char *digest = tag_len ? tag + 1 + tag_len : tag;
	if (tag_len >= sizeof ret->version || (*digest && (*digest != '@' || !oci_is_digest(digest + 1))))
		return false;
	(void)snprintf(ret->registry, sizeof ret->registry, "%.*s", (int)(path - text), text);
	bool is_hub = is_docker_hub(ret->registry);
	if (is_hub)
		(void)snprintf(ret->registry, sizeof ret->registry, DOCKER_HUB);
	(void)snprintf(ret->repository, sizeof ret->repository, "%s%.*s",
		       is_hub && !memchr(path + 1, '/', (size_t)(tag - path - 1)) ? "library/" : "",
		       (int)(tag - path - 1), path + 1);
	(void)snprintf(ret->version, sizeof ret->version, "%.128s",
		       *digest   ? digest + 1
		       : tag_len ? tag + 1
				 : "latest");
	return true;
}

char *oci_default_endpoint(const struct oci_reference *r)
{
	char host[sizeof r->registry];
	struct in_addr address;

	(void)snprintf(host, sizeof host, "%.*s", (int)strcspn(r->registry, ":"), r->registry);
	bool is_local =
		strcmp(host, "localhost") == 0 || text_after(r->registry, "[::1]") ||
		(inet_pton(AF_INET, host, &address) == 1 && ntohl(address.s_addr) >> 24 == IN_LOOPBACKNET);
	return mem_printf("%s://%s", is_local ? "http" : "https", r->registry);
}

/* ---- Docker's config.json ---- */

/* Copies the host of a URL whose scheme may be missing, with slashes for its dots, and returns its path. */
static const char *take_host(const char *url, char ret[static NAME_MAX_BYTES + 1])
{
	const char *host = strstr(url, "://") ? strstr(url, "://") + 3 : url, *path = strchrnul(host, '/');

	(void)snprintf(ret, NAME_MAX_BYTES + 1, "%.*s", (int)MIN(path - host, NAME_MAX_BYTES), host);
	if (is_docker_hub(ret))
		(void)snprintf(ret, NAME_MAX_BYTES + 1, DOCKER_HUB);
	for (char *dot = ret; (dot = strchr(dot, '.'));)
		*dot = '/';
	return path;
}

static bool covers(const char *name, const char *endpoint, const char *repository)
{
	char pattern[NAME_MAX_BYTES + 1], host[NAME_MAX_BYTES + 1];
	const char *path = take_host(name, pattern);

	(void)take_host(endpoint, host);
	if (text_after(path, "/v1/") || text_after(path, "/v2/"))
		path += strlen("/v1");
	path += *path == '/';
	size_t len = strlen(path);
	len -= len && path[len - 1] == '/';
	return (strcasecmp(pattern, host) == 0 ||
		(*pattern != '[' && fnmatch(pattern, host, FNM_PATHNAME | FNM_CASEFOLD) == 0)) &&
	       strncmp(repository, path, len) == 0 && (!len || !repository[len] || repository[len] == '/');
}

const cJSON *oci_find_login(const cJSON *config, const char *endpoint, const char *repository)
{
	const cJSON *best = NULL;

	json_for_each (entry, json_at(config, "auths"))
		if (entry->string && json_first(entry) && covers(entry->string, endpoint, repository) &&
		    (!best || strlen(entry->string) > strlen(best->string)))
			best = entry;
	return best;
}

/* ---- challenges ---- */

/* Copies a token or a quoted string, unless it does not fit, and returns what follows it. */
static const char *take_value(const char *p, char *ret, size_t size)
{
	bool is_quoted = *p == '"';
	size_t len = 0;

	for (p += is_quoted; *p && !strchr(is_quoted ? "\"" : ", ", *p); p++, len++) {
		p += is_quoted && *p == '\\' && p[1];
		if (len < size)
			ret[len] = *p;
	}
	ret[len < size ? len : 0] = '\0';
	return p + (is_quoted && *p);
}

struct oci_challenge oci_challenge_parse(const char *header)
{
	struct oci_challenge c = {0};
	char other[1];

	if (strncasecmp(header, "Bearer ", strlen("Bearer ")) != 0)
		return (struct oci_challenge){.scheme = strncasecmp(header, "Basic", strlen("Basic")) == 0
								? OCI_BASIC
								: OCI_NO_CHALLENGE};
	for (const char *p = header + strlen("Bearer "), *value;
	     (value = strchr(p += strspn(p, ", "), '='));) {
		if (strncasecmp(p, "realm=", strlen("realm=")) == 0)
			p = take_value(value + 1, c.realm, sizeof c.realm);
		else if (strncasecmp(p, "service=", strlen("service=")) == 0)
			p = take_value(value + 1, c.service, sizeof c.service);
		else
			p = take_value(value + 1, other, sizeof other);
	}
	c.scheme = *c.realm ? OCI_BEARER : OCI_NO_CHALLENGE;
	return c;
}
