/*
 * One record for each directory that is in use.
 */
#include <errno.h>

#include "cache-node/write/mirror/private.h"
#include "common/base/mem.h"

int mirror_open(struct volume *v)
{
	v->mirror = mem_calloc(1, sizeof *v->mirror);
	if (!v->mirror)
		return -ENOMEM;
	(void)pthread_mutex_init(&v->mirror->lock, NULL);
	list_init(&v->mirror->imports);
	list_init(&v->mirror->selections);
	return 0;
}

void mirror_close(struct volume *v)
{
	(void)mem_free(v->mirror);
}

struct directory_record *record_of(struct volume *v, uint64_t dir)
{
	struct directory_record *d = &v->mirror->records[dir % DIRECTORY_RECORDS];

	ASSERT_LOCKED(&v->mirror->lock);
	if (d->dir != dir)
		*d = (struct directory_record){.dir = dir};
	return d;
}

unsigned burst_add(struct burst *b, int64_t window_ns)
{
	int64_t now_ns = clock_mono_ns();

	if (now_ns - b->first_ns > window_ns)
		*b = (struct burst){.first_ns = now_ns};
	return ++b->count;
}
