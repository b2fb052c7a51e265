/* checksum - a checksum that somebody announced, computed along over bytes as they pass. Pure. */
#ifndef COMMON_SOURCE_WEB_CHECKSUM_H
#define COMMON_SOURCE_WEB_CHECKSUM_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"

enum checksum_kind { CHECKSUM_NONE, CHECKSUM_SHA256, CHECKSUM_CRC32C, CHECKSUM_CRC32 };

struct checksum {
	enum checksum_kind kind;
	uint8_t want[32];
	void *md; /* SHA256 while it is computed */
	uint32_t crc;
	/* SHA256 of the rest of a message: the state after its first bytes, and how many zeros end it. */
	uint8_t state[32];
	uint64_t before, zeros;
};

/* "sha256:" and 64, "crc32c:" or "crc32:" and 8 hex digits; or a text of checksum_of_rest(). False: none; @c has no kind then. */
MUST_CHECK bool checksum_parse(struct checksum *c, const char *text);

/* Begins anew. 0 or -ENOMEM. A checksum without a kind takes all, and agrees. */
MUST_CHECK int checksum_start(struct checksum *c);
void checksum_add(struct checksum *c, const void *p, size_t len);

/* All bytes were added: 0, or -ERR_CORRUPT with words. */
MUST_CHECK int checksum_check(struct checksum *c, struct err *err);

/* Ends a SHA-256, and returns it as checksum_parse() takes it. The caller frees it. NULL without memory. */
MUST_CHECK char *checksum_result(struct checksum *c);

/* The same for the bytes that must follow the @before bytes of @c so far, a multiple of 64, and be followed by @zeros zero bytes,
 * for all of them to have the SHA-256 that @c wants. */
MUST_CHECK char *checksum_of_rest(const struct checksum *c, uint64_t before, uint64_t zeros);

/* Frees what a start took. */
void checksum_done(struct checksum *c);

#endif
