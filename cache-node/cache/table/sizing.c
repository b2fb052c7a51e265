#include "cache-node/cache/table/sizing.h"

#include <errno.h>
#include <string.h>

#include "cache-node/cache/table/policy.h"
#include "cache-node/storage/share.h"
#include "common/base/mem.h"

#define SLOTS         (2 * SIZING_USES_MAX)
#define MERGE_WITHIN  64u /* uses */
#define REUSES_WANTED 8u  /* for each object in a full sample */
#define RESIDENTS_MIN 256u
#define OBJECTS_MIN   100u /* of a dataset in a thinned sample, for an estimate */
#define SHIFT_MAX     24u
#define PAGE          UINT64_C(4096)
#define SHARED        CACHE_DATASETS_MAX /* the pool of the datasets without a limit */

uint64_t sizing_parts(uint64_t size, uint64_t offset, uint64_t length)
{
	if (!length)
		return 0;
	uint64_t first = offset * SIZING_PARTS / size, last = ((offset + length) * SIZING_PARTS - 1) / size;
	return (UINT64_MAX << first) & (UINT64_MAX >> (SIZING_PARTS - 1 - last));
}

/* Whether the sample has too many objects to show their reuse, and the scaled cache would still hold enough of them. */
static bool should_thin(const struct sizing_sample *s, uint64_t capacity)
{
	uint8_t seen[SLOTS / 8] = {0};
	uint64_t objects = 0, bytes = 0;

	for (const struct sizing_use *u = s->uses; u < s->uses + s->count; u++) {
		uint32_t slot = (uint32_t)u->key % SLOTS;
		if (seen[slot / 8] & 1u << slot % 8)
			continue;
		seen[slot / 8] |= (uint8_t)(1u << slot % 8);
		objects++;
		bytes += u->size;
	}
	return objects > SIZING_USES_MAX / REUSES_WANTED && s->shift < SHIFT_MAX &&
	       capacity >> (s->shift + 1) >= bytes / objects * RESIDENTS_MIN;
}

/* Whether @use stays in the sample. The total of the reads is kept exact: whether the few hottest objects happen to be sampled
 * would change it a lot, though it hardly changes the misses. */
static bool keep(struct sizing_sample *s, struct sizing_use *use)
{
	bool sampled = sizing_is_sampled(use->key, s->shift);

	use->all_bytes += s->carry[use->dataset];
	s->carry[use->dataset] = sampled ? 0 : use->all_bytes;
	return sampled;
}

/* Halves the sampling rate, or else forgets the oldest quarter. */
static void make_room(struct sizing_sample *s, uint64_t capacity)
{
	bool thin = should_thin(s, capacity);
	uint32_t kept = 0;

	s->shift += thin;
	for (uint32_t i = thin ? 0 : s->count / 4; i < s->count; i++)
		if (keep(s, &s->uses[i]))
			s->uses[kept++] = s->uses[i];
	s->count = kept;
	s->warm_up = thin ? s->warm_up / 2 : kept / 3;
}

void sizing_add(struct sizing_sample *s, struct sizing_use *use, uint64_t capacity)
{
	while (s->count == SIZING_USES_MAX)
		make_room(s, capacity);
	if (!keep(s, use))
		return;
	uint32_t *recent = &s->recent[use->key % LENGTH(s->recent)];
	struct sizing_use *last = &s->uses[*recent];
	if (*recent < s->count && s->count - *recent <= MERGE_WITHIN && last->key == use->key &&
	    (((last->flags ^ use->flags) & ~SIZING_FROM_PEER) == 0 || !use->bytes) &&
	    (last->bytes < last->size || !use->bytes)) {
		last->all_bytes += use->all_bytes;
		last->bytes += use->bytes;
		last->parts |= use->parts;
		last->flags |= use->flags;
		return;
	}
	*recent = s->count;
	s->uses[s->count++] = *use;
}

/* An object is numbered by the index of its first use. */
struct replay {
	const struct sizing_sample *sample;
	const struct sizing_space *space;
	struct cache_sizing *results;
	uint16_t slots[SLOTS];               /* hash table of 1 + object */
	uint16_t object_of[SIZING_USES_MAX]; /* by use, as is the next */
	uint16_t pool_of[SIZING_USES_MAX];
	uint64_t cached[SIZING_USES_MAX]; /* parts, by object, as is the next */
	bool from_peer[SIZING_USES_MAX];
	uint32_t objects[CACHE_DATASETS_MAX];
	bool pool_used[SHARED + 1];
};

