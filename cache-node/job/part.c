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
	struct ring_order order;

	*p = (struct part){.dataset = d, .loads_whole = true};
	if (!part_is_divided(spec))
		return 0;
	if (!ring) {
		p->loads_whole = spec->preload || node_dataset_is_builder(d);
		return 0;
	}
	if (!ring->count)
		return err_set(err, -ENOSPC,
			       "no node can cache %s: none has a tier and matches spec.cache.nodeSelector",
			       name);
	bool replicates = node_dataset_placement(d) == LARDER__V1__CACHE_POLICY__PLACEMENT__REPLICATE;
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

uint64_t part_rate(const struct part *p, uint64_t bytes_per_second)
{
	return bytes_per_second && p->ring ? MAX(bytes_per_second / p->ring->count, 1) : bytes_per_second;
}

bool part_next(const struct part *p, uint64_t config, const struct manifest_found *f, uint64_t *cursor,
	       struct part_piece *ret)
{
	struct ring_order order;
	struct hash256 id;
	bool shared = false;

	if (!p->ring || f->e.type != MANIFEST_FILE ||
	    node_dataset_file_id(p->dataset, config, f, &id, &shared) != 0 || !shared) {
		*ret = (struct part_piece){STRIPE_WHOLE, f->e.size, true};
		return (*cursor)++ == 0 && p->loads_whole;
	}
	while (*cursor < MAX(stripe_count(f->e.size), UINT64_C(1))) {
		uint64_t i = (*cursor)++;
		if (!ring_is_among(p->ring, &id, i, p->ring->replicas > 1 ? PLACEMENT_REPLICAS_MAX : 1))
			continue;
		ring_rank(p->ring, &id, i, &order);
		*ret = (struct part_piece){i, stripe_bytes(f->e.size, i), i == 0 && ring_is_primary(&order)};
		if (ring_owns(&order))
			return true;
	}
	return false;
}
