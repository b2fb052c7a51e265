#include "cache-node/vfs/live_cache.h"

#include <errno.h>
#include <malloc.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/vfs/keys.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

enum { CACHE_BYTES = 48 << 20, POLL_MS = 100 };
#define BUDGET_WAIT_NS (300 * NS_PER_S)
#define IN_USE_NS      NS_PER_S /* a reader between two READDIRs holds no reference */

static struct {
	pthread_mutex_t lock; /* guards the rest; a leaf */
	pthread_cond_t loaded;
	struct list by_age; /* the least recently used first */
	size_t bytes;
} cache = {PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, {&cache.by_age, &cache.by_age}, 0};
static struct hash_table items; /* guarded by cache.lock */

__attribute__((constructor)) static void init_condition(void)
{
	clock_cond_init(&cache.loaded);
}

/* When answers of a dataset last expired, by its serial. One that was under way then is not kept. Guarded by cache.lock. */
static int64_t expired_ns[1024];

/* Held while a listing that ran out of the budget of directories is repeated. */
static pthread_mutex_t retry_lock = PTHREAD_MUTEX_INITIALIZER;

/* ---- the table; the lock is held ---- */

static size_t stem_of(const struct live_key *k)
{
	return k->path_len - (k->path_len && k->path[k->path_len - 1] == '/');
}

static uint64_t hash_of(const struct live_key *k)
{
	static const uint8_t seed[16] = "larder listings";

	return siphash24(seed, k->path, stem_of(k)) + k->dataset;
}

static bool is_neighbor(const struct live_key *a, const struct live_key *b)
{
	return a->dataset == b->dataset && stem_of(a) == stem_of(b) &&
	       memcmp(a->path, b->path, stem_of(a)) == 0;
}

static struct live_item *find_same(const struct live_key *k)
{
	hash_table_for_each_with (struct live_item, c, link, &items, hash_of(k))
		if (is_neighbor(&c->key, k) && c->key.kind == k->kind && c->key.path_len == k->path_len &&
		    c->key.whole == k->whole && strcmp(c->key.after, k->after) == 0)
			return c;
	return NULL;
}

static void unref(struct live_item *c)
{
	if (--c->refs)
		return;
	directory_done(&c->entries);
	(void)mem_free((void *)c->ordered);
	(void)mem_free(c->last);
	(void)mem_free(c->packed);
	(void)mem_free(c);
}

static void evict(struct live_item *c)
{
	hash_table_remove(&items, &c->link);
	list_remove(&c->age);
	cache.bytes -= c->bytes;
	unref(c);
}

/* Large directories that are being read may exceed the budget, or they would be listed again for every page. */
static void shrink(void)
{
	int64_t now_ns = clock_mono_ns();

	list_for_each_safe (at, next, &cache.by_age) {
		struct live_item *c = LIST_ENTRY(at, struct live_item, age);
		if (cache.bytes <= CACHE_BYTES)
			break;
		if (!c->loading && (c->bytes < CACHE_BYTES / 8 || now_ns - c->used_ns > IN_USE_NS))
			evict(c);
	}
}

static void touch(struct live_item *c)
{
	c->used_ns = clock_mono_ns();
	list_remove(&c->age);
	list_push_back(&cache.by_age, &c->age);
}

/* Adds an empty item in place of @old, which may be NULL. */
static struct live_item *insert(const struct live_key *k, struct live_item *old, int64_t began_ns)
{
	size_t after_size = strlen(k->after) + 1;
	struct live_item *c = mem_calloc(1, sizeof *c + k->path_len + 1 + after_size);

	if (!c)
		return NULL;
	c->key = *k;
	c->key.path = memcpy(c->text, k->path, k->path_len);
	c->key.after = memcpy(c->text + k->path_len + 1, k->after, after_size);
	c->began_ns = began_ns;
	c->refs = 1;
	if (old)
		evict(old);
	shrink();
	hash_table_add(&items, &c->link, hash_of(k));
	list_push_back(&cache.by_age, &c->age);
	return c;
}

static void charge(struct live_item *c)
{
	c->bytes = sizeof *c + c->key.path_len + c->entries.bytes + c->entries.capacity * 2 * sizeof(void *);
	c->bytes += c->packed ? c->packed->count * c->packed->stride : 0;
	cache.bytes += c->bytes;
	touch(c);
}

/* ---- finding and expiring ---- */

struct live_item *live_cache_find(const struct live_key *key, live_accept_fn *accepts, const void *ctx)
{
	const uint64_t hash = hash_of(key);
	struct live_item *best = NULL;

