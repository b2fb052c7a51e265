/*
 * How much metadata a dataset may have. What was written counts against a limit. What was only read is a cache, which is evicted
 * by directory, in the order of import. The directories themselves stay much longer: one may be a working directory or the source
 * of a bind mount, and unlike an open file it cannot be found again by its id.
 */
#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/namespace/internal.h"

#define LIMIT_KEY           ((struct slice){"L", 1})
#define IMPORTED_BYTES_MAX  (UINT64_C(160) << 20)
#define IMPORTED_BYTES_MIN  (UINT64_C(8) << 20)
#define IMPORTED_FILE_BYTES 350u               /* of an imported file, besides its path and its name */
#define DIRECTORY_BYTES     300u               /* the same for a directory */
#define EVICTED_MAX         (2 * PAGE_RECORDS) /* entries that one request looks at */
#define SETTLE_NS           (10 * NS_SECOND) /* since the last import; its caller has yet to read the entries */

uint64_t namespace_limit(const struct kv_view *view)
{
	struct slice value;

	return kv_get(view, LIMIT_KEY, &value) == 0 && value.len == 8 ? get_le64(value.p)
								      : NAMESPACE_BYTES_MAX;
}

int namespace_set_limit(struct kv *kv, uint64_t bytes)
{
	uint8_t value[8];

	put_le64(value, bytes);
	int r = kv_put(kv, LIMIT_KEY, (struct slice){value, sizeof value});
	return r ? r : kv_commit(kv);
}

/* A dataset may take four fifths of what the others leave, so there is always room for one more. */
uint64_t limits_room_beside_others(const struct txn *t)
{
	uint64_t all = kv_bytes(t->view), others = all - MIN(all, t->totals->metadata_bytes);
	uint64_t limit = namespace_limit(t->view) / 4 * 5;

	return limit - MIN(limit, others);
}

uint64_t limits_of_dataset(const struct txn *t)
{
	uint64_t share = limits_room_beside_others(t) / 5 * 4, quota = t->totals->metadata_quota;

	return quota ? MIN(quota, share) : share;
}

void limits_admit(struct txn *t)
{
	if (!txn_has(t, NS_METADATA_LIMITS) || is_delegated_request(t))
		return;
	t->totals->metadata_quota = t->q->metadata_quota;
	txn_require(t, t->totals->metadata_bytes < t->totals->imported_bytes + limits_of_dataset(t), -ENOSPC);
}

/* Measuring would stall all replicas for seconds. */
void limits_estimate_usage(struct txn *t)
{
	t->totals->metadata_bytes = MAX(t->totals->metadata_bytes, t->totals->files * IMPORTED_FILE_BYTES);
	t->totals->swept_ns = 0;
	t->totals->sweep_link = NS_ROOT; /* format 1 has uploaded none */
}

/* ---- files that were only read ---- */

void limits_note_import(struct txn *t, NsInode *n, const char *path)
{
	const char *slash = strrchr(path, '/');
	size_t names = 2 * strlen(slash ? slash : path);

	n->imported_bytes = (uint32_t)(S_ISDIR(n->mode) ? DIRECTORY_BYTES + names
							: IMPORTED_FILE_BYTES + strlen(path) + names);
	t->totals->imported_bytes += n->imported_bytes;
	t->totals->directory_bytes += S_ISDIR(n->mode) ? n->imported_bytes : 0;
}

bool limits_has_too_many_directories(const struct txn *t)
{
	return t->totals->directory_bytes > limits_room_beside_others(t) / 8;
}

void limits_keep(struct txn *t, NsInode *n)
{
	t->totals->imported_bytes -= MIN(t->totals->imported_bytes, n->imported_bytes);
	if (S_ISDIR(n->mode))
		t->totals->directory_bytes -= MIN(t->totals->directory_bytes, n->imported_bytes);
	n->imported_bytes = 0;
}

/* The value is a slash, followed by the name at which eviction goes on. */
static struct key order_key(struct txn *t, const NsInode *dir)
{
	struct key k = key_id(t, TABLE_CACHED, (uint64_t)dir->cached_ns);

	key_add_number(&k, dir->id);
	return k;
}

static bool evict_file(struct txn *t, NsInode *n)
{
	const char *path = n->imported_bytes && n->whole ? inode_path(t, n) : NULL;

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

void limits_note_listing(struct txn *t, uint64_t id)
{
	NsInode *dir = inode_get(t, id);

	if (!dir->cached_ns || !t->q->one_name) {
		txn_delete(t, order_key(t, dir));
		dir->cached_ns = t->now;
		txn_put_bytes(t, order_key(t, dir), (struct slice){"/", 1});
		inode_save(t, dir);
	}
}

struct scan limits_scan_imports(const struct txn *t)
{
	return scan_table(t, TABLE_CACHED);
}
