/*
 * Small files that will be opened next are fetched while their reader is at those before (order.h). Large ones are read ahead from
 * within (cache/fill/plan.h). What is on its way belongs to a counted structure of its own, so that a session ends without
 * waiting for it.
 */
#include "cache-node/prefetch/ahead.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>

#include "cache-node/cache/fill/prefetcher.h"
#include "cache-node/prefetch/order.h"
#include "cache-node/vfs/vfs.h"
#include "common/base/mem.h"

enum { SMALL_BYTES = 4 << 20, RUNNING_MAX = 64, AHEAD_BYTES_MAX = 32 << 20, CAME_MAX = 64 };

/* Of what the tiers may hold of the dataset, the part that lies before its reader: else small tiers would lose what is read
 * again to what is not read yet. */
#define AHEAD_SHARE 32

/* So many files that were here in a row say that the tree is: then only one open in as many looks, and at one file, for to look at
 * one that nobody has open costs as much as to open it. */
#define HERE_ENOUGH 64

/* More reads under way than a source has connections, if nobody says otherwise, keep it busy by themselves: nothing would come
 * sooner for being asked for ahead. */
#define READS_ENOUGH 16

struct ahead {
	_Atomic uint32_t refs; /* the session's, and one a file on its way */
	_Atomic uint32_t running;
	_Atomic bool shares_files; /* ahead_share_files() */
	_Atomic bool failed;       /* the source, or the room: it is left alone until readers get on */
	_Atomic uint32_t here;     /* files that were here already, one after the other */
	pthread_mutex_t lock;      /* of the rest */
	struct order order;
	uint32_t passed; /* opens that looked at nothing */
	/* What came last, with references: its readers are about to come. A ring. */
	struct cache_object *came[CAME_MAX];
	uint32_t came_at;
};

struct ahead_load {
	struct prefetcher prefetcher;
	struct cache_load load;
	struct ahead *ahead;
	struct cache_object *object;
};

/* The small files before a reader. */
struct next_files {
	uint64_t from;  /* those before this place were fetched */
	uint64_t bytes; /* of all that were met */
	size_t count;
	struct {
		uint64_t ordinal, end; /* bytes from the reader to its end */
	} files[ORDER_AHEAD_MAX];
};

int ahead_new(struct ahead **ret)
{
	struct ahead *a = mem_calloc(1, sizeof *a);

	if (!a)
		return -ENOMEM;
	atomic_store(&a->refs, 1);
	(void)pthread_mutex_init(&a->lock, NULL);
	*ret = a;
	return 0;
}

void ahead_share_files(struct ahead *a)
{
	a->shares_files = true;
}

/* Nobody is waited for any more. NULL is fine. */
static void let_go(struct cache_object *o)
{
	if (o)
		cache_await(o, false);
	(void)cache_put(o);
}

struct ahead *ahead_unref(struct ahead *a)
{
	if (!a || atomic_fetch_sub(&a->refs, 1) > 1)
		return NULL;
	for (size_t i = 0; i < CAME_MAX; i++)
		let_go(a->came[i]);
	(void)pthread_mutex_destroy(&a->lock);
	return mem_free(a);
}

static void on_loaded(struct cache_load *load, int status, const struct err *err)
{
	struct ahead_load *l = load->ctx;
	struct ahead *a = l->ahead;

	(void)err; /* whoever opens the file will be told */
	if (status)
		atomic_store(&a->failed, true);
	prefetcher_release(&l->prefetcher);
	atomic_fetch_sub(&a->running, 1);
	(void)pthread_mutex_lock(&a->lock);
	struct cache_object **at = &a->came[a->came_at++ % CAME_MAX], *former = *at;
	*at = l->object;
	(void)pthread_mutex_unlock(&a->lock);
	let_go(former);
	(void)mem_free(l);
	(void)ahead_unref(a);
}

