/* The shell of a member's chunk store: what the server's depot does, with events for everything that takes time. */
#include <errno.h>
#include <inttypes.h>

#include "metadata/sim/sim.h"

#define SCRUB_NS (5000 * SIM_MS)

/* ---- what the keeper asks for ---- */

static int op_send(void *owner, struct keeper_party to, const struct chunk_message *m)
{
	struct node *n = owner;

	if (!to.is_guest)
		return net_send_chunks(n->sim, n, to.id, m);
	builder_hear(n->sim, &n->sim->builders[to.id], n, m);
	return 0;
}

static void start_job(struct sim *s, const struct node *n)
{
	sim_schedule(s, sim_between(s, 50, 1500) * (int64_t)n->slow * 1000,
		     &(struct sim_event){.kind = SIM_JOB, .slot = n->slot, .epoch = n->epoch});
}

static void op_run(void *owner, struct keeper_job *j)
{
	struct node *n = owner;

	if (list_empty(&n->jobs))
		start_job(n->sim, n);
	list_push_back(&n->jobs, &j->queue);
}

static struct state *op_state(void *owner)
{
	return ((const struct node *)owner)->machine;
}

static void op_group(void *owner, struct keeper_group *ret)
{
	const struct node *n = owner;

	ret->raft = raft_status(n->core);
	raft_members(n->core, &ret->members);
}

static void op_trouble(void *owner, const struct err *err)
{
	const struct node *n = owner;

	trace_word(n->sim, n, err->text);
}

static const struct keeper_ops ops = {op_send, op_run, op_state, op_group, op_trouble};

/* ---- events ---- */

/* The process may end between any two calls of a job, or one of them fails and it goes on. */
void store_on_job(struct sim *s, struct node *n)
{
	struct keeper_job *j = LIST_ENTRY(n->jobs.next, struct keeper_job, queue);
	bool writes = j->shelf.work == SHELF_WRITE || j->shelf.work == SHELF_SEAL;
	bool dies = fate_strikes(s, n), errs = writes && !s->calm && sim_chance(s, s->p.full);

	s->steps++;
	n->folder.full = n->disk.full;
	n->folder.fails_in = dies || errs ? (uint32_t)sim_between(s, 1, 2 * j->shelf.count + 2) : 0;
	shelf_run(&(struct shelf){&folder_ops, &n->folder}, &j->shelf);
	n->has_litter = n->has_litter || n->folder.fails;
	n->folder.fails_in = 0;
	n->folder.fails = false;
	if (j->shelf.status)
		builder_forget(s, n);
	s->census.is_due = s->census.is_due || j->shelf.work == SHELF_SEAL || j->shelf.work == SHELF_REMOVE;
	if (dies) {
		node_crash(s, n, !n->wounded && rng_below(&s->rng, 2));
		return;
	}
	list_remove(&j->queue);
	if (!list_empty(&n->jobs))
		start_job(s, n);
	keeper_done(n->keeper, j, node_time(s, n));
}

void store_read_done(struct node *n, const struct raft_read *r)
{
	if (r->read >> 8 == n->epoch && r->status == 0)
		n->fresh_index = r->index;
}

static void next_tick(struct sim *s, const struct node *n)
{
	sim_schedule(s, KEEPER_TICK_NS,
		     &(struct sim_event){.kind = SIM_TICK, .slot = n->slot, .epoch = n->epoch});
}

void store_on_tick(struct sim *s, struct node *n)
{
	s->steps++;
	next_tick(s, n);
	if (n->fresh_index && n->state.index >= n->fresh_index)
		keeper_caught_up(n->keeper);
	if (keeper_tick(n->keeper, node_time(s, n)) != 0)
		sim_fail(s, "out of memory");
	if (!n->fresh_index)
		(void)node_step(
			s, n,
			&(struct raft_event){.kind = RAFT_READ, .read = n->epoch << 8 | SIM_STORE_READ});
	else if (keeper_wants_collection(n->keeper, node_time(s, n)))
		node_propose_command(s, n, &(struct command){.kind = COMMAND_COLLECT});
}

void store_hear(struct sim *s, struct node *n, struct keeper_party from, const char *node,
		const struct chunk_message *m)
{
	struct err err;

	s->steps++;
	if (keeper_hear(n->keeper, from, node, m, node_time(s, n), &err) != 0)
		sim_fail(s, "node %" PRIu64 " sends %" PRIu64 " away: %s", n->id, from.id, err.text);
}

/* ---- life ---- */

int store_start(struct sim *s, struct node *n)
{
	const struct keeper_config c = {.ops = &ops,
					.owner = n,
					.id = n->id,
					.piece_bytes = SIM_PIECE,
					.chunks_max = FOLDER_FILES_MAX,
					.scrub_ns = SCRUB_NS,
					.seed = rng_next(&s->rng)};

	list_init(&n->jobs);
	n->fresh_index = 0;
	n->has_litter = false;
	next_tick(s, n);
	return keeper_new(&c, &(struct shelf){&folder_ops, &n->folder}, node_time(s, n), &n->keeper);
}

void store_stop(struct sim *s, struct node *n)
{
	n->keeper = keeper_free(n->keeper);
	builder_forget(s, n);
	s->census.is_due = true;
}
