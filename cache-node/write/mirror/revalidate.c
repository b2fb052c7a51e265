/*
 * When a program walks a tree whose listings have expired, one page of the store's keys renews all unchanged directories in it.
 * That takes the place of the request for the first of them.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/write/flat_listing.h"
#include "cache-node/write/mirror/private.h"
#include "common/base/mem.h"
#include "common/namespace/revalidate.h"

#define WALK_DIRECTORIES 3u /* that expire in a row, before the next ones are expected to */
#define MISSES_MAX       5u /* each makes the next attempt four times as rare */

struct digests {
	struct volume *volume;
	size_t count;
	NsListingDigest items[NS_REVALIDATED_MAX], *pointers[NS_REVALIDATED_MAX]; /* the paths are owned */
};

static bool add_digest(void *digests, const char *path, const struct directory *children)
{
	struct digests *all = digests;
	NsListingDigest *d = all->pointers[all->count] = &all->items[all->count];
	size_t len = strlen(path);

	*d = (NsListingDigest){NS_INIT(listing_digest), .path = mem_strdup(path)};
	for (size_t i = 0; i < children->count; i++) {
		const struct vfs_attr e = vfs_record_attr(children->items[i].record);
		uint8_t validator[VALIDATOR_BYTES_MAX + 1];
		const NsObject object = {.size = e.size,
					 .validator = ns_validator_encode(&e.validator, validator),
					 .written_ns = volume_written_ns(all->volume, e.mtime_ns)};

		if (e.path_len > len)
			listing_digest_add(d, (struct slice){e.path + len, e.path_len - len},
					   e.type == VFS_DIR ? NULL : &object);
	}
	return d->path && ++all->count < NS_REVALIDATED_MAX;
}

bool revalidate_covered(struct volume *v, struct flat_listing *keys, int64_t clock_ns)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof(struct digests));
	struct digests *all = memory;

	if (!all)
		return false;
	all->volume = v;
	size_t pages = flat_listing_each_directory(keys, add_digest, all);
	const NsRequest q = {NS_REQUEST(REVALIDATE), .time_ns = clock_ns, .listings = all->pointers,
			     .n_listings = all->count, .with_items = true};
	bool has_paid = all->count && volume_send(v, NULL, q, &reply) == 0 && reply->count > pages;

	while (all->count)
		(void)mem_free(all->items[--all->count].path);
	return has_paid;
}

static bool renew_page(struct volume *v, struct flat_listing *keys, uint64_t dir)
{
	CLEANUP(ns_reply_free) NsReply *start = NULL;
	const NsRequest q = {NS_REQUEST(LIST), .inode = dir, .count = 1, .importing = true,
			     .ignores_delegations = true};

	return volume_send(v, NULL, q, &start) == 0 && flat_listing_fetch(keys, start, false) &&
	       revalidate_covered(v, keys, start->totals->clock_ns);
}

/* 0 if it is this thread's turn; -EBUSY if another's; -EAGAIN if the directory should be listed alone. */
static int begin(struct volume_mirror *m)
{
	struct revalidation *r = &m->revalidation;

	LOCK_GUARD(&m->lock);
	if (r->is_running)
		return -EBUSY;
	if (burst_add(&r->expired, LEASE_CACHE_AHEAD_NS) < WALK_DIRECTORIES ||
	    ++r->skipped < 1u << 2 * r->misses)
		return -EAGAIN;
	r->is_running = true;
	return 0;
}

static void end(struct volume_mirror *m, bool has_paid)
{
	struct revalidation *r = &m->revalidation;

	LOCK_GUARD(&m->lock);
	*r = (struct revalidation){.expired = r->expired,
				   .misses = has_paid ? 0 : MIN(r->misses + 1, MISSES_MAX)};
}

bool revalidate_from(struct volume *v, uint64_t dir)
{
	struct wait w = wait_begin(v, EVENT_IMPORT, IMPORT_JOIN_NS);
	int64_t asked_ns = volume_totals(v).clock_ns;
	struct flat_listing *keys = NULL;

	if (!lease_cache_session(volume_cache(v)) || store_is_failing(v) ||
	    flat_listing_prepare(&keys, v, "") != 0 || !keys)
		return false;
	int r = flat_listing_merges(keys) ? -EAGAIN : begin(v->mirror);
	while (r == -EBUSY && wait_next(&w) == 0 &&
	       !lease_cache_has_fresh_listing(volume_cache(v), dir, asked_ns))
		r = begin(v->mirror);
	if (!r) {
		end(v->mirror, renew_page(v, keys, dir));
		wait_signal(v, EVENT_IMPORT);
	}
	(void)flat_listing_free(keys);
	return lease_cache_has_fresh_listing(volume_cache(v), dir, asked_ns);
}
