#include "common/base/id_set.h"

#include <errno.h>
#include <stdlib.h>

#include "common/base/mem.h"

static int compare(const void *left, const void *right)
{
	uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;

	return (a > b) - (a < b);
}

int id_set_add(struct id_set *s, uint64_t id)
{
	const size_t step = 256;
	uint64_t *ids = s->count % step ? s->ids : mem_resize(s->ids, s->count + step, sizeof *ids);

	if (!ids)
		return -ENOMEM;
	s->ids = ids;
	ids[s->count++] = id;
	return 0;
}

void id_set_sort(struct id_set *s)
{
	size_t kept = 0;

	if (s->count)
		qsort(s->ids, s->count, sizeof *s->ids, compare);
	for (size_t i = 0; i < s->count; i++)
		if (!kept || s->ids[i] != s->ids[kept - 1])
			s->ids[kept++] = s->ids[i];
	s->count = kept;
}

bool id_set_has(const struct id_set *s, uint64_t id)
{
	return s->count && bsearch(&id, s->ids, s->count, sizeof id, compare);
}

void cleanup_id_set(struct id_set *s)
{
	(void)mem_free(s->ids);
}
