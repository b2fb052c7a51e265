#include "metadata/sim/census.h"

#include <inttypes.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/base/mem.h"
#include "metadata/sim/sim.h"
#include "metadata/state/query.h"

void census_done(struct census *c)
{
	c->roots = mem_free(c->roots);
}

/* ---- what versions name ---- */

void census_note_root(struct sim *s, const struct hash256 *root, const struct hash256 *names, uint32_t count)
{
	struct census *c = &s->census;

	if (c->root_count == c->root_room) {
		struct known_root *more = mem_resize(c->roots, 2 * c->root_room + 64, sizeof *more);
		if (!more) {
			sim_fail(s, "out of memory");
			return;
		}
		c->roots = more;
		c->root_room = 2 * c->root_room + 64;
	}
	struct known_root *r = &c->roots[c->root_count++];
	*r = (struct known_root){.root = *root, .count = count};
	memcpy(r->names, names, count * sizeof *names);
}

static bool is_named(const struct census *c, const struct hash256 *h)
{
	for (uint32_t i = 0; i < c->named_count; i++)
		if (hash256_compare(&c->named[i], h) == 0)
			return true;
	return false;
}

static void add_name(struct census *c, const struct hash256 *h)
{
	CHECK(c->named_count < CENSUS_NAMED);
	if (!is_named(c, h))
		c->named[c->named_count++] = *h;
}

static void add_root(struct census *c, const struct hash256 *root)
{
	uint32_t at = c->root_count;

	while (at > 0 && hash256_compare(&c->roots[at - 1].root, root) != 0)
		at--;
	CHECK(at > 0);
	add_name(c, root);
	for (uint32_t i = 0; i < c->roots[at - 1].count; i++)
		add_name(c, &c->roots[at - 1].names[i]);
}

/* Returns a sum of roots and notes; with @c, adds what they name. */
static uint64_t walk_versions(const struct state_view *v, struct census *c)
{
	struct record version = {.kind = RECORD_VERSION}, note = {.kind = RECORD_NOTE};
	uint64_t sum = 0;

	for (bool first = true; query_next(v, RECORD_ALL, first, &version); first = false) {
		sum += get_le64(version.version.root.bytes);
		if (c)
			add_root(c, &version.version.root);
	}
	for (bool first = true; query_next(v, RECORD_ALL, first, &note); first = false) {
		sum += get_le64(note.note.chunk.bytes);
		if (c)
			add_name(c, &note.note.chunk);
	}
	return sum;
}

void census_applied(struct sim *s, const struct node *n)
{
	CLEANUP(state_view_free) struct state_view *v = NULL;
	struct census *c = &s->census;

	if (n->state.index <= c->index)
		return;
	if (state_view_new(n->machine, &v) != 0) {
		sim_fail(s, "out of memory");
		return;
	}
	c->index = n->state.index;
	for (uint32_t i = 0; i < SIM_SETS; i++) {
		struct record head = {.kind = RECORD_HEAD, .name = builder_dataset(i)};
		bool runs = query_get(v, &head) &&
			    head.head.lease_end_ns > (uint64_t)state_view_status(v).time_ns;
		c->builds[i] = runs ? head.head.build : 0;
	}
	if (walk_versions(v, NULL) == c->sum)
		return;
	c->named_count = 0;
	c->sum = walk_versions(v, c);
	c->is_due = true;
	s->heads++;
}

/* ---- counting ---- */

static bool has_rotted(const struct census *c, uint64_t member, const struct hash256 *h)
{
	for (uint32_t i = 0; i < CENSUS_ROTS; i++)
		if (c->rots[i].member == member && hash256_compare(&c->rots[i].chunk, h) == 0)
			return true;
	return false;
}

