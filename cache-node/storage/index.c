#include "cache-node/storage/index.h"

#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"

#define SEGMENT_SHIFT 54 /* of a position */
#define SLOTS_FIRST   8
#define SLOTS_DOUBLED 1024 /* a larger segment grows by a quarter, which wastes less memory */
#define PREFETCHED    3    /* slots: most searches end within so many */

/* Values of index_entry.placement. Higher ones are FIRST_STORED plus an index of index.keys. */
enum { UNKNOWN = 0, OWN_ID, FIRST_STORED };
#define PLACEMENT_MAX 0xfffffffu

static_assert(UINT64_MAX >> SEGMENT_SHIFT == INDEX_SEGMENTS - 1, "the top bits of a position name a segment");
static_assert(sizeof(struct index_entry) == 64, "an entry fills a cache line");

uint64_t index_key(const struct hash256 *id)
{
	return get_le64(id->bytes);
}

uint64_t index_position(uint64_t key)
{
	return key * UINT64_C(0x9e3779b97f4a7c15); /* the ids of tests are small numbers */
}

void index_done(struct index *x)
{
	for (size_t i = 0; x->segments && i < INDEX_SEGMENTS; i++)
		(void)mem_free(x->segments[i].slots);
	(void)mem_free(x->segments);
	(void)mem_free(x->keys);
	*x = (struct index){.count_max = x->count_max};
}

/* ---- segments ---- */

/* NULL if it has no slots. */
static struct index_segment *segment_of(const struct index *x, uint64_t position)
{
	struct index_segment *s = x->segments ? &x->segments[position >> SEGMENT_SHIFT] : NULL;

	return s && s->slot_count ? s : NULL;
}

/* It rises with the position, whatever the size of the segment. */
static uint32_t home_of(const struct index_segment *s, uint64_t position)
{
	return (uint32_t)((uint64_t)(uint32_t)(position >> (SEGMENT_SHIFT - 32)) * s->slot_count >> 32);
}

static uint64_t position_of(const struct hash256 *id)
{
	return index_position(index_key(id));
}

static uint32_t next_slot(const struct index_segment *s, uint32_t i)
{
	return i + 1 == s->slot_count ? 0 : i + 1;
}

static uint32_t distance(const struct index_segment *s, uint32_t from, uint32_t to)
{
	return to >= from ? to - from : to + s->slot_count - from;
}

/* The slot where @id stands, or the free one where it would. There always is a free one. */
static struct index_entry *slot_of(const struct index_segment *s, const struct hash256 *id)
{
	uint32_t i = home_of(s, position_of(id));

	while (s->slots[i].bytes && hash256_compare(&s->slots[i].id, id) != 0)
		i = next_slot(s, i);
	return &s->slots[i];
}

static struct index_entry *find(const struct index *x, const struct hash256 *id)
{
	const struct index_segment *s = segment_of(x, position_of(id));
	struct index_entry *e = s ? slot_of(s, id) : NULL;

	return e && e->bytes ? e : NULL;
}

/* Makes room for @count entries. */
static int reserve(struct index_segment *s, size_t count)
{
	struct index_segment bigger = {.slot_count = MAX(s->slot_count, (uint32_t)SLOTS_FIRST),
				       .count = s->count};

	while (4 * count > 3 * (size_t)bigger.slot_count)
		bigger.slot_count +=
			bigger.slot_count < SLOTS_DOUBLED ? bigger.slot_count : bigger.slot_count / 4;
	if (bigger.slot_count == s->slot_count)
		return 0;
	bigger.slots = mem_calloc_huge(bigger.slot_count, sizeof *bigger.slots);
	if (!bigger.slots)
		return -ENOMEM;
	for (size_t i = 0; i < s->slot_count; i++)
		if (s->slots[i].bytes)
			*slot_of(&bigger, &s->slots[i].id) = s->slots[i];
	(void)mem_free(s->slots);
	*s = bigger;
	return 0;
}

