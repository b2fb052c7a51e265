#include "common/source/s3/s3_list.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/percent.h"
#include "common/base/timestamp.h"
#include "common/source/web/response.h"
#include "common/source/web/xml_scan.h"
#include "common/source/web/http_url.h"
#include "common/source/write/description.h"

enum { DEPTH_MAX = 8, TEXT_MAX = 3 * SOURCE_KEY_MAX, TOKEN_MAX = 8192 };

enum field {
	NONE,
	KEY,
	SIZE,
	ETAG,
	MODIFIED,
	VERSION,
	LATEST,
	STORAGE_CLASS,
	CONTENT_TYPE,
	METADATA,
	TAGS,
	TRUNCATED,
	TOKEN,
	KEY_MARKER,
	VERSION_MARKER,
	ENCODING
};

/* A text in the arena, which may still move. */
struct piece {
	uint32_t at, len;
};

/* An entry while the page is parsed. */
struct item {
	uint64_t size;
	int64_t mtime_ns;
	struct piece key, etag, version;
	struct posix_metadata posix, tagged; /* the second has only the time in MTIME_TAG */
	bool archived, is_prefix, has_unread_tags;
	bool has_key, has_size, old, gone; /* ListObjectVersions: not the latest; a delete marker */
};

struct s3_list {
	struct xml_scan xml;
	const char *prefix, *below;
	size_t depth, bytes;
	enum field field;
	const char *metadata_name; /* of the field METADATA; static */
	bool in_contents, in_metadata, versions, truncated, url_encoded;
	char text[TEXT_MAX];
	size_t text_len;
	char *token, *key_marker, *version_marker;
	struct item *items;
	size_t count, room;
	char *arena;
	size_t arena_len, arena_room;
	struct source_entry *entries;
	size_t entry_count, entry_room;
	struct source_version *history;
	size_t history_count, history_room;
	bool takes_prefixes, takes_history;
	bool says_last, prefix_has_content, has_common_prefixes;
	int rc;
	struct err err;
};

PRINTF(3, 4) static void fail(struct s3_list *l, int code, const char *fmt, ...)
{
	char words[200];
	va_list args;

	if (l->rc < 0)
		return;
	va_start(args, fmt);
	(void)vsnprintf(words, sizeof words, fmt, args);
	va_end(args);
	l->rc = err_set(&l->err, code, "%s", words);
}

static bool grow(struct s3_list *l, void **p, size_t *room, size_t want, size_t size)
{
	if (want <= *room)
		return true;
	size_t more = MAX(want, *room * 2);
	void *q = mem_resize(*p, more, size);
	if (!q) {
		fail(l, -ENOMEM, "out of memory");
		return false;
	}
	*p = q;
	*room = more;
	return true;
}

/* A name or a text in the page. */
struct name {
	const char *text;
	size_t len;
};

/* A length that is known makes a comparison of a few words. */
#define IS(n, want) ((n).len == sizeof(want) - 1 && memcmp((n).text, want, sizeof(want) - 1) == 0)

static enum field field_of_entry(struct name n)
{
	switch (n.len) {
	case sizeof "Key" - 1:
		return IS(n, "Key") ? KEY : NONE;
	case sizeof "Size" - 1:
		return IS(n, "Size") ? SIZE : IS(n, "ETag") ? ETAG : NONE;
	case sizeof "LastModified" - 1:
		return IS(n, "LastModified") ? MODIFIED : IS(n, "StorageClass") ? STORAGE_CLASS : NONE;
	case sizeof "VersionId" - 1:
		return IS(n, "VersionId") ? VERSION : NONE;
	case sizeof "IsLatest" - 1:
		return IS(n, "IsLatest") ? LATEST : IS(n, "UserTags") ? TAGS : NONE;
	default:
		return NONE;
	}
}

static enum field field_of_page(struct name n)
{
	return IS(n, "IsTruncated")             ? TRUNCATED
	       : IS(n, "NextContinuationToken") ? TOKEN
	       : IS(n, "NextKeyMarker")         ? KEY_MARKER
	       : IS(n, "NextVersionIdMarker")   ? VERSION_MARKER
	       : IS(n, "EncodingType")          ? ENCODING
						: NONE;
}

static enum field field_of(struct name n, size_t depth, bool in_contents)
{
	if (depth != (in_contents ? 3u : 2u))
		return NONE;
	return in_contents ? field_of_entry(n) : field_of_page(n);
}

