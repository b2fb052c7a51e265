/*
 * Enumerates what the tiers hold of a dataset, from the index and the live objects.
 *
 * Objects move between those two, and within the index. So each step takes, under one lock, all objects in a range of
 * positions, wherever they are at that moment.
 */
#include <errno.h>

#include "cache-node/cache/table/state.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define STEP_OBJECTS 2048u

struct walk {
	struct cache *cache;
	uint16_t owner; /* the share of the dataset; SHARE_NOBODYS: any */
	const struct cache_walk *asked;
};

/* A live object with a reference, or else an entry of the index. */
struct found {
	struct cache_object *live;
	struct index_entry indexed;
	struct placement_key key; /* of the latter */
};

struct step {
	const struct index *index;
	struct found *items;
	size_t count, room;
};

static bool is_wanted(const struct walk *w, const struct hash256 *id, uint16_t share, int64_t used_ns,
		      const struct placement_key *key)
{
	const struct cache_walk *q = w->asked;

	return used_ns >= q->since_ns &&
	       (!w->owner || share_is_owner(&w->cache->storage.shares, share, w->owner)) &&
	       (!q->selects || !key->count || q->selects(q->ctx, id, key, used_ns));
}

static int visit_live(const struct walk *w, struct cache_object *o)
{
	object_lookup(o, false);
	(void)pthread_mutex_lock(&o->lock);
	struct body *b = o->body;
	uint16_t share = b ? atomic_load(&b->share) : SHARE_NOBODYS;
	const struct cache_entry e = {.id = o->id,
				      .size = o->size,
				      .validator = o->validator,
				      .key = o->key,
				      .base = o->base,
				      .file_size = o->source_size,
				      .bytes = b ? body_charged(b) : 0,
				      .used_ns = atomic_load(&o->used_ns),
				      .complete = b && body_full(b)};
	const struct placement_key key = object_placement(o);
	(void)pthread_mutex_unlock(&o->lock);
	return e.bytes && is_wanted(w, &e.id, share, e.used_ns, &key) ? w->asked->visit(w->asked->ctx, &e)
								      : 0;
}

static int visit_indexed(const struct walk *w, const struct index_entry *x, const struct placement_key *key)
{
	struct tier *t = &w->cache->storage.tiers[x->tier];
	uint8_t buf[SIDECAR_ORIGIN_MAX];
	struct sidecar_header h;

	if (!is_wanted(w, &x->id, x->share, x->used_ns, key))
		return 0;
	(void)atomic_fetch_add(&w->cache->counters.walked_headers, 1);
	if (!tier_header(t, &x->id, x->place, &h)) {
		LOCK_GUARD(&w->cache->table->lock);
		if (!index_find(&w->cache->table->index, &x->id))
			return 0; /* it was evicted meanwhile */
		h = (struct sidecar_header){
			.id = x->id}; /* the visitor learns that there is an unknown object */
	}
	struct sidecar_origin origin = {.file_size = h.size, .key = h.key};
	(void)tier_origin(t, &h, x->place, buf, &origin);
	return w->asked->visit(w->asked->ctx, &(struct cache_entry){.id = x->id,
								    .size = h.size,
								    .validator = h.validator,
								    .key = origin.key,
								    .base = origin.offset,
								    .file_size = origin.file_size,
								    .bytes = x->bytes,
								    .used_ns = x->used_ns,
								    .complete = x->sealed});
}

/* NULL if memory is exhausted. */
static struct found *step_add(struct step *s)
{
	if (s->count == s->room) {
		struct found *more = mem_resize(s->items, 2 * s->room + 64, sizeof *more);
		if (!more)
			return NULL;
		s->items = more;
		s->room = 2 * s->room + 64;
	}
	s->items[s->count] = (struct found){.live = NULL};
	return &s->items[s->count++];
}

static int add_indexed(void *ctx, const struct index_entry *e)
{
	struct step *s = ctx;
	struct found *f = step_add(s);

	if (!f)
		return -ENOMEM;
	f->indexed = *e;
	f->key = index_placement(s->index, e);
	return 0;
}

/* Collects the objects from position @first on, up to @limit at most. *ret_last is the last position of the step. 0 or -ENOMEM. */
static int collect(struct object_table *t, uint64_t first, uint64_t limit, struct step *s, uint64_t *ret_last)
{
	LOCK_GUARD(&t->lock);
	uint64_t last = *ret_last =
		first + MIN(UINT64_MAX / (t->index.count / STEP_OBJECTS + 1), limit - first);
	if (index_visit_range(&t->index, first, last, add_indexed, s))
		return -ENOMEM;
	hash_table_for_each (struct cache_object, o, by_key, &t->live) {
		if (index_position(index_key(&o->id)) - first > last - first)
			continue;
		struct found *f = step_add(s);
		if (!f)
			return -ENOMEM;
		f->live = cache_ref(o);
	}
	return 0;
}

/* Gives up the reference of @f. */
static int visit_found(const struct walk *w, struct found *f, int status)
{
	if (!status)
		status = f->live ? visit_live(w, f->live) : visit_indexed(w, &f->indexed, &f->key);
	f->live = cache_put(f->live);
	return status;
}

int cache_walk(struct cache *c, struct cache_walk *q)
{
	bool all = q->dataset == CACHE_NO_DATASET;
	const struct walk w = {c, all ? SHARE_NOBODYS : atomic_load(&c->share_of[q->dataset]), q};
	struct step s = {.index = &c->table->index};
	uint64_t start = q->cursor, last;
	int r = 0;

	for (bool more = all || w.owner; more; more = !r && q->cursor != start) {
		s.count = 0;
		r = collect(c->table, q->cursor, q->cursor < start ? start - 1 : UINT64_MAX, &s, &last);
		for (size_t i = 0; i < s.count; i++)
			r = visit_found(&w, &s.items[i], r);
		q->cursor = r ? q->cursor : last + 1;
	}
	(void)mem_free(s.items);
	return r;
}

void cache_note_placement(struct cache *c, const struct hash256 *id, const struct placement_key *key)
{
	LOCK_GUARD(&c->table->lock);
	index_set_placement(&c->table->index, id, key);
}

int cache_visit(struct cache *c, const struct hash256 *id, cache_visit_fn *visit, void *ctx)
{
	const struct walk w = {c, SHARE_NOBODYS,
			       &(struct cache_walk){.since_ns = INT64_MIN, .visit = visit, .ctx = ctx}};

	(void)pthread_mutex_lock(&c->table->lock);
	struct cache_object *o = cache_find_settled(c, id);
	const struct index_entry *e = o ? NULL : index_find(&c->table->index, id);
	struct found f = {.live = o ? cache_ref(o) : NULL,
			  .indexed = e ? *e : (struct index_entry){.bytes = 0}};
	(void)pthread_mutex_unlock(&c->table->lock);
	return o || e ? visit_found(&w, &f, 0) : 0;
}
