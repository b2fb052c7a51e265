#include "metadata/shard/membership.h"

#include "metadata/node/member.h"

const struct raft_member *membership_find(const struct raft_members *group, uint64_t id)
{
	for (uint32_t i = 0; i < group->count; i++)
		if (group->m[i].id == id)
			return &group->m[i];
	return NULL;
}

bool membership_has_voter(const struct raft_members *group, uint64_t id)
{
	const struct raft_member *m = membership_find(group, id);

	return m && !m->learner;
}

static bool has_all_voters(const struct raft_members *group, const struct raft_members *registry)
{
	for (uint32_t i = 0; i < registry->count; i++)
		if (!registry->m[i].learner && !membership_has_voter(group, registry->m[i].id))
			return false;
	return true;
}

bool membership_next_change(const struct raft_members *registry, const struct raft_members *group,
			    const struct raft_members *caught_up, struct raft_change *ret)
{
	const struct raft_member *extra = NULL;

	/* A voter that still works stays until its successors vote. Lost ones go first, or they could become the majority. */
	for (const struct raft_member *m = group->m; m < group->m + group->count; m++)
		if (!membership_find(registry, m->id) && (m->learner || !membership_find(caught_up, m->id) ||
							  (!extra && has_all_voters(group, registry))))
			extra = m;
	if (extra) {
		*ret = (struct raft_change){.kind = RAFT_REMOVE, .member = extra->id};
		return true;
	}
	for (const struct raft_member *m = registry->m; m < registry->m + registry->count; m++) {
		const struct raft_member *here = membership_find(group, m->id);
		bool has_disk = !m->learner || member_disk(m->id);
		*ret = (struct raft_change){.kind = here ? RAFT_ADD_VOTER : RAFT_ADD_LEARNER,
					    .member = m->id};
		if (here ? here->learner && !m->learner && membership_find(caught_up, m->id) : has_disk)
			return true;
	}
	return false;
}

uint64_t membership_preferred_leader(const struct raft_members *registry, uint32_t number)
{
	uint64_t voters[RAFT_MEMBERS_MAX];
	uint32_t count = 0;

	for (uint32_t i = 0; i < registry->count; i++)
		if (!registry->m[i].learner)
			voters[count++] = registry->m[i].id;
	return count ? voters[number % count] : RAFT_NOBODY;
}
