/*
 * voucher - the holder of an identity stands for something, to whoever trusts the same authority and without a connection: a
 * signature by its key, and the certificates that lead from there to the authority (docs/formats/capability.md).
 *
 * Threads: any.
 */
#ifndef COMMON_TLS_VOUCHER_H
#define COMMON_TLS_VOUCHER_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/tls/tls.h"

#define VOUCHER_MAX 16384u /* bytes; one with a bridge has about 1,000 */

struct voucher {
	uint8_t bytes[VOUCHER_MAX];
	size_t len;
};

/* Stands for @what, as long as the certificate holds that @t has now. 0; -EFBIG (its certificates are too long), -ENOMEM. */
MUST_CHECK int voucher_make(struct tls *t, const struct hash256 *what, struct voucher *ret);

struct voucher_claim {
	const uint8_t *bytes; /* of a voucher, from anybody */
	size_t len;
	struct hash256 what;
	unsigned roles; /* of enum tls_role: who may stand for it */
	int64_t now_s;
};

/* Whether somebody of @t's authority and domain stands for it. 0; with words: -EACCES, -ENOMEM. */
MUST_CHECK int voucher_check(struct tls *t, const struct voucher_claim *c, struct err *err);

#endif