static uint16_t number_object(struct replay *r, uint32_t use)
{
	const struct sizing_use *uses = r->sample->uses;
	uint32_t at = (uint32_t)uses[use].key % SLOTS;

	while (r->slots[at] && uses[r->slots[at] - 1].key != uses[use].key)
		at = (at + 1) % SLOTS;
	if (!r->slots[at])
		r->slots[at] = (uint16_t)(use + 1);
	return (uint16_t)(r->slots[at] - 1);
}

static uint64_t bytes_of(const struct sizing_use *u, uint64_t parts)
{
	return u->size * (uint64_t)__builtin_popcountll(parts) / SIZING_PARTS;
}

static uint64_t space_of(const struct replay *r, uint64_t object, uint64_t parts)
{
	const struct sizing_use *u = &r->sample->uses[object];
	uint64_t bytes = bytes_of(u, parts);

	return !parts || u->flags & SIZING_PACKED ? bytes : (bytes + 2 * PAGE - 1) / PAGE * PAGE;
}

static enum policy_answer always_evict(void *ctx, uint64_t key)
{
	(void)ctx, (void)key;
	return POLICY_GO;
}

static int simulate(struct replay *r, uint32_t pool, size_t step)
{
	const struct sizing_sample *s = r->sample;
	uint64_t size = (pool == SHARED ? r->space->capacity : r->space->own[pool]) / 2 << step;
	uint64_t taken = pool == SHARED ? MIN(r->space->pinned, watermark_low(size)) : 0;
	uint64_t high = (watermark_high(size) - taken) >> s->shift,
		 low = (watermark_low(size) - taken) >> s->shift;
	CLEANUP(policy_free) struct policy *policy = NULL;
	uint64_t used = 0, victim;
	int status = policy_new(&POLICY_DEFAULT, &policy);

	memset(r->cached, 0, s->count * sizeof *r->cached);
	for (uint32_t i = 0; !status && i < s->count; i++) {
		const struct sizing_use *u = &s->uses[i];
		if (r->pool_of[i] != pool || !u->parts || u->flags & SIZING_STREAMED)
			continue;
		uint16_t object = r->object_of[i];
		uint64_t had = r->cached[object], space = space_of(r, object, had | u->parts);
		if (i >= s->warm_up && !r->from_peer[object] && !(u->flags & SIZING_LOAD))
			r->results[u->dataset].miss_bytes[step] += bytes_of(u, u->parts & ~had) << s->shift;
		if (!(u->flags & SIZING_PREFETCH))
			(void)policy_touch(policy, object);
		if (!(u->parts & ~had) || space > high)
			continue;
		status = policy_put(policy, object, MAX(space, UINT64_C(1)));
		used += space - space_of(r, object, had);
		r->cached[object] |= u->parts;
		if (u->flags & SIZING_PREFETCH)
			policy_expect(policy, object);
		bool full = used > high;
		while (full && used > low &&
		       policy_evict(policy, always_evict, NULL, UINT32_MAX, &victim) == 0) {
			used -= space_of(r, victim, r->cached[victim]);
			r->cached[victim] = 0;
		}
	}
	return status;
}

int sizing_replay(const struct sizing_sample *s, const struct sizing_space *space, struct cache_sizing *ret)
{
	struct replay *r = mem_calloc(1, sizeof *r);
	int status = 0;

	if (!r)
		return -ENOMEM;
	r->sample = s;
	r->space = space;
	r->results = memset(ret, 0, CACHE_DATASETS_MAX * sizeof *ret);
	for (uint32_t i = 0; i < s->count; i++) {
		const struct sizing_use *u = &s->uses[i];
		r->object_of[i] = number_object(r, i);
		r->from_peer[r->object_of[i]] |= (u->flags & SIZING_FROM_PEER) != 0;
		r->pool_of[i] = space->own[u->dataset] ? u->dataset : SHARED;
		r->pool_used[r->pool_of[i]] = true;
		r->objects[u->dataset] += r->object_of[i] == i;
		ret[u->dataset].read_bytes += i >= s->warm_up ? u->all_bytes : 0;
	}
	for (uint32_t pool = 0; pool <= SHARED; pool++)
		for (size_t step = 0; !status && r->pool_used[pool] && step < CACHE_SIZING_STEPS; step++)
			status = simulate(r, pool, step);
	for (size_t i = 0; s->shift && i < CACHE_DATASETS_MAX; i++)
		if (r->objects[i] < OBJECTS_MIN)
			ret[i] = (struct cache_sizing){0};
	(void)mem_free(r);
	return status;
}
