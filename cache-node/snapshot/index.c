#include "cache-node/snapshot/index.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/base64.h"
#include "common/base/bytes.h"
#include "common/base/json.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/base/utf8.h"
#include "common/dataset/stores.h"
#include "common/source/web/response.h"

#define FORMAT_NAME      "larder-snapshot"
#define HEADER_BYTES_MAX (12u << 10)
#define NUMBER_MAX       (UINT64_C(1) << 53) /* that JSON readers keep exactly */

static const struct {
	uint32_t type;
	const char *name;
} types[] = {{S_IFREG, "file"},    {S_IFDIR, "directory"},  {S_IFLNK, "symlink"},    {S_IFIFO, "fifo"},
	     {S_IFSOCK, "socket"}, {S_IFCHR, "charDevice"}, {S_IFBLK, "blockDevice"}};

static const char *const field_names[SOURCE_ACL] = {[SOURCE_CACHE_CONTROL] = "cacheControl",
						    [SOURCE_CONTENT_DISPOSITION] = "contentDisposition",
						    [SOURCE_CONTENT_ENCODING] = "contentEncoding",
						    [SOURCE_CONTENT_LANGUAGE] = "contentLanguage",
						    [SOURCE_EXPIRES] = "expires",
						    [SOURCE_REDIRECT] = "redirect",
						    [SOURCE_CUSTOM_TIME] = "customTime",
						    [SOURCE_TAGS] = "tags",
						    [SOURCE_STORAGE_CLASS] = "storageClass",
						    [SOURCE_ENCRYPTION] = "encryption",
						    [SOURCE_ENCRYPTION_KEY] = "encryptionKey",
						    [SOURCE_BUCKET_KEY] = "bucketKey"};

static const enum source_kind stores[] = {SOURCE_S3, SOURCE_GCS, SOURCE_AZURE};

bool snapshot_object_has_key(const struct source_attributes *object)
{
	const char *method = object->field[SOURCE_ENCRYPTION];

	return object->field[SOURCE_ENCRYPTION_KEY] || (method && text_after(method, "aws:kms"));
}

bool snapshot_name_is_valid(const char *name)
{
	size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-");

	return len && len <= SNAPSHOT_NAME_MAX && !name[len] && !strchr("._-", *name) && name[len - 1] != '.';
}

bool snapshot_attempt_is_valid(const char *text, size_t len)
{
	for (size_t i = 0; i < len; i++)
		if (hex_digit(text[i]) < 0)
			return false;
	return len == SNAPSHOT_ATTEMPT_BYTES - 1;
}

/* ---- writing ---- */

struct writer {
	cJSON *object;
	bool has_failed;
};

static void put_text(struct writer *w, const char *name, const char *text)
{
	w->has_failed |= !cJSON_AddStringToObject(w->object, name, text);
}

static bool is_plain_text(const uint8_t *bytes, size_t len)
{
	for (size_t at = 0, n; at < len; at += n)
		if (bytes[at] < ' ' || (n = utf8_length(bytes + at, len - at)) == 0)
			return false;
	return true;
}

/* Bytes that are not plain text go into the member NAMEBase64. */
static void put_bytes(struct writer *w, const char *name, const void *bytes, size_t len)
{
	bool is_text = is_plain_text(bytes, len);
	CLEANUP(free_str)
	char *value = is_text ? mem_strndup(len ? bytes : "", len) : base64_encode(bytes, len, false);
	char member[32];

	(void)snprintf(member, sizeof member, "%s%s", name, is_text ? "" : "Base64");
	w->has_failed |= !value || !cJSON_AddStringToObject(w->object, member, value);
}

static void put_name(struct writer *w, const char *name, const char *text)
{
	if (text)
		put_bytes(w, name, text, strlen(text));
}

static void put_number(struct writer *w, const char *name, uint64_t value)
{
	char text[24];

	(void)snprintf(text, sizeof text, "%" PRIu64, value);
	w->has_failed |= !cJSON_AddRawToObject(w->object, name, text);
}

