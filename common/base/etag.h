/*
 * etag - an S3 ETag in binary form. It is kept for objects whose validator is a version id, so that the gateway can show it.
 * It never identifies cached data.
 */
#ifndef COMMON_BASE_ETAG_H
#define COMMON_BASE_ETAG_H

#include <stddef.h>
#include <stdint.h>

#define ETAG_TEXT_SIZE 39 /* 32 hex digits, a dash, 5 digits and NUL */

/* Stored as it is (docs/formats/manifest.md). All zero: unknown. */
struct etag {
	uint8_t md5[16];
	uint8_t parts[2]; /* little-endian; 0 unless the object was uploaded in parts */
};

/* Two unknown ETags are equal. */
bool etag_equal(const struct etag *a, const struct etag *b);
bool etag_is_known(const struct etag *e);

/* Without quotes. */
void etag_format(const struct etag *e, char ret[ETAG_TEXT_SIZE]);

/* Unknown unless etag_format() gives back exactly these bytes. */
struct etag etag_parse(const void *bytes, size_t len);

/* Unknown unless @md5 encodes 16 bytes. */
struct etag etag_from_base64(const char *md5);

#endif
