#include "metadata/master/sync_turns.h"

#include <string.h>

#include "common/base/attr.h"
#include "common/base/mem.h"

#define TURNS_MAX   (1u << 17)
#define KEEP_NS     (86400 * NS_PER_S) /* a schedule that no node replaces */
#define WAIT_MAX_NS (30 * 86400 * NS_PER_S)

struct sync_turn {
	uint64_t dataset, node;
	int64_t held_until_ns, suspended_until_ns, due_ns;
	uint64_t runner;
	int64_t runs_until_ns, kept_until_ns;
	struct shared_schedule schedule;
};

void sync_turns_done(struct sync_turns *t)
{
	(void)mem_free(t->items);
	*t = (struct sync_turns){0};
}

void sync_turns_begin(struct sync_turns *t, int64_t now_ns)
{
	sync_turns_done(t);
	t->begin_ns = now_ns + SYNC_TURN_NS;
}

static size_t place_of(const struct sync_turns *t, uint64_t dataset)
{
	size_t low = 0, high = t->count;

	while (low < high) {
		size_t middle = low + (high - low) / 2;
		if (t->items[middle].dataset < dataset)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

/* Drops the entries whose times have all passed, and grows the table unless that frees half of it. */
static void make_room(struct sync_turns *t, int64_t now_ns)
{
	size_t kept = 0, capacity = 2 * t->capacity + 16;

	for (size_t i = 0; i < t->count; i++)
		if (MAX(MAX(t->items[i].held_until_ns, t->items[i].suspended_until_ns),
			MAX(t->items[i].due_ns, t->items[i].kept_until_ns)) > now_ns)
			t->items[kept++] = t->items[i];
	t->count = kept;
	struct sync_turn *items = 2 * kept >= t->capacity && capacity <= TURNS_MAX
					  ? mem_resize(t->items, capacity, sizeof *items)
					  : NULL;
	if (items) {
		t->items = items;
		t->capacity = capacity;
	}
}

/* NULL if there is no room. */
static struct sync_turn *find_or_add(struct sync_turns *t, uint64_t dataset, int64_t now_ns)
{
	size_t at = place_of(t, dataset);

	if (at < t->count && t->items[at].dataset == dataset)
		return &t->items[at];
	if (t->count == t->capacity)
		make_room(t, now_ns);
	if (t->count == t->capacity)
		return NULL;
	at = place_of(t, dataset);
	memmove(&t->items[at + 1], &t->items[at], (t->count++ - at) * sizeof *t->items);
	t->items[at] = (struct sync_turn){.dataset = dataset};
	return &t->items[at];
}

bool sync_turns_claim(struct sync_turns *t, uint64_t dataset, uint64_t node, int64_t now_ns, int64_t *wait_ns)
{
	struct sync_turn *turn = find_or_add(t, dataset, now_ns);
	int64_t due_ns = now_ns + MIN(MAX(*wait_ns, (int64_t)0), WAIT_MAX_NS);

	if (!turn)
		return false;
	bool is_held = turn->held_until_ns > now_ns;
	/* Only the holder brings a sync forward. Any node may have listed the store for a user, or under an earlier leader. */
	turn->due_ns = is_held && turn->node == node ? due_ns : MAX(turn->due_ns, due_ns);
	if ((is_held && turn->node != node) || now_ns < MAX(t->begin_ns, turn->suspended_until_ns))
		return false;
	turn->node = node;
	turn->held_until_ns = now_ns + SYNC_TURN_NS;
	*wait_ns = turn->due_ns - now_ns;
	return true;
}

void sync_turns_suspend(struct sync_turns *t, uint64_t dataset, int64_t now_ns, int64_t duration_ns)
{
	struct sync_turn *turn = find_or_add(t, dataset, now_ns);

	if (turn)
		turn->suspended_until_ns = MAX(turn->suspended_until_ns, now_ns + duration_ns);
}

const struct shared_schedule *sync_turns_share(struct sync_turns *t, uint64_t dataset,
					       const struct shared_schedule *offered)
{
	struct sync_turn *turn = find_or_add(t, dataset, offered->at_ns);

	if (!turn)
		return NULL;
	uint64_t stamp = turn->schedule.life == offered->life ? turn->schedule.stamp : 0;
	if (offered->len && offered->stamp > stamp) {
		turn->schedule = *offered;
		turn->kept_until_ns = offered->at_ns + KEEP_NS;
		turn->runs_until_ns = 0;
	}
	return stamp > offered->stamp ? &turn->schedule : NULL;
}

bool sync_turns_may_run(struct sync_turns *t, uint64_t dataset, uint64_t runner, int64_t now_ns)
{
	struct sync_turn *turn = find_or_add(t, dataset, now_ns);

	if (!turn)
		return true;
	if (turn->runner != runner && turn->runs_until_ns > now_ns)
		return false;
	turn->runner = runner;
	turn->runs_until_ns = now_ns + SYNC_RUN_NS;
	turn->kept_until_ns = MAX(turn->kept_until_ns, turn->runs_until_ns);
	return true;
}
