#include "cache-node/prefetch/order.h"

#include "common/base/attr.h"

enum { LATE_MAX = 32, TRUST_MIN = -12, TRUST_MAX = 64, JUMP_COST = 2 };

static struct order_stream *stream_of(struct order *o, uint64_t ordinal)
{
	struct order_stream *oldest = &o->streams[0];

	for (unsigned i = 0; i < ORDER_STREAMS; i++) {
		struct order_stream *s = &o->streams[i];
		if (s->used && ordinal + ORDER_LATE >= s->next && ordinal <= s->next + ORDER_EARLY)
			return s;
		if (s->used < oldest->used)
			oldest = s;
	}
	*oldest = (struct order_stream){.next = ordinal};
	return oldest;
}

/* Whether one who is late is another reader, or the same who began anew further up. */
static bool begins_anew(struct order_stream *s, uint64_t ordinal)
{
	s->late += ordinal == s->last + 1 ? LATE_MAX / ORDER_SURE : 1;
	return s->late > LATE_MAX;
}

bool order_opened(struct order *o, uint64_t ordinal, uint64_t *ret_from, uint64_t *ret_to)
{
	struct order_stream *s = stream_of(o, ordinal);

	/* Among few files, a shuffle also makes steps forward, but far more jumps. */
	if (!s->used || (s->next > ordinal + ORDER_LATE / 4 && ordinal != s->last + 1))
		o->trust = MAX(o->trust - JUMP_COST, TRUST_MIN);
	if (ordinal < s->next && begins_anew(s, ordinal))
		*s = (struct order_stream){.next = ordinal};
	s->used = ++o->opens;
	s->last = ordinal;
	if (ordinal < s->next) { /* late, or again; or there is no order */
		if (s->next - ordinal > ORDER_LATE / 4)
			s->steps /= 2;
		return false;
	}
	s->next = ordinal + 1;
	s->late = 0;
	s->steps++;
	o->trust = MIN(o->trust + 1, TRUST_MAX);
	if (s->steps < ORDER_SURE || o->trust < 0)
		return false;
	uint64_t window = MIN(2 * s->steps, (uint64_t)ORDER_AHEAD_MAX);
	*ret_from = MAX(s->ahead, s->next);
	*ret_to = s->next + window;
	/* To look at the next ones costs as much for one as for many: while most are there it can wait. */
	uint64_t least = s->ahead > s->next ? MAX(window / 4, UINT64_C(1)) : 1;
	if (*ret_from + least > *ret_to)
		return false;
	s->ahead = *ret_to;
	return true;
}

void order_back(struct order *o, uint64_t ordinal)
{
	for (unsigned i = 0; i < ORDER_STREAMS; i++) {
		struct order_stream *s = &o->streams[i];
		/* Other threads may have handled the next opens meanwhile. */
		if (ordinal + ORDER_EARLY >= s->next && ordinal < s->ahead)
			s->ahead = ordinal;
	}
}
