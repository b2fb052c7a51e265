/*
 * walks - the listings and lookups of one mount or job. While those walk a tree, it has the names and modes of the next directories
 * imported ahead of them (docs/design/walks.md). Threads and blocking are as in volume.h.
 */
#ifndef CACHE_NODE_WRITE_WALKS_H
#define CACHE_NODE_WRITE_WALKS_H

#include "cache-node/write/volume.h"

struct volume_walks;

/* A mount lists names in the order of their SipHash under @cookie_key; NULL: they are listed in the order of names. It borrows
 * both arguments. NULL: out of memory. */
MUST_CHECK struct volume_walks *volume_walks_new(struct volume *v, const uint8_t *cookie_key);

/* Waits for its imports, which take a few seconds at most. Accepts NULL; returns NULL. */
struct volume_walks *volume_walks_free(struct volume_walks *w);
DEFINE_CLEANUP(struct volume_walks *, volume_walks_free)

/* volume_list() of a whole page, or for a mount volume_list_for_lookups(). */
MUST_CHECK int volume_walks_list(struct volume_walks *w, uint64_t dir, const char *from, NsReply **ret);

/* volume_lookup_with_rights(). */
MUST_CHECK int volume_walks_lookup(struct volume_walks *w, uint64_t dir, const char *name, NsReply **ret);

/* Whether the files of a listing will probably be looked up, as by `ls -l`, so that it should come with their attributes. */
bool volume_walks_want_attributes(const struct volume_walks *w);

/* Imports the directory @path, with the subdirectories that the same listing covers. Their lookups report any error. */
void volume_prefetch_names(struct volume *v, const char *path);

/* ---- in other files ---- */

/* volume_lookup() of one name that does not block: NULL unless the read leases have the answer, and the file is not open. */
NsReply *volume_lookup_cached(struct volume *v, uint64_t dir, const char *name);

#endif
