#include "common/source/http/http_index.h"

#include <cjson/cJSON.h>
#include <curl/curl.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/percent.h"
#include "common/manifest/key.h"
#include "common/source/http/html_links.h"
#include "common/source/web/http_url.h"

struct http_index *http_index_free(struct http_index *x)
{
	if (!x)
		return NULL;
	for (size_t i = 0; i < x->count; i++) {
		mem_free(x->entries[i].name);
		mem_free(x->entries[i].query);
	}
	mem_free(x->entries);
	return mem_free(x);
}

static int skip(struct http_index_skipped *s, const char *name)
{
	if (s->count++ == 0) /* a query may hold a token */
		(void)snprintf(s->first, sizeof s->first, "%.*s", (int)strcspn(name, "?"), name);
	return 0;
}

/* Adds an entry with a copy of its name, unless it is that of the entry before (an icon's link and the name's). */
static int add(struct http_index *x, const char *name, size_t len, const struct http_index_entry *e,
	       struct err *err)
{
	if (len == 0 || memchr(name, 0, len) || !manifest_path_valid(name, len))
		return skip(&x->bad_names, name);
	const char *last = x->count ? x->entries[x->count - 1].name : "";
	if (strlen(last) == len && memcmp(last, name, len) == 0 && !e->query &&
	    !x->entries[x->count - 1].query)
		return 0;
	if (x->count == HTTP_INDEX_ENTRIES_MAX)
		return err_set(err, -ERR_CORRUPT, "the page lists over %u names", HTTP_INDEX_ENTRIES_MAX);
	if (x->count == x->room) {
		size_t room = MAX(64u, x->room * 2);
		struct http_index_entry *more = mem_resize(x->entries, room, sizeof *more);
		if (!more)
			return -ENOMEM;
		x->entries = more;
		x->room = room;
	}
	struct http_index_entry *added = &x->entries[x->count++];
	*added = *e;
	added->name = mem_strndup(name, len);
	added->query = e->query ? mem_strdup(e->query) : NULL;
	return added->name && (added->query || !e->query) ? 0 : -ENOMEM;
}

/* ---- JSON ---- */

static int add_item(struct http_index *x, const cJSON *item, struct err *err)
{
	const cJSON *name = cJSON_GetObjectItemCaseSensitive(item, "name"),
		    *type = cJSON_GetObjectItemCaseSensitive(item, "type"),
		    *size = cJSON_GetObjectItemCaseSensitive(item, "size"),
		    *mtime = cJSON_GetObjectItemCaseSensitive(item, "mtime");
	struct http_index_entry e = {0};

	if (!cJSON_IsString(name) || !cJSON_IsString(type))
		return err_set(err, -ERR_CORRUPT, "an entry of the page has no name or no type");
	e.dir = strcmp(type->valuestring, "directory") == 0;
	if ((!e.dir && strcmp(type->valuestring, "file") != 0) || strchr(name->valuestring, '/'))
		return skip(&x->bad_names, name->valuestring);
	int64_t at_s = cJSON_IsString(mtime) ? (int64_t)curl_getdate(mtime->valuestring, NULL) : -1;
	if (!e.dir && cJSON_IsNumber(size) && size->valuedouble >= 0 && size->valuedouble < 9e15 &&
	    at_s > 0 && at_s < INT64_MAX / NS_PER_S) {
		e.has_stat = true;
		e.size = (uint64_t)size->valuedouble;
		e.mtime_ns = at_s * NS_PER_S;
	}
	return add(x, name->valuestring, strlen(name->valuestring), &e, err);
}

static int parse_json(struct http_index *x, const char *text, size_t len, struct err *err)
{
	cJSON *page = cJSON_ParseWithLength(text, len);
	const cJSON *item;
	int rc = cJSON_IsArray(page) ? 0
				     : err_set(err, -ERR_CORRUPT, "the directory index is not a JSON array");

	if (rc == 0)
		cJSON_ArrayForEach(item, page)
		{
			rc = add_item(x, item, err);
			if (rc < 0)
				break;
		}
	cJSON_Delete(page);
	return rc;
}

/* ---- HTML ---- */

/* Length of the page's directory in @path, with its last slash. */
static size_t directory_len(const char *path)
{
	size_t len = strcspn(path, "?");

	while (len > 0 && path[len - 1] != '/')
		len--;
	return len;
}

/* Ignores the scheme: a server behind a TLS proxy writes http:// links. Files are requested below the source's own URL. */
static bool same_host(const char *a, const char *b)
{
	const char *x = a + strcspn(a, ":"), *y = b + strcspn(b, ":");
	size_t len = (size_t)(http_url_path(a) - x);

	return (len == (size_t)(http_url_path(b) - y) && strncasecmp(x, y, len) == 0) ||
	       http_url_same_origin(a, b);
}

static bool ends_with(const char *text, size_t len, const char *word)
{
	return len >= strlen(word) && strncasecmp(text + len - strlen(word), word, strlen(word)) == 0;
}

/* Whether "NAME=VALUE" of @len bytes selects a later page. A token beside other parameters is more likely a credential. */
static bool selects_later_page(const char *parameter, size_t len, bool is_only_one)
{
	static const char *const positions[] = {
		"offset",           "marker",     "cursor",    "start",      "after",
		"pagetoken",        "page_token", "nexttoken", "next_token", "continuation-token",
		"continuationtoken"};
	size_t name_len = strcspn(parameter, "=&");
	const char *value = parameter + MIN(name_len + 1, len);
	size_t value_len = (size_t)(parameter + len - value);

	if (!value_len || (value_len == 1 && *value == '0'))
		return false;
	if ((name_len == 4 && ends_with(parameter, 4, "page")) || (name_len == 1 && *parameter == 'p'))
		return value_len > 1 || *value != '1';
	for (size_t i = 0; i < LENGTH(positions); i++)
		if (ends_with(parameter, name_len, positions[i]))
			return true;
	return is_only_one && ends_with(parameter, name_len, "token");
}

