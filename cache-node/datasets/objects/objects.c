/*
 * The cache objects of a dataset's files: whole files for readers on this node, and stripes for the cluster.
 */
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/datasets/objects/objects.h"
#include "cache-node/datasets/staged.h"
#include "cache-node/datasets/writable.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/dataset/limits.h"
#include "common/source/web/retry.h"

static struct peer_request describe(uint64_t config, const struct manifest_found *entry)
{
	size_t len;

	return (struct peer_request){.key = manifest_key(entry, &len),
				     .config = config,
				     .source = entry->e.source,
				     .validator = entry->e.validator,
				     .size = entry->e.size};
}

/* The commits of a Hub repository share files with the same hash, so only the repository's part of such a key counts. */
static struct hash256 file_id(const struct source_set *set, const struct peer_request *f)
{
	size_t len = dataset_hub_patterns(set->spec) ? strcspn(f->key, "/") : strlen(f->key);

	return cache_object_id(set->domains[f->source], f->key, len, &f->validator, f->size);
}

/* Its content needs no request. */
static bool is_hub_ref(const struct source_set *set, const struct peer_request *f)
{
	return dataset_hub_patterns(set->spec) && text_after(strchrnul(f->key, '/'), "/refs/");
}

/* The checksum from a list file or a registry is the key's fragment. */
static bool has_checksum(const struct dataset_source *s, const struct peer_request *f)
{
	return (s->kind == SOURCE_OCI || (s->kind == SOURCE_HTTP && s->http.index == SOURCE_INDEX_LIST)) &&
	       strchr(f->key, '#');
}

/* Only a node that fetches the whole file can verify it. Layers are shared anyway, and each whole copy is verified. */
static bool needs_whole_fetch(const struct dataset_source *s, const struct peer_request *f)
{
	return f->size > CACHE_STRIPE_BYTES && s->kind == SOURCE_HTTP && has_checksum(s, f);
}

/* Without a validator, two nodes could hold different bytes under one id. */
static bool is_shared(struct node_dataset *d, const struct source_set *set, const struct peer_request *f)
{
	const struct dataset *spec = d->set->spec;

	ASSERT_LOCKED(&d->lock);
	return d->all->config.peers && f->validator.kind != VALIDATOR_NONE && !is_hub_ref(set, f) &&
	       spec->cache.placement != LARDER__V1__CACHE_POLICY__PLACEMENT__LOCAL &&
	       !needs_whole_fetch(&set->spec->sources[f->source], f) &&
	       dataset_source_is_shared(spec, &set->spec->sources[f->source], getenv);
}

int node_dataset_file_id(struct node_dataset *d, uint64_t config, const struct manifest_found *entry,
			 struct hash256 *ret, bool *ret_shared)
{
	const struct peer_request f = describe(config, entry);

	(void)pthread_mutex_lock(&d->lock);
	const struct source_set *set = sources_of_config(d, config); /* lives as long as the dataset */
	bool known = set && f.source < set->spec->source_count;
	*ret_shared = known && is_shared(d, set, &f);
	(void)pthread_mutex_unlock(&d->lock);
	if (known)
		*ret = file_id(set, &f);
	return known ? 0 : -ESTALE;
}

static int64_t outage_ns(const struct dataset_source *s)
{
	if (!s->has_timeout)
		return DATASET_OUTAGE_NS;
	return s->timeout_ns > RETRY_IDLE_MAX_NS ? s->timeout_ns
						 : 0; /* a source retries that long by itself */
}

int objects_make_spec(struct node_dataset *d, const struct peer_request *f, struct cache_object_spec *ret,
		      struct err *err)
{
	struct source_set *set = NULL;

