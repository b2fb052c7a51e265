/*
 * revoked - holders whose certificates count no more, however good they are: a set of texts "ROLE/NAME" that never changes
 * (docs/design/security.md). NULL is the empty set. Pure.
 *
 * Threads: any.
 */
#ifndef COMMON_TLS_REVOKED_H
#define COMMON_TLS_REVOKED_H

#include <stddef.h>

#include "common/base/attr.h"
#include "common/tls/name.h"

struct revoked;

/* Copies the @count @holders, which may come in any order. 0 and hands *ret to the caller; -ENOMEM. */
MUST_CHECK int revoked_new(char *const *holders, size_t count, struct revoked **ret);

/* One more who has it, and one less; the second returns NULL. */
struct revoked *revoked_ref(struct revoked *r);
struct revoked *revoked_unref(struct revoked *r);
DEFINE_CLEANUP(struct revoked *, revoked_unref)

/* Whether @who is in it; the domain is not looked at. */
bool revoked_has(const struct revoked *r, const struct tls_name *who);

/* Whether both have the same holders. */
bool revoked_equal(const struct revoked *a, const struct revoked *b);

#endif
