/*
 * digest - the hashes and CRCs that S3 clients send with their data. Pure.
 */
#ifndef CACHE_NODE_GATEWAY_DIGEST_H
#define CACHE_NODE_GATEWAY_DIGEST_H

#include <gnutls/crypto.h>
#include <stdint.h>

#include "common/base/attr.h"

#define DIGEST_BYTES_MAX 64
#define DIGEST_TEXT_SIZE 136 /* hex or base64, and a part count */

enum digest_kind {
	DIGEST_NONE,
	DIGEST_CRC32,
	DIGEST_CRC32C,
	DIGEST_CRC64NVME,
	DIGEST_SHA1,
	DIGEST_SHA256,
	DIGEST_SHA512,
	DIGEST_MD5,
	DIGEST_KINDS
};

struct digest_type {
	const char *name, *header, *element;
	size_t bytes;
	uint64_t polynomial; /* reflected; 0: not a CRC */
	gnutls_digest_algorithm_t hash;
};
extern const struct digest_type digest_types[DIGEST_KINDS];

/* Set `kind` and zero the rest. DIGEST_NONE ignores its input. */
struct digest {
	enum digest_kind kind;
	uint64_t crc;
	gnutls_hash_hd_t hash;
	bool failed;
};

struct digest_value {
	size_t len; /* 0: none */
	uint8_t bytes[DIGEST_BYTES_MAX];
};

/* Finds a kind by its name, header or XML element. Accepts NULL. */
enum digest_kind digest_find(const char *name);

/* A failure shows in digest_finish(). */
void digest_add(struct digest *d, const void *bytes, size_t len);

/* Extends a CRC by @len bytes whose own CRC is @part. */
void digest_combine(struct digest *d, const struct digest_value *part, uint64_t len);

/* Frees the state and starts over. The value is empty if the library failed. */
struct digest_value digest_finish(struct digest *d);

/* False if either is empty. */
bool digest_equal(const struct digest_value *a, const struct digest_value *b);

/* Convert from and to base64. The first accepts NULL, and is empty unless @text has the length of @kind. */
struct digest_value digest_parse(enum digest_kind kind, const char *text);
MUST_CHECK bool digest_format(const struct digest_value *v, char ret[DIGEST_TEXT_SIZE]);

#endif
