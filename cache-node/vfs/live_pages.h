/*
 * live_pages - answers the lookups in a busy directory from pages of its listing, at one request for up to 1,000 names. A page
 * only confirms names: whatever it lacks is asked for alone. It is private to live.h.
 *
 * Threads: all calls from any thread.
 */
#ifndef CACHE_NODE_VFS_LIVE_PAGES_H
#define CACHE_NODE_VFS_LIVE_PAGES_H

#include "cache-node/vfs/live_cache.h"

/* A name that is being looked up. All is borrowed. */
struct page_lookup {
	struct vfs_live *live;
	const struct live_request *q;
	const struct live_key *parent;
};

/* A reference to the newest page, of any age, that has the name; or NULL. The strings of *ret point into the path. */
struct live_item *live_pages_find(const struct page_lookup *l, struct vfs_attr *ret);

/* @page has saved a lookup its requests. */
void live_pages_note_hit(struct live_item *page);

/* The name exists, and is asked for alone. Attributes in its directory last for @lifetime_ns. */
void live_pages_note_request(const struct page_lookup *l, int64_t lifetime_ns);

/* Lists the page that would have the name, if that is likely to save requests. Blocks. False if it did not, or failed. */
bool live_pages_load(const struct page_lookup *l, int64_t lifetime_ns);

#endif
