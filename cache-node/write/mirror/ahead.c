/*
 * Imports directories that a walk is about to enter. On S3, one page of keys serves all directories that lie within it.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/write/flat_listing.h"
#include "cache-node/write/mirror/private.h"
#include "common/base/mem.h"
#include "common/dataset/freshness.h"

#define ENTRIES_MAX 10000u /* a larger directory is left to the program */
#define DEPTH_MAX   32u    /* below the directory that was asked for */
#define KEYS_AGE_NS \
	NS_PER_S /* the lifetime of a listing counts from its import, so older keys are not used */

struct subtree {
	struct volume *volume;
	struct flat_listing *keys;    /* owned; may be NULL */
	int64_t fetched_ns, began_ns; /* the second by the masters' clock, before the keys were fetched */
	mirror_fetched_fn *report;
	void *ctx;
};

/* A file or a link in the way, like a missing name, gives -ENOENT. */
static int find_directory(struct volume *v, const char *path, uint64_t *ret)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	if (v->stopping || store_is_failing(v))
		return -EIO;
	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(LOOKUP), .inode = NS_ROOT, .path = ns_text(path)},
			    &found);

	if (r)
		return r == -EIO ? r : -ENOENT;
	*ret = found->inode->id;
	return S_ISDIR(found->inode->mode) ? 0 : -ENOENT;
}

static int list_known(struct volume *v, uint64_t dir, NsReply **ret)
{
	return volume_send(v, NULL, (NsRequest){NS_REQUEST(LIST), .inode = dir, .importing = true}, ret);
}

static bool is_renewed(const struct subtree *s, const NsInode *dir)
{
	return dir->listed_ns &&
	       lease_cache_has_fresh_listing(volume_cache(s->volume), dir->id, s->began_ns + 1);
}

/* Imports @dir, whose path ends in a slash, and then those of its subdirectories that the keys cover. */
/* NOLINTNEXTLINE(misc-no-recursion): DEPTH_MAX bounds it */
static int import_subtree(struct subtree *s, const NsInode *dir, const char *path, unsigned depth)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	struct volume *v = s->volume;
	bool is_covered = flat_listing_covers(s->keys, path);

	int r = is_renewed(s, dir) ? 0
				   : volume_import_ahead(v, is_covered ? s->keys : NULL, dir, ENTRIES_MAX);
	if (!r && !(is_covered && flat_listing_is_leaf(s->keys, path)))
		r = list_known(v, dir->id, &page);
	if (!r && page && s->keys)
		r = rights_describe_covered(v, s->keys, page);
	if (r)
		return r;
	s->report(s->ctx, path, page);
	for (size_t i = 0; !r && page && s->keys && depth < DEPTH_MAX && i < page->n_entries; i++) {
		const NsInode *n = page->entries[i];
		CLEANUP(free_str) char *below = S_ISDIR(n->mode) ? mem_printf("%s%s/", path, n->name) : NULL;

		if (below && !n->hidden && flat_listing_covers(s->keys, below) &&
		    (clock_mono_ns() - s->fetched_ns < KEYS_AGE_NS || is_renewed(s, n)))
			r = import_subtree(s, n, below, depth + 1);
	}
	return r;
}

static int import_from(struct subtree *s, uint64_t dir)
{
	CLEANUP(ns_reply_free) NsReply *probe = NULL;
	CLEANUP(ns_reply_free) NsReply *start = NULL;
	struct volume *v = s->volume;

	int r = volume_send(v, NULL, (NsRequest){NS_REQUEST(LIST), .inode = dir}, &probe);
	if (!r && !probe->n_imports) {
		s->report(s->ctx, probe->path, probe);
		return -EALREADY;
	}
	if (!r || r == -EAGAIN)
		r = volume_send(v, NULL,
				(NsRequest){NS_REQUEST(LIST), .inode = dir, .count = 1, .importing = true},
				&start);
	if (r || listings_expire_soon(&volume_spec(v)->freshness, start->path))
		return r;
	if (!freshness_is_set(&volume_spec(v)->freshness))
		r = flat_listing_prepare(&s->keys, v, start->path);
	if (!r && s->keys && !flat_listing_fetch(s->keys, start, true))
		s->keys = flat_listing_free(s->keys);
	s->fetched_ns = clock_mono_ns();
	s->began_ns = start->totals->clock_ns;
	if (!r && s->keys && start->inode->listed_ns)
		(void)revalidate_covered(v, s->keys, s->began_ns);
	if (!r && dir != NS_ROOT && start->inode->rights_unknown)
		r = rights_describe_ahead(v, s->keys, start);
	return r ? r : import_subtree(s, start->inode, start->path, 0);
}

/* What has gone, or is too large, only concerns that one directory. */
static int outcome(int r)
{
	return r == -ENOENT || r == -ESTALE || r == -ENOTDIR || r == -EOVERFLOW ? 0 : r;
}

int mirror_import_ahead(struct volume *v, const char *path, mirror_fetched_fn *report, void *ctx)
{
	struct subtree s = {.volume = v, .report = report, .ctx = ctx};
	uint64_t dir = 0;

	int r = find_directory(v, path, &dir);
	if (!r)
		r = import_from(&s, dir);
	(void)flat_listing_free(s.keys);
	return outcome(r);
}

static bool take_from(atomic_int *budget, int count)
{
	for (int left = *budget; left >= count;)
		if (atomic_compare_exchange_weak(budget, &left, left - count))
			return true;
	return false;
}

int mirror_describe_ahead(struct volume *v, const char *path, atomic_int *budget, mirror_fetched_fn *report,
			  void *ctx)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	uint64_t dir = 0;

	int r = find_directory(v, path, &dir);
	if (!r && (r = list_known(v, dir, &page)) == 0 && !page->inode->listed_ns &&
	    (r = volume_import_ahead(v, NULL, page->inode, ENTRIES_MAX)) == 0) {
		page = ns_reply_free(page);
		r = list_known(v, dir, &page);
	}
	int needed = 0;

	for (size_t i = 0; !r && i < page->n_entries; i++)
		needed += !S_ISDIR(page->entries[i]->mode) && volume_needs_rights(v, page->entries[i]);
	if (needed && !take_from(budget, needed))
		return -EDQUOT;
	if (!r && (r = rights_describe_files(v, page)) == 0)
		report(ctx, page->path, page);
	return r || needed ? outcome(r) : -EALREADY;
}
