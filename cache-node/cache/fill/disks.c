#include "cache-node/cache/fill/disks.h"

#include <errno.h>
#include <stdatomic.h>

#include "cache-node/cache/fill/fetch.h"
#include "common/base/clock.h"
#include "common/base/cpus.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/base/uring_offer.h"

static int writer_start(struct scheduler *s, struct writer *w)
{
	int r = s->uring ? io_new(IO_URING, "cache-writer", &w->io) : -ENOSYS;

	if (r && s->uring) /* one ring may be allowed, and the next too many */
		log_write(LOG_INFO, "tiers are written without io_uring",
			  LOG_STR("reason", uring_offer_text(r)), NULL);
	s->uring = r == 0;
	packing_init(&w->packing);
	if (r)
		r = io_new(IO_AIO, "cache-writer", &w->io);
	return r ? io_new(IO_THREAD, "cache-writer", &w->io) : 0;
}

static int disk_start(struct cache *c, struct disk *d, unsigned sealers)
{
	int r = 0;

	d->cache = c;
	d->tier = c->storage.tier_count ? &c->storage.tiers[d - c->scheduler->disks] : NULL;
	for (unsigned i = 0; !r && i < c->scheduler->writer_count; i++) {
		d->writers[i] = (struct writer){.disk = d, .number = i};
		r = writer_start(c->scheduler, &d->writers[i]);
	}
	if (!r)
		r = workqueue_init(&d->sealers, (int)sealers, "cache-sealer");
	d->sealers_run = r == 0;
	return r;
}

int disks_start(struct cache *c)
{
	struct scheduler *s = c->scheduler;
	unsigned count = (unsigned)MIN(MAX(c->storage.tier_count, 1u), DISKS_MAX);
	unsigned threads = MAX(cpus_available() / 4 / count, PACK_WRITERS);
	int r = 0;

	s->disks = mem_calloc(count, sizeof *s->disks);
	if (!s->disks)
		return -ENOMEM;
	s->disk_count = count;
	s->writer_count = MIN(threads, WRITERS_MAX);
	for (unsigned i = 0; !r && i < count; i++)
		r = disk_start(c, &s->disks[i], MIN(threads, SEALERS_MAX));
	return r;
}

void disks_stop(struct cache *c)
{
	struct scheduler *s = c->scheduler;

	/* All writers first: one may hand a file to the sealers of another disk. */
	for (unsigned i = 0; i < s->disk_count; i++)
		for (unsigned k = 0; k < s->writer_count; k++)
			s->disks[i].writers[k].io = io_free(s->disks[i].writers[k].io);
	for (unsigned i = 0; i < s->disk_count; i++)
		if (s->disks[i].sealers_run)
			workqueue_done(&s->disks[i].sealers);
	s->disks = mem_free(s->disks);
}

struct disk *disk_of(const struct cache *c, size_t tier)
{
	return &c->scheduler->disks[tier % c->scheduler->disk_count];
}

struct writer *disk_writer(const struct cache_object *o, size_t tier)
{
	unsigned count = o->size <= PACK_OBJECT_MAX ? PACK_WRITERS : o->cache->scheduler->writer_count;

	return &disk_of(o->cache, tier)->writers[o->id.bytes[0] % count];
}

/* The choice holds while any buffer is queued, so that one thread makes all writes that overlap in time. */
static size_t next_tier(struct cache_object *o)
{
	ASSERT_LOCKED(&o->lock);
	if (!o->queued_buffers)
		atomic_store(&o->queued_tier, (uint16_t)object_likely_tier(o));
	return atomic_load(&o->queued_tier);
}

struct disk *disk_next(struct cache_object *o)
{
	return disk_of(o->cache, next_tier(o));
}

struct writer *disk_queue(struct cache_object *o, size_t bytes)
{
	struct cache *c = o->cache;
	size_t tier = next_tier(o);

	o->queued_buffers++;
	(void)atomic_fetch_add(&c->scheduler->unwritten, bytes);
	(void)atomic_fetch_add(&disk_of(c, tier)->unwritten, bytes);
	if (tier < c->storage.tier_count)
		(void)atomic_fetch_add(&c->storage.tiers[tier].unwritten, bytes);
	return disk_writer(o, tier);
}

void disk_unqueue(struct cache_object *o, size_t bytes)
{
	struct cache *c = o->cache;
	size_t tier = atomic_load(&o->queued_tier);
	struct disk *d = disk_of(c, tier);

	CHECK(o->queued_buffers > 0);
	o->queued_buffers--;
	(void)atomic_fetch_sub(&c->scheduler->unwritten, bytes);
	if (tier < c->storage.tier_count)
		(void)atomic_fetch_sub(&c->storage.tiers[tier].unwritten, bytes);
	(void)atomic_fetch_sub(&d->unwritten, bytes);
}

bool disk_is_behind(const struct disk *d, unsigned quarters)
{
	const struct scheduler *s = d->cache->scheduler;
	size_t all = atomic_load(&s->unwritten);

	return all > scheduler_buffer_bytes(s) / 4 * quarters &&
	       (s->disk_count == 1 || atomic_load(&d->unwritten) >= all / s->disk_count / 2);
}

static bool is_slow(const struct disk *d)
{
	return d->tier && tier_is_slow(d->tier);
}

bool disk_is_saturated(const struct disk *d)
{
	return is_slow(d) && atomic_load(&d->unwritten) >= scheduler_buffer_bytes(d->cache->scheduler) / 4;
}

bool disk_delays_load(struct cache_object *o)
{
	const struct disk *d = disk_next(o);

	return is_slow(d) && atomic_load(&d->unwritten) + atomic_load(&d->loading) >=
				     scheduler_buffer_bytes(o->cache->scheduler) / 8;
}
