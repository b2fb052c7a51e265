/*
 * revalidate - digests by which the masters tell that a directory of the store still matches their copy of it.
 */
#ifndef COMMON_NAMESPACE_REVALIDATE_H
#define COMMON_NAMESPACE_REVALIDATE_H

#include "common/namespace/messages.h"

#define NS_REVALIDATED_MAX 256u /* directories in one request */

typedef Larder__Ns__ListingDigest NsListingDigest;

/* Adds an entry, in any order. @object is NULL for a subdirectory. */
void listing_digest_add(NsListingDigest *d, struct slice name, const NsObject *object);

#endif
