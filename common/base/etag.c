#include "common/base/etag.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/base64.h"
#include "common/base/bytes.h"

bool etag_equal(const struct etag *a, const struct etag *b)
{
	return memcmp(a, b, sizeof *a) == 0;
}

bool etag_is_known(const struct etag *e)
{
	static const struct etag unknown;

	return !etag_equal(e, &unknown);
}

void etag_format(const struct etag *e, char ret[ETAG_TEXT_SIZE])
{
	hex_encode(e->md5, sizeof e->md5, ret);
	if (get_le16(e->parts))
		(void)snprintf(ret + 32, ETAG_TEXT_SIZE - 32, "-%u", get_le16(e->parts));
}

struct etag etag_parse(const void *bytes, size_t len)
{
	char text[ETAG_TEXT_SIZE] = "";
	struct etag e, unknown = {.parts = {0}};

	if (len < 32 || len >= sizeof text)
		return unknown;
	memcpy(text, bytes, len);
	text[32] = '\0';
	if (hex_decode(text, e.md5, sizeof e.md5) != 0)
		return unknown;
	put_le16(e.parts, (uint16_t)strtoul(text + 33, NULL, 10));
	etag_format(&e, text);
	return strlen(text) == len && memcmp(text, bytes, len) == 0 ? e : unknown;
}

struct etag etag_from_base64(const char *md5)
{
	char bytes[BASE64_DECODED_MAX(24)];
	struct etag e = {.parts = {0}};
	size_t len;

	if (strlen(md5) == 24 && base64_decode(md5, bytes, &len) == 0 && len == sizeof e.md5)
		memcpy(e.md5, bytes, len);
	return e;
}