	LOCK_GUARD(&d->lock);
	int r = sources_find(d, f->config, f->source, &set, err);
	if (r)
		return r;
	*ret = (struct cache_object_spec){.id = file_id(set, f),
					  .size = f->size,
					  .source = set->read[f->source],
					  .key = f->key,
					  .validator = f->validator,
					  .has_checksum = has_checksum(&set->spec->sources[f->source], f),
					  .dataset = d->number,
					  .timeout_ns = set->spec->sources[f->source].timeout_ns,
					  .outage_ns = outage_ns(&set->spec->sources[f->source])};
	dataset_cache_tiers(set->spec, ret->tiers);
	if (is_shared(d, set, f))
		ret->route = (struct cache_route){.remote = peers_remote(d->all->config.peers),
						  .file = ret->id,
						  .config = f->config,
						  .dataset = d->number,
						  .source = f->source};
	return 0;
}

int node_dataset_describe(struct node_dataset *d, uint64_t config, const struct manifest_found *entry,
			  struct cache_object_spec *ret, struct err *err)
{
	const struct peer_request f = describe(config, entry);

	return objects_make_spec(d, &f, ret, err);
}

static bool is_cached(const struct node_dataset *d, const struct cache_object_spec *spec)
{
	return cache_peek(d->all->config.cache, &spec->id, spec->size) == spec->size;
}

static void narrow_to_stripe(const struct node_dataset *d, struct cache_object_spec *spec, uint64_t stripe)
{
	if (spec->size > CACHE_STRIPE_BYTES && !is_cached(d, spec))
		*spec = stripe_spec(spec, stripe);
}

/* NOLINTNEXTLINE(misc-redundant-expression): they are defined apart */
static_assert(DATASET_STRIPE_BYTES == CACHE_STRIPE_BYTES, "a span consists of whole stripes");

static bool owns_a_span(const struct ring *ring, const struct cache_object_spec *file)
{
	struct ring_order order;

	for (uint64_t i = 0; i < stripe_count(file->size); i += ring->span_stripes) {
		if (!ring_is_among(ring, &file->id, i, ring->replicas > 1 ? PLACEMENT_REPLICAS_MAX : 1))
			continue;
		ring_rank(ring, &file->id, i, &order);
		if (ring_owns(&order))
			return true;
	}
	return false;
}

/* How a reader on this node keeps a whole file that is striped over @ring. */
static enum cache_keep copy_rule(struct node_dataset *d, const struct ring *ring,
				 const struct cache_object_spec *file)
{
	uint64_t room = node_dataset_room(d), needed = cache_bytes_needed(file->size);
	struct ring_order order;

	(void)pthread_mutex_lock(&d->lock);
	uint64_t bytes = d->stats.bytes + d->stats.files * cache_bytes_needed(0);
	bool replicates = d->set->spec->cache.placement == LARDER__V1__CACHE_POLICY__PLACEMENT__REPLICATE;
	bool pinned = d->set->spec->cache.pin;
	(void)pthread_mutex_unlock(&d->lock);
	if (ring->has_self && replicates)
		return CACHE_KEEP_ALWAYS;
	if (ring->has_self && file->size <= CACHE_STRIPE_BYTES) {
		ring_rank(ring, &file->id, 0, &order);
		if (ring_owns(&order))
			return CACHE_KEEP_ALWAYS;
	} else if (ring->span_stripes > 1 && owns_a_span(ring, file)) {
		return CACHE_KEEP_NEVER; /* its readers were sent here for the stripes that it has anyway */
	} else if (ring->has_self) {     /* this node holds its own stripes too */
		bytes += bytes / ring->count * MIN((size_t)ring->replicas, ring->count);
		needed += needed / ring->count * MIN((size_t)ring->replicas, ring->count);
	}
	if (needed > room || (pinned && bytes > room)) /* a pinned copy would never yield to a stripe */
		return CACHE_KEEP_NEVER;
	return bytes <= room && ring->span_stripes == 1 ? CACHE_KEEP_IF_ROOM : CACHE_KEEP_IF_REREAD;
}

void objects_choose_keeping(struct node_dataset *d, const struct peer_request *f,
			    struct cache_object_spec *spec)
{
	CLEANUP(ring_unref) struct ring *ring = spec->route.remote ? node_dataset_ring(d) : NULL;

