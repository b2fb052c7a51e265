/*
 * test_rig - keepers that share one state, on virtual folders; what they say and give to their disks waits until the test lets it
 * go on. Member 1 leads. For tests and the fuzz target.
 */
#ifndef METADATA_CHUNK_TEST_RIG_H
#define METADATA_CHUNK_TEST_RIG_H

#include "common/base/clock.h"
#include "common/base/mem.h"
#include "metadata/chunk/keeper.h"
#include "metadata/chunk/test_roots.h"
#include "metadata/sim/folder.h"
#include "metadata/state/command.h"
#include "metadata/state/fields.h"

#define RIG_MEMBERS  4u
#define RIG_PIECE    16u
#define RIG_CHUNKS   80u /* that a keeper may hold */
#define RIG_SCRUB_NS (600 * NS_PER_S)
#define RIG_DATASET  "ns/set"
#define RIG_NODE     "n1"

struct letter {
	struct list node;
	uint64_t from, to;
	struct chunk_message m;
	uint8_t data[CHUNK_WORDS_MAX];
};

struct rig_member {
	struct rig *rig;
	uint64_t id;
	struct folder folder;
	struct keeper *keeper; /* NULL: it is down */
	struct list jobs;
	bool is_deaf; /* what is sent to it is lost */
	uint32_t troubles;
};

struct rig {
	struct state *state;
	uint64_t index, token, build, version;
	int64_t now_ns;
	struct keeper_group group;
	struct rig_member m[RIG_MEMBERS + 1]; /* by their numbers */
	struct list letters;
	struct letter told; /* to a guest, last */
};

static inline void letter_fill(struct letter *l, const struct chunk_message *m)
{
	l->m = *m;
	l->m.data = l->data;
	if (m->len)
		memcpy(l->data, m->data, m->len);
}

static inline int rig_send(void *owner, struct keeper_party to, const struct chunk_message *m)
{
	const struct rig_member *from = owner;
	struct rig *r = from->rig;

	if (to.is_guest) {
		letter_fill(&r->told, m);
		return 0;
	}
	if (!r->m[to.id].keeper)
		return -ENOTCONN;
	struct letter *l = r->m[to.id].is_deaf ? NULL : mem_calloc(1, sizeof *l);
	if (!l)
		return 0;
	l->from = from->id;
	l->to = to.id;
	letter_fill(l, m);
	list_push_back(&r->letters, &l->node);
	return 0;
}

static inline void rig_queue(void *owner, struct keeper_job *j)
{
	list_push_back(&((struct rig_member *)owner)->jobs, &j->queue);
}

static inline struct state *rig_state(void *owner)
{
	return ((struct rig_member *)owner)->rig->state;
}

static inline void rig_group(void *owner, struct keeper_group *ret)
{
	const struct rig_member *m = owner;

	*ret = m->rig->group;
	ret->raft.last = ret->raft.commit = m->rig->index;
	ret->raft.role = m->id == ret->raft.leader ? RAFT_LEADER : RAFT_FOLLOWER;
}

static inline void rig_trouble(void *owner, const struct err *err)
{
	CHECK(err->code < 0 && err->text[0]);
	((struct rig_member *)owner)->troubles++;
}

/* Ends the process of a member, if it runs, and starts another. */
static inline void rig_start(struct rig *r, uint64_t id)
{
	static const struct keeper_ops ops = {rig_send, rig_queue, rig_state, rig_group, rig_trouble};
	struct rig_member *m = &r->m[id];
	const struct keeper_config c = {&ops, m, id, RIG_PIECE, RIG_CHUNKS, RIG_SCRUB_NS, id};

	m->keeper = keeper_free(m->keeper);
	m->rig = r;
	m->id = id;
	list_init(&m->jobs);
	CHECK(keeper_new(&c, &(struct shelf){&folder_ops, &m->folder}, r->now_ns, &m->keeper) == 0);
}

/* Applies @c, which must be carried out; its answer. */
static inline uint64_t rig_apply(struct rig *r, struct command c)
{
	struct state_answer said;
	struct answer a;
	uint8_t entry[256];
	size_t len;

	CHECK(command_encode(&c, entry, sizeof entry, &len) == 0);
	CHECK(state_apply(r->state, ++r->index, entry, len, &said) == 0);
	CHECK(answer_decode(said.bytes, said.len, &a) == 0 && a.code == 0);
	return a.value;
}