/* Starts to fetch a file, unless it is here. 0; -errno: it and the rest had better wait. */
static int fetch(struct ahead *a, struct vfs *fs, bool shares_files, const struct vfs_entry *entry,
		 uint64_t end)
{
	struct ahead_load *l = atomic_load(&a->running) < RUNNING_MAX ? mem_calloc(1, sizeof *l) : NULL;
	struct err err = {0};

	if (!l)
		return -EBUSY;
	l->prefetcher.kind = PREFETCH_NEXT_FILE;
	int r = vfs_open(fs, entry, VFS_PREFETCH, &l->object, &err);
	if (!r && shares_files)
		cache_share_files(l->object);
	if (!r && end > MIN(cache_object_room(l->object) / AHEAD_SHARE, (uint64_t)AHEAD_BYTES_MAX))
		r = -EBUSY;
	bool here = !r && cache_object_state(l->object) == CACHE_COMPLETE;
	if (!r && !here && !prefetcher_admit(&l->prefetcher, l->object, entry->e.size))
		r = -EBUSY;
	atomic_store(&a->here, here ? atomic_load(&a->here) + 1 : 0);
	if (r || here) {
		(void)cache_put(l->object);
		(void)mem_free(l);
		return r;
	}
	l->ahead = a;
	l->load = (struct cache_load){.done = on_loaded, .ctx = l};
	atomic_fetch_add(&a->refs, 1);
	atomic_fetch_add(&a->running, 1);
	cache_await(l->object, true);
	prefetcher_load(&l->prefetcher, l->object, &l->load);
	return 0;
}

static int look_at(void *ctx, const struct vfs_attr *e)
{
	struct next_files *n = ctx;

	if (e->type != VFS_FILE || e->size == 0 || e->size > SMALL_BYTES)
		return 0;
	n->bytes += e->size;
	if (e->ref >= n->from) {
		n->files[n->count].ordinal = e->ref;
		n->files[n->count++].end = n->bytes;
	}
	return 0;
}

static bool next_are_wanted(struct ahead *a, uint64_t ordinal, uint64_t *ret_from, uint64_t *ret_to)
{
	(void)pthread_mutex_lock(&a->lock);
	bool more = order_opened(&a->order, ordinal, ret_from, ret_to);
	if (atomic_exchange(&a->failed, false)) {
		a->order = (struct order){0};
		more = false;
	}
	if (more && atomic_load(&a->here) >= HERE_ENOUGH && ++a->passed < HERE_ENOUGH) {
		order_back(&a->order, *ret_from);
		more = false;
	}
	a->passed = more ? 0 : a->passed;
	(void)pthread_mutex_unlock(&a->lock);
	return more;
}

/* The entries from @ordinal on wait for a later open. */
static void give_back(struct ahead *a, uint64_t ordinal)
{
	(void)pthread_mutex_lock(&a->lock);
	order_back(&a->order, ordinal);
	(void)pthread_mutex_unlock(&a->lock);
}

void ahead_opened(struct ahead *a, const struct prefetch_listing *l, uint64_t ordinal)
{
	struct vfs_entry entry;
	struct next_files next = {.count = 0};
	uint64_t to;

	if (!next_are_wanted(a, ordinal, &next.from, &to))
		return;
	/* To look for them would be in vain. */
	if (atomic_load(&a->running) > RUNNING_MAX - RUNNING_MAX / 4 || l->reads(l->ctx) > READS_ENOUGH) {
		give_back(a, next.from);
		return;
	}
	if (l->walk(l->ctx, ordinal + 1, to, look_at, &next))
		return;
	for (size_t i = 0; i < next.count; i++) {
		int r = l->getattr(l->ctx, next.files[i].ordinal, &entry);
		if (!r)
			r = fetch(a, l->fs, l->shares_files, &entry, next.files[i].end);
		bool enough = !r && atomic_load(&a->here) >= HERE_ENOUGH;
		if (r || enough) {
			give_back(a, next.files[i].ordinal + enough);
			return;
		}
	}
}

/* ---- without ordinals ---- */

struct follower {
	struct ahead *ahead;
	struct vfs *fs;
	uint64_t place; /* of the last entry that was met */
	uint64_t opened;
};

static bool follow(void *ctx, const struct vfs_record *record, uint64_t config)
{
	struct follower *f = ctx;
	struct vfs_entry entry;

	f->place++;
	if (record->type != VFS_FILE || record->size == 0 || record->size > SMALL_BYTES)
		return true;
	int r = vfs_record_entry(record, config, &entry);
	if (!r)
		r = fetch(f->ahead, f->fs, f->ahead->shares_files, &entry,
			  (f->place - f->opened) * record->size); /* as if all were alike */
	bool enough = !r && atomic_load(&f->ahead->here) >= HERE_ENOUGH;
	if (r || enough)
		give_back(f->ahead, f->place + enough);
	return !r && !enough;
}

void ahead_opened_at(struct ahead *a, struct vfs *fs, uint64_t place, ahead_finder *find, void *ctx)
{
	uint64_t from, to;

	if (!next_are_wanted(a, place, &from, &to))
		return;
	if (atomic_load(&a->running) > RUNNING_MAX - RUNNING_MAX / 4)
		give_back(a, from);
	else
		find(ctx, (size_t)(from - place - 1), (size_t)(to - from), follow,
		     &(struct follower){a, fs, from - 1, place});
}
