/*
 * name - who somebody is, as their certificate says it: a URI of the form spiffe://DOMAIN/ROLE/NAME (SPIFFE ID, section 2).
 *
 * The domain is one installation of Larder; the role says what its holder may do; the name tells two holders of one role apart.
 * An address proves nothing and is never looked at. Pure.
 */
#ifndef COMMON_TLS_NAME_H
#define COMMON_TLS_NAME_H

#include <stddef.h>

#include "common/base/attr.h"

#define TLS_LABEL_MAX 253                      /* characters of a domain or a name */
#define TLS_URI_MAX   (2 * TLS_LABEL_MAX + 32) /* of a whole URI, with its NUL */

/* Bits, so that several can be let in at once. */
enum tls_role {
	TLS_MASTER = 1,   /* speaks Raft */
	TLS_NODE = 2,     /* serves pods of one machine */
	TLS_OPERATOR = 4, /* reconciles documents, changes the membership */
	TLS_CLIENT = 8,   /* a person's command line, or a program of theirs */
};

struct tls_name {
	enum tls_role role;
	char domain[TLS_LABEL_MAX + 1], name[TLS_LABEL_MAX + 1];
};

/* Parses @len bytes of a URI, which need no NUL. Domain and name have 1 to TLS_LABEL_MAX characters: letters, digits, '.',
 * '-', '_'; no capitals in a domain. 0 or -EINVAL. */
MUST_CHECK int tls_name_parse(const char *uri, size_t len, struct tls_name *ret);

/* Writes the URI of @name. */
void tls_name_format(const struct tls_name *name, char out[TLS_URI_MAX]);

/* A holder is a name without its domain: "ROLE/NAME". Parsing leaves the domain empty; 0 or -EINVAL. */
#define TLS_HOLDER_MAX (TLS_LABEL_MAX + 16)
MUST_CHECK int tls_holder_parse(const char *text, struct tls_name *ret);
void tls_holder_format(const struct tls_name *name, char out[TLS_HOLDER_MAX]);

/* "master", "node"...; of several roles "master or node", NULL-safe for none ("nobody"). @out holds them all. */
#define TLS_ROLES_MAX 48
const char *tls_roles_text(unsigned roles, char out[TLS_ROLES_MAX]);

#endif