/* MinIO names each element of UserMetadata after its header. */
static enum field field_of_metadata(struct s3_list *l, struct name n)
{
	static const char prefix[] = "x-amz-meta-";
	static const char *const names[] = {"content-type",   "x-amz-meta-mode",  "x-amz-meta-uid",
					    "x-amz-meta-gid", "x-amz-meta-mtime", "x-amz-meta-xattrs"};

	for (size_t i = 0; i < LENGTH(names); i++) {
		if (n.len != strlen(names[i]) || strncasecmp(n.text, names[i], n.len) != 0)
			continue;
		l->metadata_name = names[i] + strlen(prefix);
		return i ? METADATA : CONTENT_TYPE;
	}
	return NONE;
}

static bool is_entry(const struct s3_list *l, struct name n)
{
	return l->versions ? IS(n, "Version") || IS(n, "DeleteMarker") : IS(n, "Contents");
}

static void start_root(struct s3_list *l, struct name n)
{
	l->versions = IS(n, "ListVersionsResult");
	if (!l->versions && !IS(n, "ListBucketResult"))
		fail(l, -ERR_CORRUPT, "the listing is a <%.*s>, not a ListBucketResult", (int)MIN(n.len, 40u),
		     n.text);
}

static void start_entry(struct s3_list *l, bool gone)
{
	if (l->count >= S3_LIST_ENTRIES_MAX)
		fail(l, -ERR_CORRUPT, "a page of the listing has over %d entries", S3_LIST_ENTRIES_MAX);
	else if (grow(l, (void **)&l->items, &l->room, l->count + 1, sizeof *l->items)) {
		l->items[l->count++] = (struct item){.gone = gone};
		l->in_contents = true;
	}
}

/* A common prefix is taken as a directory marker. */
static void start_prefix(struct s3_list *l)
{
	start_entry(l, false);
	if (l->in_contents)
		l->items[l->count - 1] = (struct item){.is_prefix = true, .has_size = true};
}

static int start_element(void *arg, const char *text, size_t len)
{
	struct s3_list *l = arg;
	const struct name n = {text, len};

	if (++l->depth > DEPTH_MAX)
		fail(l, -ERR_CORRUPT, "the listing is nested too deeply");
	else if (l->depth == 1)
		start_root(l, n);
	else if (l->depth == 2 && is_entry(l, n))
		start_entry(l, IS(n, "DeleteMarker"));
	else if (l->depth == 2 && l->takes_prefixes && IS(n, "CommonPrefixes"))
		start_prefix(l);
	else if (l->depth == 3 && l->in_contents && l->items[l->count - 1].is_prefix && IS(n, "Prefix"))
		l->field = KEY;
	else if (l->depth == 3 && l->in_contents && IS(n, "UserMetadata"))
		l->in_metadata = true;
	else if (l->depth == 4 && l->in_metadata)
		l->field = field_of_metadata(l, n);
	else if (l->depth == 3 && !l->in_contents && IS(n, "Prefix"))
		l->has_common_prefixes = true;
	else if (l->depth == 2 && (IS(n, "Version") || IS(n, "Contents")))
		fail(l, -ERR_CORRUPT,
		     "the listing mixes the formats of ListObjectsV2 and ListObjectVersions");
	else
		l->field = field_of(n, l->depth, l->in_contents);
	l->text_len = 0;
	return l->rc;
}

static int take_text(void *arg, const char *text, size_t len)
{
	struct s3_list *l = arg;

	if (l->field == NONE)
		return 0;
	if (len > sizeof l->text - l->text_len && l->field == TAGS) {
		l->items[l->count - 1].has_unread_tags = true;
		l->field = NONE;
		return 0;
	}
	if (len > sizeof l->text - l->text_len) {
		fail(l, -ERR_CORRUPT, "the listing contains a text of over %d bytes", TEXT_MAX);
		return l->rc;
	}
	memcpy(l->text + l->text_len, text, len);
	l->text_len += len;
	return 0;
}

/* Copies a text into the arena; a page's are fewer than S3_LIST_BYTES_MAX. */
static struct piece keep(struct s3_list *l, struct name t)
{
	struct piece p = {(uint32_t)l->arena_len, (uint32_t)t.len};

