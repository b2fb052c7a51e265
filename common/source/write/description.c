#include "common/source/write/description.h"

#include <stdio.h>
#include <string.h>

#include "common/base/text.h"
#include "common/source/web/http_url.h"
#include "common/source/web/xml_fields.h"

enum { TAGS_SIZE = 12 << 10, GRANTEES_SIZE = 2048 };

const char *source_field_header(enum source_field field)
{
	static const char *const headers[SOURCE_FIELDS] = {
		[SOURCE_CACHE_CONTROL] = "cache-control",
		[SOURCE_CONTENT_DISPOSITION] = "content-disposition",
		[SOURCE_CONTENT_ENCODING] = "content-encoding",
		[SOURCE_CONTENT_LANGUAGE] = "content-language",
		[SOURCE_EXPIRES] = "expires",
		[SOURCE_REDIRECT] = "x-amz-website-redirect-location",
		[SOURCE_TAGS] = "x-amz-tagging",
		[SOURCE_STORAGE_CLASS] = "x-amz-storage-class",
		[SOURCE_ENCRYPTION] = "x-amz-server-side-encryption",
		[SOURCE_ENCRYPTION_KEY] = "x-amz-server-side-encryption-aws-kms-key-id",
		[SOURCE_BUCKET_KEY] = "x-amz-server-side-encryption-bucket-key-enabled",
		[SOURCE_ACL] = "x-amz-acl",
	};

	return headers[field];
}

void description_init(struct source_description *d)
{
	d->object = (struct source_object){0};
	d->attributes = (struct source_attributes){.metadata = d->metadata};
	d->version_id = NULL;
	d->overflows = d->hides_tags = false;
	d->text_len = 0;
}

const char *description_keep(struct source_description *d, const char *text)
{
	size_t size = text ? strlen(text) + 1 : 0;

	d->overflows |= size > sizeof d->text - d->text_len;
	if (!text || d->overflows)
		return NULL;
	d->text_len += size;
	return memcpy(d->text + d->text_len - size, text, size);
}

void description_set(struct source_description *d, enum source_field field, const char *value)
{
	if (value && *value)
		d->attributes.field[field] = description_keep(d, value);
}

void description_add_metadata(struct source_description *d, const char *name, const char *value)
{
	if (!*name || strcmp(name, "lardertag") == 0 || strcmp(name, "lardercopy") == 0)
		return;
	const struct source_metadata pair = {description_keep(d, name), description_keep(d, value)};
	d->overflows |= d->attributes.metadata_count == LENGTH(d->metadata);
	if (!d->overflows)
		d->metadata[d->attributes.metadata_count++] = pair;
}

void description_add_header(struct source_description *d, const char *name, const char *value)
{
	const char *own = text_after(name, "x-amz-meta-");

	if (own || (own = text_after(name, "x-ms-meta-")))
		description_add_metadata(d, own, value);
	else if (strcmp(name, "content-type") == 0 && *value)
		d->attributes.content_type = description_keep(d, value);
	else if (strcmp(name, "x-amz-version-id") == 0 && *value)
		d->version_id = description_keep(d, value);
	else if (strcmp(name, "x-ms-access-tier") == 0)
		description_set(d, SOURCE_STORAGE_CLASS, value);
	else if (strcmp(name, "x-ms-encryption-scope") == 0)
		description_set(d, SOURCE_ENCRYPTION_KEY, value);
	for (enum source_field f = 0; f < SOURCE_ACL; f++)
		if (source_field_header(f) && strcmp(name, source_field_header(f)) == 0)
			description_set(d, f, value);
}

void description_copy(struct source_description *d, const struct source_attributes *a)
{
	description_init(d);
	d->attributes.tag = description_keep(d, a->tag);
	d->attributes.content_type = description_keep(d, a->content_type);
	d->attributes.mode = a->mode;
	for (enum source_field f = 0; f < SOURCE_FIELDS; f++)
		d->attributes.field[f] = description_keep(d, a->field[f]);
	for (size_t i = 0; i < a->metadata_count; i++)
		description_add_metadata(d, a->metadata[i].name, a->metadata[i].value);
}

static bool same_text(const char *a, const char *b)
{
	return strcmp(a ? a : "", b ? b : "") == 0;
}

const char *attributes_metadata(const struct source_attributes *a, const char *name)
{
	for (size_t i = 0; i < a->metadata_count; i++)
		if (strcmp(a->metadata[i].name, name) == 0)
			return a->metadata[i].value;
	return NULL;
}

bool attributes_equal(const struct source_attributes *a, const struct source_attributes *b)
{
	bool equal = a->mode == b->mode && a->metadata_count == b->metadata_count &&
		     same_text(a->content_type, b->content_type);

	for (enum source_field f = 0; equal && f < SOURCE_FIELDS; f++)
		equal = same_text(a->field[f], b->field[f]);
	for (size_t i = 0; equal && i < a->metadata_count; i++)
		equal = same_text(a->metadata[i].name, b->metadata[i].name) &&
			same_text(a->metadata[i].value, b->metadata[i].value);
	return equal;
}

