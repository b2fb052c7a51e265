/* test_roots - the smallest roots of manifests (docs/formats/manifest.md) that name given chunks. For tests and the simulator. */
#ifndef METADATA_CHUNK_TEST_ROOTS_H
#define METADATA_CHUNK_TEST_ROOTS_H

#include <string.h>

#include "common/base/hash.h"

#define TEST_ROOT_MAX(count) (64u + 37u * (count))

/* Writes one that names 1 to 100 chunks into @out; returns its bytes. */
static inline size_t test_root(const struct hash256 *names, uint32_t count, uint8_t *out)
{
	static const uint8_t magic[8] = {'L', 'D', 'R', 'R', 1};
	uint8_t *p = out + 64;

	memset(out, 0, 64);
	memcpy(out, magic, sizeof magic);
	out[8] = out[10] = out[63] = (uint8_t)count; /* entries, directories, chunks */
	for (uint32_t i = 0; i < count; i++) {
		*p++ = i ? 2 : 0; /* its first key: the root, then "\1/", "\2/"... */
		if (i) {
			*p++ = (uint8_t)i;
			*p++ = '/';
		}
		memcpy(p, names[i].bytes, HASH256_BYTES);
		p += HASH256_BYTES;
		*p++ = 1;  /* entries */
		*p++ = 64; /* bytes */
	}
	return (size_t)(p - out);
}

#endif