	if (t.len == 0 || !grow(l, (void **)&l->arena, &l->arena_room, l->arena_len + t.len, 1))
		return (struct piece){0};
	memcpy(l->arena + l->arena_len, t.text, t.len);
	l->arena_len += t.len;
	return p;
}

static void end_size(struct s3_list *l, struct item *item, struct name t)
{
	uint64_t v = 0;

	for (size_t i = 0; i < t.len; i++) {
		if (t.text[i] < '0' || t.text[i] > '9' || i >= 18) {
			fail(l, -ERR_CORRUPT, "the listing contains an invalid object size");
			return;
		}
		v = v * 10 + (uint64_t)(t.text[i] - '0');
	}
	item->size = v;
	item->has_size = t.len > 0;
}

static void end_token(struct s3_list *l, char **token, struct name t)
{
	*token = mem_free(*token);
	if (t.len == 0)
		return;
	if (t.len > TOKEN_MAX) {
		fail(l, -ERR_CORRUPT, "the continuation token is longer than %d bytes", TOKEN_MAX);
		return;
	}
	*token = mem_strndup(t.text, t.len);
	if (!*token)
		fail(l, -ENOMEM, "out of memory");
}

/* Ignores case. */
static bool contains(struct name t, const char *word)
{
	for (size_t i = 0, len = strlen(word); i + len <= t.len; i++)
		if (strncasecmp(t.text + i, word, len) == 0)
			return true;
	return false;
}

static void end_metadata(struct s3_list *l, struct item *item, struct name t)
{
	CLEANUP(free_str) char *value = mem_strndup(t.text, t.len);

	if (value)
		posix_metadata_add(&item->posix, l->metadata_name, value);
	else
		fail(l, -ENOMEM, "out of memory");
}

/* MinIO lists an object's tags as a query string. */
static void end_tags(struct item *item, struct name t)
{
	static const char name[] = MTIME_TAG "=";
	const size_t skip = sizeof name - 1;

	for (size_t at = 0, len; at < t.len; at += len + 1) {
		const char *tag = t.text + at, *end = memchr(tag, '&', t.len - at);
		char value[32] = "";

		len = end ? (size_t)(end - tag) : t.len - at;
		if (len > skip && len - skip < sizeof value && memcmp(tag, name, skip) == 0)
			posix_metadata_add(&item->tagged, "mtime", memcpy(value, tag + skip, len - skip));
	}
}

/* A field of the page, or of its last entry. */
static void end_field(struct s3_list *l, enum field field, struct name t)
{
	struct item *item = l->in_contents ? &l->items[l->count - 1] : NULL;

	CHECK(item || field == NONE || field >= TRUNCATED);
	switch (field) {
	case KEY:
		item->key = keep(l, t);
		item->has_key = item->key.len > 0;
		break;
	case SIZE:
		end_size(l, item, t);
		break;
	case ETAG:
		item->etag = keep(l, t);
		break;
	case MODIFIED:
		item->mtime_ns = timestamp_parse(t.text, t.len);
		break;
	case VERSION:
		item->version = keep(l, t);
		break;
	case LATEST:
		item->old = !IS(t, "true");
		break;
	case STORAGE_CLASS:
		item->archived = IS(t, "GLACIER") || IS(t, "DEEP_ARCHIVE");
		break;
	case CONTENT_TYPE: /* every object has one, but it is left out with the rest if the object may not be read */
		item->posix.fields |= POSIX_COMPLETE;
		break;
	case METADATA:
		end_metadata(l, item, t);
		break;
	case TAGS:
		end_tags(item, t);
		break;
	case TRUNCATED:
		l->says_last = contains(t, "false") || IS(t, "0");
		l->truncated = !l->says_last && t.len > 0;
		break;
	case TOKEN:
		end_token(l, &l->token, t);
		break;
	case KEY_MARKER:
		end_token(l, &l->key_marker, t);
		break;
	case VERSION_MARKER:
		end_token(l, &l->version_marker, t);
		break;
	case ENCODING:
		l->url_encoded = IS(t, "url");
		break;
	case NONE:
		break;
	}
}

static void end_entry(struct s3_list *l)
{
	struct item *item = &l->items[l->count - 1];

	l->in_contents = false;
	if (item->posix.fields & item->tagged.fields & POSIX_MTIME)
		item->posix.mtime_ns = item->tagged.mtime_ns;
	if (item->has_unread_tags)
		item->posix = (struct posix_metadata){0};
	if (!item->has_key || (!item->has_size && !item->gone))
		fail(l, -ERR_CORRUPT, "an entry of the listing has no key or no size");
}

