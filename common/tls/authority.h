/*
 * authority - who gives out certificates of one domain (docs/design/security.md).
 *
 * It is a root: a key, and a certificate that others trust. When it is replaced, the old root signs the new one once (the bridge),
 * and its key is forgotten. The new one signs from then on, and shows the bridge too, so that whoever has heard only of the old
 * root accepts what it signs; the old one is trusted until nothing that it has signed holds any more.
 *
 * Makes no syscalls but for OpenSSL's randomness; the time is handed in. Threads: one at a time.
 */
#ifndef COMMON_TLS_AUTHORITY_H
#define COMMON_TLS_AUTHORITY_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"
#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/tls/name.h"

#define AUTHORITY_REQUEST_MAX 4096 /* bytes of a request; one with an RSA key of 4,096 bits has 1,200 */
#define AUTHORITY_HOSTS_MAX   16

struct authority;

/* Makes a root for @domain. 0 and hands *ret to the caller; with words: -EINVAL (that is no domain), -ENOMEM. */
MUST_CHECK int authority_new(const char *domain, int64_t now_s, struct authority **ret, struct err *err);

/* Frees @a (NULL is fine) with its key, returns NULL. */
struct authority *authority_free(struct authority *a);
DEFINE_CLEANUP(struct authority *, authority_free)

/* All of @a as PEM, with its key: whoever writes it cleans the text. And back: 0 and hands *ret to the caller; -EINVAL with words.
 * The text is the caller's; NULL: out of memory. */
char *authority_encode(const struct authority *a);
MUST_CHECK int authority_decode(const char *text, size_t len, struct authority **ret, struct err *err);

/* Replaces the root; the old one is trusted until @until_s. 0; with words: -EBUSY (the one before is trusted still), -ENOMEM. */
MUST_CHECK int authority_rotate(struct authority *a, int64_t now_s, int64_t until_s, struct err *err);

/* Whom to trust at @now_s, as PEM; owned by the caller, NULL: out of memory. */
char *authority_bundle(const struct authority *a, int64_t now_s);

/* What there is to tell about @a. */
struct authority_status {
	const char *domain; /* the authority's */
	int64_t begin_s, end_s;
	int64_t old_end_s; /* until when the root before it is trusted; 0: there is none */
	struct hash256 fingerprint;
};
struct authority_status authority_status(const struct authority *a); /* borrows from @a */

/* ---- certificates ---- */

struct authority_holder {
	struct tls_name name;
	int64_t begin_s, life_s; /* the life as it was wished */
};

/* Who the @certificate (PEM) is for that @a or the one before it has signed, whether it holds still or not. 0; with words: -EACCES
 * (it is of somebody else), -EINVAL. */
MUST_CHECK int authority_recognize(const struct authority *a, const char *certificate,
				   struct authority_holder *ret, struct err *err);

struct authority_wish {
	enum tls_role role;
	const char *name;
	const char *const
		*hosts; /* names and addresses, for clients that look at them; ended by NULL, or NULL */
	const char
		*like; /* a certificate of the same holder (PEM) whose names, hosts too, are taken; or NULL */
	int64_t now_s, life_s;
};

/* Checks a request (tls/request.h) of whoever it comes from: 0 and the hash of its key; -EINVAL with words. */
MUST_CHECK int authority_check(const uint8_t *request, size_t len, struct hash256 *ret_key, struct err *err);

/* Certifies that the key of the @request is @w's. 0 with *ret owned by the caller: the certificate and the bridge, as PEM; with
 * words: -EINVAL, -ENOMEM. */
MUST_CHECK int authority_certify(const struct authority *a, const uint8_t *request, size_t len,
				 const struct authority_wish *w, char **ret, struct err *err);

/* As PEM. The caller wipes the key, and frees all three. */
struct server_identity {
	char *root, *certificate, *key;
};

/* Makes a root and one server certificate for @hosts (as in struct authority_wish), both for ten years. The root's key is
 * discarded, so whoever trusts it trusts nothing else. 0; with a message: -EINVAL, -ENOMEM. */
MUST_CHECK int authority_new_for_server(const char *const *hosts, int64_t now_s, struct server_identity *ret,
					struct err *err);

#endif