static inline void rig_begin_build(struct rig *r)
{
	r->build = rig_apply(r, (struct command){.kind = COMMAND_BUILD_BEGIN,
						 .build_begin = {slice_of(RIG_DATASET), r->token, 0}});
}

/* Members 1 to @count, all voters, with a dataset that keeps one version and a build that runs. */
static inline struct rig *rig_new(uint32_t count)
{
	struct rig *r = mem_calloc(1, sizeof *r);
	const struct slice name = slice_of(RIG_DATASET);

	CHECK(r && state_new(&r->state) == 0);
	list_init(&r->letters);
	r->now_ns = NS_PER_S;
	r->group = (struct keeper_group){.raft = {.term = 1, .leader = 1, .settled = true},
					 .members.count = count};
	(void)rig_apply(r, (struct command){.kind = COMMAND_DATASET_PUT,
					    .dataset_put = {.dataset = name, .keep_versions = 1}});
	r->token = rig_apply(r, (struct command){.kind = COMMAND_LEASE_TAKE,
						 .lease_take = {name, slice_of(RIG_NODE), NS_PER_S}});
	rig_begin_build(r);
	for (uint32_t i = 0; i < count; i++) {
		r->group.members.m[i].id = i + 1;
		rig_start(r, i + 1);
		keeper_caught_up(r->m[i + 1].keeper);
	}
	return r;
}

static inline struct rig *rig_free(struct rig *r)
{
	list_for_each_safe (at, next, &r->letters)
		(void)mem_free(LIST_ENTRY(at, struct letter, node));
	for (uint32_t i = 1; i <= RIG_MEMBERS; i++) {
		(void)keeper_free(r->m[i].keeper);
		folder_done(&r->m[i].folder);
	}
	(void)state_free(r->state);
	return mem_free(r);
}
DEFINE_CLEANUP(struct rig *, rig_free)

/* Runs a job or delivers a letter. False: there is none. */
static inline bool rig_step(struct rig *r)
{
	for (struct rig_member *m = r->m + 1; m <= r->m + RIG_MEMBERS; m++) {
		if (!m->keeper || list_empty(&m->jobs))
			continue;
		struct keeper_job *j = LIST_ENTRY(m->jobs.next, struct keeper_job, queue);
		list_remove(&j->queue);
		shelf_run(&(struct shelf){&folder_ops, &m->folder}, &j->shelf);
		keeper_done(m->keeper, j, r->now_ns);
		return true;
	}
	if (list_empty(&r->letters))
		return false;
	struct letter *l = LIST_ENTRY(r->letters.next, struct letter, node);
	list_remove(&l->node);
	if (r->m[l->to].keeper)
		CHECK(keeper_hear(r->m[l->to].keeper, (struct keeper_party){.id = l->from}, NULL, &l->m,
				  r->now_ns, NULL) == 0);
	(void)mem_free(l);
	return true;
}

/* Until nothing is left to do, which must come. */
static inline void rig_settle(struct rig *r)
{
	for (uint32_t steps = 0; rig_step(r); steps++)
		CHECK(steps < 100000);
}

/* So many ticks pass; garbage is collected when that is wished for. 0, or what a tick said. */
static inline int rig_ticks(struct rig *r, uint32_t count)
{
	int rc = 0;

	while (count-- && !rc) {
		r->now_ns += KEEPER_TICK_NS;
		for (uint32_t i = 1; i <= RIG_MEMBERS && !rc; i++)
			rc = r->m[i].keeper ? keeper_tick(r->m[i].keeper, r->now_ns) : 0;
		rig_settle(r);
		if (keeper_wants_collection(r->m[1].keeper, r->now_ns))
			(void)rig_apply(r, (struct command){.kind = COMMAND_COLLECT});
	}
	return rc;
}

/* The build ends by moving the head, whoever has its chunks; another one begins. */
static inline void rig_move_head(struct rig *r, const struct hash256 *root, const struct hash256 *note)
{
	r->version = rig_apply(
		r, (struct command){.kind = COMMAND_HEAD_MOVE_NOTED,
				    .head_move = {slice_of(RIG_DATASET), r->build, r->version, *root, 0},
				    .note = *note});
	rig_begin_build(r);
}

#endif
