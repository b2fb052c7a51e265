#include "cache-node/cache/table/sampler.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

#include "cache-node/cache/table/ledger.h"
#include "common/base/bytes.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define REST_FACTOR 100 /* after a replay, none runs for so many times its duration */
#define RESTART_NS \
	(86400 * NS_PER_S) /* a thinned sample starts afresh after this, as the workload may have changed */

struct sampler {
	uint64_t capacity;
	atomic_uint shift;                               /* of the sample, so that most reads need no lock */
	_Atomic uint64_t read_bytes[CACHE_DATASETS_MAX]; /* since the dataset's last sampled read */

	pthread_mutex_t replay_lock; /* guards the next three; taken before `lock` */
	int64_t next_replay_ns;
	struct sizing_space space;
	struct cache_sizing results[CACHE_DATASETS_MAX];

	pthread_mutex_t lock; /* guards the rest; a leaf */
	bool changed;
	int64_t thinned_ns;
	struct sizing_sample sample;
};

int sampler_init(struct cache *c)
{
	struct sampler *s = c->sampler = mem_calloc(1, sizeof *s);

	if (!s)
		return -ENOMEM;
	for (size_t i = 0; i < c->storage.tier_count; i++)
		s->capacity += c->storage.tiers[i].bytes_max;
	(void)pthread_mutex_init(&s->lock, NULL);
	(void)pthread_mutex_init(&s->replay_lock, NULL);
	return 0;
}

void sampler_record(struct cache_object *o, uint64_t offset, uint64_t length, unsigned flags)
{
	struct sampler *s = o->cache->sampler;
	uint64_t key = get_le64(o->id.bytes);

	if (!(flags & (SIZING_FOR_PEER | SIZING_LOAD | SIZING_PREFETCH)))
		(void)atomic_fetch_add(&s->read_bytes[o->dataset], length);
	if (!sizing_is_sampled(key, atomic_load(&s->shift)))
		return;
	/* Many readers of a sampled file would queue here. One read of a large file is not missed among its neighbors. */
	if (length && length < o->size / 16) {
		if (pthread_mutex_trylock(&s->lock) != 0)
			return;
	} else {
		(void)pthread_mutex_lock(&s->lock);
	}
	struct sizing_use use = {.key = key,
				 .size = o->size,
				 .bytes = length,
				 .all_bytes = atomic_exchange(&s->read_bytes[o->dataset], 0),
				 .parts = sizing_parts(o->size, offset, length),
				 .dataset = (uint16_t)o->dataset,
				 .flags = (uint16_t)(flags | (atomic_load(&o->packs) ? SIZING_PACKED : 0u))};
	sizing_add(&s->sample, &use, s->capacity);
	s->changed = true;
	if (atomic_load(&s->shift) != s->sample.shift) {
		atomic_store(&s->shift, s->sample.shift);
		s->thinned_ns = clock_mono_ns();
	}
	(void)pthread_mutex_unlock(&s->lock);
}

void sampler_forget(struct cache *c, uint32_t dataset)
{
	struct sampler *s = c->sampler;

	LOCK_GUARD(&s->lock);
	for (struct sizing_use *u = s->sample.uses; u < s->sample.uses + s->sample.count; u++)
		if (u->dataset == dataset)
			u->all_bytes = u->parts = 0;
	s->read_bytes[dataset] = s->sample.carry[dataset] = 0;
	s->changed = true;
}

/* NULL if nothing was read since the last copy. */
static struct sizing_sample *copy_sample(struct sampler *s)
{
	LOCK_GUARD(&s->lock);
	struct sizing_sample *copy = s->changed ? mem_alloc(sizeof *copy) : NULL;
	if (copy) {
		memcpy(copy, &s->sample,
		       offsetof(struct sizing_sample, uses) + s->sample.count * sizeof *copy->uses);
		s->changed = false;
	}
	if (s->sample.shift && clock_mono_ns() - s->thinned_ns > RESTART_NS) {
		s->sample.shift = s->sample.count = s->sample.warm_up = 0;
		atomic_store(&s->shift, 0);
		for (size_t i = 0; i < CACHE_DATASETS_MAX; i++)
			s->read_bytes[i] = s->sample.carry[i] = 0;
	}
	return copy;
}

static void describe_space(struct cache *c, struct sizing_space *ret)
{
	*ret = (struct sizing_space){.capacity = c->sampler->capacity};
	for (uint32_t i = 0; i < CACHE_DATASETS_MAX; i++) {
		uint16_t number = atomic_load(&c->share_of[i]);
		if (number == SHARE_NOBODYS)
			continue;
		const struct share share = share_get(&c->storage.shares, number);
		uint64_t limit = cache_dataset_limit(c, i);
		ret->own[i] = share.limits.pin || limit < ret->capacity ? MIN(limit, ret->capacity) : 0;
		ret->pinned += share.limits.pin ? share.used : 0;
	}
}

struct cache_sizing cache_sizing_get(struct cache *c, uint32_t dataset)
{
	struct sampler *s = c->sampler;

	CHECK(dataset < CACHE_DATASETS_MAX);
	LOCK_GUARD(&s->replay_lock);
	struct sizing_sample *sample = clock_mono_ns() >= s->next_replay_ns ? copy_sample(s) : NULL;
	if (sample) {
		int64_t began_ns = clock_mono_ns();
		describe_space(c, &s->space);
		if (sizing_replay(sample, &s->space, s->results) != 0)
			memset(s->results, 0, sizeof s->results);
		s->next_replay_ns =
			clock_mono_ns() + MIN((clock_mono_ns() - began_ns) * REST_FACTOR, 10 * NS_PER_S);
		(void)mem_free(sample);
	}
	return s->results[dataset];
}
