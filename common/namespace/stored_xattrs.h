/*
 * stored_xattrs - the `user.*` attributes of a file as one value of its object's metadata (docs/formats/namespace.md). Pure.
 */
#ifndef COMMON_NAMESPACE_STORED_XATTRS_H
#define COMMON_NAMESPACE_STORED_XATTRS_H

#include "common/namespace/messages.h"

#define STORED_XATTRS_BYTES \
	1024u /* half of what S3 takes. It decides replies, so only a new format can change it */
#define STORED_XATTRS_MAX 128u

/* False if they do not fit. */
MUST_CHECK bool stored_xattrs_encode(const NsInode *n, char ret[STORED_XATTRS_BYTES + 1]);

static inline bool stored_xattrs_fit(const NsInode *n)
{
	return stored_xattrs_encode(n, (char[STORED_XATTRS_BYTES + 1]){0});
}

/* Whether they also fit into an object that has the metadata in @h, which may be NULL. */
bool stored_xattrs_fit_beside(const NsInode *n, const NsHeaders *h);

/* It points into itself. */
struct stored_xattrs {
	NsXattr items[STORED_XATTRS_MAX], *list[STORED_XATTRS_MAX];
	char text[STORED_XATTRS_BYTES + STORED_XATTRS_MAX * sizeof "user."];
};

/* Gives @n the attributes in @value, which it then borrows from @memory. A malformed value leaves @n as it is. */
void stored_xattrs_decode(const char *value, struct stored_xattrs *memory, NsInode *n);

#endif