	if (ring_is_striped(ring)) {
		spec->keep = copy_rule(d, ring, spec);
		spec->route.span_stripes = ring->span_stripes > 1 ? (uint16_t)ring->span_stripes : 0;
		return;
	}
	LOCK_GUARD(&d->lock);
	const struct source_set *set = sources_of_config(d, f->config);
	if (set && !needs_whole_fetch(&set->spec->sources[f->source], f))
		spec->keep = CACHE_KEEP_OR_SPLIT;
}

int node_dataset_stripe(struct node_dataset *d, uint64_t config, const struct manifest_found *entry,
			uint64_t stripe, struct cache_object **ret, struct err *err)
{
	const struct peer_request f = describe(config, entry);
	struct cache_object_spec spec;

	int r = objects_make_spec(d, &f, &spec, err);
	if (r)
		return r;
	if (stripe == STRIPE_WHOLE)
		objects_choose_keeping(d, &f, &spec);
	else
		narrow_to_stripe(d, &spec, stripe);
	r = cache_get(d->all->config.cache, &spec, ret);
	return r ? err_set(err, r, "%s", err_text(r)) : 0;
}

int node_dataset_object(struct node_dataset *d, uint64_t config, const struct manifest_found *entry,
			struct cache_object **ret, struct err *err)
{
	return node_dataset_stripe(d, config, entry, STRIPE_WHOLE, ret, err);
}

/* Adds the bytes of data that it removes to *@total. */
static int evict(struct node_dataset *d, const struct cache_object_spec *spec, bool spare_shared, bool force,
		 uint64_t *total)
{
	CLEANUP(cache_put) struct cache_object *o = NULL;
	uint64_t freed;

	int r = cache_get(d->all->config.cache, spec, &o);
	if (r || (spare_shared && cache_is_others(o, d->number)))
		return r;
	uint64_t cached = cache_peek(d->all->config.cache, &spec->id, spec->size);
	r = cache_evict(o, force, &freed);
	*total += r ? 0 : cached;
	return r;
}

int node_dataset_evict(struct node_dataset *d, uint64_t config, const struct manifest_found *entry,
		       bool spare_shared, uint64_t *freed, struct err *err)
{
	const struct peer_request f = describe(config, entry);
	struct cache_object_spec file;

	int r = objects_make_spec(d, &f, &file, err);
	for (uint64_t i = 0; !r && f.size > CACHE_STRIPE_BYTES && i < stripe_count(f.size); i++) {
		const struct cache_object_spec s = stripe_spec(&file, i);
		if (cache_peek(d->all->config.cache, &s.id, s.size))
			r = evict(d, &s, spare_shared, true, freed);
	}
	if (r)
		return r;
	file.inspects = true;
	return evict(d, &file, spare_shared, false, freed);
}

void objects_drop_stripe(struct node_dataset *d, const struct peer_request *q)
{
	struct cache_object_spec file;

	if (q->size <= CACHE_STRIPE_BYTES || objects_make_spec(d, q, &file, NULL) != 0)
		return;
	const struct cache_object_spec s = stripe_spec(&file, q->offset / CACHE_STRIPE_BYTES);
	/* If it is being read, ordinary eviction takes it later. */
	(void)evict(d, &s, true, false, &(uint64_t){0});
}

static enum identity identify(struct node_dataset *d, const struct cache_entry *e, struct peer_request *ret)
{
	struct peer_request f = {.key = e->key, .validator = e->validator, .size = e->file_size};

	LOCK_GUARD(&d->lock);
	for (const struct source_set *set = d->set; set; set = set->older)
		for (f.source = 0; f.source < set->spec->source_count; f.source++) {
			if (!set->domains[f.source])
				continue;
			f.config = set->config;
			f.file = file_id(set, &f);
			const struct hash256 id =
				e->size == f.size ? f.file
						  : stripe_id(&f.file, f.size, e->base / CACHE_STRIPE_BYTES);
			if (hash256_compare(&id, &e->id) != 0)
				continue;
			*ret = f;
			return is_shared(d, set, &f) ? IDENTITY_SHARED : IDENTITY_UNSHARED;
		}
	return IDENTITY_UNKNOWN;
}

enum identity objects_identify(struct node_dataset *d, const struct cache_entry *e, struct peer_request *ret)
{
	enum identity identity = identify(d, e, ret);