static void put_time(struct writer *w, const char *name, int64_t ns)
{
	char text[24];

	(void)snprintf(text, sizeof text, "%" PRId64, ns);
	put_text(w, name, text);
}

static void put_flag(struct writer *w, const char *name, bool is_set)
{
	w->has_failed |= is_set && !cJSON_AddTrueToObject(w->object, name);
}

static char *finish(struct writer *w)
{
	char *text = w->has_failed ? NULL : cJSON_PrintUnformatted(w->object);
	char *line = text ? mem_printf("%s\n", text) : NULL;

	cJSON_free(text);
	cJSON_Delete(w->object);
	return line;
}

char *snapshot_header_format(const struct snapshot_header *h)
{
	struct writer w = {cJSON_CreateObject(), false};

	put_text(&w, "format", FORMAT_NAME);
	put_number(&w, "version", SNAPSHOT_FORMAT);
	put_text(&w, "name", h->name);
	put_text(&w, "attempt", h->attempt);
	put_text(&w, "method", h->by_versions ? "Versions" : "Copy");
	put_text(&w, "consistency", h->per_file ? "PerFile" : "PointInTime");
	put_text(&w, "dataset", h->dataset);
	put_name(&w, "path", h->path);
	put_text(&w, "origin", h->origin);
	put_text(&w, "schedule", h->schedule);
	put_time(&w, "createdNs", h->created_ns);
	put_number(&w, "entries", h->entries);
	put_number(&w, "files", h->files);
	put_number(&w, "bytes", h->bytes);
	put_number(&w, "copiedBytes", h->copied_bytes);
	if (h->used_bytes != h->bytes)
		put_number(&w, "usedBytes", h->used_bytes);
	if (h->by_versions) {
		put_text(&w, "bucket", h->bucket);
		put_name(&w, "prefix", h->prefix);
		put_number(&w, "expiryDays", h->expiry_days);
	}
	put_flag(&w, "deleted", h->is_deleted);
	return finish(&w);
}

static void put_xattrs(struct writer *w, const struct snapshot_entry *e)
{
	cJSON *list = cJSON_AddArrayToObject(w->object, "xattrs");

	for (size_t i = 0; i < e->xattr_count; i++) {
		struct writer item = {cJSON_CreateObject(), false};

		put_name(&item, "name", e->xattrs[i].name);
		put_bytes(&item, "value", e->xattrs[i].value, e->xattrs[i].len);
		w->has_failed |= !json_put(list, NULL, item.object) || item.has_failed;
	}
}

static void put_rights(struct writer *w, const struct snapshot_ancestor *rights)
{
	if (rights->fields & SNAPSHOT_MODE)
		put_number(w, "mode", rights->mode & 07777);
	if (rights->fields & SNAPSHOT_UID)
		put_number(w, "uid", rights->uid);
	if (rights->fields & SNAPSHOT_GID)
		put_number(w, "gid", rights->gid);
}

static void put_ancestors(struct writer *w, const struct snapshot_entry *e)
{
	cJSON *list = cJSON_AddArrayToObject(w->object, "ancestors");

	for (size_t i = 0; i < e->ancestor_count; i++) {
		struct writer item = {cJSON_CreateObject(), false};

		put_rights(&item, &e->ancestors[i]);
		w->has_failed |= !json_put(list, NULL, item.object) || item.has_failed;
	}
}

static void put_object(struct writer *w, const struct snapshot_entry *e)
{
	const struct source_attributes *a = &e->object;
	cJSON *list = a->metadata_count ? cJSON_AddArrayToObject(w->object, "metadata") : NULL;

	for (size_t i = 0; i < a->metadata_count; i++) {
		struct writer item = {cJSON_CreateObject(), false};

		put_name(&item, "name", a->metadata[i].name);
		put_name(&item, "value", a->metadata[i].value);
		w->has_failed |= !json_put(list, NULL, item.object) || item.has_failed;
	}
	put_name(w, "contentType", a->content_type);
	for (size_t i = 0; i < LENGTH(field_names); i++)
		put_name(w, field_names[i], a->field[i]);
	if (e->store)
		put_text(w, "store", dataset_store_of(e->store)->name);
}

