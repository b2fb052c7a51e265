/*
 * What was only read is a cache, which is evicted by directory, in the order of import. The directories themselves stay much
 * longer: one may be a working directory or the source of a bind mount, and unlike an open file it cannot be found again by its id.
 */
#include <string.h>

#include "common/base/bytes.h"
#include "common/namespace/changes/changes.h"
#include "common/namespace/mirror/mirror.h"
#include "common/namespace/records/records.h"
#include "common/namespace/sharing/sharing.h"

#define IMPORTED_BYTES_MAX (UINT64_C(160) << 20)
#define IMPORTED_BYTES_MIN (UINT64_C(8) << 20)
#define EVICTED_MAX        (2 * PAGE_RECORDS) /* entries that one request looks at */
#define SETTLE_NS (10 * NS_SECOND) /* since the last import; its caller has yet to read the entries */

static bool evict_file(struct txn *t, NsInode *n)
{
	const char *path = n->imported_bytes && n->whole && !n->is_winner ? inode_path(t, n) : NULL;

	if (!path || t->now - n->object->seen_ns < SETTLE_NS || locks_exist(t, n->id) ||
	    change_find(t, path) || change_find(t, n->object->path) || borrow_first(t, path, NULL, NULL))
		return false;
	(void)inode_release(t, n, RELEASE_STORED);
	return true;
}

/* Looks at up to *@budget entries of the directory at @order. */
static void evict_directory(struct txn *t, const struct scan *order, unsigned *budget)
{
	uint64_t id = key_number(&order->at, 1);
	struct scan s = entry_scan(t, id);
	bool evicted = false, more;

	if (txn_has(t, NS_ADOPTIONS) && delegation_covers(t, inode_get(t, id)))
		return; /* its holder relies on the entries */
	key_add(&s.at, (const char *)order->value.p + 1, order->value.len - 1);
	for (; (more = scan_next(t, &s)) && *budget; --*budget)
		evicted |= evict_file(t, inode_get(t, get_le64(s.value.p)));
	const char *next = txn_printf(t, "/%.*s", (int)(s.at.len - s.prefix_len),
				      (const char *)s.at.bytes + s.prefix_len);
	txn_put_bytes(t, order->at, (struct slice){next, more ? strlen(next) : 0});
	NsInode *dir = inode_get(t, id);
	if (evicted) {
		dir->listed_ns = 0;
		dir->removed_ns = t->now;
	}
	dir->cached_ns = more ? dir->cached_ns : 0;
	inode_save(t, dir);
}

void limits_evict(struct txn *t)
{
	uint64_t share = limits_room_beside_others(t) / 8,
		 allowed =
			 MAX(MIN(share, IMPORTED_BYTES_MAX), IMPORTED_BYTES_MIN) + t->totals->directory_bytes;
	struct scan s = limits_scan_imports(t);

	for (unsigned budget = EVICTED_MAX; budget && t->totals->imported_bytes > allowed &&
					    !moves_forbid_eviction(t) && scan_next(t, &s) &&
					    t->now - (int64_t)key_number(&s.at, 0) >= SETTLE_NS;) {
		budget--;
		evict_directory(t, &s, &budget);
	}
}
