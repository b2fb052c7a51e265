/*
 * capability - a master's word that a node may show a dataset to a pod (docs/formats/capability.md, docs/design/security.md).
 *
 * It is signed by an Ed25519 key that lives in one master's memory, and brings along that master's voucher for the key. So a node
 * needs nothing to check it but the authority that it trusts anyway, and masters share no secret.
 *
 * The time is handed in. Threads: a signer is used by one at a time; any may check.
 */
#ifndef COMMON_CAPABILITY_CAPABILITY_H
#define COMMON_CAPABILITY_CAPABILITY_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/tls/tls.h"

#define CAPABILITY_LIFE_S   600
#define CAPABILITY_SKEW_S   300 /* that the clock of a node may be behind the masters' */
#define CAPABILITY_NAME_MAX 255 /* bytes of a dataset's name, or a node's */
#define CAPABILITY_READ     1u
#define CAPABILITY_WRITE    2u

struct capability {
	char dataset[CAPABILITY_NAME_MAX + 1]; /* "namespace/name" */
	char node[CAPABILITY_NAME_MAX + 1];    /* that asked for it, and alone takes it */
	uint64_t first_version, last_version;  /* from and to, both with them */
	uint32_t rights;
	int64_t expires_s; /* since 1970 */
};

struct capability_signer;

/* Signs in the name of @tls, which is borrowed for its life. 0 and hands *ret to the caller; -ENOMEM. */
MUST_CHECK int capability_signer_new(struct tls *tls, struct capability_signer **ret);

/* Frees @s (NULL is fine) with its key, returns NULL. What it has signed holds on. */
struct capability_signer *capability_signer_free(struct capability_signer *s);
DEFINE_CLEANUP(struct capability_signer *, capability_signer_free)

/* @c as bytes, which are handed to the caller (mem_free()). Its names are not empty. 0; -EFBIG, -ENOMEM. */
MUST_CHECK int capability_sign(struct capability_signer *s, const struct capability *c, uint8_t **ret,
			       size_t *ret_len);

/* Whether @bytes, from anybody, are signed by a master and are for the node that @tls is. 0 and what they say; with words:
 * -EKEYREJECTED, -ENOMEM. */
MUST_CHECK int capability_open(struct tls *tls, const uint8_t *bytes, size_t len, int64_t now_s,
			       struct capability *ret, struct err *err);

/* Whether @c lets @version of @dataset be read now; version 0: any of them. 0; with words: -EKEYREJECTED (its time is over),
 * -EACCES (it is for something else). */
MUST_CHECK int capability_allows(const struct capability *c, const char *dataset, uint64_t version,
				 int64_t now_s, struct err *err);

#endif
