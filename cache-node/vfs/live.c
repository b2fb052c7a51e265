#include "cache-node/vfs/live.h"

#include <errno.h>
#include <malloc.h>
#include <poll.h>
#include <pthread.h>
#include <string.h>

#include "cache-node/sync/scope.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"
#include "common/manifest/name.h"

enum { CACHE_BYTES = 32 << 20, BUCKETS = 4096, BUDGET_POLL_MS = 100 };
#define FALLBACK_TTL_NS NS_PER_S /* of a listing that has only the manifest */
#define BUDGET_WAIT_NS  (300 * NS_PER_S)
#define IN_USE_NS       NS_PER_S /* a reader between two READDIRs holds no reference */

/* Guarded by the lock, except that only its loader touches the entries until it is loaded, and nobody changes them later. */
struct cached {
	struct live_listing listing;
	struct list bucket, age;
	struct vfs_version version;
	int64_t used_ns;
	size_t bytes;
	unsigned refs; /* one is the cache's, while it is linked */
	bool loading;
	int status;
	size_t path_len;
	char path[];
};

struct vfs_live {
	struct list link; /* in instances */
	struct vfs *fs;
	struct node_dataset *dataset;
	_Atomic bool stop;
	pthread_mutex_t lock;
	pthread_cond_t loaded;
	struct list by_age, buckets[BUCKETS]; /* the least recently used first */
	size_t bytes;
};

static pthread_mutex_t instances_lock = PTHREAD_MUTEX_INITIALIZER; /* taken before the lock of an instance */
static struct list instances = {&instances, &instances};
static pthread_mutex_t retry_lock =
	PTHREAD_MUTEX_INITIALIZER; /* held while a listing that ran out of budget is repeated */

/* ---- the cache of listings; the lock is held ---- */

static struct list *bucket_of(struct vfs_live *live, const char *path, size_t len)
{
	static const uint8_t key[16] = "larder listings";

	return &live->buckets[siphash24(key, path, len) % BUCKETS];
}

static struct cached *find(struct vfs_live *live, const char *path, size_t len)
{
	struct list *bucket = bucket_of(live, path, len);

	list_for_each (at, bucket) {
		struct cached *c = LIST_ENTRY(at, struct cached, bucket);
		if (c->path_len == len && memcmp(c->path, path, len) == 0)
			return c;
	}
	return NULL;
}

static void unref(struct cached *c)
{
	if (--c->refs)
		return;
	directory_done(&c->listing.entries);
	(void)mem_free(c);
}

static void evict(struct vfs_live *live, struct cached *c)
{
	list_remove(&c->bucket);
	list_remove(&c->age);
	live->bytes -= c->bytes;
	unref(c);
}

/* Large directories that are being read may exceed the budget, or they would be listed again for every page. */
static void shrink(struct vfs_live *live)
{
	int64_t now_ns = clock_mono_ns();

	list_for_each_safe (at, next, &live->by_age) {
		struct cached *c = LIST_ENTRY(at, struct cached, age);
		if (live->bytes <= CACHE_BYTES)
			break;
		if (!c->loading && (c->bytes < CACHE_BYTES / 8 || now_ns - c->used_ns > IN_USE_NS))
			evict(live, c);
	}
}

static void touch(struct vfs_live *live, struct cached *c)
{
	c->used_ns = clock_mono_ns();
	list_remove(&c->age);
	list_push_back(&live->by_age, &c->age);
}

static bool is_usable(const struct cached *c, const struct live_request *q)
{
	return c && memcmp(&c->version, &q->version, sizeof q->version) == 0 && !c->status &&
	       (c->loading || q->resumes || clock_mono_ns() < c->listing.expires_ns);
}

/* With a reference for the caller, who loads it. */
static struct cached *insert(struct vfs_live *live, const struct live_request *q)
{
	size_t len = strlen(q->path);
	struct cached *old = find(live, q->path, len), *c = mem_calloc(1, sizeof *c + len);

	if (!c)
		return NULL;
	if (old)
		evict(live, old);
	shrink(live);
	*c = (struct cached){.version = q->version, .refs = 2, .loading = true, .path_len = len};
	memcpy(c->path, q->path, len);
	list_push_back(bucket_of(live, q->path, len), &c->bucket);
	list_push_back(&live->by_age, &c->age);
	return c;
}

/* ---- listing ---- */

static struct discovery discovery_of(struct vfs_live *live, const struct live_request *q)
{
	return (struct discovery){live->dataset, q->version.config, q->waited_ns, &live->stop, 0};
}

/* 0, or -ENOENT if the manifest has no such directory. */
static int list_manifest(struct vfs_live *live, const struct live_request *q, struct directory *ret,
			 struct err *err)
{
	CLEANUP(vfs_tree_close) struct vfs_tree *tree = NULL;
	struct vfs_entry f;

