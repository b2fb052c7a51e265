/*
 * Renews the listings of directories in which an import would change nothing. Any other directory is left as it is.
 */
#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/namespace/mirror/mirror.h"
#include "common/namespace/records/records.h"
#include "common/namespace/revalidate.h"

#define ENTRIES_MAX 4096u /* that one request reads */

void listing_digest_add(NsListingDigest *d, struct slice name, const NsObject *object)
{
	uint8_t seed[16] = {0};
	uint64_t hash = siphash24(seed, name.p, name.len);

	if (object) {
		put_le64(seed, hash);
		put_le64(seed + 8, object->size);
		hash = siphash24(seed, object->validator.data, object->validator.len);
		put_le64(seed + 8, (uint64_t)(object->written_ns / NS_SECOND));
		d->times += siphash24(seed, "", 0);
		d->newest_ns = MAX(d->newest_ns, object->written_ns);
	}
	d->objects += hash;
	d->entries++;
}

static bool may_be_rewritten(const NsObject *known, int64_t newest_ns)
{
	NsObject latest = *known;

	latest.written_ns = newest_ns;
	return ns_is_rewritten(known, &latest);
}

/* The store's time of an upload may be unknown. The times then differ although no object was written again. */
static bool matches(struct txn *t, const NsInode *dir, const NsListingDigest *listed)
{
	NsListingDigest known = {0};
	bool needs_times = false;

	for (struct scan s = entry_scan(t, dir->id); scan_next(t, &s);) {
		const NsInode *n = inode_get(t, get_le64(s.value.p));
		const NsObject *object = S_ISDIR(n->mode) ? NULL : n->object;

		if (n->hidden || (!S_ISDIR(n->mode) && (!object || object->validator.len <= 1)))
			return false;
		listing_digest_add(&known, (struct slice){n->name, strlen(n->name)}, object);
		needs_times |= object && may_be_rewritten(object, listed->newest_ns);
	}
	return known.objects == listed->objects && (!needs_times || known.times == listed->times);
}

/* Whether only the age of its listing casts doubt on @dir. */
static bool can_renew(struct txn *t, const NsInode *dir)
{
	return S_ISDIR(dir->mode) && dir->listed_ns > LISTING_STALE && !delegation_covers(t, dir) &&
	       !stand_in_above(t, dir) &&
	       MAX(MAX(dir->changed_ns, dir->removed_ns), t->totals->expired_ns) <= t->q->time_ns;
}

void ns_op_revalidate(struct txn *t)
{
	uint64_t budget = ENTRIES_MAX;

	txn_require(t, t->q->n_listings <= NS_REVALIDATED_MAX, -E2BIG);
	for (size_t i = 0; i < t->q->n_listings; i++) {
		const NsListingDigest *listed = t->q->listings[i];
		bool exists;
		NsInode *dir = inode_nearest(t, listed->path, &exists);

		if (!exists || !can_renew(t, dir) || dir->entries != listed->entries || dir->entries > budget)
			continue;
		budget -= dir->entries;
		(void)txn_note(t, NS_ITEM(NAMES), dir->id, "", false);
		/* Saving a directory revokes other nodes' leases on it, so one in the first half of its lifetime stays. */
		if (listing_lifetime(t, dir, NULL, NULL) > t->now - dir->listed_ns ||
		    !matches(t, dir, listed))
			continue;
		dir->listed_ns = t->now;
		inode_save(t, dir);
		t->reply.count++;
	}
}
