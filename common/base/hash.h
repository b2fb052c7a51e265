/*
 * hash - SHA-256 content names, a keyed hash for tables and inode numbers, and CRC32C of blocks.
 */
#ifndef COMMON_BASE_HASH_H
#define COMMON_BASE_HASH_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"

#define HASH256_BYTES 32
#define HASH256_HEX   (2 * HASH256_BYTES + 1)

struct hash256 {
	uint8_t bytes[HASH256_BYTES];
};

/* SHA-256 of @len bytes. */
struct hash256 hash256_of(const void *p, size_t len);

/* SHA-256 over several parts, each preceded by its 64-bit length, so that no two lists of parts collide. */
struct hash_part {
	const void *p;
	size_t len;
};
struct hash256 hash256_of_parts(const struct hash_part *parts, size_t count);

/* SHA-256 of bytes that come one after the other. 0 and hands *ret to the caller, who ends it with hash256_sum_free();
 * -ENOMEM. */
struct hash256_sum;
MUST_CHECK int hash256_sum_new(struct hash256_sum **ret);
void hash256_sum_add(struct hash256_sum *s, const void *p, size_t len);
struct hash256 hash256_sum_end(struct hash256_sum *s); /* once, after all was added */
struct hash256_sum *hash256_sum_free(struct hash256_sum *s);
DEFINE_CLEANUP(struct hash256_sum *, hash256_sum_free)

/* Order of the bytes, as memcmp(); and lower-case hexadecimal with its NUL. */
int hash256_compare(const struct hash256 *a, const struct hash256 *b);
void hash256_hex(const struct hash256 *h, char out[HASH256_HEX]);

/* Whether all its bytes are 0, which stands for none. */
static inline bool hash256_is_zero(const struct hash256 *h)
{
	return hash256_compare(h, &(const struct hash256){{0}}) == 0;
}

/* SipHash-2-4 (Aumasson, Bernstein 2012) under a 128-bit key: no input can be made to collide without the key. */
uint64_t siphash24(const uint8_t key[16], const void *p, size_t len);

/* CRC32C (Castagnoli, reflected, as in RFC 3720 B.4) of @len bytes after @crc; start with 0. The fastest way that the processor
 * has. */
uint32_t crc32c(uint32_t crc, const void *p, size_t len);

/* The CRC32C of two pieces, from those of the first and of the second, which has @second_len bytes. */
uint32_t crc32c_combine(uint32_t first, uint32_t second, uint64_t second_len);

/* The ways, each faster than the one before, for tests. */
enum crc32c_way { CRC32C_BYTES, CRC32C_STREAMS, CRC32C_FOLDING };
bool crc32c_can(enum crc32c_way way);
uint32_t crc32c_by(enum crc32c_way way, uint32_t crc, const void *p, size_t len); /* one that it can */

#endif
