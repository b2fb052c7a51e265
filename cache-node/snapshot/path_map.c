#include "cache-node/snapshot/path_map.h"

#include <sys/random.h>

#include "common/base/hash.h"
#include "common/base/mem.h"

#define FIRST_CAPACITY 256u

static uint64_t hash_of(const struct path_map *m, const char *path, size_t len)
{
	uint64_t hash = siphash24(m->key, path, len);

	return hash ? hash : 1;
}

/* The slot that has @hash, or the free one that would get it. */
static struct path_slot *probe(const struct path_map *m, uint64_t hash)
{
	size_t at = hash & (m->capacity - 1);

	while (m->slots[at].hash && m->slots[at].hash != hash)
		at = (at + 1) & (m->capacity - 1);
	return &m->slots[at];
}

struct path_slot *path_map_find(const struct path_map *m, const char *path, size_t len)
{
	struct path_slot *slot = m->count ? probe(m, hash_of(m, path, len)) : NULL;

	return slot && slot->hash ? slot : NULL;
}

static bool grow(struct path_map *m)
{
	struct path_map larger = *m;

	larger.capacity = m->capacity ? 2 * m->capacity : FIRST_CAPACITY;
	if ((!m->capacity && getrandom(larger.key, sizeof larger.key, 0) != sizeof larger.key) ||
	    !(larger.slots = mem_calloc(larger.capacity, sizeof *larger.slots)))
		return false;
	for (size_t i = 0; i < m->capacity; i++)
		if (m->slots[i].hash)
			*probe(&larger, m->slots[i].hash) = m->slots[i];
	(void)mem_free(m->slots);
	*m = larger;
	return true;
}

struct path_slot *path_map_add(struct path_map *m, const char *path, size_t len)
{
	if (m->count >= m->capacity / 4 * 3 && !grow(m))
		return NULL;
	uint64_t hash = hash_of(m, path, len);
	struct path_slot *slot = probe(m, hash);

	m->count += !slot->hash;
	slot->hash = hash;
	return slot;
}

void path_map_done(struct path_map *m)
{
	(void)mem_free(m->slots);
	*m = (struct path_map){0};
}
