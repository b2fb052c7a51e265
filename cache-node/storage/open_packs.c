#include "cache-node/storage/open_packs.h"

#include <fcntl.h>

#include "cache-node/storage/tier.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

struct open_pack *open_pack_put(struct open_pack *p)
{
	if (!p || atomic_fetch_sub(&p->refs, 1) > 1)
		return NULL;
	(void)fd_close(p->fd);
	return mem_free(p);
}

static struct open_pack *find(struct tier *t, uint64_t number)
{
	LOCK_GUARD(&t->open_packs.lock);
	struct open_pack *p = t->open_packs.slots[number % OPEN_PACKS_MAX];
	if (!p || p->number != number)
		return NULL;
	(void)atomic_fetch_add(&p->refs, 1);
	return p;
}

/* Returns the reference of the pack that @p displaces, or NULL. */
static struct open_pack *keep(struct tier *t, struct open_pack *p)
{
	LOCK_GUARD(&t->open_packs.lock);
	struct open_pack **slot = &t->open_packs.slots[p->number % OPEN_PACKS_MAX], *displaced = *slot;
	if (tier_state(t) == TIER_FAILED || (!displaced && !tier_keeps(t, 1)))
		return NULL;
	(void)atomic_fetch_add(&p->refs, 1);
	*slot = p;
	return displaced;
}

struct open_pack *open_pack_get(struct tier *t, uint64_t number)
{
	struct open_pack *p = find(t, number);

	if (p)
		return p;
	CLEANUP(fd_close) int fd = pack_open(t, number, O_RDONLY | O_DIRECT);
	p = fd < 0 ? NULL : mem_alloc(sizeof *p);
	if (!p)
		return NULL;
	*p = (struct open_pack){.number = number, .fd = fd_take(&fd), .refs = 1};
	(void)open_pack_put(keep(t, p));
	return p;
}

static struct open_pack *take(struct tier *t, struct open_pack **slot, uint64_t number)
{
	LOCK_GUARD(&t->open_packs.lock);
	if (!*slot || (number && (*slot)->number != number))
		return NULL;
	tier_keeps_less(t, 1);
	return TAKE(*slot);
}

void open_packs_close(struct tier *t, uint64_t number)
{
	for (size_t i = 0; i < OPEN_PACKS_MAX; i++)
		(void)open_pack_put(take(t, &t->open_packs.slots[i], number));
}
