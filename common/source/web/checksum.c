/* EVP cannot save and restore the state of a hash, so SHA-256 uses OpenSSL's older calls. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include "common/source/web/checksum.h"

#include <errno.h>
#include <inttypes.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <string.h>
#include <zlib.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"

enum { HEX_DIGITS = 2 * SHA256_DIGEST_LENGTH, ZEROS_MAX = 1 << 20 };

static const struct {
	const char *name; /* with the colon */
	enum checksum_kind kind;
	size_t bytes;
} kinds[] = {
	{"sha256:", CHECKSUM_SHA256, 32},
	{"crc32c:", CHECKSUM_CRC32C, 4},
	{"crc32:", CHECKSUM_CRC32, 4},
};

/* STATE,BEFORE,ZEROS */
static bool parse_rest(struct checksum *c, const char *text)
{
	char copy[HEX_DIGITS + 48], *rest = copy;

	(void)snprintf(copy, sizeof copy, "%s", text);
	const char *state = strsep(&rest, ","), *before = strsep(&rest, ",");
	return rest && strlen(state) == HEX_DIGITS && hex_decode(state, c->state, sizeof c->state) == 0 &&
	       number_parse(before, UINT64_MAX / 8, &c->before) == 0 && c->before % SHA256_CBLOCK == 0 &&
	       number_parse(rest, ZEROS_MAX, &c->zeros) == 0;
}

bool checksum_parse(struct checksum *c, const char *text)
{
	*c = (struct checksum){.kind = CHECKSUM_NONE};
	for (size_t i = 0; i < LENGTH(kinds); i++) {
		size_t skip = strlen(kinds[i].name);
		if (strncmp(text, kinds[i].name, skip) != 0)
			continue;
		const char *comma = kinds[i].kind == CHECKSUM_SHA256 ? strchr(text, ',') : NULL;
		char hex[HEX_DIGITS + 2];
		(void)snprintf(hex, sizeof hex, "%.*s",
			       comma ? (int)MIN(comma - text - (ptrdiff_t)skip, HEX_DIGITS + 1)
				     : HEX_DIGITS + 1,
			       text + skip);
		if (strlen(hex) != 2 * kinds[i].bytes || hex_decode(hex, c->want, kinds[i].bytes) != 0 ||
		    (comma && !parse_rest(c, comma + 1)))
			return false;
		c->kind = kinds[i].kind;
		return true;
	}
	return false;
}

int checksum_start(struct checksum *c)
{
	c->crc = 0;
	if (c->kind != CHECKSUM_SHA256)
		return 0;
	SHA256_CTX *md = c->md = c->md ? c->md : mem_alloc(sizeof *md);
	if (!md)
		return -ENOMEM;
	(void)SHA256_Init(md);
	for (size_t i = 0; c->before && i < LENGTH(md->h); i++)
		md->h[i] = get_le32(c->state + 4 * i);
	md->Nl = (uint32_t)(c->before * 8);
	md->Nh = (uint32_t)(c->before * 8 >> 32);
	return 0;
}

void checksum_add(struct checksum *c, const void *p, size_t len)
{
	if (c->kind == CHECKSUM_SHA256)
		(void)SHA256_Update(c->md, p, len);
	else if (c->kind == CHECKSUM_CRC32C)
		c->crc = crc32c(c->crc, p, len);
	else if (c->kind == CHECKSUM_CRC32)
		c->crc = (uint32_t)crc32_z(c->crc, p, len);
}

int checksum_check(struct checksum *c, struct err *err)
{
	static const uint8_t zeros[SHA256_CBLOCK];
	uint8_t got[SHA256_DIGEST_LENGTH] = {0};
	char want_hex[65], got_hex[65];
	size_t len = c->kind == CHECKSUM_SHA256 ? 32 : 4;

	if (c->kind == CHECKSUM_NONE)
		return 0;
	for (uint64_t at = 0; at < c->zeros; at += sizeof zeros)
		checksum_add(c, zeros, MIN(sizeof zeros, c->zeros - at));
	if (c->kind == CHECKSUM_SHA256)
		(void)SHA256_Final(got, c->md);
	for (size_t i = 0; c->kind != CHECKSUM_SHA256 && i < 4; i++)
		got[i] = (uint8_t)(c->crc >> (24 - 8 * i));
	if (memcmp(got, c->want, len) == 0)
		return 0;
	hex_encode(c->want, len, want_hex);
	hex_encode(got, len, got_hex);
	return err_set(err, -ERR_CORRUPT, "checksum mismatch: got %s, expected %s", got_hex, want_hex);
}

char *checksum_result(struct checksum *c)
{
	uint8_t got[SHA256_DIGEST_LENGTH];
	char hex[HEX_DIGITS + 1];

	(void)SHA256_Final(got, c->md);
	hex_encode(got, sizeof got, hex);
	return mem_printf("sha256:%s", hex);
}

char *checksum_of_rest(const struct checksum *c, uint64_t before, uint64_t zeros)
{
	const SHA256_CTX *md = c->md;
	uint8_t state[sizeof c->state];
	char want_hex[HEX_DIGITS + 1], state_hex[HEX_DIGITS + 1];

	for (size_t i = 0; i < LENGTH(md->h); i++)
		put_le32(state + 4 * i, md->h[i]);
	hex_encode(c->want, sizeof c->want, want_hex);
	hex_encode(state, sizeof state, state_hex);
	return mem_printf("sha256:%s,%s,%" PRIu64 ",%" PRIu64, want_hex, state_hex, before, zeros);
}

void checksum_done(struct checksum *c)
{
	c->md = mem_free(c->md);
}
