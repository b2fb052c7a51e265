#include "metadata/master/roster.h"

#include <errno.h>
#include <string.h>

#include "common/base/mem.h"

#define ARRIVAL_NS \
	10000000 /* what a node may take of a new leader that is busy with many: a handshake, a watch, a beat */

struct roster {
	struct kv *heard; /* by name: struct heard */
	int64_t since_ns; /* silence before this does not count */
	int64_t tick_ns;
};

int roster_new(struct roster **ret)
{
	struct roster *r = mem_calloc(1, sizeof *r);

	if (!r || kv_new(&r->heard) != 0) {
		(void)mem_free(r);
		return -ENOMEM;
	}
	*ret = r;
	return 0;
}

struct roster *roster_free(struct roster *r)
{
	if (r)
		(void)kv_free(r->heard);
	return mem_free(r);
}

int roster_begin(struct roster *r, int64_t now_ns)
{
	struct kv *empty = NULL;

	r->since_ns = now_ns;
	if (kv_new(&empty) != 0)
		return -ENOMEM;
	(void)kv_free(r->heard);
	r->heard = empty;
	return 0;
}

int roster_hear(struct roster *r, struct slice name, const struct heard *h)
{
	struct heard before;

	if (!roster_get(r, name, &before))
		r->since_ns = MIN(r->since_ns + ARRIVAL_NS, h->at_ns);
	int rc = kv_put(r->heard, name, (struct slice){h, sizeof *h});
	return rc ? rc : kv_commit(r->heard);
}

void roster_tick(struct roster *r, int64_t now_ns, int64_t gap_ns)
{
	if (r->tick_ns && now_ns - r->tick_ns >= gap_ns)
		r->since_ns = now_ns;
	r->tick_ns = now_ns;
}

bool roster_get(const struct roster *r, struct slice name, struct heard *ret)
{
	struct slice value;

	if (kv_get(kv_now(r->heard), name, &value) != 0)
		return false;
	memcpy(ret, value.p, sizeof *ret);
	return true;
}

bool roster_is_lost(const struct roster *r, struct slice name, uint64_t incarnation, int64_t now_ns,
		    int64_t lost_ns)
{
	int64_t last_ns = r->since_ns;
	struct heard h;

	if (roster_get(r, name, &h) && h.incarnation == incarnation)
		last_ns = MAX(last_ns, h.at_ns);
	return now_ns - last_ns >= lost_ns;
}