static void put_content(struct writer *w, const struct snapshot_entry *e)
{
	put_number(w, "size", e->size);
	put_name(w, "key", e->key);
	put_flag(w, "inSource", e->is_version);
	if (e->validator.kind != VALIDATOR_NONE)
		put_bytes(w, "validator", e->validator.bytes, e->validator.len);
	put_flag(w, "weak", e->validator.kind == VALIDATOR_WEAK);
	if (e->original.kind == VALIDATOR_STRONG)
		put_bytes(w, "original", e->original.bytes, e->original.len);
	if (e->fields & SNAPSHOT_CHECKSUM)
		put_number(w, "crc32c", e->checksum);
	if (e->link)
		put_number(w, "link", e->link);
	if (e->hole_bytes)
		put_number(w, "holeBytes", e->hole_bytes);
	put_object(w, e);
}

char *snapshot_entry_format(const struct snapshot_entry *e)
{
	struct writer w = {cJSON_CreateObject(), false};

	put_name(&w, "path", e->path);
	for (size_t i = 0; i < LENGTH(types); i++)
		if (types[i].type == (e->mode & S_IFMT))
			put_text(&w, "type", types[i].name);
	put_rights(&w, &(struct snapshot_ancestor){e->mode, e->uid, e->gid, e->fields});
	if (e->fields & SNAPSHOT_TIMES) {
		put_time(&w, "mtimeNs", e->mtime_ns);
		put_time(&w, "atimeNs", e->atime_ns);
	}
	put_name(&w, "target", e->target);
	if (e->device)
		put_number(&w, "device", e->device);
	if (S_ISREG(e->mode) || e->key)
		put_content(&w, e);
	if (e->xattr_count)
		put_xattrs(&w, e);
	if (e->ancestor_count)
		put_ancestors(&w, e);
	return finish(&w);
}

/* ---- reading ---- */

struct line_reader {
	const cJSON *object;
	char *space;       /* for decoded strings, which are no longer than they are in the line */
	const char *wrong; /* the first member that is missing or invalid */
};

static void require(struct line_reader *r, const char *name, bool holds)
{
	if (!holds && !r->wrong)
		r->wrong = name;
}

/* Returns a copy with a NUL, or NULL if there is no such member. */
static const char *take_bytes(struct line_reader *r, const char *name, size_t *ret_len)
{
	char encoded_name[32], *copy = r->space;

	(void)snprintf(encoded_name, sizeof encoded_name, "%sBase64", name);
	const cJSON *plain = json_member(r->object, name), *encoded = json_member(r->object, encoded_name);
	const char *text = json_string(plain ? plain : encoded);

	*ret_len = 0;
	if (!plain && !encoded)
		return NULL;
	require(r, name, cJSON_IsString(plain ? plain : encoded) && !(plain && encoded));
	if (plain) {
		*ret_len = strlen(text);
		memcpy(copy, text, *ret_len);
	} else if (base64_decode(text, copy, ret_len) != 0) {
		require(r, name, false);
		*ret_len = 0;
	}
	copy[*ret_len] = '\0';
	r->space += *ret_len + 1;
	return copy;
}

static const char *take_name(struct line_reader *r, const char *name, size_t len_max)
{
	size_t len;
	const char *text = take_bytes(r, name, &len);

	require(r, name, !text || (len <= len_max && strlen(text) == len));
	return text;
}

static void take_text(struct line_reader *r, const char *name, char *ret, size_t size)
{
	const char *text = take_name(r, name, size - 1);

	(void)snprintf(ret, size, "%s", text ? text : "");
}

/* A missing number is 0. */
static uint64_t take_number(struct line_reader *r, const char *name, uint64_t max)
{
	const cJSON *n = json_member(r->object, name);
	bool is_valid = n && cJSON_IsNumber(n) && n->valuedouble >= 0 && n->valuedouble <= (double)max;
	uint64_t value = is_valid ? (uint64_t)n->valuedouble : 0;

	require(r, name, !n || (is_valid && !((double)value < n->valuedouble)));
	return value;
}

