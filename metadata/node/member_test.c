/* Which changes give an empty disk the place of its number. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <errno.h>

#include "metadata/node/member.h"

/* One change for @disk of master 2. Whether there was one. */
static bool step(struct raft_members *g, uint64_t disk)
{
	struct raft_change c;
	int r = member_succeed(g, 2, disk, &c);

	assert_in_range(r, 0, 1);
	assert_int_equal(member_number(c.member), 2);
	if (r && c.kind == RAFT_ADD_LEARNER)
		g->m[g->count++] = (struct raft_member){c.member, true};
	else if (r)
		assert_int_equal(c.kind, RAFT_REMOVE);
	for (uint32_t i = 0; r && c.kind == RAFT_REMOVE && i < g->count; i++)
		if (g->m[i].id == c.member)
			g->m[i] = g->m[--g->count];
	return r;
}

/* Each bit of @deaths: the master dies after that step, and comes with another disk. */
static void come_back(bool was_learner, uint32_t deaths)
{
	struct raft_members g = {3, {{1, false}, {2, was_learner}, {3, false}}};
	uint64_t disk = 1;

	for (uint32_t steps = 0; step(&g, disk); steps++) {
		assert_true(steps < 16);
		assert_in_range(g.count, 3, 4);
		disk += deaths >> steps & 1;
	}
	const struct raft_member *m = member_find(&g, 2);
	assert_int_equal(g.count, 3);
	assert_true(m->learner);
	assert_int_equal(member_disk(m->id), disk);
	assert_int_equal(m->id & MEMBER_HEIR, was_learner ? 0 : MEMBER_HEIR);
}

static void the_last_disk_has_the_place_and_the_claim_wherever_others_died(void **state)
{
	for (uint32_t deaths = 0; deaths < 1u << 10; deaths++) {
		come_back(false, deaths);
		come_back(true, deaths);
	}
}

static void a_number_without_a_place_gets_none(void **state)
{
	const struct raft_members g = {2, {{1, false}, {3, false}}};
	struct raft_change c;

	assert_int_equal(member_succeed(&g, 2, 1, &c), -ENOENT);
	assert_null(member_find(&g, 2));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_last_disk_has_the_place_and_the_claim_wherever_others_died),
		cmocka_unit_test(a_number_without_a_place_gets_none),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
