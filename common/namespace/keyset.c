/*
 * Open addressing with linear probing. A removal moves later keys back, so there are no tombstones.
 */
#include "common/namespace/keyset.h"

#include "common/base/mem.h"

#define CAPACITY_MIN ((size_t)64)

/* The slot that has @key, or else the free one that it belongs into. */
static size_t slot_of(const struct keyset *s, uint64_t key)
{
	size_t at = key & (s->capacity - 1);

	while (s->slots[at] && s->slots[at] != key)
		at = (at + 1) & (s->capacity - 1);
	return at;
}

static bool grow(struct keyset *s)
{
	struct keyset larger = {.count = s->count, .capacity = MAX(2 * s->capacity, CAPACITY_MIN)};

	larger.slots = mem_calloc(larger.capacity, sizeof *larger.slots);
	if (!larger.slots)
		return false;
	for (size_t i = 0; i < s->capacity; i++)
		if (s->slots[i])
			larger.slots[slot_of(&larger, s->slots[i])] = s->slots[i];
	(void)mem_free(s->slots);
	*s = larger;
	return true;
}

bool keyset_add(struct keyset *s, uint64_t key)
{
	if (4 * (s->count + 1) > 3 * s->capacity && !grow(s))
		return false;
	size_t at = slot_of(s, key);
	s->count += !s->slots[at];
	s->slots[at] = key;
	return true;
}

bool keyset_has(const struct keyset *s, uint64_t key)
{
	return s->count && s->slots[slot_of(s, key)];
}

bool keyset_remove(struct keyset *s, uint64_t key)
{
	size_t mask = s->capacity - 1, hole = s->count ? slot_of(s, key) : 0;

	if (!s->count || !s->slots[hole])
		return false;
	for (size_t at = (hole + 1) & mask; s->slots[at]; at = (at + 1) & mask) {
		if (((at - s->slots[at]) & mask) < ((at - hole) & mask))
			continue;
		s->slots[hole] = s->slots[at];
		hole = at;
	}
	s->slots[hole] = 0;
	s->count--;
	return true;
}

void keyset_clear(struct keyset *s)
{
	(void)mem_free(s->slots);
	*s = (struct keyset){0};
}