static int make_segments(struct index *x)
{
	if (!x->segments)
		x->segments = mem_calloc(INDEX_SEGMENTS, sizeof *x->segments);
	return x->segments ? 0 : -ENOMEM;
}

int index_reserve(struct index *x, size_t segment, size_t count)
{
	size_t each = (x->count_max ? MIN(count, x->count_max) : count) / INDEX_SEGMENTS;
	int r = each ? make_segments(x) : 0;

	return r || !each ? r : reserve(&x->segments[segment], each);
}

/* ---- placement keys ---- */

static void free_key(struct index *x, uint32_t placement)
{
	if (placement < FIRST_STORED)
		return;
	x->keys[placement - FIRST_STORED].first = x->free_key;
	x->free_key = placement;
}

/* UNKNOWN if memory is exhausted. */
static uint32_t store_key(struct index *x, const struct placement_key *key)
{
	uint32_t placement = x->free_key;

	if (!placement && x->key_count == x->key_room) {
		struct placement_key *more =
			x->key_room < PLACEMENT_MAX / 4
				? mem_resize(x->keys, 2 * (size_t)x->key_room + 64, sizeof *more)
				: NULL;
		if (!more)
			return UNKNOWN;
		x->keys = more;
		x->key_room = 2 * x->key_room + 64;
	}
	if (placement)
		x->free_key = x->keys[placement - FIRST_STORED].first;
	else
		placement = FIRST_STORED + x->key_count++;
	x->keys[placement - FIRST_STORED] = *key;
	return placement;
}

void index_set_placement(struct index *x, const struct hash256 *id, const struct placement_key *key)
{
	struct index_entry *e = find(x, id);

	if (!e)
		return;
	free_key(x, e->placement);
	e->placement =
		(key->count == 1 && hash256_compare(&key->file, id) == 0 ? OWN_ID : store_key(x, key)) &
		PLACEMENT_MAX;
}

struct placement_key index_placement(const struct index *x, const struct index_entry *e)
{
	if (e->placement >= FIRST_STORED)
		return x->keys[e->placement - FIRST_STORED];
	return (struct placement_key){.file = e->id, .count = e->placement == OWN_ID};
}

/* ---- entries ---- */

void index_prefetch(const struct index *x, const struct hash256 *id)
{
	const struct index_segment *s = segment_of(x, position_of(id));

	for (uint32_t n = 0, i = s ? home_of(s, position_of(id)) : 0; s && n < PREFETCHED;
	     n++, i = next_slot(s, i))
		__builtin_prefetch(&s->slots[i]);
}

int index_put(struct index *x, const struct index_entry *e)
{
	CHECK(e->bytes > 0);
	if (x->count_max && x->count >= x->count_max && !find(x, &e->id))
		return -EBUSY;
	if (make_segments(x))
		return -ENOMEM;
	struct index_segment *s = &x->segments[position_of(&e->id) >> SEGMENT_SHIFT];
	if (reserve(s, (size_t)s->count + 1))
		return -ENOMEM;
	struct index_entry *slot = slot_of(s, &e->id);
	s->count += !slot->bytes;
	x->count += !slot->bytes;
	free_key(x, slot->placement);
	*slot = *e;
	slot->placement = e->place || e->placement == OWN_ID ? OWN_ID : UNKNOWN;
	return 0;
}

bool index_take(struct index *x, const struct hash256 *id, struct index_entry *ret)
{
	struct index_entry *e = find(x, id);

	if (!e)
		return false;
	struct index_segment *s = &x->segments[position_of(id) >> SEGMENT_SHIFT];
	uint32_t hole = (uint32_t)(e - s->slots);
	if (ret)
		*ret = *e;
	free_key(x, e->placement);
	/* Entries behind the hole move up unless they stand between their own place and it (Knuth 6.4, algorithm R). */
	for (uint32_t i = next_slot(s, hole); s->slots[i].bytes; i = next_slot(s, i)) {
		if (distance(s, home_of(s, position_of(&s->slots[i].id)), i) < distance(s, hole, i))
			continue;
		s->slots[hole] = s->slots[i];
		hole = i;
	}
	memset(&s->slots[hole], 0, sizeof s->slots[hole]);
	s->count--;
	x->count--;
	return true;
}

