#include "cache-node/job/part.h"

#include <errno.h>
#include <string.h>

#include "common/base/mem.h"

int part_init(struct part *p, const struct job_members *members, struct node_dataset *d, uint64_t bytes)
{
	*p = (struct part){.members = members};
	if (!members)
		return 0;
	const char *name = node_dataset_name(d);
	struct hash256 key = hash256_of(name, strlen(name));
	p->ranks = mem_calloc(members->count, sizeof *p->ranks);
	if (!p->ranks)
		return -ENOMEM;
	size_t ranked = placement_order(&key, members->nodes, members->count, p->ranks);
	p->homes = placement_home_count(members->nodes, p->ranks, ranked, bytes, members->replicas);
	return 0;
}

void part_done(struct part *p)
{
	p->ranks = mem_free(p->ranks);
}

uint64_t part_rate(const struct part *p, uint64_t bytes_per_second)
{
	return bytes_per_second && p->homes ? MAX(bytes_per_second / p->homes, 1) : bytes_per_second;
}

bool part_has(const struct part *p, const struct hash256 *object)
{
	const struct job_members *m = p->members;
	return !m || placement_is_mine(object, 0, m->nodes, p->ranks, p->homes, m->replicas, m->self);
}
