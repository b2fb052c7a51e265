#include "cache-node/datasets/staged.h"

#include <errno.h>
#include <string.h>

#include "cache-node/datasets/internal.h"
#include "cache-node/datasets/writable.h"
#include "common/source/empty.h"

#define ACCOUNT "/staged" /* no dataset has an empty namespace */
#define TTL_NS  (300 * NS_PER_S)

int staged_copy_get(struct node_dataset *d, const struct peer_request *q, struct cache_object **ret)
{
	const struct dataset *dataset = node_dataset_current_spec(d, NULL);
	char name[8 + PEER_BLOB_ID_BYTES];
	struct cache_object_spec spec = {.size = q->size,
					 .source = source_empty(),
					 .key = "",
					 .validator.kind = VALIDATOR_STRONG,
					 .dataset = STAGED_DATASET,
					 .route = {.remote = peers_remote(d->all->config.peers),
						   .file = q->file,
						   .config = q->config,
						   .dataset = d->number,
						   .is_staged = true,
						   .holder = get_le64(q->file.bytes + PEER_BLOB_ID_BYTES)}};

	if (!dataset->write.enabled || dataset->write.namespace_id != q->config ||
	    q->size > CACHE_STRIPE_BYTES)
		return -ESTALE;
	put_le64((uint8_t *)name, q->config);
	memcpy(name + 8, q->file.bytes, PEER_BLOB_ID_BYTES);
	spec.id = cache_object_id("staged", name, sizeof name, &spec.validator, q->size);
	registry_tiers_of(dataset, spec.tiers);
	return cache_get(d->all->config.cache, &spec, ret);
}

/* A TTL makes the cache scan its index again and again, so it is set only while there are copies. */
void staged_copies_tend(struct cache *cache, int *state)
{
	struct cache_dataset_stats held;

	cache_dataset_stats_get(cache, STAGED_DATASET, &held);
	int expires = held.cached_objects > 0;
	if (expires != *state &&
	    cache_dataset_tell(cache, STAGED_DATASET, ACCOUNT,
			       &(struct cache_limits){.ttl_ns = expires ? TTL_NS : 0}) == 0)
		*state = expires;
}
