#include "cache-node/gateway/metadata.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define USER_BYTES_MAX   2048
#define CONTENT_TYPE_MAX 1024
#define RESERVED_NAME    "lardertag" /* uploads to the store carry it */

void metadata_init(struct metadata *m, const NsHeaders *from)
{
	m->headers = (NsHeaders){NS_INIT(headers), .metadata = m->user, .other = m->other};
	m->text_len = 0;
	if (!from)
		return;
	m->headers.content_type = from->content_type;
	m->headers.metadata = from->metadata;
	m->headers.n_metadata = from->n_metadata;
	for (size_t i = 0; i + 1 < from->n_other; i += 2)
		if (from->other[i][0] != ':' || strcmp(from->other[i], FIELD_TAGS) == 0)
			metadata_set(m, from->other[i], from->other[i + 1]);
}

void metadata_init_all(struct metadata *m, const NsHeaders *from)
{
	metadata_init(m, from);
	if (!from)
		return;
	m->headers.etag = from->etag;
	m->headers.n_other = 0;
	for (size_t i = 0; i + 1 < from->n_other; i += 2)
		metadata_set(m, from->other[i], from->other[i + 1]);
}

void metadata_inherit(struct metadata *m, const NsHeaders *from)
{
	static const enum source_field own[] = {SOURCE_REDIRECT, SOURCE_STORAGE_CLASS, SOURCE_ENCRYPTION,
						SOURCE_ENCRYPTION_KEY, SOURCE_BUCKET_KEY};
	const char *values[LENGTH(own)];

	for (size_t i = 0; i < LENGTH(own); i++)
		values[i] = metadata_get(&m->headers, source_field_header(own[i]));
	metadata_init(m, from);
	for (size_t i = 0; i < LENGTH(own); i++)
		metadata_replace(m, source_field_header(own[i]), values[i]);
}

void metadata_inherit_storage(struct metadata *m, const NsHeaders *from)
{
	bool encrypts = metadata_get(&m->headers, source_field_header(SOURCE_ENCRYPTION)) != NULL;

	for (enum source_field f = SOURCE_STORAGE_CLASS;
	     f <= (encrypts ? SOURCE_STORAGE_CLASS : SOURCE_BUCKET_KEY); f++)
		if (!metadata_get(&m->headers, source_field_header(f)))
			metadata_set(m, source_field_header(f), metadata_get(from, source_field_header(f)));
}

void metadata_replace(struct metadata *m, const char *name, const char *value)
{
	size_t count = m->headers.n_other;

	m->headers.n_other = 0;
	for (size_t i = 0; i < count; i += 2)
		if (strcmp(m->other[i], name) != 0)
			metadata_set(m, m->other[i], m->other[i + 1]);
	metadata_set(m, name, value && *value ? value : NULL);
}

void metadata_set(struct metadata *m, const char *name, const char *value)
{
	if (!value || m->headers.n_other == LENGTH(m->other))
		return;
	m->other[m->headers.n_other++] = ns_text(name);
	m->other[m->headers.n_other++] = ns_text(value);
}

const char *metadata_get_user(const NsHeaders *h, const char *name)
{
	for (size_t i = 0; h && i + 1 < h->n_metadata; i += 2)
		if (strcmp(h->metadata[i], name) == 0)
			return h->metadata[i + 1];
	return NULL;
}

bool metadata_set_user(struct metadata *m, const char *name, const char *value)
{
	NsHeaders *h = &m->headers;
	size_t at = 0;

	while (at < h->n_metadata && strcmp(h->metadata[at], name) != 0)
		at += 2;
	if (MAX(h->n_metadata, at + 2) > LENGTH(m->user))
		return false;
	for (size_t i = 0; i < h->n_metadata; i++) /* they may be borrowed */
		m->user[i] = h->metadata[i];
	h->metadata = m->user;
	h->n_metadata = MAX(h->n_metadata, at + 2);
	m->user[at] = ns_text(name);
	m->user[at + 1] = ns_text(value);
	return true;
}