/* How many voters lack it; with @excused, not those whom fate has hit. */
static uint32_t count_lacking(struct sim *s, const struct hash256 *h, bool excused, uint32_t *ret_voters)
{
	const struct raft_members *m = oracle_members(&s->oracle);
	uint32_t lacking = 0;

	*ret_voters = 0;
	for (uint32_t i = 0; i < m->count; i++) {
		const struct node *n = sim_node(s, m->m[i].id);
		if (m->m[i].learner)
			continue;
		++*ret_voters;
		if (!n || !folder_holds(&n->folder, h))
			lacking += !excused || (n && !has_rotted(&s->census, n->id, h));
	}
	return lacking;
}

static void check_versions(struct sim *s)
{
	char hex[HASH256_HEX];
	uint32_t voters;

	for (uint32_t i = 0; i < s->census.named_count; i++) {
		uint32_t lacking = count_lacking(s, &s->census.named[i], true, &voters);
		if (voters - lacking > voters / 2)
			continue;
		hash256_hex(&s->census.named[i], hex);
		sim_fail(s,
			 "a version names chunk %.16s, which %" PRIu32 " of %" PRIu32 " voters do not hold",
			 hex, lacking, voters);
	}
}

static void check_build(struct sim *s, struct builder *b, const struct node *n)
{
	for (struct planned *p = b->plan; p < b->plan + b->count; p++) {
		if (!p->taken_by[n->slot] && p->kept_by[n->slot] != n->id)
			continue;
		bool holds = folder_holds(&n->folder, &p->hash);
		if (holds && p->taken_by[n->slot] && list_empty(&n->jobs) && !n->has_litter)
			p->kept_by[n->slot] = n->id;
		if (!holds && p->kept_by[n->slot] == n->id && !has_rotted(&s->census, n->id, &p->hash))
			sim_fail(s, "node %" PRIu64 " has let go of a chunk of build %" PRIu64 ", which runs",
				 n->id, b->build);
	}
}

static bool is_made_good(struct sim *s, const struct rot *r)
{
	const struct node *n = sim_node(s, r->member);

	return !n || folder_holds(&n->folder, &r->chunk) ||
	       (!is_named(&s->census, &r->chunk) && !folder_file_of(&n->folder, &r->chunk));
}

void census_check(struct sim *s)
{
	struct census *c = &s->census;

	if (!c->is_due && c->members_index == oracle_members_index(&s->oracle))
		return;
	c->is_due = false;
	c->members_index = oracle_members_index(&s->oracle);
	check_versions(s);
	for (struct builder *b = s->builders; b < s->builders + SIM_BUILDERS; b++)
		for (uint32_t i = 0; i < SIM_NODES && b->build == c->builds[b->dataset]; i++)
			if (s->nodes[i].id)
				check_build(s, b, &s->nodes[i]);
	if (c->is_rotten)
		c->is_rotten = !is_made_good(s, &c->rots[(c->rot_count - 1) % CENSUS_ROTS]);
}

void census_rot(struct sim *s, struct node *n)
{
	struct census *c = &s->census;
	uint32_t voters;

	if (!c->named_count)
		return;
	const struct hash256 *h = &c->named[rng_below(&s->rng, c->named_count)];
	if (count_lacking(s, h, false, &voters) || !folder_holds(&n->folder, h))
		return;
	trace_word(s, n, "has a chunk that rots");
	folder_rot(folder_file_of(&n->folder, h), &s->rng);
	c->rots[c->rot_count++ % CENSUS_ROTS] = (struct rot){n->id, *h};
	c->is_rotten = true;
	s->rots++;
}

const char *census_not_well(const struct sim *s, const struct node *n)
{
	const struct census *c = &s->census;

	for (uint32_t i = 0; i < c->named_count; i++)
		if (!folder_holds(&n->folder, &c->named[i]))
			return "a member lacks a chunk";
	/* What it could not remove for an error stays until it starts again. */
	return n->has_litter || folder_named(&n->folder) == c->named_count ? NULL
									   : "garbage is not collected";
}
