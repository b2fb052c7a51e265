#include "metadata/store/tails.h"

#include "common/base/bytes.h"
#include "metadata/store/key.h"

#define MISSES_MIN 8u /* before the first search; the next ones come at twice as many */

/* The tables of one namespace never share a slot. */
static struct tail *slot_of(struct tails *t, const uint8_t *key)
{
	uint64_t hash = get_le64(key + 1) * UINT64_C(0x9e3779b97f4a7c15) >> 56;

	return &t->slots[(hash + key[TAIL_PREFIX_BYTES - 1]) % LENGTH(t->slots)];
}

bool tails_cover(struct tails *t, struct slice key)
{
	const struct tail *tail = key.len < TAIL_PREFIX_BYTES ? NULL : slot_of(t, key.p);

	return tail && tail->len && memcmp(tail->from, key.p, TAIL_PREFIX_BYTES) == 0 &&
	       slice_compare(key, (struct slice){tail->from, tail->len}) >= 0;
}

struct slice tails_note_miss(struct tails *t, struct slice key)
{
	if (key.len < TAIL_PREFIX_BYTES)
		return (struct slice){0};
	struct tail *tail = slot_of(t, key.p);
	if (memcmp(tail->from, key.p, TAIL_PREFIX_BYTES) != 0) {
		*tail = (struct tail){0};
		memcpy(tail->from, key.p, TAIL_PREFIX_BYTES);
	}
	uint32_t misses = ++tail->misses;
	bool is_due = misses >= MISSES_MIN && !(misses & (misses - 1));

	return (struct slice){key.p, is_due ? MIN(key.len, sizeof tail->from) : 0};
}

void tails_add(struct tails *t, struct slice from)
{
	struct tail *tail = slot_of(t, from.p);

	CHECK(from.len >= TAIL_PREFIX_BYTES && from.len <= sizeof tail->from);
	memcpy(tail->from, from.p, from.len);
	tail->len = (uint32_t)from.len;
}
