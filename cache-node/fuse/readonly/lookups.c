/*
 * The references that a LOOKUP or READDIRPLUS gives the kernel on nodes. They are counted before the reply, so a worker that is
 * killed has counted some that the kernel never gets, and never forgets: such a node would hold its version for good. So each is
 * noted in the request's slot. The kernel takes one reply to a request: whoever learns that it took its own, takes back those of
 * the workers before; who learns that it did not, its own.
 *
 * A reference is noted after it was counted, and its note goes before it is taken back: a kill in between counts one too many.
 */
#include <string.h>

#include "cache-node/fuse/readonly/internal.h"

static uint8_t *note_at(struct shm_slot *slot, uint32_t i)
{
	return slot->request + SHM_NOTES_AT + i * sizeof(uint64_t);
}

static uint32_t noted(const struct shm_slot *slot)
{
	return MIN(atomic_load(&slot->noted), SHM_NOTES_MAX);
}

struct lookups lookups_begin(struct session *s)
{
	struct shm_slot *slot = session_current_slot(s);

	return (struct lookups){.slot = slot, .former = noted(slot)};
}

bool lookups_have_room(const struct lookups *l)
{
	return noted(l->slot) < SHM_NOTES_MAX;
}

void lookups_note(struct lookups *l, uint64_t id)
{
	uint32_t count = noted(l->slot);

	if (count == SHM_NOTES_MAX)
		return;
	memcpy(note_at(l->slot, count), &id, sizeof id);
	atomic_store_explicit(&l->slot->noted, count + 1, memory_order_release);
}

void lookups_end(struct session *s, struct lookups *l, bool taken)
{
	uint32_t from = taken ? 0 : l->former, to = taken ? l->former : noted(l->slot);
	uint64_t id;

	atomic_store(&l->slot->noted, from);
	for (uint32_t i = from; i < to; i++) {
		memcpy(&id, note_at(l->slot, i), sizeof id);
		nodes_forget(s->nodes, id, 1);
	}
}
