/*
 * Builders: they take leases, put chunks and move heads, on datasets that they share. Each looks at the state of who seems to lead,
 * and does the next thing. They are careless: a chunk goes to some members, or to none, and nobody waits for an answer.
 */
#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "metadata/chunk/test_roots.h"
#include "metadata/sim/sim.h"
#include "metadata/state/fields.h"
#include "metadata/state/query.h"

#define PATIENCE (1500 * SIM_MS)

static const char *const names[SIM_BUILDERS] = {"a", "b", "c"};

struct slice builder_dataset(uint32_t i)
{
	return slice_of(i ? "set/1" : "set/0");
}

static uint32_t number_of(const struct sim *s, const struct builder *b)
{
	return (uint32_t)(b - s->builders);
}

static void wake_in(struct sim *s, const struct builder *b, int64_t ms)
{
	sim_schedule(s, ms * SIM_MS, &(struct sim_event){.kind = SIM_BUILDER, .slot = number_of(s, b)});
}

/* ---- chunks ---- */

/* A new chunk; or one of the last build of anybody, which may be named, or garbage, or gone by now. */
static struct planned draw_chunk(struct sim *s)
{
	const struct builder *other = &s->builders[rng_below(&s->rng, SIM_BUILDERS)];
	struct planned p = {.len = (uint32_t)sim_between(s, 8, 2 * SIM_PIECE)};

	if (other->count && sim_chance(s, 400)) {
		const struct planned *old = &other->plan[rng_below(&s->rng, other->count - 1)];
		memcpy(p.bytes, old->bytes, old->len);
		p.len = old->len;
	} else {
		put_le64(p.bytes, rng_next(&s->rng));
	}
	p.hash = hash256_of(p.bytes, p.len);
	return p;
}

/* A note, chunks, and last the root that names those. */
static void make_plan(struct sim *s, struct builder *b, uint64_t build)
{
	struct planned plan[SIM_PLAN] = {{.len = 0}};
	struct hash256 named[SIM_PLAN];
	uint32_t count = (uint32_t)sim_between(s, 3, SIM_PLAN);

	for (uint32_t i = 0; i < count - 1; i++) {
		plan[i] = draw_chunk(s);
		named[i] = plan[i].hash;
	}
	struct planned *root = &plan[count - 1];
	root->len = (uint32_t)test_root(named + 1, count - 2, root->bytes);
	root->hash = hash256_of(root->bytes, root->len);
	census_note_root(s, &root->hash, named + 1, count - 2);
	memcpy(b->plan, plan, sizeof plan);
	/* A late answer to the former build is no promise to this one. */
	memset(b->calls, 0, sizeof b->calls);
	b->count = count;
	b->next = 0;
	b->build = build;
}

static void put_at(struct sim *s, struct builder *b, struct node *n, const struct planned *p)
{
	const struct keeper_party who = {number_of(s, b), true};
	const struct slice dataset = builder_dataset(b->dataset);
	struct chunk_message m = {.kind = CHUNK_OFFER,
				  .call = ++s->next_request,
				  .hash = p->hash,
				  .length = p->len,
				  .build = b->build,
				  .data = dataset.p,
				  .len = (uint32_t)dataset.len};

	b->calls[n->slot] = m.call;
	store_hear(s, n, who, names[who.id], &m);
	for (m.kind = CHUNK_PIECE; m.offset < p->len; m.offset += m.len) {
		m.data = p->bytes + m.offset;
		m.len = (uint32_t)MIN(p->len - m.offset, SIM_PIECE);
		store_hear(s, n, who, names[who.id], &m);
	}
}

void builder_hear(struct sim *s, struct builder *b, const struct node *n, const struct chunk_message *m)
{
	for (uint32_t i = 0; i < b->count && m->kind == CHUNK_TAKEN && m->call == b->calls[n->slot]; i++)
		if (m->offset == b->plan[i].len && hash256_compare(&m->hash, &b->plan[i].hash) == 0) {
			b->plan[i].taken_by[n->slot] = true;
			s->census.is_due = true;
		}
}

void builder_forget(struct sim *s, const struct node *n)
{
	for (struct builder *b = s->builders; b < s->builders + SIM_BUILDERS; b++)
		for (uint32_t i = 0; i < b->count; i++)
			b->plan[i].taken_by[n->slot] = false;
}

static void put_next(struct sim *s, struct builder *b)
{
	const struct planned *p = &b->plan[b->next++];
	uint32_t permille = sim_chance(s, 300) ? 400 : 950;

	for (uint32_t i = 0; i < SIM_NODES; i++)
		if (s->nodes[i].up && sim_chance(s, permille))
			put_at(s, b, &s->nodes[i], p);
}

/* ---- heads ---- */

