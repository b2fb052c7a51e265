/*
 * keyring - credentials by namespace and name, as messages. What leaves it is wiped.
 *
 * Threads: one at a time. Pure.
 */
#ifndef COMMON_DATASET_KEYRING_H
#define COMMON_DATASET_KEYRING_H

#include <stddef.h>

#include "api/larder/v1/types.pb-c.h"
#include "common/base/attr.h"

#define KEYRING_MAX       16384u
#define KEYRING_BYTES_MAX (64u << 20) /* of all, packed */

/* All zero: empty. */
struct keyring {
	Larder__V1__Credential **items; /* owned, sorted */
	size_t count, bytes;
};

/* Wipes and frees all; @k may be used again. */
void keyring_done(struct keyring *k);

/* Borrowed until that one is put or dropped; NULL: there is none. */
Larder__V1__Credential *keyring_get(const struct keyring *k, const char *namespace_, const char *name);

/* The place in .items of the first one whose name comes after that of @c. */
size_t keyring_after(const struct keyring *k, const Larder__V1__Credential *c);

/* Keeps a copy of @c in the place of any of its name. 0; -ENOSPC, -ENOMEM: nothing changed. */
MUST_CHECK int keyring_put(struct keyring *k, const Larder__V1__Credential *c);

/* The same of its name and generation alone. */
MUST_CHECK int keyring_note(struct keyring *k, const Larder__V1__Credential *c);

/* Also where there is none. */
void keyring_drop(struct keyring *k, const char *namespace_, const char *name);

/* A copy that leaves no other behind, for secret_message_free(); NULL: out of memory. */
Larder__V1__Credential *credential_copy(const Larder__V1__Credential *c);

#endif