static uint32_t take_optional(struct line_reader *r, const char *name, uint32_t max, unsigned field,
			      unsigned *fields)
{
	*fields |= json_member(r->object, name) ? field : 0;
	return (uint32_t)take_number(r, name, max);
}

static int64_t take_time(struct line_reader *r, const char *name)
{
	const char *text = json_string(json_member(r->object, name));
	char *end;

	errno = 0;
	int64_t ns = strtoll(text, &end, 10);
	require(r, name, *text && !*end && !errno);
	return ns;
}

static bool take_choice(struct line_reader *r, const char *name, const char *no, const char *yes)
{
	require(r, name, json_is(r->object, name, no) || json_is(r->object, name, yes));
	return json_is(r->object, name, yes);
}

static bool is_path(const char *path)
{
	return path && (!*path || manifest_path_valid(path, strlen(path)));
}

/* Returns NULL unless the line is one JSON object. */
static cJSON *parse_line(const char *line, size_t len)
{
	const char *end = line;
	cJSON *object = memchr(line, '\0', len) ? NULL : cJSON_ParseWithLengthOpts(line, len, &end, false);

	while (object && end < line + len && strchr(" \t\r\n", *end))
		end++;
	return cJSON_IsObject(object) && end == line + len ? object : json_free(object);
}

static int verdict(const struct line_reader *r, struct err *err)
{
	return r->wrong ? err_set(err, -ERR_CORRUPT, "\"%s\" is missing or invalid", r->wrong) : 0;
}

int snapshot_header_parse(const char *line, size_t len, struct snapshot_header *ret, struct err *err)
{
	CLEANUP(json_free) cJSON *object = len <= SNAPSHOT_HEADER_MAX ? parse_line(line, len) : NULL;
	CLEANUP(free_str) char *space = object ? mem_alloc(len + 4) : NULL;
	struct line_reader r = {object, space, NULL};

	if (!json_is(object, "format", FORMAT_NAME))
		return err_set(err, -ERR_CORRUPT, "it is not the index of a Larder snapshot");
	if (!space)
		return err_set(err, -ENOMEM, "out of memory");
	uint64_t version = take_number(&r, "version", NUMBER_MAX);
	if (version > SNAPSHOT_FORMAT)
		return err_set(err, -ERR_UNSUPPORTED, "it has format %" PRIu64 ", which needs a newer Larder",
			       version);
	require(&r, "version", version > 0);
	take_text(&r, "name", ret->name, sizeof ret->name);
	require(&r, "name", snapshot_name_is_valid(ret->name));
	take_text(&r, "attempt", ret->attempt, sizeof ret->attempt);
	require(&r, "attempt", snapshot_attempt_is_valid(ret->attempt, strlen(ret->attempt)));
	ret->by_versions = take_choice(&r, "method", "Copy", "Versions");
	ret->per_file = take_choice(&r, "consistency", "PointInTime", "PerFile");
	take_text(&r, "dataset", ret->dataset, sizeof ret->dataset);
	take_text(&r, "path", ret->path, sizeof ret->path);
	require(&r, "path", is_path(ret->path));
	take_text(&r, "origin", ret->origin, sizeof ret->origin);
	take_text(&r, "schedule", ret->schedule, sizeof ret->schedule);
	take_text(&r, "bucket", ret->bucket, sizeof ret->bucket);
	take_text(&r, "prefix", ret->prefix, sizeof ret->prefix);
	ret->created_ns = take_time(&r, "createdNs");
	ret->entries = take_number(&r, "entries", SNAPSHOT_ENTRIES_MAX);
	ret->files = take_number(&r, "files", SNAPSHOT_ENTRIES_MAX);
	ret->bytes = take_number(&r, "bytes", NUMBER_MAX);
	ret->copied_bytes = take_number(&r, "copiedBytes", NUMBER_MAX);
	ret->used_bytes =
		json_member(object, "usedBytes") ? take_number(&r, "usedBytes", NUMBER_MAX) : ret->bytes;
	ret->expiry_days = take_number(&r, "expiryDays", UINT32_MAX);
	ret->is_deleted = cJSON_IsTrue(json_member(object, "deleted"));
	return verdict(&r, err);
}