const struct index_entry *index_find(const struct index *x, const struct hash256 *id)
{
	return find(x, id);
}

const struct index_entry *index_find_key(const struct index *x, uint64_t key)
{
	const struct index_segment *s = segment_of(x, index_position(key));

	if (!s)
		return NULL;
	uint32_t i = home_of(s, index_position(key));
	while (s->slots[i].bytes && index_key(&s->slots[i].id) != key)
		i = next_slot(s, i);
	return s->slots[i].bytes ? &s->slots[i] : NULL;
}

void index_confirm(struct index *x, const struct hash256 *id, uint64_t bytes)
{
	struct index_entry *e = find(x, id);
	CHECK(e && bytes);
	e->claimed = false;
	e->bytes = bytes;
}

/* ---- scanning ---- */

struct index_entry *index_next(const struct index *x, struct index_cursor *at)
{
	for (; x->segments && at->segment < INDEX_SEGMENTS; at->segment++, at->slot = 0) {
		const struct index_segment *s = &x->segments[at->segment];
		while (s->count && at->slot < s->slot_count)
			if (s->slots[at->slot++].bytes)
				return &s->slots[at->slot - 1];
	}
	at->segment = INDEX_SEGMENTS;
	return NULL;
}

size_t index_marked(struct index *x, uint16_t tier, uint8_t mark, struct index_cursor *at,
		    struct index_entry *ret, size_t max)
{
	struct index_entry *e;
	size_t n = 0;

	for (size_t seen = 0; seen < INDEX_ENTRIES_AT_ONCE && n < max && (e = index_next(x, at)); seen++) {
		if (e->tier != tier || e->mark == mark)
			continue;
		e->mark = mark & 3u;
		ret[n++] = *e;
	}
	return n;
}

size_t index_ids(const struct index *x, uint16_t tier, bool claimed, struct index_cursor *at,
		 struct hash256 *ret, size_t max)
{
	const struct index_entry *e;
	size_t n = 0;

	for (size_t seen = 0; seen < INDEX_ENTRIES_AT_ONCE && n < max && (e = index_next(x, at)); seen++)
		if ((e->claimed || !claimed) && e->tier == tier)
			ret[n++] = e->id;
	return n;
}

size_t index_packed(const struct index *x, uint16_t tier, struct index_cursor *at, struct index_entry *ret,
		    size_t max)
{
	const struct index_entry *e;
	size_t n = 0;

	for (size_t seen = 0; seen < INDEX_ENTRIES_AT_ONCE && n < max && (e = index_next(x, at)); seen++)
		if (e->place && e->tier == tier)
			ret[n++] = *e;
	return n;
}

static int visit_segment(const struct index_segment *s, uint64_t first, uint64_t last, index_visit_fn *visit,
			 void *ctx)
{
	uint32_t i = home_of(s, first), homes = home_of(s, last) - i;
	int r = 0;

	/* No entry lies beyond a free slot after its home. */
	for (uint32_t n = 0; !r && n < s->slot_count && (n <= homes || s->slots[i].bytes);
	     n++, i = next_slot(s, i)) {
		uint64_t position = position_of(&s->slots[i].id);
		if (s->slots[i].bytes && position >= first && position <= last)
			r = visit(ctx, &s->slots[i]);
	}
	return r;
}

int index_visit_range(const struct index *x, uint64_t first, uint64_t last, index_visit_fn *visit, void *ctx)
{
	int r = 0;

	for (uint64_t n = first >> SEGMENT_SHIFT; !r && n <= last >> SEGMENT_SHIFT; n++) {
		uint64_t from = n << SEGMENT_SHIFT, to = from + ((UINT64_C(1) << SEGMENT_SHIFT) - 1);
		const struct index_segment *s = segment_of(x, from);
		r = s && s->count ? visit_segment(s, MAX(first, from), MIN(last, to), visit, ctx) : 0;
	}
	return r;
}