void metadata_set_checksum(struct metadata *m, enum digest_kind kind, const char *value, bool composite)
{
	if (!kind)
		return;
	metadata_set(m, FIELD_ALGORITHM, digest_types[kind].name);
	metadata_set(m, FIELD_CHECKSUM, value);
	metadata_set(m, FIELD_CHECKSUM_TYPE, composite ? "COMPOSITE" : "FULL_OBJECT");
}

const char *metadata_get(const NsHeaders *h, const char *name)
{
	for (size_t i = 0; h && i + 1 < h->n_other; i += 2)
		if (strcasecmp(h->other[i], name) == 0)
			return h->other[i + 1];
	return NULL;
}

enum digest_kind metadata_algorithm(const NsHeaders *h)
{
	return digest_find(metadata_get(h, FIELD_ALGORITHM));
}

bool metadata_is_composite(const NsHeaders *h)
{
	const char *type = metadata_get(h, FIELD_CHECKSUM_TYPE);

	return type && strcmp(type, "COMPOSITE") == 0;
}

uint64_t metadata_part(const NsHeaders *h, uint64_t number, uint64_t *ret_from, uint64_t *ret_to)
{
	uint64_t parts = 0, offset = 0;

	for (char *at = ns_text(metadata_get(h, FIELD_PARTS)); at && *at; at += *at != 0) {
		uint64_t count = strtoull(at, &at, 10), size = strtoull(at + (*at != 0), &at, 10);
		if (number > parts && number <= parts + count) {
			*ret_from = offset + (number - parts - 1) * size;
			*ret_to = *ret_from + size;
		}
		parts += count;
		offset += count * size;
	}
	return parts;
}

bool metadata_part_checksum(const NsHeaders *h, uint64_t number, char ret[DIGEST_TEXT_SIZE])
{
	const char *sums = metadata_get(h, FIELD_PART_SUMS);
	size_t len = sums ? strcspn(sums, ",") : 0;

	if (!len || !metadata_algorithm(h) || number - 1 >= strlen(sums) / (len + 1))
		return false;
	(void)snprintf(ret, DIGEST_TEXT_SIZE, "%.*s", (int)len, sums + (number - 1) * (len + 1));
	return true;
}

/* Copies @text without blanks around it, after @before and a comma if that is given. Once full, `text` stays full. */
static char *keep(struct metadata *m, const char *before, const char *text)
{
	char *start = m->text + m->text_len, *to = start;
	size_t len = strlen(text += strspn(text, " \t"));

	while (len && isblank((uint8_t)text[len - 1]))
		len--;
	m->text_len = MIN(m->text_len + (before ? strlen(before) + 1 : 0) + len + 1, sizeof m->text - 1);
	if (m->text_len < sizeof m->text - 1)
		to = mempcpy(before ? mempcpy(mempcpy(to, before, strlen(before)), ",", 1) : to, text, len);
	*to = 0;
	return start;
}

static bool is_printable(const char *text, uint8_t highest)
{
	for (; *text; text++)
		if (iscntrl((uint8_t)*text) || (uint8_t)*text > highest)
			return false;
	return true;
}

static enum s3_code add_user_field(struct metadata *m, const struct request_field *f, struct err *err)
{
	size_t i = 0;

	if (strncasecmp(f->name, META_PREFIX, strlen(META_PREFIX)) != 0)
		return S3_OK;
	char *name = keep(m, NULL, f->name + strlen(META_PREFIX));
	for (char *p = name; *p; p++)
		*p = (char)tolower((uint8_t)*p);
	if (!*name || name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.!#$%&'*+^`|~")] ||
	    !is_printable(f->value, 0xff))
		return S3_FAIL(err, S3_InvalidArgument,
			       "User metadata has a character that a header cannot hold.");
	if (strcmp(name, RESERVED_NAME) == 0) /* a tool has copied it from an object in the store */
		return S3_OK;
	while (i < m->headers.n_metadata && strcmp(m->user[i], name) != 0)
		i += 2;
	if (i == LENGTH(m->user))
		return S3_FAIL(err, S3_MetadataTooLarge, "User metadata can have %d names.",
			       SOURCE_METADATA_MAX);
	m->user[i] = name;
	m->user[i + 1] = keep(m, i < m->headers.n_metadata ? m->user[i + 1] : NULL, f->value);
	m->headers.n_metadata = MAX(m->headers.n_metadata, i + 2);
	return S3_OK;
}

