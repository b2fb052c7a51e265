/*
 * flat_listing - lets a recursive listing import many small directories from one page of the store's keys.
 */
#ifndef CACHE_NODE_WRITE_FLAT_LISTING_H
#define CACHE_NODE_WRITE_FLAT_LISTING_H

#include "cache-node/vfs/discover.h"
#include "common/namespace/messages.h"

struct flat_listing;

/* Makes *@l a listing of the keys with @prefix, for volume_list_flat() and volume_lookup_flat(). *@l starts as NULL, keeps the keys
 * for the next call, and is owned by the caller. 0 or -ENOMEM. The functions below accept NULL for no listing. */
MUST_CHECK int flat_listing_prepare(struct flat_listing **l, const char *prefix);

/* Returns NULL. */
struct flat_listing *flat_listing_free(struct flat_listing *l);

/* Notes that the listing has imported the directory @id at @path, and tells whether it has. A recursive listing returns to each
 * directory after each of its subdirectories, and one listing of it is recent enough. */
void flat_listing_note_import(struct flat_listing *l, uint64_t id, const char *path);
bool flat_listing_has_imported(const struct flat_listing *l, uint64_t id);

/* Fills the empty @ret with the children of @dir at @path. *@began_ns is the masters' clock, and is set back to before the
 * request that gave them. False: the caller must list the directory itself. */
bool flat_listing_get(struct flat_listing *l, const struct discovery *how, const NsInode *dir,
		      const char *path, int64_t *began_ns, struct directory *ret);

#endif
