#include "common/base/hash.h"

#include <errno.h>
#include <openssl/evp.h>
#include <stdatomic.h>
#include <string.h>

#include "common/base/attr.h"
#include "common/base/bytes.h"

/* With EVP_sha256() every sum looks its implementation up by name, under a lock of the process: that takes longer than to sum up
 * a name (crypto(7), "Performance"). */
static const EVP_MD *sha256(void)
{
	static EVP_MD *_Atomic kept;
	EVP_MD *first = atomic_load(&kept);

	if (first)
		return first;
	EVP_MD *fetched = EVP_MD_fetch(NULL, "SHA256", NULL);
	if (!atomic_compare_exchange_strong(&kept, &first, fetched))
		EVP_MD_free(fetched); /* another thread was faster */
	return EVP_sha256();
}

struct hash256 hash256_of(const void *p, size_t len)
{
	struct hash256 h;

	CHECK(EVP_Digest(p, len, h.bytes, NULL, sha256(), NULL) == 1);
	return h;
}

struct hash256 hash256_of_parts(const struct hash_part *parts, size_t count)
{
	struct hash256 h;
	EVP_MD_CTX *ctx = EVP_MD_CTX_new();

	CHECK(ctx != NULL);
	CHECK(EVP_DigestInit_ex(ctx, sha256(), NULL) == 1);
	for (size_t i = 0; i < count; i++) {
		uint8_t len[8];
		put_le64(len, parts[i].len);
		CHECK(EVP_DigestUpdate(ctx, len, sizeof len) == 1);
		CHECK(EVP_DigestUpdate(ctx, parts[i].p, parts[i].len) == 1);
	}
	CHECK(EVP_DigestFinal_ex(ctx, h.bytes, NULL) == 1);
	EVP_MD_CTX_free(ctx);
	return h;
}

/* The library's own context under our name. */
static EVP_MD_CTX *context(struct hash256_sum *s)
{
	return (EVP_MD_CTX *)(void *)s;
}

int hash256_sum_new(struct hash256_sum **ret)
{
	EVP_MD_CTX *ctx = EVP_MD_CTX_new();

	if (!ctx || EVP_DigestInit_ex(ctx, sha256(), NULL) != 1) {
		EVP_MD_CTX_free(ctx);
		return -ENOMEM;
	}
	*ret = (struct hash256_sum *)(void *)ctx;
	return 0;
}

void hash256_sum_add(struct hash256_sum *s, const void *p, size_t len)
{
	CHECK(EVP_DigestUpdate(context(s), p, len) == 1);
}

struct hash256 hash256_sum_end(struct hash256_sum *s)
{
	struct hash256 h;

	CHECK(EVP_DigestFinal_ex(context(s), h.bytes, NULL) == 1);
	return h;
}

struct hash256_sum *hash256_sum_free(struct hash256_sum *s)
{
	EVP_MD_CTX_free(context(s));
	return NULL;
}

int hash256_compare(const struct hash256 *a, const struct hash256 *b)
{
	return memcmp(a->bytes, b->bytes, sizeof a->bytes);
}

void hash256_hex(const struct hash256 *h, char out[HASH256_HEX])
{
	hex_encode(h->bytes, sizeof h->bytes, out);
}

static uint64_t rotl(uint64_t x, int b)
{
	return x << b | x >> (64 - b);
}

static inline void sip_round(uint64_t v[4])
{
	v[0] += v[1];
	v[1] = rotl(v[1], 13) ^ v[0];
	v[0] = rotl(v[0], 32);
	v[2] += v[3];
	v[3] = rotl(v[3], 16) ^ v[2];
	v[0] += v[3];
	v[3] = rotl(v[3], 21) ^ v[0];
	v[2] += v[1];
	v[1] = rotl(v[1], 17) ^ v[2];
	v[2] = rotl(v[2], 32);
}

uint64_t siphash24(const uint8_t key[16], const void *p, size_t len)
{
	uint64_t k0 = get_le64(key), k1 = get_le64(key + 8);
	uint64_t v[4] = {k0 ^ 0x736f6d6570736575ULL, k1 ^ 0x646f72616e646f6dULL, k0 ^ 0x6c7967656e657261ULL,
			 k1 ^ 0x7465646279746573ULL};
	const uint8_t *in = p;
	size_t whole = len & ~(size_t)7;

	for (size_t i = 0; i < whole; i += 8) {
		uint64_t m = get_le64(in + i);
		v[3] ^= m;
		sip_round(v);
		sip_round(v);
		v[0] ^= m;
	}
	uint64_t m = (uint64_t)len << 56;
	if (len > whole && whole) /* the last eight bytes, without those that were taken */
		m |= get_le64(in + len - 8) >> (64 - 8 * (len - whole));
	for (size_t i = 0; !whole && i < len; i++)
		m |= (uint64_t)in[i] << 8 * i;
	v[3] ^= m;
	sip_round(v);
	sip_round(v);
	v[0] ^= m;
	v[2] ^= 0xff;
	for (int i = 0; i < 4; i++)
		sip_round(v);
	return v[0] ^ v[1] ^ v[2] ^ v[3];
}

/* The product of two polynomials modulo that of CRC32C, with the bits reflected. */
static uint32_t crc32c_multiply(uint32_t a, uint32_t b)
{
	uint32_t product = 0;

	for (uint32_t bit = UINT32_C(1) << 31; bit; bit >>= 1) {
		product ^= a & bit ? b : 0;
		b = b >> 1 ^ (b & 1 ? UINT32_C(0x82f63b78) : 0);
	}
	return product;
}

uint32_t crc32c_combine(uint32_t first, uint32_t second, uint64_t second_len)
{
	for (uint32_t power = UINT32_C(1) << 23; second_len; second_len >>= 1) { /* x to the 8th */
		first = second_len & 1 ? crc32c_multiply(power, first) : first;
		power = crc32c_multiply(power, power);
	}
	return first ^ second;
}