/* aws-chunked describes the request, not the object. */
static const char *content_encoding(struct metadata *m, const struct request *r)
{
	const char *result = NULL;

	for (size_t i = 0; i < r->header_count; i++) {
		if (strcasecmp(r->headers[i].name, "content-encoding") != 0)
			continue;
		char *value = keep(m, NULL, r->headers[i].value);
		for (char *at; (at = strstr(value, "aws-chunked"));) {
			const char *rest = at + strlen("aws-chunked");
			rest += strspn(rest, ", ");
			while (!*rest && at > value && strchr(", ", at[-1]))
				at--;
			memmove(at, rest, strlen(rest) + 1);
		}
		if (*value)
			result = keep(m, result, value);
	}
	return result;
}

static bool is_one_of(const char *value, const char *const *names)
{
	while (*names && strcmp(*names, value) != 0)
		names++;
	return *names != NULL;
}

static enum s3_code check_fields(const NsHeaders *h, bool can_encrypt, struct err *err)
{
	static const char *const methods[] = {"AES256", "aws:kms", "aws:kms:dsse", NULL};
	const char *method = metadata_get(h, source_field_header(SOURCE_ENCRYPTION));

	for (size_t i = 0; i + 1 < h->n_other; i += 2)
		if (h->other[i][0] != ':' && !is_printable(h->other[i + 1], 0xff))
			return S3_FAIL(err, S3_InvalidArgument, "%s has a control character.", h->other[i]);
	if (method && !is_one_of(method, methods))
		return S3_FAIL(err, S3_InvalidArgument,
			       "x-amz-server-side-encryption must be AES256, aws:kms or aws:kms:dsse.");
	if (metadata_get(h, source_field_header(SOURCE_ENCRYPTION_KEY)) &&
	    (!method || strcmp(method, "AES256") == 0))
		return S3_FAIL(err, S3_InvalidArgument,
			       "A KMS key needs x-amz-server-side-encryption: aws:kms.");
	return method && !can_encrypt ? S3_FAIL(err, S3_NotImplemented,
						"This Dataset's store cannot encrypt single objects.")
				      : S3_OK;
}

enum s3_code metadata_parse(struct metadata *m, const struct request *r, bool can_encrypt, struct err *err)
{
	static const enum source_field stored[] = {SOURCE_CACHE_CONTROL,    SOURCE_CONTENT_DISPOSITION,
						   SOURCE_CONTENT_LANGUAGE, SOURCE_EXPIRES,
						   SOURCE_REDIRECT,         SOURCE_STORAGE_CLASS,
						   SOURCE_ENCRYPTION,       SOURCE_ENCRYPTION_KEY,
						   SOURCE_BUCKET_KEY};
	const char *type = request_header(r, "content-type");
	enum s3_code code = tags_from_header(request_header(r, "x-amz-tagging"), m->tags, err);
	size_t bytes = 0;

	metadata_init(m, NULL);
	if (type && (strlen(type) > CONTENT_TYPE_MAX || !is_printable(type, '~')))
		return S3_FAIL(err, S3_InvalidArgument, "Content-Type can have %d ASCII characters.",
			       CONTENT_TYPE_MAX);
	m->headers.content_type = type ? keep(m, NULL, type) : NULL;
	for (size_t i = 0; !code && i < r->header_count; i++)
		code = add_user_field(m, &r->headers[i], err);
	metadata_replace(m, FIELD_TAGS, m->tags);
	for (size_t i = 0; i < LENGTH(stored); i++) {
		const char *name = source_field_header(stored[i]), *value = request_header(r, name);
		metadata_set(m, name, value ? keep(m, NULL, value) : NULL);
	}
	metadata_set(m, "content-encoding", content_encoding(m, r));
	for (size_t i = 0; i < m->headers.n_metadata; i++)
		bytes += strlen(m->user[i]);
	if (bytes > USER_BYTES_MAX || m->text_len == sizeof m->text - 1)
		return S3_FAIL(err, S3_MetadataTooLarge,
			       "User metadata can have 2 KiB, and all stored headers 6 KiB.");
	return code ? code : check_fields(&m->headers, can_encrypt, err);
}
