#include "cache-node/cache/table/reuse.h"

#include "common/base/attr.h"

#define PASS       (UINT32_C(1) << 14)    /* a size of 48 bits times this fits 64 bits */
#define PASSES_HOT (2 * PASS - PASS / 16) /* readers may skip a little, and fractions are rounded down */

static struct reuse_slot slot_after(const struct reuse *r, uint64_t key, uint64_t size, uint64_t bytes,
				    uint64_t horizon)
{
	struct reuse_slot s = r->slots[key % REUSE_SLOTS];

	if (s.tag != (uint32_t)(key >> 32))
		s = (struct reuse_slot){.tag = (uint32_t)(key >> 32)};
	uint64_t passes = r->clock - s.clock <= horizon ? s.passes : 0;
	passes += MIN(bytes, 2 * size) * PASS / MAX(size, 1);
	s.passes = MIN(passes, 2 * PASS) & INT32_MAX;
	s.seen = s.seen || passes >= PASS / 2;
	s.clock = r->clock + bytes;
	return s;
}

void reuse_note(struct reuse *r, uint64_t key, uint64_t size, uint64_t bytes, uint64_t horizon)
{
	r->slots[key % REUSE_SLOTS] = slot_after(r, key, size, bytes, horizon);
	r->clock += bytes;
}

enum reuse_level reuse_level(const struct reuse *r, uint64_t key, uint64_t size, uint64_t bytes,
			     uint64_t horizon)
{
	const struct reuse_slot s = slot_after(r, key, size, bytes, horizon);

	return s.passes >= PASSES_HOT ? REUSE_HOT : s.seen ? REUSE_SEEN : REUSE_NEW;
}
