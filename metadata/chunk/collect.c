/*
 * Garbage. An entry says that all builds below its horizon have ended. What no version of that state or a later one names, and no
 * build from the horizon on has claimed, will never be named again without being asked for anew: it goes. A master that has such
 * chunks wishes for an entry; so a group without garbage writes none.
 */
#include "metadata/chunk/internal.h"
#include "metadata/raft/mutant.h"

#define WISH_NS    (2 * NS_PER_S)
#define COLLECT_NS NS_PER_S /* between two entries */

/* Whether what is loose is known to be named by no version. */
static bool knows_uses(const struct keeper *k)
{
	return !k->is_lost && !k->ledger.unread;
}

static bool is_garbage(const struct keeper *k, const struct chunk *c, uint64_t horizon)
{
	return c->state == CHUNK_HELD && (c->claim < horizon || MUTANT(COLLECT_BUILDING)) &&
	       (k->inherited <= horizon || MUTANT(COLLECT_INHERITED));
}

static bool has_garbage(const struct keeper *k)
{
	uint64_t horizon = query_horizon(k->view);

	list_for_each (at, &k->ledger.places[PLACE_LOOSE])
		if (is_garbage(k, LIST_ENTRY(at, struct chunk, node), horizon))
			return true;
	return false;
}

void collect_tick(struct keeper *k)
{
	const struct chunk_message wish = {.kind = CHUNK_WISH};
	struct keeper_group g;

	if (k->now_ns < k->wish_not_before_ns || k->keeps_all || !knows_uses(k) ||
	    !ledger_first(&k->ledger, PLACE_LOOSE))
		return;
	k->wish_not_before_ns = k->now_ns + WISH_NS;
	k->c.ops->group(k->c.owner, &g);
	if (g.raft.leader != RAFT_NOBODY && has_garbage(k))
		(void)!keeper_ask(k, g.raft.leader, &wish); /* it is wished again */
}

bool keeper_wants_collection(struct keeper *k, int64_t now_ns)
{
	if (!k->is_wished || now_ns < k->collect_not_before_ns)
		return false;
	k->is_wished = false;
	k->collect_not_before_ns = now_ns + COLLECT_NS;
	return true;
}

void keeper_keep_all(struct keeper *k, bool on)
{
	k->keeps_all = on;
}

static void begin_sweep(struct keeper *k)
{
	struct record r = {.kind = RECORD_COLLECTION};

	if (!query_get(k->view, &r) || r.collection.count == k->collection)
		return;
	k->collection = r.collection.count;
	k->horizon = r.collection.horizon;
	list_splice(&k->doomed, &k->ledger.places[PLACE_LOOSE]); /* who gets a use leaves it by itself */
}

void collect_go_on(struct keeper *k)
{
	struct keeper_job *j = NULL;

	if (k->removes || k->keeps_all || !knows_uses(k))
		return;
	begin_sweep(k);
	while (!list_empty(&k->doomed) && (!j || j->shelf.count < SHELF_BATCH)) {
		struct chunk *c = LIST_ENTRY(k->doomed.next, struct chunk, node);
		if (!is_garbage(k, c, k->horizon)) {
			ledger_move(&k->ledger, c, false);
			continue;
		}
		if (!j)
			j = keeper_job_new(k, SHELF_REMOVE, NULL);
		if (!j)
			return;
		j->shelf.files[j->shelf.count++] = file_of(c);
		k->counts.collected++;
		keeper_lose(k, c);
	}
	k->removes = j != NULL;
	if (j)
		keeper_run(k, j);
}
