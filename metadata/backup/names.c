#include <errno.h>
#include <stdlib.h>

#include "common/base/mem.h"
#include "metadata/backup/internal.h"
#include "metadata/state/query.h"

int names_add(void *names, const struct hash256 *hash)
{
	struct names *n = names;

	if (n->count == n->room) {
		size_t room = MAX(2 * n->room, 64);
		struct hash256 *more = mem_resize(n->at, room, sizeof *more);
		if (!more)
			return -ENOMEM;
		n->at = more;
		n->room = room;
	}
	n->at[n->count++] = *hash;
	return 0;
}

static int by_bytes(const void *a, const void *b)
{
	return hash256_compare(a, b);
}

void names_sort(struct names *n)
{
	size_t kept = 0;

	if (n->count)
		qsort(n->at, n->count, sizeof *n->at, by_bytes);
	for (size_t i = 0; i < n->count; i++)
		if (!kept || hash256_compare(&n->at[kept - 1], &n->at[i]) != 0)
			n->at[kept++] = n->at[i];
	n->count = kept;
}

const struct hash256 *names_find(const struct names *n, const struct hash256 *hash)
{
	return n->count ? bsearch(hash, n->at, n->count, sizeof *n->at, by_bytes) : NULL;
}

void names_done(struct names *n)
{
	(void)mem_free(n->at);
	*n = (struct names){0};
}

int names_of_roots(const struct state_view *v, struct names *n)
{
	struct record version = {.kind = RECORD_VERSION};
	int r = 0;

	for (bool first = true; !r && query_next(v, RECORD_ALL, first, &version); first = false)
		r = names_add(n, &version.version.root);
	names_sort(n);
	return r;
}
