#include "cache-node/cache/evict/hotness.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/stat.h>

#include "cache-node/cache/table/ledger.h"
#include "cache-node/cache/table/state.h"
#include "cache-node/storage/residency.h"
#include "common/base/fd.h"

#define MOST      (RESIDENCY_ALL / 2) /* of an object's pages that are in memory: it is read */
#define USUAL_MAX (RESIDENCY_ALL / 4) /* where victims usually have more of theirs there, that says nothing */
#define WEIGHT    8                   /* victims that make up what is usual */
#define SPARE_EACH 4                  /* of so many victims one is spared at most: room has to come */

/* The part of an object's file that is in memory, in thousandths. False: not known. */
static bool look(struct cache *c, size_t tier, const struct hash256 *id, uint32_t *ret)
{
	struct stat st;
	CLEANUP(fd_close) int fd = tier_open(&c->storage.tiers[tier], id, TIER_DATA, O_RDONLY);
	return fd >= 0 && fstat(fd, &st) == 0 && st.st_size > 0 &&
	       residency_of(fd, (uint64_t)st.st_size, c->storage.has_cachestat, ret) == 0;
}

/* Whether the object is read more than others that come up. */
static bool stands_out(struct tier *t, uint32_t resident)
{
	bool hot = resident >= MOST && t->usual <= USUAL_MAX && t->since_spared >= SPARE_EACH - 1;
	t->usual = (t->usual * (WEIGHT - 1) + resident) / WEIGHT;
	t->since_spared = hot ? 0 : t->since_spared + 1;
	return hot;
}

bool hotness_spares(struct cache *c, size_t tier, uint64_t key)
{
	struct tier *t = &c->storage.tiers[tier];
	struct hash256 id;
	uint32_t resident;
	const struct cache_object *o = cache_find_key(c, key);
	const struct index_entry *e = o ? NULL : index_find_key(&c->table->index, key);
	if (t->kind != CACHE_TIER_DISK || (!o && !e) ||
	    (e && e->place)) /* whose pages of a pack are read, nobody can tell */
		return false;
	id = o ? o->id : e->id;
	(void)pthread_mutex_unlock(&c->table->lock);
	bool hot = look(c, tier, &id, &resident) && stands_out(t, resident);
	(void)pthread_mutex_lock(&c->table->lock);
	hot = hot && ledger_again(c, tier, key);
	(void)atomic_fetch_add(&t->spared, hot);
	return hot;
}
