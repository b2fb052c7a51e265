/*
 * dialect - registers that hold a number, as the masters and etcd have them: a dataset whose one source has the number in its path,
 * or a key whose value is that very path. Pure.
 */
#ifndef BENCH_LOAD_DIALECT_H
#define BENCH_LOAD_DIALECT_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"

#define VALUE_BYTES_MIN 24u
#define VALUE_BYTES_MAX 4000u
#define SPACE_BYTES_MAX 63u
#define REQUEST_BESIDES 256u /* bytes of a request beside its value */

struct wish {
	const char *space; /* of the keys */
	uint64_t key;
	uint64_t value;           /* to be written, not 0 */
	uint32_t bytes;           /* that it takes */
	uint64_t session, number; /* of a write, where there are sessions */
};

struct dialect {
	const char *open, *write, *read; /* paths of methods; .open NULL: there are no sessions */
	/* Requests into @out of REQUEST_BESIDES + w->bytes; return their bytes. */
	size_t (*write_request)(const struct wish *w, uint8_t *out);
	size_t (*read_request)(const struct wish *w, uint8_t *out);
	/* The value in the answer to a read; 0: there is none. */
	uint64_t (*value_of)(const uint8_t *answer, size_t len);
};

/* The two that there are. */
extern const struct dialect dialect_larder, dialect_etcd;

/* The session in the answer to .open, whose request is empty; 0: there is none. */
uint64_t dialect_session_of(const uint8_t *answer, size_t len);

#endif