static int end_element(void *arg)
{
	struct s3_list *l = arg;

	if (l->field != NONE)
		end_field(l, l->field, (struct name){l->text, l->text_len});
	l->field = NONE;
	l->in_metadata &= l->depth > 3;
	if (l->depth == 2 && l->in_contents)
		end_entry(l);
	l->depth--;
	return l->rc;
}

static const struct xml_handler handler = {start_element, take_text, end_element};

int s3_list_new(const char *prefix, const char *below, struct s3_list **ret)
{
	struct s3_list *l = mem_calloc(1, sizeof *l);

	if (!l)
		return -ENOMEM;
	l->prefix = prefix;
	l->below = below;
	xml_scan_init(&l->xml, &handler, l);
	*ret = l;
	return 0;
}

struct s3_list *s3_list_free(struct s3_list *l)
{
	if (!l)
		return NULL;
	xml_scan_done(&l->xml);
	mem_free(l->token);
	mem_free(l->key_marker);
	mem_free(l->version_marker);
	mem_free(l->items);
	mem_free(l->arena);
	mem_free(l->entries);
	mem_free(l->history);
	return mem_free(l);
}

void s3_list_take_prefixes(struct s3_list *l)
{
	l->takes_prefixes = true;
}

void s3_list_take_history(struct s3_list *l)
{
	l->takes_history = true;
}

void s3_list_reset(struct s3_list *l)
{
	xml_scan_reset(&l->xml);
	l->depth = l->bytes = l->count = l->entry_count = l->history_count = l->arena_len = l->text_len = 0;
	l->field = NONE;
	l->says_last = l->prefix_has_content = l->has_common_prefixes = false;
	l->in_contents = l->in_metadata = l->versions = l->truncated = l->url_encoded = false;
	l->token = mem_free(l->token);
	l->key_marker = mem_free(l->key_marker);
	l->version_marker = mem_free(l->version_marker);
	l->rc = 0;
	l->err = (struct err){0};
}

/* The scan came to @rc. */
static int told(struct s3_list *l, int rc, struct err *err)
{
	if (rc == -ENOMEM)
		fail(l, rc, "out of memory");
	else if (rc < 0)
		fail(l, rc, "the listing is not valid XML: %s within its first %zu bytes",
		     xml_scan_why(&l->xml), l->bytes);
	return l->rc < 0 ? err_set(err, l->rc, "%s", l->err.text) : 0;
}

int s3_list_feed(struct s3_list *l, const void *bytes, size_t len, struct err *err)
{
	if (len > S3_LIST_BYTES_MAX - l->bytes)
		fail(l, -ERR_CORRUPT, "a page of the listing has over %u MiB", S3_LIST_BYTES_MAX >> 20);
	else
		l->bytes += len;
	return told(l, l->rc < 0 ? l->rc : xml_scan_feed(&l->xml, bytes, len), err);
}

static bool was_asked_for(const struct s3_list *l, const char *key, size_t len)
{
	size_t skip = strlen(l->prefix), more = strlen(l->below);

	return len >= skip + more && memcmp(key, l->prefix, skip) == 0 &&
	       memcmp(key + skip, l->below, more) == 0 && !memchr(key, '\0', len) && len <= SOURCE_KEY_MAX;
}

/* Its version, where that can be kept, else its ETag. */
static struct validator validator_of(const struct s3_list *l, const struct item *item)
{
	struct validator version = {0};

	if (item->version.len)
		version = s3_version_validator(l->arena + item->version.at, item->version.len);
	return version.kind ? version : etag_validator(l->arena + item->etag.at, item->etag.len);
}

static void take_version(struct s3_list *l, const struct item *item, size_t skip)
{
	if (!l->versions || !item->version.len || !item->mtime_ns)
		fail(l, -ERR_CORRUPT, "the listing of versions has an entry without a version id or a time");
	else if (grow(l, (void **)&l->history, &l->history_room, l->history_count + 1, sizeof *l->history))
		l->history[l->history_count++] = (struct source_version){
			.key = l->arena + item->key.at + skip,
			.key_len = item->key.len - skip,
			.id = l->arena + item->version.at,
			.id_len = item->version.len,
			.size = item->size,
			.mtime_ns = item->mtime_ns,
			.etag = etag_validator(l->arena + item->etag.at, item->etag.len),
			.validator = s3_any_version_validator(l->arena + item->version.at, item->version.len),
			.posix = item->posix,
			.is_unversioned =
				IS(((struct name){l->arena + item->version.at, item->version.len}), "null"),
			.is_latest = !item->old,
			.is_deletion = item->gone,
			.is_archived = item->archived && item->size > 0,
			.position = (uint32_t)(item - l->items)};
}

