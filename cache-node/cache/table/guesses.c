#include "cache-node/cache/table/guesses.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/cache/table/object.h"
#include "cache-node/storage/index.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

enum { SETS = 1024, WAYS = 8, SLOTS = SETS * WAYS };

struct unread {
	uint64_t bytes;
	int64_t guessed_ns; /* since 1970 */
	float refund;       /* off the debt, for each byte that is read */
	uint16_t dataset;
	uint8_t kind;
};

struct guesses {
	_Atomic uint64_t keys[SLOTS]; /* 0: a free slot. Readers search them without the lock */
	pthread_mutex_t lock;         /* guards the rest, and changes of keys and debts */
	int64_t oldest_ns;            /* no object was guessed before this */
	struct unread objects[SLOTS];
};

static_assert(CACHE_DATASETS_MAX <= UINT16_MAX, "struct unread has room for the number of a dataset");

int guesses_init(struct cache *c)
{
	c->guesses = mem_calloc(1, sizeof *c->guesses);
	if (!c->guesses)
		return -ENOMEM;
	(void)pthread_mutex_init(&c->guesses->lock, NULL);
	c->guesses->oldest_ns = INT64_MAX;
	return 0;
}

/* The slot of @key, or SLOTS. */
static size_t find(const struct guesses *g, uint64_t key)
{
	for (size_t first = key % SETS * WAYS, i = first; i < first + WAYS; i++)
		if (atomic_load_explicit(&g->keys[i], memory_order_relaxed) == key)
			return i;
	return SLOTS;
}

/* Gives @key a free slot of its set, or else the oldest. */
static size_t insert(struct guesses *g, uint64_t key)
{
	size_t first = key % SETS * WAYS, oldest = first;

	for (size_t i = first; i < first + WAYS && g->keys[oldest]; i++)
		if (!g->keys[i] || g->objects[i].guessed_ns < g->objects[oldest].guessed_ns)
			oldest = i;
	g->keys[oldest] = key;
	g->objects[oldest].bytes = 0;
	return oldest;
}

void guesses_add(struct cache_object *o, struct guess guess)
{
	struct guesses *g = o->cache->guesses;
	uint64_t key = index_key(&o->id);
	int64_t now_ns = clock_wall_ns();

	if (!guess.bytes)
		return;
	LOCK_GUARD(&g->lock);
	size_t slot = find(g, key);
	struct unread *u = &g->objects[slot < SLOTS ? slot : insert(g, key)];
	*u = (struct unread){.bytes = MIN(u->bytes + guess.bytes, o->size),
			     .guessed_ns = now_ns,
			     .refund = (float)(guess.payback * guess.cost) / (float)guess.bytes,
			     .dataset = (uint16_t)o->dataset,
			     .kind = (uint8_t)guess.kind};
	g->oldest_ns = MIN(g->oldest_ns, now_ns);
	o->cache->datasets[o->dataset].guess_debts[guess.kind] += guess.cost;
}

void guesses_note_read(struct cache_object *o, uint64_t bytes)
{
	struct guesses *g = o->cache->guesses;
	uint64_t key = index_key(&o->id);
	size_t slot = find(g, key);

	if (slot == SLOTS)
		return;
	LOCK_GUARD(&g->lock);
	if (g->keys[slot] != key)
		return;
	struct unread *u = &g->objects[slot];
	_Atomic uint64_t *debt = &o->cache->datasets[u->dataset].guess_debts[u->kind];
	uint64_t read = MIN(bytes, u->bytes), owed = *debt;

	*debt = owed - MIN(owed, (uint64_t)(u->refund * (float)read));
	u->bytes -= read;
	if (!u->bytes)
		g->keys[slot] = 0;
}

uint64_t guesses_debt(struct cache *c, uint32_t dataset, unsigned kind)
{
	return c->datasets[dataset].guess_debts[kind];
}

bool guesses_has(struct cache *c, uint64_t key)
{
	return find(c->guesses, key) < SLOTS;
}

void guesses_visit_older(struct cache *c, int64_t time_ns, bool (*visit)(void *ctx, uint64_t key), void *ctx)
{
	struct guesses *g = c->guesses;

	LOCK_GUARD(&g->lock);
	if (time_ns <= g->oldest_ns)
		return;
	int64_t now_ns = MAX(clock_wall_ns(), time_ns);
	g->oldest_ns = INT64_MAX;
	for (size_t i = 0; i < SLOTS; i++) {
		struct unread *u = &g->objects[i];

		if (g->keys[i] && u->guessed_ns < time_ns) {
			u->guessed_ns = now_ns;
			if (!visit(ctx, g->keys[i]))
				g->keys[i] = 0;
		}
		if (g->keys[i])
			g->oldest_ns = MIN(g->oldest_ns, u->guessed_ns);
	}
}
