#include "cache-node/write/staging/assembly.h"

#include <errno.h>

#include "common/base/mem.h"

static int put(struct assembly *a, const struct extent *ranges, size_t count)
{
	size_t needed = a->map.count + 2 * count;

	if (needed > a->capacity) {
		struct extent *items = mem_resize(a->map.items, 2 * needed, sizeof *items);

		if (!items)
			return -ENOMEM;
		a->map.items = items;
		a->capacity = 2 * needed;
	}
	for (size_t i = 0; i < count; i++)
		extents_put(&a->map, ranges[i]);
	return 0;
}

/* Removes what truncations and punched holes have removed from the file. */
static int apply_newest(struct assembly *a)
{
	extents_truncate(&a->map, a->newest.size);
	return put(a, a->newest.ranges + a->newest.extent_count, a->newest.hole_count);
}

static uint64_t end_of(const struct extents *e)
{
	return e->count ? extent_end(&e->items[e->count - 1]) : 0;
}

int assembly_add(struct assembly *a, struct blob_id id, uint64_t bytes, const struct label *label)
{
	if (label && label->has_positions && !a->has_unplaced) {
		if (label->sequence >= a->newest.sequence) /* full blobs are sealed in any order */
			a->newest = *label;
		return put(a, label->ranges, label->extent_count);
	}
	int r = a->has_unplaced ? 0 : apply_newest(a);

	a->has_unplaced = true;
	a->unplaced_bytes += bytes;
	/* Not at the newest size, which may include a part of this blob. */
	return r || !bytes ? r : put(a, &(struct extent){end_of(&a->map), bytes, id, 0}, 1);
}

int assembly_finish(struct assembly *a)
{
	int r = a->has_unplaced ? 0 : apply_newest(a);

	for (size_t i = 0; i < a->map.count; i++)
		a->fingerprint += a->map.items[i].blob.lease ? label_fingerprint(&a->map.items[i]) : 0;
	a->size = a->has_unplaced ? end_of(&a->map) : a->newest.size;
	a->is_exact = !a->has_unplaced && a->fingerprint == a->newest.fingerprint;
	return r;
}

void cleanup_assembly(struct assembly *a)
{
	(void)mem_free(a->map.items);
}
