/*
 * What datasets are promised and may have, and whose an object is: shares (share.h) by the numbers and names of datasets.
 */
#include <errno.h>

#include "cache-node/cache/ledger.h"

uint16_t cache_share_of(struct cache *c, uint32_t dataset)
{
	uint16_t number = atomic_load(&c->share_of[dataset]);
	if (number != SHARE_NOBODYS)
		return number;
	uint16_t fresh = share_tell(&c->shares, 0, dataset);
	if (fresh == SHARE_NOBODYS || atomic_compare_exchange_strong(&c->share_of[dataset], &number, fresh))
		return fresh;
	(void)share_forget(&c->shares, fresh, dataset); /* somebody else was faster */
	return number;
}

/* Its objects, and those that it owns with others, compete apart from all others where a limit says so. Under cache.lock. 0,
 * -ENOMEM. */
static int place(struct cache *c, uint16_t number)
{
	int r = share_is_apart(&c->shares, number) ? ledger_split(c, number) : ledger_join(c, number);
	uint16_t joint = share_next_joint(&c->shares, number, 0);

	for (; joint && r == 0; joint = share_next_joint(&c->shares, number, joint))
		r = share_is_apart(&c->shares, joint) ? ledger_split(c, joint) : ledger_join(c, joint);
	return r;
}

int cache_dataset_tell(struct cache *c, uint32_t dataset, const char *name, const struct cache_limits *limits)
{
	CHECK(dataset < CACHE_DATASETS_MAX && limits->group < CACHE_GROUPS_MAX);
	uint16_t number = share_tell(&c->shares, share_name(name), dataset);
	if (number == SHARE_NOBODYS)
		return -ENOMEM;
	cache_note_tiers(c, dataset, limits->tiers);
	atomic_store(&c->share_of[dataset], number);
	share_limit(&c->shares, number, limits);
	(void)pthread_mutex_lock(&c->fetch_lock);
	fair_weigh(&c->fair, dataset, MAX(limits->weight, 1));
	(void)pthread_mutex_unlock(&c->fetch_lock);
	(void)pthread_mutex_lock(&c->lock);
	int r = place(c, number);
	(void)pthread_mutex_unlock(&c->lock);
	atomic_store(&c->ttls_changed, true);
	keeper_poke(c); /* it may be over its quota, or keep what is not used */
	return r;
}

void cache_dataset_forget(struct cache *c, uint32_t dataset)
{
	uint16_t number = atomic_exchange(&c->share_of[dataset], SHARE_NOBODYS);
	(void)pthread_mutex_lock(&c->fetch_lock);
	fair_weigh(&c->fair, dataset, 1);
	(void)pthread_mutex_unlock(&c->fetch_lock);
	if (number == SHARE_NOBODYS || !share_forget(&c->shares, number, dataset))
		return;
	(void)pthread_mutex_lock(&c->lock);
	(void)!place(c, number); /* without memory they keep a pool of their own, which is no harm */
	(void)pthread_mutex_unlock(&c->lock);
	keeper_poke(c); /* what it owned with others is theirs now */
}

/* Charges the dataset with its part of a sealed object. False: there is no room for it now. Under file_lock. */
static bool own(struct cache_object *o, uint32_t dataset)
{
	struct cache *c = o->cache;
	struct body *b = o->body;
	uint16_t number = atomic_load(&b->share), who = cache_share_of(c, dataset);

	(void)pthread_mutex_lock(&c->lock);
	uint16_t before = number;
	bool owns = share_join(&c->shares, &number, who, body_charged(b));
	if (number != before) {
		/* Without memory it competes with all others for now. */
		if (share_is_apart(&c->shares, number))
			(void)!ledger_split(c, number);
		ledger_move(o, number, body_charged(b));
	}
	(void)pthread_mutex_unlock(&c->lock);
	if (number != before)
		body_own(b, number);
	else if (!owns && share_over(&c->shares, who) != SHARE_WITHIN)
		keeper_poke(c); /* so that there is room at the next use */
	return owns;
}

static bool is_user(struct cache_object *o, uint16_t user)
{
	for (size_t i = 0; i < OWNERS_MAX; i++)
		if (atomic_load(&o->users[i]) == user)
			return true;
	return false;
}

/* It is charged to all who use it, or not at all: then the next use tries again. */
void object_charge_users(struct cache_object *o)
{
	if (!o->body || !atomic_load(&o->body->sealed)) /* only changed under file_lock */
		return;
	for (size_t i = 0; i < OWNERS_MAX; i++) {
		uint16_t user = atomic_load(&o->users[i]);
		if (user && !own(o, user - 1u))
			atomic_store(&o->users[i], 0);
	}
}

