#include "cache-node/job/part.h"

#include <errno.h>
#include <string.h>

bool part_is_divided(const Larder__V1__JobSpec *spec)
{
	return spec->kind == LARDER__V1__JOB_SPEC__KIND__LOAD &&
	       (spec->preload || (spec->cluster && !spec->n_nodes));
}

int part_init(struct part *p, struct node_dataset *d, const Larder__V1__JobSpec *spec, struct err *err)
{
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(d);
	const char *name = node_dataset_name(d);
	const struct hash256 key = hash256_of(name, strlen(name));
	const Larder__V1__CachePolicy__Placement placement = node_dataset_placement(d);
	struct ring_order order;

	*p = (struct part){.dataset = d, .loads_whole = true, .is_divided = part_is_divided(spec)};
	if (!p->is_divided)
		return 0;
	if (!ring) {
		p->loads_whole = spec->preload || node_dataset_is_builder(d);
		return 0;
	}
	p->placement = node_dataset_placement_mark(ring, placement);
	if (!ring->count)
		return err_set(err, -ENOSPC,
			       "no node can cache %s: none has a tier and matches spec.cache.nodeSelector",
			       name);
	bool replicates = placement == LARDER__V1__CACHE_POLICY__PLACEMENT__REPLICATE;
	ring_rank(ring, &key, 0, &order);
	p->loads_whole = replicates || spec->preload ? ring->has_self : ring_owns(&order);
	if (ring_is_striped(ring) && !replicates)
		p->ring = TAKE(ring);
	return 0;
}

void part_done(struct part *p)
{
	p->ring = ring_unref(p->ring);
}

struct part part_copy(const struct part *p)
{
	(void)ring_ref(p->ring);
	return *p;
}

bool part_is_outdated(const struct part *p)
{
	return p->is_divided && p->placement != node_dataset_current_placement(p->dataset);
}

bool part_equal(const struct part *a, const struct part *b)
{
	return !a->ring && !b->ring && a->loads_whole == b->loads_whole;
}

uint64_t part_rate(const struct part *p, uint64_t bytes_per_second)
{
	return bytes_per_second && p->ring ? MAX(bytes_per_second / p->ring->count, 1) : bytes_per_second;
}

static bool next_stripe(const struct part *p, const struct hash256 *id, uint64_t size,
			struct part_cursor *cursor, struct part_piece *ret)
{
	struct ring_order order;

	while (cursor->stripe < MAX(stripe_count(size), UINT64_C(1))) {
		uint64_t i = cursor->stripe++, position = cursor->position++;
		if (!ring_is_among(p->ring, id, i, p->ring->replicas > 1 ? PLACEMENT_REPLICAS_MAX : 1))
			continue;
		ring_rank(p->ring, id, i, &order);
		*ret = (struct part_piece){i, stripe_bytes(size, i), position,
					   i == 0 && ring_is_primary(&order)};
		if (ring_owns(&order))
			return true;
	}
	return false;
}

static bool next_whole(const struct part *p, uint64_t size, struct part_cursor *cursor,
		       struct part_piece *ret)
{
	uint64_t left = MAX(stripe_count(size), UINT64_C(1)) - cursor->stripe;

	*ret = (struct part_piece){STRIPE_WHOLE, size, cursor->position - cursor->stripe, true};
	cursor->position += left;
	cursor->stripe += left;
	return left && p->loads_whole;
}

bool part_next(const struct part *p, uint64_t config, const struct manifest_found *f,
	       struct part_cursor *cursor, struct part_piece *ret)
{
	struct hash256 id;
	bool shared = false;
	bool striped = p->ring && f->e.type == MANIFEST_FILE &&
		       node_dataset_file_id(p->dataset, config, f, &id, &shared) == 0 && shared;
	bool found =
		striped ? next_stripe(p, &id, f->e.size, cursor, ret) : next_whole(p, f->e.size, cursor, ret);

	if (!found)
		cursor->stripe = 0;
	return found;
}