	if (vfs_tree_open(live->fs, &q->version, &tree, err) != 0)
		return -EIO;
	int r = vfs_resolve(tree, q->path, strlen(q->path), &f);
	if (r || f.e.type != VFS_DIR)
		return r && r != -ENOTDIR ? r : -ENOENT;
	uint64_t dir = f.e.ref;
	memset(&f, 0, sizeof f);
	for (uint64_t from = dir + 1; !r && (r = vfs_readdir(tree, dir, from, &f)) == 0; from = f.e.end) {
		if (f.e.type == VFS_DIR)
			f.e.mtime_ns = vfs_mtime(tree, &f.e);
		r = directory_add(ret, &f.e);
	}
	return r == -ENOENT ? directory_merge(ret) : r;
}

static int load(struct vfs_live *live, const struct live_request *q, struct live_listing *ret,
		struct err *err)
{
	enum sync_mode mode = node_dataset_sync_mode(live->dataset, q->version.config);
	const struct discovery how = discovery_of(live, q);
	struct directory found = {0};
	int listed = mode == SYNC_ON_DEMAND ? -ENOENT : list_manifest(live, q, &ret->entries, err);

	if (listed && listed != -ENOENT)
		return listed;
	int r = mode == SYNC_SNAPSHOT ? 0 : discover_children(&how, q->path, &found, err);
	ret->expires_ns = clock_mono_ns() + (r ? FALLBACK_TTL_NS : LIVE_TTL_NS);
	if (!r) {
		r = directory_complete(&ret->entries, &found);
	} else if (ret->entries.count && r != -EOVERFLOW && r != -ENOMEM && r != -ENOBUFS) {
		log_write(LOG_WARN, "cannot list a directory in the store; showing the last sync",
			  LOG_STR("path", q->path), LOG_STR("error", err_words(err, r)), NULL);
		r = 0;
	}
	directory_done(&found);
	return r;
}

void vfs_live_reclaim(void)
{
	LOCK_GUARD(&instances_lock);
	list_for_each (instance, &instances) {
		struct vfs_live *live = LIST_ENTRY(instance, struct vfs_live, link);
		(void)pthread_mutex_lock(&live->lock);
		list_for_each_safe (at, next, &live->by_age) {
			struct cached *c = LIST_ENTRY(at, struct cached, age);
			if (c->bytes > DIRECTORY_SMALL_BYTES && clock_mono_ns() - c->used_ns > IN_USE_NS)
				evict(live, c);
		}
		(void)pthread_mutex_unlock(&live->lock);
	}
}

/* Listings that run out of the budget give up their memory and start again, one at a time, when there is more room. */
static int load_within_budget(struct vfs_live *live, const struct live_request *q, struct live_listing *ret,
			      struct err *err)
{
	int r = load(live, q, ret, err);
	int64_t until_ns = clock_mono_ns() + BUDGET_WAIT_NS;
	size_t most = DIRECTORY_BYTES_MAX / 2;

	while (r == -ENOBUFS) {
		directory_done(&ret->entries);
		if (live->stop || clock_mono_ns() > until_ns)
			return err_set(err, -ENOMEM, "too many large directories are being listed at once");
		(void)poll(NULL, 0, BUDGET_POLL_MS);
		if (pthread_mutex_trylock(&retry_lock) != 0)
			continue;
		vfs_live_reclaim();
		if (directory_budget_used() <= most) {
			most = directory_budget_used() / 2;
			(void)malloc_trim(0); /* the next listing may use another thread's arena */
			r = load(live, q, ret, err);
		}
		(void)pthread_mutex_unlock(&retry_lock);
	}
	return r;
}

/* The lock is held, and given up meanwhile. */
static void load_cached(struct vfs_live *live, const struct live_request *q, struct cached *c,
			struct err *err)
{
	(void)pthread_mutex_unlock(&live->lock);
	int r = load_within_budget(live, q, &c->listing, err);
	if (r)
		directory_done(&c->listing.entries);
	(void)pthread_mutex_lock(&live->lock);
	c->status = r == -EWOULDBLOCK ? -EIO : r;
	c->loading = false;
	if (!list_empty(&c->age)) {
		c->bytes = sizeof *c + c->path_len + c->listing.entries.bytes;
		live->bytes += c->bytes;
		touch(live, c);
	}
	(void)pthread_cond_broadcast(&live->loaded);
}

int vfs_live_list(struct vfs_live *live, const struct live_request *q, struct live_listing **ret,
		  struct err *err)
{
	LOCK_GUARD(&live->lock);
	struct cached *c = find(live, q->path, strlen(q->path));
	bool usable = is_usable(c, q);

