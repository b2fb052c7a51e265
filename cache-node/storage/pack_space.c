#include "cache-node/storage/pack_space.h"

#include <errno.h>
#include <search.h>
#include <unistd.h>

#include "cache-node/storage/holes.h"
#include "cache-node/storage/tier.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define BLOCKS (PACK_BYTES_MAX / PACK_BLOCK)

static_assert(TIER_UNIT_MAX / PACK_BLOCK < 64, "the bits of a unit are in one word");

struct bitmap {
	uint64_t number; /* of the pack; the key, so it comes first */
	uint32_t used_blocks;
	uint64_t words[BLOCKS / 64];
};

static int by_number(const void *a, const void *b)
{
	const uint64_t *x = a, *y = b;

	return *x < *y ? -1 : *x > *y;
}

/* Used bytes of the unit that contains @offset. */
static uint64_t used_in_unit(const struct tier *t, const struct bitmap *map, uint64_t offset)
{
	uint64_t blocks = t->space.unit / PACK_BLOCK, first = offset / t->space.unit * blocks;
	uint64_t bits = map->words[first / 64] >> first % 64 & ((UINT64_C(1) << blocks) - 1);

	return (uint64_t)__builtin_popcountll(bits) * PACK_BLOCK;
}

static uint64_t wasted_in_unit(const struct tier *t, const struct bitmap *map, uint64_t offset)
{
	return (t->space.unit - used_in_unit(t, map, offset)) % t->space.unit;
}

static void mark(struct tier *t, struct bitmap *map, uint64_t from, uint64_t to, bool used)
{
	uint64_t change = 0; /* modulo 2^64 */

	for (uint64_t block = from / PACK_BLOCK; block < BLOCKS && block * PACK_BLOCK < to; block++) {
		uint64_t bit = UINT64_C(1) << block % 64;
		if (((map->words[block / 64] & bit) != 0) == used)
			continue;
		change -= wasted_in_unit(t, map, block * PACK_BLOCK);
		map->words[block / 64] ^= bit;
		map->used_blocks = used ? map->used_blocks + 1 : map->used_blocks - 1;
		change += wasted_in_unit(t, map, block * PACK_BLOCK);
	}
	t->space.unused += change;
	(void)atomic_fetch_add(&t->used, change);
}

/* The bitmap of a pack, made from its extents if there is none. NULL: out of memory. */
static struct bitmap *bitmap_of(struct tier *t, int fd, uint64_t number)
{
	struct bitmap *const *found = tfind(&number, &t->space.bitmaps, by_number);

	if (found)
		return *found;
	struct bitmap *map = mem_calloc(1, sizeof *map);
	if (!map)
		return NULL;
	map->number = number;
	if (!tsearch(map, &t->space.bitmaps, by_number))
		return mem_free(map);
	for (off_t at = 0; at >= 0;) {
		off_t data = lseek(fd, at, SEEK_DATA), hole = data < 0 ? -1 : lseek(fd, data, SEEK_HOLE);
		if (hole >= 0)
			mark(t, map, (uint64_t)data, (uint64_t)hole, true);
		else if (errno != ENXIO) /* what is unknown may hold records */
			mark(t, map, (uint64_t)at, PACK_BYTES_MAX, true);
		at = hole;
	}
	return map;
}

int pack_space_take(struct tier *t, int fd, pack_place at, uint64_t bytes)
{
	if (t->space.unit == PACK_BLOCK)
		return 0;
	LOCK_GUARD(&t->space.lock);
	struct bitmap *map = bitmap_of(t, fd, pack_number(at));
	if (!map)
		return -ENOMEM;
	mark(t, map, pack_offset(at), pack_offset(at) + bytes, true);
	return 0;
}

int pack_space_release(struct tier *t, int fd, pack_place at, uint64_t bytes)
{
	uint64_t unit = t->space.unit, from = pack_offset(at), to = from + bytes;

	if (unit == PACK_BLOCK || !bytes || to > PACK_BYTES_MAX)
		return holes_punch(fd, from, to);
	LOCK_GUARD(&t->space.lock);
	struct bitmap *map = bitmap_of(t, fd, pack_number(at));
	if (!map)
		return holes_punch(fd, from, to);
	mark(t, map, from, to, false);
	if (!used_in_unit(t, map, from))
		from = from / unit * unit;
	if (!used_in_unit(t, map, to - 1))
		to = (to + unit - 1) / unit * unit;
	if (!map->used_blocks) {
		(void)tdelete(map, &t->space.bitmaps, by_number);
		(void)mem_free(map);
	}
	return holes_punch(fd, from, to);
}

static void free_bitmap(void *map)
{
	(void)mem_free(map);
}

void pack_space_forget(struct tier *t)
{
	LOCK_GUARD(&t->space.lock);
	tdestroy(t->space.bitmaps, free_bitmap);
	t->space.bitmaps = NULL;
	(void)atomic_fetch_sub(&t->used, t->space.unused);
	t->space.unused = 0;
}
