/*
 * Enumerates what the tiers hold of a dataset, from the index and the live objects.
 *
 * Objects move between those two, and within the index. So each step takes, under one lock, all objects whose ids hash to a range
 * of slots, wherever they are at that moment.
 */
#include <errno.h>

#include "cache-node/cache/table/state.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define STEP_SLOTS ((size_t)4096)

struct walk {
	struct cache *cache;
	uint64_t owner; /* share_name() of the dataset; 0: any */
	int64_t since_ns;
	cache_visit_fn *visit;
	void *ctx;
};

/* A live object with a reference, or else an entry of the index. */
struct found {
	struct cache_object *live;
	struct index_entry indexed;
};

struct step {
	struct found *items;
	size_t count, room;
	size_t slots; /* of the index; at least 1 */
};

static bool is_wanted(const struct walk *w, uint16_t share, int64_t used_ns)
{
	const struct owners owners = share_owners(&w->cache->storage.shares, share);
	bool owned = !w->owner;

	for (size_t i = 0; i < OWNERS_MAX; i++)
		owned |= owners.name[i] == w->owner;
	return owned && used_ns >= w->since_ns;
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
	(void)pthread_mutex_unlock(&o->lock);
	return e.bytes && is_wanted(w, share, e.used_ns) ? w->visit(w->ctx, &e) : 0;
}

static int visit_indexed(const struct walk *w, const struct index_entry *x)
{
	struct tier *t = &w->cache->storage.tiers[x->tier];
	uint8_t buf[SIDECAR_ORIGIN_MAX];
	struct sidecar_header h;

	if (!is_wanted(w, x->share, x->used_ns))
		return 0;
	if (!tier_header(t, &x->id, x->place, &h)) {
		LOCK_GUARD(&w->cache->table->lock);
		if (!index_find(&w->cache->table->index, &x->id))
			return 0; /* it was evicted meanwhile */
		h = (struct sidecar_header){
			.id = x->id}; /* the visitor learns that there is an unknown object */
	}
	struct sidecar_origin origin = {.file_size = h.size, .key = h.key};
	(void)tier_origin(t, &h, x->place, buf, &origin);
	return w->visit(w->ctx, &(struct cache_entry){.id = x->id,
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

static bool is_in_step(const struct step *s, const struct hash256 *id, size_t first)
{
	return (index_key(id) & (s->slots - 1)) / STEP_SLOTS == first / STEP_SLOTS;
}

/* Collects the objects of the step that has slot @cursor. 0 or -ENOMEM. */
static int collect(struct object_table *t, size_t cursor, struct step *s)
{
	LOCK_GUARD(&t->lock);
	s->slots = MAX(t->index.slot_count, (size_t)1);
	size_t first = (cursor & (s->slots - 1)) / STEP_SLOTS * STEP_SLOTS;
	for (size_t n = 0; n < t->index.slot_count; n++) {
		const struct index_entry *e = &t->index.slots[(first + n) & (s->slots - 1)];
		if (!e->bytes && n >= STEP_SLOTS) /* no entry lies beyond a free slot after its own */
			break;
		if (!e->bytes || !is_in_step(s, &e->id, first))
			continue;
		struct found *f = step_add(s);
		if (!f)
			return -ENOMEM;
		f->indexed = *e;
	}
	for (size_t i = 0; i < t->bucket_count; i++)
		for (struct cache_object *o = t->buckets[i]; o; o = o->next) {
			if (!is_in_step(s, &o->id, first))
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
		status = f->live ? visit_live(w, f->live) : visit_indexed(w, &f->indexed);
	f->live = cache_put(f->live);
	return status;
}

int cache_walk(struct cache *c, uint32_t dataset, int64_t since_ns, size_t *cursor, cache_visit_fn *visit,
	       void *ctx)
{
	const struct walk w = {c, share_get(&c->storage.shares, atomic_load(&c->share_of[dataset])).name,
			       since_ns, visit, ctx};
	struct step s = {.slots = 1};
	int r = 0;

	for (size_t done = 0; w.owner && !r && done < s.slots; done += STEP_SLOTS) {
		size_t slots = s.slots;
		s.count = 0;
		r = collect(c->table, *cursor, &s);
		if (s.slots != slots) /* the index grew, so ids hash to other slots */
			done = 0;
		for (size_t i = 0; i < s.count; i++)
			r = visit_found(&w, &s.items[i], r);
		*cursor += r ? 0 : STEP_SLOTS;
	}
	(void)mem_free(s.items);
	return r;
}

int cache_visit(struct cache *c, const struct hash256 *id, cache_visit_fn *visit, void *ctx)
{
	const struct walk w = {.cache = c, .since_ns = INT64_MIN, .visit = visit, .ctx = ctx};

	(void)pthread_mutex_lock(&c->table->lock);
	struct cache_object *o = cache_find_settled(c, id);
	const struct index_entry *e = o ? NULL : index_find(&c->table->index, id);
	struct found f = {.live = o ? cache_ref(o) : NULL,
			  .indexed = e ? *e : (struct index_entry){.bytes = 0}};
	(void)pthread_mutex_unlock(&c->table->lock);
	return o || e ? visit_found(&w, &f, 0) : 0;
}