static void take_validator(struct line_reader *r, const char *name, enum validator_kind kind,
			   struct validator *ret)
{
	size_t len;
	const char *bytes = take_bytes(r, name, &len);

	require(r, name, len <= VALIDATOR_BYTES_MAX);
	if (len && len <= VALIDATOR_BYTES_MAX) {
		ret->kind = (uint8_t)kind;
		ret->len = (uint8_t)len;
		memcpy(ret->bytes, bytes, len);
	}
}

/* It goes into a request as it is. */
static const char *take_header(struct line_reader *r, const char *name)
{
	const char *text = take_name(r, name, HEADER_BYTES_MAX);

	require(r, name, !text || !strpbrk(text, "\r\n"));
	return text;
}

static void take_object(struct line_reader *r, struct source_metadata *metadata, struct snapshot_entry *e)
{
	const cJSON *line = r->object;

	e->object.content_type = take_header(r, "contentType");
	for (size_t i = 0; i < LENGTH(field_names); i++)
		e->object.field[i] = take_header(r, field_names[i]);
	for (size_t i = 0; i < LENGTH(stores); i++)
		e->store = json_is(line, "store", dataset_store_of(stores[i])->name) ? stores[i] : e->store;
	e->object.metadata = metadata;
	json_for_each (item, json_member(line, "metadata")) {
		struct source_metadata *pair = &metadata[e->object.metadata_count++];

		r->object = item;
		*pair = (struct source_metadata){take_name(r, "name", HEADER_BYTES_MAX), NULL};
		pair->value = take_name(r, "value", HEADER_BYTES_MAX);
		require(r, "metadata", pair->name && *pair->name && pair->value);
	}
	r->object = line;
}

static struct snapshot_ancestor take_rights(struct line_reader *r)
{
	struct snapshot_ancestor rights = {0};

	rights.mode = take_optional(r, "mode", 07777, SNAPSHOT_MODE, &rights.fields);
	rights.uid = take_optional(r, "uid", UINT32_MAX - 1, SNAPSHOT_UID, &rights.fields);
	rights.gid = take_optional(r, "gid", UINT32_MAX - 1, SNAPSHOT_GID, &rights.fields);
	return rights;
}

static void take_ancestors(struct line_reader *r, struct snapshot_entry *e)
{
	const cJSON *line = r->object;

	json_for_each (item, json_member(line, "ancestors")) {
		r->object = item;
		e->ancestors[e->ancestor_count++] = take_rights(r);
	}
	r->object = line;
}

static void take_content(struct line_reader *r, struct snapshot_entry *e)
{
	take_validator(r, "validator",
		       cJSON_IsTrue(json_member(r->object, "weak")) ? VALIDATOR_WEAK : VALIDATOR_STRONG,
		       &e->validator);
	take_validator(r, "original", VALIDATOR_STRONG, &e->original);
	require(r, "size", json_member(r->object, "size") != NULL);
	e->size = take_number(r, "size", NUMBER_MAX);
	e->key = take_name(r, "key", SOURCE_KEY_MAX - 1);
	e->is_version = cJSON_IsTrue(json_member(r->object, "inSource"));
	e->checksum = take_optional(r, "crc32c", UINT32_MAX, SNAPSHOT_CHECKSUM, &e->fields);
	e->link = take_number(r, "link", NUMBER_MAX);
	e->hole_bytes = take_number(r, "holeBytes", e->size);
}

static void take_xattrs(struct line_reader *r, const cJSON *list, struct snapshot_entry *e)
{
	json_for_each (item, list) {
		struct snapshot_xattr *x = &e->xattrs[e->xattr_count++];

		r->object = item;
		x->name = take_name(r, "name", 255);
		x->value = take_bytes(r, "value", &x->len);
		require(r, "xattrs", x->name && *x->name && x->value);
	}
}

/* The length of an optional list, or SIZE_MAX if the member is something else. */
static size_t list_length(const cJSON *object, const char *name)
{
	const cJSON *list = json_member(object, name);

	return list && !cJSON_IsArray(list) ? SIZE_MAX : (size_t)cJSON_GetArraySize(list);
}