	LOCK_GUARD(&cache.lock);
	hash_table_for_each_with (struct live_item, c, link, &items, hash)
		if (!c->loading && is_neighbor(&c->key, key) && c->key.config == key->config &&
		    (!best || c->began_ns > best->began_ns) && accepts(ctx, c))
			best = c;
	if (best) {
		best->refs++;
		touch(best);
	}
	return best;
}

void live_cache_expire(const struct live_key *key, live_accept_fn *accepts, const void *ctx)
{
	LOCK_GUARD(&cache.lock);
	hash_table_for_each_with (struct live_item, c, link, &items, hash_of(key))
		if (!c->loading && is_neighbor(&c->key, key) && accepts(ctx, c))
			c->began_ns = LIVE_EXPIRED;
}

struct live_item *live_item_unref(struct live_item *item)
{
	if (!item)
		return NULL;
	LOCK_GUARD(&cache.lock);
	unref(item);
	return NULL;
}

/* S3 clients list by any prefix. */
void vfs_live_expire(struct node_dataset *d, const char *path)
{
	struct live_key k = {.dataset = node_dataset_serial(d), .path = path};
	size_t len = strlen(path);

	LOCK_GUARD(&cache.lock);
	expired_ns[k.dataset % LENGTH(expired_ns)] = clock_mono_ns();
	for (; k.path_len <= len; k.path_len++) {
		bool is_on_path = !k.path_len || k.path_len == len || path[k.path_len] == '/';
		hash_table_for_each_with (struct live_item, c, link, &items, hash_of(&k))
			if (is_neighbor(&c->key, &k) && (is_on_path || c->key.kind >= LIVE_KEYS_LEVEL))
				c->began_ns = LIVE_EXPIRED;
	}
}

void vfs_live_expire_below(struct node_dataset *d, const char *prefix)
{
	size_t len = strlen(prefix);

	vfs_live_expire(d, prefix);
	LOCK_GUARD(&cache.lock);
	expired_ns[node_dataset_serial(d) % LENGTH(expired_ns)] = clock_mono_ns();
	list_for_each (at, &cache.by_age) {
		struct live_item *c = LIST_ENTRY(at, struct live_item, age);

		if (c->key.dataset == node_dataset_serial(d) && c->key.path_len >= len &&
		    memcmp(c->key.path, prefix, len) == 0)
			c->began_ns = LIVE_EXPIRED;
	}
}

void vfs_live_forget(struct node_dataset *d)
{
	vfs_live_expire_below(d, "");
}

static void drop_large(int64_t idle_ns)
{
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&cache.lock);
	list_for_each_safe (at, next, &cache.by_age) {
		struct live_item *c = LIST_ENTRY(at, struct live_item, age);
		if (c->bytes > DIRECTORY_SMALL_BYTES && now_ns - c->used_ns > idle_ns)
			evict(c);
	}
}

void vfs_live_reclaim(void)
{
	drop_large(IN_USE_NS);
}

void vfs_live_trim(void)
{
	drop_large(10 * LIVE_TTL_NS);
}

/* ---- adding ---- */

void live_cache_put(const struct live_key *key, const struct vfs_record *record, int64_t began_ns)
{
	LOCK_GUARD(&cache.lock);
	if (began_ns <= expired_ns[key->dataset % LENGTH(expired_ns)])
		return;
	struct live_item *old = find_same(key),
			 *c = old && old->began_ns > began_ns ? NULL : insert(key, old, began_ns);

	if (!c)
		return;
	const struct vfs_attr e = record ? vfs_record_attr(record) : (struct vfs_attr){0};
	if (record && directory_add(&c->entries, &e) != 0)
		evict(c);
	else
		charge(c);
}

static void drop_answer(struct live_item *c)
{
	directory_done(&c->entries);
	c->last = mem_free(c->last);
}

/* Listings that run out of the budget give up their memory and start again, one at a time, when there is more room. */
static int load_within_budget(const struct live_load *how, struct live_item *c, struct err *err)
{
	int r = how->load(how->ctx, c, err);
	int64_t until_ns = clock_mono_ns() + BUDGET_WAIT_NS;
	size_t most = DIRECTORY_BYTES_MAX / 2;

	while (r == -ENOBUFS) {
		drop_answer(c);
		if (cancel_is_requested(how->cancel) || clock_mono_ns() > until_ns)
			return err_set(err, -ENOMEM, "too many large directories are being listed at once");
		(void)poll(NULL, 0, POLL_MS);
		if (pthread_mutex_trylock(&retry_lock) != 0)
			continue;
		vfs_live_reclaim();
		if (directory_budget_used() <= most) {
			most = directory_budget_used() / 2;
			(void)malloc_trim(0); /* the next listing may use another thread's arena */
			r = how->load(how->ctx, c, err);
		}
		(void)pthread_mutex_unlock(&retry_lock);
	}
	return r;
}