/* ---- tags ---- */

struct tag_parser {
	char key[XML_FIELD_SIZE], value[XML_FIELD_SIZE], tags[TAGS_SIZE], mtime[32];
	size_t len;
	bool has_set, overflows;
};

static int read_tag(void *ctx, const char *name, const char *text)
{
	struct tag_parser *p = ctx;

	p->has_set |= strcmp(name, "TagSet") == 0;
	if (strcmp(name, "Key") == 0)
		(void)snprintf(p->key, sizeof p->key, "%s", text);
	if (strcmp(name, "Value") == 0)
		(void)snprintf(p->value, sizeof p->value, "%s", text);
	if (strcmp(name, "Tag") != 0)
		return 0;
	if (strcmp(p->key, MTIME_TAG) == 0 && !p->value[strspn(p->value, "-.0123456789")]) {
		(void)snprintf(p->mtime, sizeof p->mtime, "%.31s", p->value);
		return 0;
	}
	p->overflows |= 3 * (strlen(p->key) + strlen(p->value) + 1) > sizeof p->tags - p->len;
	if (p->overflows)
		return 0;
	if (p->len)
		p->tags[p->len++] = '&';
	p->len += http_url_encode(p->key, strlen(p->key), false, p->tags + p->len);
	p->tags[p->len++] = '=';
	p->len += http_url_encode(p->value, strlen(p->value), false, p->tags + p->len);
	p->key[0] = p->value[0] = p->tags[p->len] = '\0';
	return 0;
}

bool description_add_tags(struct source_description *d, const char *xml)
{
	struct tag_parser p = {0};

	if (xml_fields(xml, read_tag, &p) != 0 || !p.has_set)
		return false;
	d->overflows |= p.overflows;
	description_set(d, SOURCE_TAGS, p.tags);
	for (size_t i = 0; *p.mtime && i < d->attributes.metadata_count; i++) {
		const char *mtime =
			strcmp(d->metadata[i].name, "mtime") == 0 ? description_keep(d, p.mtime) : NULL;
		if (mtime)
			d->metadata[i].value = mtime;
	}
	if (*p.mtime && !*p.tags)
		d->attributes.field[SOURCE_TAGS] = ""; /* or a copy would keep that tag */
	return true;
}

/* ---- ACLs ---- */

static const char *const permissions[][2] = {{"READ", "read"},
					     {"READ_ACP", "read-acp"},
					     {"WRITE_ACP", "write-acp"},
					     {"FULL_CONTROL", "full-control"}};

struct acl_parser {
	char grantee[300], owner[300], permission[16];
	char grantees[LENGTH(permissions)][GRANTEES_SIZE]; /* separated by commas */
	bool has_list, overflows;
};

static void add_grant(struct acl_parser *p)
{
	for (size_t i = 0; *p->grantee && i < LENGTH(permissions); i++) {
		if (strcmp(p->permission, permissions[i][0]) != 0)
			continue;
		size_t len = strlen(p->grantees[i]);
		p->overflows |= (size_t)snprintf(p->grantees[i] + len, GRANTEES_SIZE - len, "%s%s",
						 len ? ", " : "", p->grantee) >= GRANTEES_SIZE - len;
	}
}

static int read_grant(void *ctx, const char *name, const char *text)
{
	struct acl_parser *p = ctx;
	const char *type = strcmp(name, "ID") == 0 ? "id" : strcmp(name, "URI") == 0 ? "uri" : NULL;

	p->has_list |= strcmp(name, "AccessControlList") == 0;
	if (type && (strpbrk(text, "\"\r\n") || strlen(text) > 256))
		return -EINVAL;
	if (type && *text)
		(void)snprintf(p->grantee, sizeof p->grantee, "%s=\"%.256s\"", type, text);
	if (strcmp(name, "Permission") == 0)
		(void)snprintf(p->permission, sizeof p->permission, "%.15s", text);
	if (strcmp(name, "Owner") == 0)
		memcpy(p->owner, p->grantee, sizeof p->owner);
	if (strcmp(name, "Grant") == 0)
		add_grant(p);
	if (strcmp(name, "Grant") == 0 || strcmp(name, "Owner") == 0)
		p->grantee[0] = p->permission[0] = '\0';
	return 0;
}

bool description_add_grants(struct source_description *d, const char *xml)
{
	struct acl_parser p = {0};
	char lines[LENGTH(permissions) * (GRANTEES_SIZE + 32)] = "";
	size_t len = 0;
	bool is_shared = false;

	if (xml_fields(xml, read_grant, &p) != 0 || !p.has_list)
		return false;
	for (size_t i = 0; i < LENGTH(permissions); i++) {
		if (!*p.grantees[i])
			continue;
		is_shared |= strcmp(p.grantees[i], p.owner) != 0;
		len += (size_t)snprintf(lines + len, sizeof lines - len, "x-amz-grant-%s: %s\n",
					permissions[i][1], p.grantees[i]);
	}
	d->overflows |= p.overflows;
	d->attributes.field[SOURCE_GRANTS] = description_keep(d, is_shared ? lines : "");
	return true;
}
