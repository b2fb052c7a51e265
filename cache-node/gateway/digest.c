#include "cache-node/gateway/digest.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <zlib.h>

#include "common/base/base64.h"
#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/base/mem.h"

#define TYPE(name, lower, ...) \
	[DIGEST_##name] = {#name, "x-amz-checksum-" lower, "Checksum" #name, __VA_ARGS__}
const struct digest_type digest_types[DIGEST_KINDS] = {
	TYPE(CRC32, "crc32", 4, 0xedb88320, GNUTLS_DIG_UNKNOWN),
	TYPE(CRC32C, "crc32c", 4, 0x82f63b78, GNUTLS_DIG_UNKNOWN),
	TYPE(CRC64NVME, "crc64nvme", 8, 0x9a6c9329ac4bc9b5, GNUTLS_DIG_UNKNOWN),
	TYPE(SHA1, "sha1", 20, 0, GNUTLS_DIG_SHA1),
	TYPE(SHA256, "sha256", 32, 0, GNUTLS_DIG_SHA256),
	TYPE(SHA512, "sha512", 64, 0, GNUTLS_DIG_SHA512),
	TYPE(MD5, "md5", 16, 0, GNUTLS_DIG_MD5),
};

static uint64_t crc64_table[8][256];

static uint64_t times_x(const struct digest_type *t, uint64_t value)
{
	return (value >> 1) ^ (value & 1 ? t->polynomial : 0);
}

static void fill_crc64_table(void)
{
	for (unsigned byte = 0; byte < 256; byte++) {
		uint64_t crc = byte;
		for (unsigned bit = 0; bit < 64; bit++)
			crc64_table[bit / 8][byte] = crc = times_x(&digest_types[DIGEST_CRC64NVME], crc);
	}
}

static uint64_t crc64(uint64_t crc, const uint8_t *p, size_t len)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	uint64_t (*t)[256] = crc64_table;

	(void)pthread_once(&once, fill_crc64_table);
	for (crc = ~crc; len >= 8; p += 8, len -= 8) {
		uint64_t w = crc ^ get_le64(p);
		crc = t[7][w & 255] ^ t[6][w >> 8 & 255] ^ t[5][w >> 16 & 255] ^ t[4][w >> 24 & 255] ^
		      t[3][w >> 32 & 255] ^ t[2][w >> 40 & 255] ^ t[1][w >> 48 & 255] ^ t[0][w >> 56];
	}
	for (; len; len--)
		crc = t[0][(crc ^ *p++) & 255] ^ crc >> 8;
	return ~crc;
}

enum digest_kind digest_find(const char *name)
{
	for (enum digest_kind kind = DIGEST_CRC32; name && kind < DIGEST_KINDS; kind++) {
		const struct digest_type *t = &digest_types[kind];
		if (strcasecmp(name, t->name) == 0 || strcasecmp(name, t->header) == 0 ||
		    strcmp(name, t->element) == 0)
			return kind;
	}
	return DIGEST_NONE;
}

void digest_add(struct digest *d, const void *bytes, size_t len)
{
	if (d->kind == DIGEST_CRC32) {
		d->crc = crc32_z(d->crc, bytes, len);
	} else if (d->kind == DIGEST_CRC32C) {
		d->crc = crc32c((uint32_t)d->crc, bytes, len);
	} else if (d->kind == DIGEST_CRC64NVME) {
		d->crc = crc64(d->crc, bytes, len);
	} else if (d->kind && !d->failed) {
		if (!d->hash && gnutls_hash_init(&d->hash, digest_types[d->kind].hash) != 0)
			d->hash = NULL;
		d->failed = !d->hash || gnutls_hash(d->hash, bytes, len) != 0;
	}
}

/* Multiplies polynomials modulo that of the CRC. The highest bit stands for 1. */
static uint64_t multiply(const struct digest_type *t, uint64_t a, uint64_t b)
{
	uint64_t product = 0;

	for (size_t bit = 8 * t->bytes; bit-- > 0; b = times_x(t, b))
		product ^= a >> bit & 1 ? b : 0;
	return product;
}

void digest_combine(struct digest *d, const struct digest_value *part, uint64_t len)
{
	const struct digest_type *t = &digest_types[d->kind];

	for (uint64_t power = UINT64_C(1) << (8 * t->bytes - 9); len;
	     len >>= 1, power = multiply(t, power, power))
		if (len & 1)
			d->crc = multiply(t, d->crc, power);
	for (size_t i = 0; i < part->len; i++)
		d->crc ^= (uint64_t)part->bytes[i] << 8 * (part->len - 1 - i);
}

struct digest_value digest_finish(struct digest *d)
{
	digest_add(d, "", 0);
	struct digest_value v = {.len = d->failed ? 0 : digest_types[d->kind].bytes};
	if (d->hash)
		gnutls_hash_deinit(d->hash, v.bytes);
	else
		for (size_t i = v.len; i-- > 0; d->crc >>= 8)
			v.bytes[i] = (uint8_t)d->crc;
	*d = (struct digest){.kind = d->kind};
	return v;
}

bool digest_equal(const struct digest_value *a, const struct digest_value *b)
{
	return a->len && a->len == b->len && memcmp(a->bytes, b->bytes, a->len) == 0;
}

struct digest_value digest_parse(enum digest_kind kind, const char *text)
{
	char bytes[BASE64_DECODED_MAX(DIGEST_TEXT_SIZE)];
	struct digest_value v = {0};

	if (!text || strlen(text) >= DIGEST_TEXT_SIZE || base64_decode(text, bytes, &v.len) ||
	    v.len != digest_types[kind].bytes)
		return (struct digest_value){0};
	memcpy(v.bytes, bytes, v.len);
	return v;
}

bool digest_format(const struct digest_value *v, char ret[DIGEST_TEXT_SIZE])
{
	CLEANUP(free_str) char *text = v->len ? base64_encode(v->bytes, v->len, false) : NULL;

	return text && snprintf(ret, DIGEST_TEXT_SIZE, "%s", text) > 0;
}