	if (identity != IDENTITY_UNKNOWN)
		cache_note_placement(d->all->config.cache, &e->id,
				     &(struct placement_key){ret->file,
							     (uint32_t)(e->base / CACHE_STRIPE_BYTES),
							     (uint32_t)stripe_count(e->size)});
	return identity;
}

int objects_inspect(struct node_dataset *d, const struct peer_request *file, const struct cache_entry *e,
		    struct cache_object **ret)
{
	struct cache_object_spec spec;

	int r = objects_make_spec(d, file, &spec, NULL);
	if (r)
		return r;
	if (e->size != file->size)
		spec = stripe_spec(&spec, e->base / CACHE_STRIPE_BYTES);
	spec.inspects = true;
	return cache_get(d->all->config.cache, &spec, ret);
}

void objects_evict_cached(struct node_dataset *d, const struct cache_entry *e)
{
	CLEANUP(cache_put) struct cache_object *o = NULL;
	struct peer_request file;

	if (objects_identify(d, e, &file) != IDENTITY_UNKNOWN && objects_inspect(d, &file, e, &o) == 0 &&
	    !cache_is_others(o, d->number))
		(void)!cache_evict(o, false, &(uint64_t){0});
}

/* The object of @spec if it has the range of @q cached; else NULL. */
static struct cache_object *get_if_cached(struct node_dataset *d, struct cache_object_spec spec,
					  const struct peer_request *q)
{
	CLEANUP(cache_put) struct cache_object *o = NULL;

	spec.inspects = true;
	if (!cache_peek(d->all->config.cache, &spec.id, spec.size) ||
	    cache_get(d->all->config.cache, &spec, &o) != 0)
		return NULL;
	return cache_has_range(o, q->offset - spec.base, q->length) ? TAKE(o) : NULL;
}

enum peer_result datasets_peer_open(void *ctx, const struct peer_request *q, struct cache_object **ret,
				    uint64_t *ret_base)
{
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(ctx, q->dataset);
	CLEANUP(cache_put) struct cache_object *o = NULL;
	struct cache_object_spec spec;

	if (d && q->kind == PEER_READ_COPY && !q->key[0])
		return staged_copy_get(d, q, ret) == 0 ? PEER_OK : PEER_REFUSED;
	/* The id is computed from this node's own view of the dataset, so a request cannot name another tenant's object. */
	if (!d || objects_make_spec(d, q, &spec, NULL) != 0 || !spec.route.remote ||
	    hash256_compare(&spec.id, &q->file) != 0)
		return PEER_REFUSED;
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(d);
	bool cut_off = q->kind == PEER_READ && peers_is_cut_off(d->all->config.peers, d->number);
	bool may_fetch = q->kind != PEER_READ_CACHED && ring && ring->has_self && !cut_off;
	spec.reads_all = q->length == q->size && !peer_kind_is_pull(q->kind);
	if (q->kind == PEER_READ_COPY) { /* the settings of this node's own readers stay */
		spec.inspects = may_fetch = true;
	} else if (q->size > CACHE_STRIPE_BYTES) {
		o = get_if_cached(d, spec, q);
		spec = o ? spec : stripe_spec(&spec, q->offset / CACHE_STRIPE_BYTES);
	}
	if (!o && (!may_fetch || peer_kind_is_pull(q->kind)))
		o = get_if_cached(d, spec, q);
	if (o && peer_kind_is_pull(q->kind)) {
		cache_use(o, d->number);
		return PEER_PRESENT;
	}
	if (!o && !may_fetch)
		return cut_off ? PEER_FAILED : PEER_MISS;
	*(peer_kind_is_pull(q->kind) ? &spec.route.holder : &spec.route.failed) = q->node;
	if (!o && cache_get(d->all->config.cache, &spec, &o) != 0)
		return PEER_BUSY;
	if (q->size < CACHE_PASSTHROUGH_MIN)
		cache_share_files(o);
	cache_use(o, d->number);
	*ret = TAKE(o);
	*ret_base = spec.base;
	return PEER_OK;
}