static void ask_move(struct sim *s, struct builder *b, struct node *n, uint64_t newest)
{
	b->head = (struct keeper_head){.build = b->build, .root = b->plan[b->count - 1].hash};
	if (sim_chance(s, 500))
		b->head.note = b->plan[0].hash;
	if (newest && sim_chance(s, 100))
		b->head.root = (struct hash256){{0}}; /* only another note */
	b->newest = newest;
	b->asked = n;
	b->epoch = n->epoch;
	b->until = s->now + PATIENCE;
	keeper_secure(n->keeper, &b->head, node_time(s, n));
}

static void propose_move(struct sim *s, const struct builder *b, struct node *n)
{
	const struct keeper_head *h = &b->head;
	struct command c = {.kind = COMMAND_HEAD_MOVE_NOTED,
			    .head_move = {builder_dataset(b->dataset), h->build, b->newest, h->root, 0},
			    .note = h->note};

	if (hash256_is_zero(&h->root))
		c = (struct command){
			.kind = COMMAND_VERSION_NOTE,
			.version_note = {builder_dataset(b->dataset), h->build, b->newest, h->note}};
	node_propose_command(s, n, &c);
}

static void stop_waiting(struct builder *b)
{
	keeper_forget(&b->head);
	b->asked = NULL;
}

static struct keeper_head *decided_at(struct sim *s, const struct builder *b, int *ret_status)
{
	const struct node *n = b->asked;

	return n && n->up && n->epoch == b->epoch
		       ? keeper_decided(n->keeper, node_time(s, n), ret_status, NULL)
		       : NULL;
}

void builder_turn(struct sim *s)
{
	int status = 0;

	for (const struct builder *any = s->builders; any < s->builders + SIM_BUILDERS; any++)
		for (struct keeper_head *h; (h = decided_at(s, any, &status));) {
			struct builder *b = CONTAINER_OF(h, struct builder, head);
			if (status == 0)
				propose_move(s, b, b->asked);
			else
				b->next = 0; /* it puts all again */
			s->refusals += status == -ENODATA;
			stop_waiting(b);
		}
}

/* ---- turns ---- */

static void work(struct sim *s, struct builder *b, struct node *n, const struct record *head)
{
	struct command c = {.kind = COMMAND_BUILD_BEGIN,
			    .build_begin = {head->name, head->head.token, head->head.version}};

	if (s->calm || sim_chance(s, head->head.build ? 10 : 300))
		c = (struct command){.kind = COMMAND_LEASE_DROP,
				     .lease_drop = {head->name, head->head.token}};
	if (c.kind == COMMAND_LEASE_DROP || !head->head.build)
		node_propose_command(s, n, &c);
	else if (head->head.build > b->build)
		make_plan(s, b, head->head.build);
	else if (head->head.build == b->build && b->next < b->count)
		put_next(s, b);
	else if (head->head.build == b->build)
		ask_move(s, b, n, head->head.version);
}

static void look_and_act(struct sim *s, struct builder *b, struct node *n)
{
	CLEANUP(state_view_free) struct state_view *v = NULL;
	const struct slice me = slice_of(names[number_of(s, b)]);
	struct record head = {.kind = RECORD_HEAD, .name = builder_dataset(b->dataset)};
	struct command c = {.kind = COMMAND_DATASET_PUT,
			    .dataset_put = {.dataset = head.name, .keep_versions = 1 + b->dataset}};

	if (state_view_new(n->machine, &v) != 0) {
		sim_fail(s, "out of memory");
		return;
	}
	bool is_there = query_get(v, &head);
	if (is_there && slice_equal(head.head.holder, me)) {
		work(s, b, n, &head);
		return;
	}
	if (s->calm || (is_there && head.head.token && !sim_chance(s, 100)))
		return;
	if (is_there)
		c = (struct command){
			.kind = COMMAND_LEASE_TAKE,
			.lease_take = {head.name, me, (uint64_t)(sim_between(s, 200, 10000) * SIM_MS)}};
	if (is_there && sim_chance(s, 30))
		c = (struct command){.kind = COMMAND_DATASET_DELETE, .dataset = {head.name}};
	node_propose_command(s, n, &c);
}

void builder_wake(struct sim *s, uint32_t slot)
{
	struct builder *b = &s->builders[slot];
	struct node *n = sim_leader(s);

	wake_in(s, b, sim_between(s, 5, !s->calm && sim_chance(s, 20) ? 5000 : 30));
	if (b->asked && s->now >= b->until)
		stop_waiting(b);
	if (n && !b->asked)
		look_and_act(s, b, n);
}

void builder_begin(struct sim *s)
{
	for (uint32_t i = 0; i < SIM_BUILDERS; i++) {
		s->builders[i].dataset = i % SIM_SETS;
		wake_in(s, &s->builders[i], 10);
	}
}