/* Whether the query of a link to the page itself selects more entries, not just their order. @query may be NULL. */
static bool is_pagination(const char *query)
{
	for (const char *at = query; at && *at; at += 1 + strcspn(at + 1, "&;"))
		if (selects_later_page(at + 1, strcspn(at + 1, "&;"), !strpbrk(query, "&;")))
			return true;
	return false;
}

/* Error and login pages link to other pages, too. */
static bool may_be_page(const struct http_index_entry *e)
{
	const char *slash = strrchr(e->name, '/'), *extension = strrchr(slash ? slash : e->name, '.');

	return !e->dir && (!extension || strcasestr(extension, "htm") || strcasecmp(extension, ".php") == 0);
}

struct page {
	struct http_index *index;
	const char *url;
	const char *directory; /* decoded */
	size_t directory_len;
};

/* Adds the absolute URL @target if it lies below the page's directory. Navigation is ignored; other links are counted. */
static int add_target(const struct page *page, char *target, struct err *err)
{
	const char *encoded = http_url_path(target);
	size_t len = strcspn(encoded, "?"), own = page->directory_len;
	CLEANUP(free_str) char *path = mem_strndup(encoded, len);
	struct http_index *x = page->index;

	if (!path)
		return -ENOMEM;
	bool encoded_slash = strcasestr(path, "%2f") && !strcasestr(page->url, "%2f");
	len = percent_decode(path, len);
	path[len] = '\0';
	if (len == 0 || !same_host(target, page->url))
		return len > 1 ? skip(&x->foreign_links, target) : 0; /* footers link to home pages */
	bool dir = path[len - 1] == '/';
	if (memcmp(path, page->directory, MIN(len, own)) != 0 ||
	    (len < own && !dir && page->directory[len] != '/'))
		return skip(&x->foreign_links, target);
	if (len <= own) {
		const char *query = len + 1 >= own ? strchr(target, '?') : NULL;
		x->doubtful &= !query || !strcasestr(query, "sort");
		x->has_more |= is_pagination(query);
		return 0;
	}
	if (encoded_slash)
		return skip(&x->bad_names, encoded);
	const struct http_index_entry e = {.dir = dir, .query = dir ? NULL : strchr(target, '?')};
	return add(x, path + own, len - own - dir, &e, err);
}

static bool names_no_file(const char *reference)
{
	static const char *const starts[] = {"#", "mailto:", "javascript:"};

	for (size_t i = 0; i < LENGTH(starts); i++)
		if (strncasecmp(reference, starts[i], strlen(starts[i])) == 0)
			return true;
	return !*reference;
}

/* Adds the target of an <a>, or makes that of a <base> the new *@base. */
static int take_link(const struct page *page, const struct html_link *link, char **base, struct err *err)
{
	CLEANUP(free_str) char *reference = html_link_reference(link);

	if (!reference)
		return -ENOMEM;
	if (names_no_file(reference))
		return 0;
	page->index->doubtful &= strcmp(reference, "..") != 0 && strcmp(reference, "../") != 0;
	page->index->has_more |= link->is_next;
	/* Servers leave the colon of a name like "12:00.log" unescaped. It starts a scheme only before "//". */
	const char *colon = reference + strcspn(reference, ":/?");
	CLEANUP(free_str)
	char *safe =
		mem_printf("%s%s", *colon == ':' && strncmp(colon, "://", 3) != 0 ? "./" : "", reference);
	if (!safe)
		return -ENOMEM;
	CLEANUP(free_str) char *target = http_url_join(*base ? *base : page->url, safe);
	if (!target)
		return skip(&page->index->foreign_links, reference);
	if (!link->is_base)
		return add_target(page, target, err);
	if (!*base)
		*base = TAKE(target);
	return 0;
}

static int parse_html(struct http_index *x, const char *text, size_t len, const char *url, struct err *err)
{
	const char *path = http_url_path(url), *cursor = text;
	CLEANUP(free_str) char *directory = mem_strndup(path, directory_len(path));
	CLEANUP(free_str) char *base = NULL;
	struct html_link link;
	int rc = 0;

	if (!directory)
		return -ENOMEM;
	if (!memchr(text, '<', len) || !memchr(text, '>', len))
		return err_set(err, -ERR_CORRUPT, "the page is neither HTML nor JSON");
	const struct page page = {x, url, directory, percent_decode(directory, strlen(directory))};
	x->doubtful = !memmem(text, len, "Index of", 8) && !memmem(text, len, "listing", 7) &&
		      !memmem(text, len, "<pre>", 5);
	while (rc == 0 && html_next_link(&cursor, text + len, &link))
		rc = take_link(&page, &link, &base, err);
	for (size_t i = 0; i < x->count; i++)
		x->doubtful &= may_be_page(&x->entries[i]);
	return rc;
}

/* ---- */

int http_index_parse(const char *text, size_t len, const char *url, struct http_index **ret, struct err *err)
{
	CLEANUP(http_index_free) struct http_index *x = mem_calloc(1, sizeof *x);
	size_t blank = 0;

	if (!x)
		return -ENOMEM;
	while (blank < len && strchr(" \t\r\n", text[blank]) && text[blank])
		blank++;
	int rc = blank < len && text[blank] == '[' ? parse_json(x, text + blank, len - blank, err)
						   : parse_html(x, text, len, url, err);
	if (rc == 0)
		*ret = TAKE(x);
	return rc;
}