/* Fills the entry of an item. False when there is none to show: the prefix itself. */
static bool take_item(struct s3_list *l, struct item *item, struct source_entry *ret)
{
	char *key = l->arena + item->key.at;
	size_t skip = strlen(l->prefix);

	if (l->url_encoded)
		item->key.len = (uint32_t)percent_decode_form(key, item->key.len);
	size_t len = item->key.len;
	if (!was_asked_for(l, key, len)) {
		fail(l, -ERR_CORRUPT,
		     "the listing contains an invalid key, or one outside the prefix: \"%.*s\"",
		     (int)MIN(len, 100u), key);
		return false;
	}
	l->prefix_has_content |= len == skip && item->size > 0;
	if (len > skip && l->takes_history)
		take_version(l, item, skip);
	if (len == skip || item->old || item->gone || l->takes_history)
		return false;
	bool dir = key[len - 1] == '/' && item->size == 0; /* with bytes it is an object like others */
	*ret = (struct source_entry){
		.type = dir ? SOURCE_TYPE_DIR : SOURCE_TYPE_FILE,
		.key = key + skip,
		.key_len = len - skip - dir,
		.size = item->size,
		.archived = item->archived && item->size > 0,
		.mtime_ns = item->mtime_ns,
		.posix = item->posix,
		.validator = validator_of(l, item),
	};
	if (item->version.len) {
		const struct validator text = etag_validator(l->arena + item->etag.at, item->etag.len);
		ret->etag = etag_parse(text.bytes, text.len);
	}
	return true;
}

/* The token of ListObjectVersions: the part of the query that leads on. */
static int make_token(struct s3_list *l)
{
	if (!l->versions || !l->key_marker || l->token)
		return 0;
	size_t len = strlen(l->key_marker);
	if (l->url_encoded)
		len = percent_decode_form(l->key_marker, len);
	CLEANUP(free_str) char *key = mem_alloc(3 * len + 1);
	CLEANUP(free_str)
	char *version = mem_alloc(3 * strlen(l->version_marker ? l->version_marker : "") + 1);
	if (!key || !version)
		return -ENOMEM;
	(void)http_url_encode(l->key_marker, len, 0, key);
	*version = '\0';
	if (l->version_marker)
		(void)http_url_encode(l->version_marker, strlen(l->version_marker), 0, version);
	l->token = mem_printf("key-marker=%s&%s%s", key, *version ? "version-id-marker=" : "", version);
	if (!l->token)
		return -ENOMEM;
	if (!*version)
		l->token[strlen(l->token) - 1] = '\0'; /* the "&" */
	return 0;
}

int s3_list_finish(struct s3_list *l, struct s3_list_page *ret, struct err *err)
{
	int rc = told(l, l->rc < 0 ? l->rc : xml_scan_finish(&l->xml), err);

	if (rc < 0)
		return rc;
	rc = make_token(l);
	if (rc < 0)
		return rc;
	if (l->truncated && !l->token)
		return err_set(
			err, -ERR_CORRUPT,
			"the listing is truncated but has no continuation token; the store must support ListObjectsV2");
	if (!grow(l, (void **)&l->entries, &l->entry_room, l->count, sizeof *l->entries))
		return err_set(err, l->rc, "%s", l->err.text);
	for (size_t i = 0; i < l->count && l->rc == 0; i++)
		l->entry_count += take_item(l, &l->items[i], &l->entries[l->entry_count]);
	*ret = (struct s3_list_page){.entries = l->entries,
				     .count = l->entry_count,
				     .versions = l->history,
				     .version_count = l->history_count,
				     .token = l->says_last ? NULL : l->token,
				     .keys = l->count,
				     .prefix_has_content = l->prefix_has_content,
				     .has_common_prefixes = l->has_common_prefixes};
	return l->rc < 0 ? err_set(err, l->rc, "%s", l->err.text) : 0;
}
