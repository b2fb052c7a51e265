/*
 * flat_listing - one page of the store's keys, which serves all directories that a page of a recursive listing passes through.
 *
 * Directories that lie within the keys are imported from them. Where listings expire too soon for an import to pay, the keys are
 * merged with the namespace's entries instead (listing.c).
 */
#ifndef CACHE_NODE_WRITE_FLAT_LISTING_H
#define CACHE_NODE_WRITE_FLAT_LISTING_H

#include "cache-node/vfs/discover.h"
#include "common/namespace/messages.h"

#define LAST_CHARACTER "\xf4\x8f\xbf\xbf" /* U+10FFFF */

struct flat_listing;
struct freshness;
struct volume;

/* Makes *@l a listing of the keys with @prefix, for volume_list_flat() and volume_lookup_flat(). *@l starts as NULL, and stays
 * so if the store does not allow one. It keeps the keys for the next call, and is owned by the caller, who keeps @v alive.
 * 0 or -ENOMEM. The functions below accept NULL for no listing. */
MUST_CHECK int flat_listing_prepare(struct flat_listing **l, struct volume *v, const char *prefix);

/* Returns NULL. */
struct flat_listing *flat_listing_free(struct flat_listing *l);

/* Drops the keys, so that the next call asks the store. */
void flat_listing_expire(struct flat_listing *l);

/* Notes that the listing has imported the directory @id at @path. */
void flat_listing_note_import(struct flat_listing *l, uint64_t id, const char *path);

/* Whether it has imported the directory @id. A recursive listing returns to each directory after each of its subdirectories, and
 * one listing of it is recent enough. */
bool flat_listing_has_imported(const struct flat_listing *l, uint64_t id);

/* Whether directories are merged with the keys, and not imported. */
bool flat_listing_merges(const struct flat_listing *l);

/* Whether the keys at hand end with @key, and the store has more. */
bool flat_listing_ends_at(const struct flat_listing *l, const char *key);

/* Whether the keys at hand include the marker of the directory @path, which has no slash at its end. */
bool flat_listing_has_marker(const struct flat_listing *l, const char *path);

/* What names in the directory @path must start with to have the listing's prefix. */
const char *flat_listing_name_prefix(const struct flat_listing *l, const char *path);

/* Whether listings of the directory @prefix expire too soon to be imported ahead of their use. */
bool listings_expire_soon(const struct freshness *f, const char *prefix);

/* Fetches the keys from the directory that the LIST reply @dir describes on; @with_rights, also the modes of files if the store
 * lists them. @l must not be NULL. False if that has failed. */
bool flat_listing_fetch(struct flat_listing *l, const NsReply *dir, bool with_rights);

/* Whether the keys at hand include all of the directory @path, which ends in a slash, as in the next two. */
bool flat_listing_covers(const struct flat_listing *l, const char *path);

/* Whether the keys show no subdirectory of such a directory. */
bool flat_listing_is_leaf(const struct flat_listing *l, const char *path);

/* What the first page of the keys below a directory says about it. */
struct key_summary {
	bool has_marker;
	int64_t newest_ns;
	int64_t began_ns; /* the masters' clock from before the request */
};

/* False unless the keys at hand include that page, and it is not empty. */
bool flat_listing_summarize(const struct flat_listing *l, const char *path, struct key_summary *ret);

/* Visits each directory that has files and lies within the keys at hand, until @visit returns false. Returns the number of pages
 * that the keys fill. */
typedef bool flat_directory_fn(void *ctx, const char *path, const struct directory *children);
size_t flat_listing_each_directory(struct flat_listing *l, flat_directory_fn *visit, void *ctx);

/*
 * The functions below fill the empty @ret for the directory that the LIST reply @dir describes. They set *ret_began_ns to the
 * masters' clock from before the request that gave the keys. False: the caller must ask the store itself.
 */

/* All children. */
bool flat_listing_children(struct flat_listing *l, const NsReply *dir, bool required, struct directory *ret,
			   int64_t *ret_began_ns);

/* The children that follow the name @after, as discover_window_in() gives them. The caller frees *ret_last in any case. */
bool flat_listing_window(struct flat_listing *l, const NsReply *dir, const char *after, struct directory *ret,
			 char **ret_last, int64_t *ret_began_ns);

/* The child with the path @path, if the keys at hand show that it is a directory or does not exist. */
bool flat_listing_entry(const struct flat_listing *l, const NsReply *dir, const char *path,
			struct directory *ret, int64_t *ret_began_ns);

#endif
