/*
 * How much metadata a dataset may have. What was written counts against a limit; what was only read can be evicted.
 */
#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/namespace/records/records.h"

#define LIMIT_KEY       ((struct slice){"L", 1})
#define DIRECTORY_BYTES 300u /* the same for a directory */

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
