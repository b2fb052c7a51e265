/*
 * Lists a small directory again shortly before its listing expires, if its names are in use. Lookups then never wait for the store.
 */
#include "cache-node/write/mirror/private.h"
#include "common/base/mem.h"
#include "common/dataset/freshness.h"

#define LOOKUPS_MIN 3u    /* of expiring names in a directory */
#define ENTRIES_MAX 1000u /* one request to the store */
#define QUEUED_MAX  512u

struct refresh {
	struct work_item work;
	struct volume *volume;
	uint64_t dir;
};

static void refresh_directory(struct volume *v, uint64_t dir)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	CLEANUP(ns_reply_free) NsReply *page = NULL;

	if (v->stopping || lease_cache_has_fresh_listing(volume_cache(v), dir, 0) ||
	    volume_send(v, NULL, (NsRequest){NS_REQUEST(LOOKUP), .inode = dir}, &found) != 0 ||
	    !found->inode->listed_ns || found->inode->entries > ENTRIES_MAX)
		return;
	bool was_just_listed = found->now_ns - found->inode->listed_ns < LEASE_CACHE_AHEAD_NS &&
			       !freshness_is_set(&volume_spec(v)->freshness); /* by another node */
	if (!was_just_listed && found->inode->entries <= REVALIDATED_ENTRIES_MAX && revalidate_from(v, dir))
		return;
	if (was_just_listed || volume_import_small(v, dir, false, ENTRIES_MAX) == 0)
		(void)!volume_send(
			v, NULL,
			(NsRequest){NS_REQUEST(LIST), .inode = dir, .importing = true, .with_items = true},
			&page);
}

static void run_refresh(struct work_item *work)
{
	struct refresh *r = CONTAINER_OF(work, struct refresh, work);

	refresh_directory(r->volume, r->dir);
	r->volume->mirror->refresh_count--;
	(void)mem_free(r);
}

static bool is_worth_refreshing(struct volume *v, uint64_t dir)
{
	LOCK_GUARD(&v->mirror->lock);
	return burst_add(&record_of(v, dir)->expiring, LEASE_CACHE_AHEAD_NS) == LOOKUPS_MIN &&
	       v->mirror->refresh_count < QUEUED_MAX;
}

void refresh_note_lookup(struct volume *v, uint64_t dir, const char *name)
{
	struct refresh *r =
		lease_cache_expires_soon(volume_cache(v), dir, name) && is_worth_refreshing(v, dir)
			? mem_alloc(sizeof *r)
			: NULL;

	if (!r)
		return;
	*r = (struct refresh){.work.run = run_refresh, .volume = v, .dir = dir};
	v->mirror->refresh_count++;
	blocking_pool_add(&v->refreshes, &r->work);
}
