#include "cache-node/cache/table/changes.h"

#include <errno.h>

#include "cache-node/cache/table/state.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define OBJECTS_PER_CHANGE 32 /* that the cache can hold, for each that the log does */
#define BATCH              256

void changes_note(struct cache *c, const struct hash256 *id, uint16_t share)
{
	struct change_log *log = &c->table->changes;

	ASSERT_LOCKED(&c->table->lock);
	if (log->items)
		log->items[log->count++ % log->room] = (struct change){*id, share};
}

/* Under table.lock and, unless nobody refers to it, object.lock. */
static bool has_changed(const struct cache_object *o)
{
	return o->differs_from_index || o->generation || (o->body && o->delivered);
}

void changes_note_put(struct cache_object *o)
{
	if (has_changed(o))
		changes_note(o->cache, &o->id, o->share);
}

int cache_changes_begin(struct cache *c, uint64_t *ret_position)
{
	struct change_log *log = &c->table->changes;

	LOCK_GUARD(&c->table->lock);
	if (!log->items) {
		log->room = c->table->objects_max / OBJECTS_PER_CHANGE + 1;
		log->items = mem_resize(NULL, log->room, sizeof *log->items);
	}
	*ret_position = log->count;
	return log->items ? 0 : -ENOMEM;
}

/* The live objects that have changed, in an array that the caller frees, and the end of the log at that moment. */
static int list_live(struct object_table *t, struct change **ret, size_t *ret_count, uint64_t *ret_end)
{
	LOCK_GUARD(&t->lock);
	*ret = mem_resize(NULL, t->live.count, sizeof **ret);
	*ret_end = t->changes.count;
	if (!*ret)
		return -ENOMEM;
	hash_table_for_each (struct cache_object, o, by_key, &t->live) {
		(void)pthread_mutex_lock(&o->lock);
		if (has_changed(o))
			(*ret)[(*ret_count)++] = (struct change){o->id, o->share};
		(void)pthread_mutex_unlock(&o->lock);
	}
	return 0;
}

/* False if they have been overwritten. */
static bool copy_changes(struct object_table *t, uint64_t position, size_t count, struct change *ret)
{
	LOCK_GUARD(&t->lock);
	for (size_t i = 0; i < count; i++)
		ret[i] = t->changes.items[(position + i) % t->changes.room];
	return t->changes.count - position <= t->changes.room;
}

static int visit_changes(struct cache *c, uint32_t dataset, const struct change *changes, size_t count,
			 cache_change_fn *visit, void *ctx)
{
	uint16_t own = atomic_load(&c->share_of[dataset]);
	int r = 0;

	for (size_t i = 0; !r && i < count; i++)
		r = visit(ctx, &changes[i].id, share_is_owner(&c->storage.shares, changes[i].share, own));
	return r;
}

int cache_changes(struct cache *c, uint32_t dataset, uint64_t *position, cache_change_fn *visit, void *ctx)
{
	struct change batch[BATCH], *live = NULL;
	size_t live_count = 0;
	uint64_t end;
	int r = list_live(c->table, &live, &live_count, &end);

	while (!r && *position < end) {
		size_t count = (size_t)MIN(end - *position, (uint64_t)BATCH);
		r = copy_changes(c->table, *position, count, batch)
			    ? visit_changes(c, dataset, batch, count, visit, ctx)
			    : -EOVERFLOW;
		*position += r ? 0 : count;
	}
	if (!r)
		r = visit_changes(c, dataset, live, live_count, visit, ctx);
	(void)mem_free(live);
	return r;
}