/* The lock is held, and given up meanwhile. */
static void run_load(const struct live_load *how, struct live_item *c, struct err *err)
{
	c->loading = true;
	(void)pthread_mutex_unlock(&cache.lock);
	int r = load_within_budget(how, c, err);
	(void)pthread_mutex_lock(&cache.lock);
	c->status = r == -EWOULDBLOCK || r == -ENOENT ? -EIO : r; /* neither may look like an answer */
	c->loading = false;
	if (!list_empty(&c->age) && r)
		evict(c);
	else if (!list_empty(&c->age))
		charge(c);
	(void)pthread_cond_broadcast(&cache.loaded);
}

static int load_or_join(const struct live_load *how, struct live_item **ret, struct err *err)
{
	LOCK_GUARD(&cache.lock);
	struct live_item *c = find_same(&how->key);
	bool joins = c && c->loading && c->began_ns >= how->since_ns && c->key.config == how->key.config &&
		     c->key.root == how->key.root;

	if (!joins && !(c = insert(&how->key, c, clock_mono_ns())))
		return -ENOMEM;
	c->refs++;
	if (!joins)
		run_load(how, c, err);
	bool stops = cancel_is_requested(how->cancel);
	while (c->loading && !stops) {
		(void)cancel_cond_wait(how->cancel, &cache.loaded, &cache.lock,
				       how->caller ? clock_mono_ns() + POLL_MS * NS_PER_MS : INT64_MAX);
		(void)pthread_mutex_unlock(&cache.lock);
		stops = cancel_is_requested(how->cancel) ||
			(how->caller && how->caller->has_given_up(how->caller->ctx));
		(void)pthread_mutex_lock(&cache.lock);
	}
	int r = c->loading ? -ECANCELED : c->status;
	if (r)
		unref(c);
	else
		*ret = c;
	return joins && r == -ECANCELED && !stops ? -EAGAIN : r == -EAGAIN ? -EIO : r;
}

int live_cache_load(const struct live_load *how, struct live_item **ret, struct err *err)
{
	int r;

	do /* a load is repeated if the mount that began it has ended */
		r = load_or_join(how, ret, err);
	while (r == -EAGAIN);
	return r;
}

/* ---- key order ---- */

void live_item_name(const struct live_item *item, const struct vfs_record *record, char ret[LIVE_NAME_BYTES])
{
	size_t skip = item->key.path_len ? item->key.path_len + 1 : 0, len = record->path_len;

	if (item->key.kind == LIVE_DIRECTORY)
		len = vfs_key_component(record->text + skip, MIN(len - skip, (size_t)VFS_NAME_MAX), ret);
	else
		memcpy(ret, record->text, len);
	ret[len] = '/';
	ret[len + (record->type == VFS_DIR)] = '\0';
}

static int compare_names(const void *left, const void *right, void *item)
{
	char a[LIVE_NAME_BYTES], b[LIVE_NAME_BYTES];

	live_item_name(item, *(const struct vfs_record *const *)left, a);
	live_item_name(item, *(const struct vfs_record *const *)right, b);
	return strcmp(a, b);
}

const struct vfs_record *const *live_item_order(struct live_item *item)
{
	const struct vfs_record **made = NULL, **known = item->ordered;

	if (known || !(made = mem_calloc(item->entries.count + 1, sizeof *made)))
		return known;
	for (size_t i = 0; i < item->entries.count; i++)
		made[i] = item->entries.items[i].record;
	qsort_r((void *)made, item->entries.count, sizeof *made, compare_names, item);
	if (atomic_compare_exchange_strong(&item->ordered, &known, made))
		return made;
	(void)mem_free((void *)made);
	return known;
}

size_t live_item_seek(const struct live_item *item, const char *from)
{
	const struct vfs_record *const *ordered = item->ordered;
	size_t low = 0, high = item->entries.count;
	char name[LIVE_NAME_BYTES];

	while (low < high) {
		size_t middle = low + (high - low) / 2;
		live_item_name(item, ordered[middle], name);
		if (strcmp(name, from) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}
