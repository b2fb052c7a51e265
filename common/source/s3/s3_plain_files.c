#include "common/source/s3/s3_plain_files.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/base/percent.h"
#include "common/source/link_object.h"
#include "common/source/web/response.h"
#include "common/source/web/xml_fields.h"

struct parser {
	s3_plain_file_fn *visit;
	void *ctx;
	bool is_encoded;
	char key[XML_FIELD_SIZE];
	struct listed_object {
		struct etag etag;
		bool has_key, has_type, has_metadata, has_link_mode, has_checksum, has_crc32c;
	} object;
};

static void take_key(struct parser *p, const char *text)
{
	(void)snprintf(p->key, sizeof p->key, "%s", text);
	for (char *plus = p->key; p->is_encoded && (plus = strchr(plus, '+'));)
		*plus = ' ';
	if (p->is_encoded)
		p->key[percent_decode(p->key, strlen(p->key))] = '\0';
	p->object.has_key = true;
}

static int on_element(void *parser, const char *name, const char *text)
{
	struct parser *p = parser;
	struct listed_object *o = &p->object;

	if (strcmp(name, "Key") == 0) {
		take_key(p, text);
	} else if (strcmp(name, "ETag") == 0) {
		const struct validator v = etag_validator(text, strlen(text));
		o->etag = etag_parse(v.bytes, v.len);
	} else if (strcmp(name, "ChecksumAlgorithm") == 0) {
		o->has_checksum |= strncmp(text, "CRC", 3) == 0 || strncmp(text, "SHA", 3) == 0;
		o->has_crc32c |= strcasecmp(text, "CRC32C") == 0;
	} else if (strcasecmp(name, "content-type") == 0) {
		o->has_type = true;
	} else if (strcasecmp(name, "x-amz-meta-mode") == 0) {
		o->has_link_mode = strcmp(text, LINK_OBJECT_MODE) == 0;
	} else if (strcmp(name, "UserMetadata") == 0) {
		o->has_metadata = o->has_type; /* an empty element proves nothing */
	} else if (strcmp(name, "Contents") == 0) {
		if (o->has_key && !o->has_link_mode &&
		    (o->has_metadata || (o->has_checksum && !o->has_crc32c)))
			p->visit(p->ctx, p->key, &o->etag);
		*o = (struct listed_object){0};
	}
	return 0;
}

int s3_plain_files(const char *xml, s3_plain_file_fn *visit, void *ctx)
{
	struct parser p = {
		.visit = visit, .ctx = ctx, .is_encoded = strstr(xml, "<EncodingType>url<") != NULL};

	return xml_fields(xml, on_element, &p);
}
