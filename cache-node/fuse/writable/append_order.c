#include "cache-node/fuse/writable/append_order.h"

#include "common/base/attr.h"

/* Ids are even, except those of interrupts. The highest bit marks a request that was sent again. */
static uint64_t number_of(uint64_t unique)
{
	return (unique & INT64_MAX) / 2;
}

static void advance(struct append_order *o)
{
	while (o->arrived[(o->complete + 1) % LENGTH(o->arrived)] == o->complete + 1)
		o->complete++;
}

void append_order_note_only_reader(struct append_order *o, uint64_t unique)
{
	if (unique % 2)
		return;
	o->has_begun = true;
	o->complete = MAX(o->complete, number_of(unique));
	advance(o);
}

void append_order_note_arrival(struct append_order *o, uint64_t unique)
{
	uint64_t number = number_of(unique);

	if (unique % 2 || number <= o->complete)
		return;
	o->arrived[number % LENGTH(o->arrived)] = number;
	advance(o);
}

void append_order_add(struct append_order *o, struct ordered_append *a, uint64_t unique, uint64_t nodeid)
{
	uint64_t number = number_of(unique);

	*a = (struct ordered_append){o->appends, number, nodeid,
				     number < o->given_up[nodeid % LENGTH(o->given_up)]};
	o->appends = a;
}

bool append_order_is_awaited(const struct append_order *o, const struct ordered_append *a)
{
	for (const struct ordered_append *other = o->appends; other; other = other->next)
		if (other->nodeid == a->nodeid && other->number > a->number)
			return true;
	return false;
}

void append_order_remove(struct append_order *o, struct ordered_append *a)
{
	struct ordered_append **link = &o->appends;

	while (*link != a)
		link = &(*link)->next;
	*link = a->next;
}

enum append_turn append_order_turn(const struct append_order *o, const struct ordered_append *a)
{
	for (const struct ordered_append *other = o->appends; other; other = other->next)
		if (other->nodeid == a->nodeid && other->number < a->number)
			return APPEND_AWAITS_PIECE;
	return a->number <= o->complete ? APPEND_RUNS : APPEND_AWAITS_ARRIVAL;
}

void append_order_give_up(struct append_order *o, const struct ordered_append *a)
{
	o->given_up[a->nodeid % LENGTH(o->given_up)] = a->number;
	o->complete = MAX(o->complete, a->number);
	advance(o);
}