int snapshot_entry_parse(const char *line, size_t len, struct snapshot_entry *ret, struct err *err)
{
	CLEANUP(json_free) cJSON *object = len <= SNAPSHOT_LINE_MAX ? parse_line(line, len) : NULL;
	size_t xattrs = list_length(object, "xattrs"), pairs = list_length(object, "metadata"),
	       ancestors = list_length(object, "ancestors");

	*ret = (struct snapshot_entry){0};
	if (!object || xattrs > SNAPSHOT_XATTRS_MAX || pairs > SNAPSHOT_METADATA_MAX ||
	    ancestors > MANIFEST_PATH_MAX)
		return err_set(err, -ERR_CORRUPT, "it is not a valid entry");
	ret->xattrs = ret->memory =
		mem_alloc(xattrs * sizeof *ret->xattrs + pairs * sizeof *ret->object.metadata +
			  ancestors * sizeof *ret->ancestors + len + 4);
	if (!ret->memory)
		return err_set(err, -ENOMEM, "out of memory");
	struct source_metadata *metadata = (void *)(ret->xattrs + xattrs);
	ret->ancestors = (void *)(metadata + pairs);
	struct line_reader r = {object, (char *)(ret->ancestors + ancestors), NULL};
	for (size_t i = 0; i < LENGTH(types); i++)
		ret->mode |= json_is(object, "type", types[i].name) ? types[i].type : 0;
	require(&r, "type", ret->mode != 0);
	ret->path = take_name(&r, "path", MANIFEST_PATH_MAX);
	require(&r, "path", is_path(ret->path));
	const struct snapshot_ancestor rights = take_rights(&r);
	ret->mode |= rights.mode;
	ret->uid = rights.uid;
	ret->gid = rights.gid;
	ret->fields = rights.fields;
	if (json_member(object, "mtimeNs")) {
		ret->fields |= SNAPSHOT_TIMES;
		ret->mtime_ns = take_time(&r, "mtimeNs");
		ret->atime_ns = take_time(&r, "atimeNs");
	}
	ret->device = (uint32_t)take_number(&r, "device", UINT32_MAX);
	ret->target = S_ISLNK(ret->mode) ? take_name(&r, "target", MANIFEST_PATH_MAX) : NULL;
	require(&r, "target", !S_ISLNK(ret->mode) || (ret->target && *ret->target));
	if (S_ISREG(ret->mode) || json_member(object, "size")) {
		take_content(&r, ret);
		take_object(&r, metadata, ret);
	}
	take_ancestors(&r, ret);
	take_xattrs(&r, json_member(object, "xattrs"), ret);
	return verdict(&r, err);
}

/* A server may resolve "." and "..". */
static bool has_dot_component(const char *key)
{
	for (size_t len; *key; key += len + (key[len] != 0)) {
		len = strcspn(key, "/");
		if (len && len <= 2 && strspn(key, ".") == len)
			return true;
	}
	return false;
}

int snapshot_entry_check(const struct snapshot_header *h, const struct snapshot_entry *e, struct err *err)
{
	const char *rest = e->key ? text_after(e->key, h->attempt) : NULL;
	size_t len;

	if (!*e->path && !S_ISDIR(e->mode))
		return err_set(err, -ERR_CORRUPT, "its top is not a directory");
	if (!S_ISREG(e->mode))
		return e->key || e->size || e->link
			       ? err_set(err, -ERR_CORRUPT, "only a file can have content")
			       : 0;
	if (!e->key || !*e->key || *e->key == '/' || has_dot_component(e->key) ||
	    !(e->is_version ? h->by_versions && s3_version_of(&e->validator, &len) : rest && *rest == '/'))
		return err_set(err, -ERR_CORRUPT, "it refers to an object outside the snapshot");
	return 0;
}

void snapshot_entry_done(struct snapshot_entry *e)
{
	(void)mem_free(e->memory);
	*e = (struct snapshot_entry){0};
}
