/* From any membership, a data group reaches that of the registry without losing a working majority. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "metadata/node/member.h"
#include "metadata/shard/membership.h"

enum { DISKS = 4, MEMBERSHIPS = 3 * 3 * 3 * 3 };

/* Each digit of @code in base 3 says whether a disk is absent, a learner or a voter. */
static struct raft_members decode(unsigned code)
{
	struct raft_members all = {0};

	for (uint64_t n = 1; n <= DISKS; n++, code /= 3)
		if (code % 3)
			all.m[all.count++] = (struct raft_member){n << MEMBER_DISK_SHIFT | n, code % 3 == 1};
	return all;
}

static bool has_quorum(const struct raft_members *group, const struct raft_members *alive)
{
	int balance = 0;

	for (uint32_t i = 0; i < group->count; i++)
		if (!group->m[i].learner)
			balance += membership_find(alive, group->m[i].id) ? 1 : -1;
	return balance > 0;
}

static void apply(struct raft_members *group, const struct raft_change *c)
{
	const struct raft_member *m = membership_find(group, c->member);

	if (m)
		group->m[m - group->m] = group->m[--group->count];
	if (c->kind != RAFT_REMOVE)
		group->m[group->count++] = (struct raft_member){c->member, c->kind == RAFT_ADD_LEARNER};
}

static void converge(const struct raft_members *registry, struct raft_members group,
		     const struct raft_members *alive)
{
	struct raft_change change;
	bool all_alive = true;

	for (int steps = 0; membership_next_change(registry, &group, alive, &change); steps++) {
		apply(&group, &change);
		assert_true(steps < 2 * DISKS);
		assert_true(has_quorum(&group, alive));
	}
	for (const struct raft_member *m = registry->m; m < registry->m + registry->count; m++) {
		bool lives = membership_find(alive, m->id) != NULL;
		assert_non_null(membership_find(&group, m->id));
		assert_true(m->learner || !lives || membership_has_voter(&group, m->id));
		all_alive = all_alive && lives;
	}
	assert_true(!all_alive || group.count == registry->count);
}

/* Group 0 never demotes a voter. */
static bool is_reachable(const struct raft_members *registry, const struct raft_members *group)
{
	for (uint32_t i = 0; i < registry->count; i++)
		if (registry->m[i].learner && membership_has_voter(group, registry->m[i].id))
			return false;
	return true;
}

static void every_group_of_four_disks_converges(UNUSED void **state)
{
	for (unsigned i = 0; i < MEMBERSHIPS * MEMBERSHIPS * MEMBERSHIPS; i++) {
		const struct raft_members registry = decode(i), group = decode(i / MEMBERSHIPS),
					  alive = decode(i / MEMBERSHIPS / MEMBERSHIPS);
		if (has_quorum(&registry, &alive) && has_quorum(&group, &alive) &&
		    is_reachable(&registry, &group))
			converge(&registry, group, &alive);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(every_group_of_four_disks_converges)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
