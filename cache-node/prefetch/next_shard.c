#include "cache-node/prefetch/next_shard.h"

#include <stdatomic.h>

#include "cache-node/cache/fill/prefetcher.h"
#include "common/base/mem.h"

#define SHARD_BYTES_MIN (UINT64_C(32) << 20)
#define LEAD_BYTES (UINT64_C(64) << 20) /* before a file's end, where read-ahead has asked for all of it */
#define ENTRIES_SEARCHED 8              /* shards may have indexes or checksums between them */

struct shard_fetch {
	struct prefetcher prefetcher;
	struct cache_read read;
};

static void set_awaited(struct next_shard *n, struct cache_object *o)
{
	CLEANUP(cache_put) struct cache_object *former = atomic_exchange(&n->awaited, o);

	if (former)
		cache_await(former, false);
}

void next_shard_done(struct next_shard *n)
{
	set_awaited(n, NULL);
}

static int note_first_shard(void *ctx, const struct vfs_attr *e)
{
	uint64_t *ordinal = ctx;

	if (!*ordinal && e->type == VFS_FILE && e->size >= SHARD_BYTES_MIN)
		*ordinal = e->ref;
	return 0;
}

/* Returns the ordinal of the large file after @scanned, or 0. */
static uint64_t find_next(const struct prefetch_listing *l, uint64_t scanned, struct vfs_entry *ret)
{
	uint64_t ordinal = 0, from = scanned + 1;
	bool found = l->walk(l->ctx, from, from + ENTRIES_SEARCHED, note_first_shard, &ordinal) == 0 &&
		     ordinal && l->getattr(l->ctx, ordinal, ret) == 0;

	return found ? ordinal : 0;
}

/* A reader of the file gets any error from its own fetch. */
static void on_read(struct cache_read *r, UNUSED int status, UNUSED const struct iovec *iov,
		    UNUSED int iov_count, UNUSED const struct err *err)
{
	struct shard_fetch *f = r->ctx;

	prefetcher_release(&f->prefetcher);
	(void)mem_free(f);
}

static void fetch_start(struct next_shard *n, struct vfs *fs, const struct vfs_entry *entry, uint64_t bytes)
{
	CLEANUP(cache_put) struct cache_object *o = NULL;
	struct err err = {0};

	if (vfs_open(fs, entry, VFS_PREFETCH, &o, &err) != 0 || cache_object_state(o) != CACHE_ABSENT)
		return;
	struct shard_fetch *f = mem_alloc(sizeof *f);
	if (!f)
		return;
	*f = (struct shard_fetch){.prefetcher.kind = PREFETCH_NEXT_FILE,
				  .read = {.length = 1, .until = bytes, .done = on_read, .ctx = f}};
	if (!prefetcher_admit(&f->prefetcher, o, bytes)) {
		(void)mem_free(f);
		return;
	}
	cache_await(o, true);
	set_awaited(n, cache_ref(o));
	prefetcher_read(&f->prefetcher, o, &f->read);
}

bool next_shard_is_due(uint64_t size, _Atomic uint64_t *read_bytes, uint64_t offset, uint64_t length)
{
	if (size < SHARD_BYTES_MIN)
		return false;
	uint64_t mark = size - MIN(size / 2, LEAD_BYTES), before = atomic_fetch_add(read_bytes, length);
	return offset <= mark && offset + length > mark && before >= mark - mark / 4;
}

void next_shard_fetch(struct next_shard *n, const struct prefetch_listing *l, uint64_t ordinal, uint64_t size)
{
	struct vfs_entry entry;
	uint64_t next = find_next(l, ordinal, &entry), expected = atomic_exchange(&n->expected, next);

	if (next && expected && expected == ordinal)
		fetch_start(n, l->fs, &entry, MIN(size / 4, CACHE_STRIPE_BYTES));
}