	if (q->tree && (!usable || c->loading))
		return -EWOULDBLOCK;
	if (usable) {
		c->refs++;
		touch(live, c);
	} else if ((c = insert(live, q))) {
		load_cached(live, q, c, err);
	} else {
		return -ENOMEM;
	}
	while (c->loading)
		(void)pthread_cond_wait(&live->loaded, &live->lock);
	int r = c->status;
	if (r)
		unref(c);
	else
		*ret = &c->listing;
	return r;
}

void vfs_live_release(struct vfs_live *live, struct live_listing *listing)
{
	LOCK_GUARD(&live->lock);
	unref(CONTAINER_OF(listing, struct cached, listing));
}

/* ---- lookup ---- */

static size_t parent_length(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? (size_t)(slash - path) : 0;
}

void vfs_live_invalidate(struct vfs_live *live, const char *path)
{
	LOCK_GUARD(&live->lock);
	struct cached *c = find(live, path, parent_length(path));

	if (c)
		c->listing.expires_ns = 0;
}

static int copy_from(const struct directory *d, const char *path, struct vfs_record **ret)
{
	const struct vfs_record *found = directory_find(d, path, strlen(path));

	*ret = found ? mem_dup(found, MAX(vfs_record_size(found), sizeof *found)) : NULL;
	return found && !*ret ? -ENOMEM : 0;
}

static int from_cache(struct vfs_live *live, const struct live_request *q, struct vfs_record **ret,
		      int64_t *ret_expires_ns)
{
	LOCK_GUARD(&live->lock);
	struct cached *c = find(live, q->path, parent_length(q->path));

	if (!is_usable(c, q) || c->loading || copy_from(&c->listing.entries, q->path, ret) != 0 || !*ret)
		return -EWOULDBLOCK;
	touch(live, c);
	*ret_expires_ns = c->listing.expires_ns;
	return 0;
}

/* What an escaped name stands for shows only in a listing. */
static int from_stores(struct vfs_live *live, const struct live_request *q, struct vfs_record **ret,
		       struct err *err)
{
	const struct discovery how = discovery_of(live, q);
	size_t len = strlen(q->path), start = scope_parent(q->path, len);
	CLEANUP(free_str) char *parent = mem_strndup(q->path, parent_length(q->path));
	struct directory found = {0};

	if (!parent)
		return -ENOMEM;
	start += start > 0;
	int r = name_is_marked(q->path + start, len - start) ? discover_children(&how, parent, &found, err)
							     : discover_entry(&how, q->path, &found, err);
	if (!r)
		r = copy_from(&found, q->path, ret);
	if (*ret)
		vfs_live_invalidate(live, q->path);
	directory_done(&found);
	return r == -EWOULDBLOCK ? -EIO : r;
}

int vfs_live_lookup(struct vfs_live *live, const struct live_request *q, struct vfs_record **ret,
		    int64_t *ret_expires_ns, struct err *err)
{
	struct vfs_entry f;

	*ret = NULL;
	*ret_expires_ns = clock_mono_ns() + LIVE_TTL_NS;
	if (!q->tree)
		return node_dataset_sync_mode(live->dataset, q->version.config) == SYNC_SNAPSHOT
			       ? 0
			       : from_stores(live, q, ret, err);
	int r = vfs_resolve(q->tree, q->path, strlen(q->path), &f);
	if (r)
		return r == -ENOENT || r == -ENOTDIR ? from_cache(live, q, ret, ret_expires_ns) : r;
	if (f.e.type == VFS_DIR)
		f.e.mtime_ns = vfs_mtime(q->tree, &f.e);
	*ret = vfs_record_new(&f.e);
	return *ret ? 0 : -ENOMEM;
}

/* ---- life ---- */

struct vfs_live *vfs_live_new(struct vfs *fs, struct node_dataset *d)
{
	struct vfs_live *live = mem_calloc(1, sizeof *live);

	if (!live)
		return NULL;
	live->fs = fs;
	live->dataset = d;
	(void)pthread_mutex_init(&live->lock, NULL);
	(void)pthread_cond_init(&live->loaded, NULL);
	list_init(&live->by_age);
	for (size_t i = 0; i < BUCKETS; i++)
		list_init(&live->buckets[i]);
	LOCK_GUARD(&instances_lock);
	list_push_back(&instances, &live->link);
	return live;
}

void vfs_live_stop(struct vfs_live *live)
{
	live->stop = true;
}

struct vfs_live *vfs_live_free(struct vfs_live *live)
{
	if (!live)
		return NULL;
	(void)pthread_mutex_lock(&instances_lock);
	list_remove(&live->link);
	(void)pthread_mutex_unlock(&instances_lock);
	list_for_each_safe (at, next, &live->by_age)
		evict(live, LIST_ENTRY(at, struct cached, age));
	(void)pthread_cond_destroy(&live->loaded);
	(void)pthread_mutex_destroy(&live->lock);
	return mem_free(live);
}
