#include "cache-node/cache/overlay_room.h"

#include <unistd.h>

#include "cache-node/cache/evict/evictor.h"
#include "common/base/clock.h"
#include "common/base/ext4_format.h"
#include "common/base/overlay_disk.h"
#include "common/base/quantity.h"

#define POLL_US 20000

/* The disk with the most room, or NULL. A quarter of each stays with the cache, which the overlays' own reads need. */
static struct tier *choose_disk(struct storage *s, uint64_t *ret_room, uint64_t *ret_limit)
{
	struct tier *best = NULL;

	for (struct tier *t = s->tiers; t < s->tiers + s->tier_count; t++) {
		if (t->kind != CACHE_TIER_DISK || tier_state(t) != TIER_WORKS)
			continue;
		t->has_overlays = true;
		uint64_t taken = overlay_disk_bytes(t->dir_fd), limit = (tier_capacity(t) + taken) / 4 * 3;
		taken += t->overlay_wanted;
		uint64_t room = limit > taken ? MIN(limit - taken, EXT4_BYTES_MAX) : 0;
		if (best && room <= *ret_room)
			continue;
		best = t;
		*ret_room = room;
		*ret_limit = limit;
	}
	return best;
}

int cache_make_overlay_room(struct cache *c, struct overlay_layer *layer, int64_t until_ns, struct err *err)
{
	char wanted[16], left[16];
	uint64_t room = 0;
	struct tier *t = choose_disk(&c->storage, &room, &layer->disk_limit);

	bytes_format(layer->bytes, wanted);
	bytes_format(room, left);
	if (!t)
		return err_set(err, -ENOSPC, "this node has no working cache disk for the overlay");
	if (layer->bytes > room)
		return err_set(
			err, -ENOSPC,
			"the overlay needs %s, but %s has %s left for overlays; make it smaller or the cache disk larger",
			wanted, t->name, left);
	layer->disk = t->name;
	t->overlay_wanted += layer->bytes;
	tier_fit_to_disk(t);
	evictor_wake(c);
	while (t->used > t->bytes_max && clock_mono_ns() < until_ns)
		(void)usleep(POLL_US);
	bool has_room = t->used <= t->bytes_max;
	t->overlay_wanted -= layer->bytes;
	return has_room
		       ? 0
		       : err_set(err, -EAGAIN,
				 "%s has not freed %s for the overlay yet; open and pinned files are not evicted",
				 t->name, wanted);
}
