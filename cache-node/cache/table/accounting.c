/*
 * Charges objects to the quota accounts of the datasets that use them.
 */
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/cache/table/ledger.h"
#include "cache-node/cache/table/sampler.h"
#include "cache-node/cache/table/state.h"

uint16_t cache_share_of(struct cache *c, uint32_t dataset)
{
	uint16_t number = atomic_load(&c->share_of[dataset]);
	if (number != SHARE_NOBODYS)
		return number;
	uint16_t fresh = share_tell(&c->storage.shares, 0, dataset);
	if (fresh == SHARE_NOBODYS || atomic_compare_exchange_strong(&c->share_of[dataset], &number, fresh))
		return fresh;
	(void)share_forget(&c->storage.shares, fresh, dataset); /* somebody else was faster */
	return number;
}

int table_regroup(struct cache *c, uint16_t number)
{
	int r = ledger_regroup(c, number);
	uint16_t joint = share_next_joint(&c->storage.shares, number, 0);

	for (; joint && r == 0; joint = share_next_joint(&c->storage.shares, number, joint))
		r = ledger_regroup(c, joint);
	return r;
}

/* Charges the dataset with its part of a sealed object. False: there is no room for it now. Under file_lock. */
static bool own(struct cache_object *o, uint32_t dataset)
{
	struct cache *c = o->cache;
	struct body *b = o->body;
	uint16_t number = atomic_load(&b->share), who = cache_share_of(c, dataset);

	(void)pthread_mutex_lock(&c->table->lock);
	uint16_t before = number;
	bool owns = share_join(&c->storage.shares, &number, who, body_charged(b));
	if (number != before) {
		/* Without memory it competes with all others for now. */
		if (share_is_apart(&c->storage.shares, number))
			(void)!ledger_split(c, number);
		ledger_move(o, number, body_charged(b));
	}
	(void)pthread_mutex_unlock(&c->table->lock);
	if (number != before)
		body_own(b, number);
	else if (!owns && share_over(&c->storage.shares, who) != SHARE_WITHIN)
		c->hooks->space_needed(c); /* so that there is room at the next use */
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
	bool others = o->body && share_is_others(&c->storage.shares, atomic_load(&o->body->share), who);
	for (size_t i = 0; i < OWNERS_MAX && !others; i++) {
		uint32_t user = atomic_load(&o->users[i]);
		others = user && user - 1 != dataset && atomic_load(&c->share_of[user - 1]) != SHARE_NOBODYS;
	}
	(void)pthread_mutex_unlock(&o->lock);
	return others;
}

/* The lesser of its quota and its group's limit; UINT64_MAX: it has neither. */
uint64_t cache_dataset_limit(struct cache *c, uint32_t dataset)
{
	uint16_t number = atomic_load(&c->share_of[dataset]);
	if (number == SHARE_NOBODYS)
		return UINT64_MAX;
	const struct cache_limits limits = share_get(&c->storage.shares, number).limits;
	uint64_t group = limits.group ? share_group_get(&c->storage.shares, (uint16_t)limits.group).limit : 0;
	return MIN(limits.quota ? limits.quota : UINT64_MAX, group ? group : UINT64_MAX);
}

uint64_t cache_object_room(struct cache_object *o)
{
	struct cache *c = o->cache;
	uint64_t room = 0;

	for (size_t i = 0; i < c->storage.tier_count; i++)
		room += tier_state(&c->storage.tiers[i]) != TIER_WORKS ? 0 : c->storage.tiers[i].bytes_max;
	return MIN(room, cache_dataset_limit(c, o->dataset));
}

uint64_t cache_dataset_allowance(struct cache *c, uint32_t dataset)
{
	uint64_t most = cache_dataset_limit(c, dataset);
	return most == UINT64_MAX ? most : watermark_high(most);
}