void cache_use(struct cache_object *o, uint32_t dataset)
{
	uint16_t user = (uint16_t)(dataset + 1);
	CHECK(dataset < CACHE_DATASETS_MAX);
	if (is_user(o, user))
		return;
	(void)pthread_mutex_lock(&o->lock);
	for (size_t i = 0; i < OWNERS_MAX && !is_user(o, user); i++)
		if (!atomic_load(&o->users[i]))
			atomic_store(&o->users[i], user);
	bool sealed = object_is_sealed(o); /* else whoever seals it charges them */
	(void)pthread_mutex_unlock(&o->lock);
	if (!sealed)
		return;
	(void)pthread_mutex_lock(&o->file_lock);
	object_charge_users(o);
	(void)pthread_mutex_unlock(&o->file_lock);
}

bool cache_is_others(struct cache_object *o, uint32_t dataset)
{
	struct cache *c = o->cache;
	uint16_t who = cache_share_of(c, dataset);

	(void)pthread_mutex_lock(&o->lock);
	bool others = o->body && share_is_others(&c->shares, atomic_load(&o->body->share), who);
	for (size_t i = 0; i < OWNERS_MAX && !others; i++) {
		uint32_t user = atomic_load(&o->users[i]);
		others = user && user - 1 != dataset && atomic_load(&c->share_of[user - 1]) != SHARE_NOBODYS;
	}
	(void)pthread_mutex_unlock(&o->lock);
	return others;
}

void cache_group_limit(struct cache *c, uint32_t group, uint64_t floor, uint64_t limit)
{
	CHECK(group < CACHE_GROUPS_MAX);
	share_group_limit(&c->shares, (uint16_t)group, floor, limit);
	keeper_poke(c);
}

void cache_group_stats_get(struct cache *c, uint32_t group, struct cache_group_stats *ret)
{
	CHECK(group < CACHE_GROUPS_MAX);
	struct share_group g = share_group_get(&c->shares, (uint16_t)group);
	*ret = (struct cache_group_stats){.bytes = g.used, .floor = g.floor};
}

/* The lesser of its quota and its group's limit; UINT64_MAX: it has neither. */
static uint64_t limit_of(struct cache *c, uint32_t dataset)
{
	uint16_t number = atomic_load(&c->share_of[dataset]);
	if (number == SHARE_NOBODYS)
		return UINT64_MAX;
	const struct cache_limits limits = share_get(&c->shares, number).limits;
	uint64_t group = limits.group ? share_group_get(&c->shares, (uint16_t)limits.group).limit : 0;
	return MIN(limits.quota ? limits.quota : UINT64_MAX, group ? group : UINT64_MAX);
}

uint64_t cache_object_room(struct cache_object *o)
{
	struct cache *c = o->cache;
	uint64_t room = 0;

	for (size_t i = 0; i < c->tier_count; i++)
		room += tier_state(&c->tiers[i]) != TIER_WORKS ? 0 : c->tiers[i].bytes_max;
	return MIN(room, limit_of(c, o->dataset));
}

uint64_t cache_dataset_allowance(struct cache *c, uint32_t dataset)
{
	uint64_t most = limit_of(c, dataset);
	return most == UINT64_MAX ? most : watermark_high(most);
}

void cache_passed_through(struct cache_object *o)
{
	(void)atomic_fetch_add(&o->cache->datasets[o->dataset].local_bytes, o->size);
}

void cache_dataset_stats_get(struct cache *c, uint32_t dataset, struct cache_dataset_stats *ret)
{
	CHECK(dataset < CACHE_DATASETS_MAX);
	const struct dataset_counters *d = &c->datasets[dataset];
	uint16_t number = atomic_load(&c->share_of[dataset]);
	*ret = (struct cache_dataset_stats){.source_bytes = atomic_load(&d->source_bytes),
					    .served_bytes = atomic_load(&d->served_bytes),
					    .local_bytes = atomic_load(&d->local_bytes)};
	(void)pthread_mutex_lock(&c->fetch_lock);
	ret->reading_bytes = c->fair.parties[fair_party(dataset, false)].taken;
	ret->loading_bytes = c->fair.parties[fair_party(dataset, true)].taken;
	(void)pthread_mutex_unlock(&c->fetch_lock);
	if (number == SHARE_NOBODYS)
		return;
	struct share share = share_get(&c->shares, number);
	ret->cached_bytes = share.whole;
	ret->charged_bytes = share.used;
	ret->cached_objects = share.objects;
	ret->floor = share_floor(&c->shares, number);
}
