/*
 * Dropping a name takes the lock of its directory, which a request to this worker may hold. So it is done by a thread of its own,
 * like that of readonly/notify.c, and counts as done at the latest when the name has timed out. Pages have further threads, since
 * dropping one waits for its read or write, and that must not hold up the writers of other files. Negative entries have one too,
 * so that neither kind of name waits behind the other.
 */
#include "cache-node/fuse/writable/kernel_cache.h"

#include <errno.h>
#include <linux/close_range.h>
#include <pthread.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#include "cache-node/fuse/writable/negative_entries.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/fuse_kernel.h"

#define TIMEOUT_NS       NS_PER_S
#define MARGIN_NS        (100 * NS_PER_MS) /* the kernel starts a timeout when the caller runs again */
#define REMEMBERED_NS    (2 * NS_PER_S) /* beyond that, a grant is still revoked but no longer waited for */
#define PAGES_WAIT_NS    (30 * NS_PER_S)
#define GRANT_SETS       16384u
#define GRANT_WAYS       8u
#define PAGE_THREADS_MAX 64u

/* That the kernel may cache a name or the attributes of an inode. */
struct grant {
	uint64_t key;       /* of the cache item */
	uint64_t nodeid;    /* of the inode, or of the name's directory */
	int64_t granted_ns; /* the last time */
	int64_t until_ns;
	uint64_t revoked_by
		: 62; /* the number of a notification; 0 if none was queued since the kernel last got the name */
	bool was_fresh : 1; /* the kernel may have taken in that reply only after the notification */
	bool was_revalidated : 1;
};

struct notification {
	struct list link;
	uint64_t nodeid;
	int64_t not_before_ns;
	char name[];
};

struct page_drop {
	struct list link;
	struct fuse_notify_inval_inode_out range;
	bool is_done, is_awaited; /* a waiter frees it */
	pthread_cond_t done;
};

struct kernel_cache {
	struct volume_listener listener;
	struct volume *volume;
	int dev_fd;
	uint32_t entry_flags;
	pthread_t thread;

	pthread_mutex_t lock; /* guards the rest; only volume_absence_end() is called under it */
	pthread_cond_t work, progress;
	bool stopping;
	bool paused;      /* no further notification is begun */
	unsigned sending; /* threads */
	struct list page_drops;
	pthread_cond_t page_work;
	unsigned page_drop_count, page_thread_count; /* the first includes those in progress */
	pthread_t page_threads[PAGE_THREADS_MAX];
	struct list queue;
	uint64_t queued, sent;      /* counts of notifications */
	int64_t granted_until_ns;   /* the end of all grants */
	int64_t queued_until_ns;    /* of those that the queue revokes */
	int64_t blind_until_ns;     /* of those that cannot be revoked */
	int64_t inherited_until_ns; /* of the negative entries that a former worker may have granted */
	pthread_cond_t negative_work;
	pthread_t negative_thread;
	bool has_negative_thread;
	struct negative_entries negative;
	struct grant grants[GRANT_SETS][GRANT_WAYS];
};

/* ---- notifications ---- */

static int send_range(const struct kernel_cache *k, struct fuse_notify_inval_inode_out range)
{
	const struct {
		struct fuse_out_header header;
		struct fuse_notify_inval_inode_out body;
	} message = {{.len = sizeof message, .error = FUSE_NOTIFY_INVAL_INODE}, range};

	return write(k->dev_fd, &message, sizeof message) < 0 ? -errno : 0;
}

static int send_attributes(const struct kernel_cache *k, uint64_t nodeid)
{
	return send_range(k, (struct fuse_notify_inval_inode_out){.ino = nodeid, .off = -1});
}

/* Returns whether the kernel has found the name. */
static bool send_entry(const struct kernel_cache *k, uint64_t dir_nodeid, char *name)
{
	size_t len = strlen(name);
	struct fuse_notify_inval_entry_out body = {
		.parent = dir_nodeid, .namelen = (uint32_t)len, .flags = k->entry_flags};
	struct fuse_out_header header = {.len = (uint32_t)(sizeof header + sizeof body + len + 1),
					 .error = FUSE_NOTIFY_INVAL_ENTRY};
	const struct iovec parts[] = {{&header, sizeof header}, {&body, sizeof body}, {name, len + 1}};

	return writev(k->dev_fd, parts, LENGTH(parts)) > 0;
}

static void wait_until(struct kernel_cache *k, int64_t boot_ns)
{
	clock_cond_wait_until(&k->progress, &k->lock, clock_mono_ns() + (boot_ns - clock_boot_ns()));
}

/* Frees @done. NULL when the mount ends. */
static struct notification *next_notification(struct kernel_cache *k, struct notification *done)
{
	LOCK_GUARD(&k->lock);
	k->sent += done != NULL;
	k->sending -= done != NULL;
	(void)mem_free(done);
	(void)pthread_cond_broadcast(&k->progress);
	while (!k->stopping && (k->paused || list_empty(&k->queue)))
		(void)pthread_cond_wait(&k->work, &k->lock);
	if (list_empty(&k->queue))
		return NULL;
	struct notification *n = LIST_ENTRY(k->queue.next, struct notification, link);
	list_remove(&n->link);
	k->sending++;
	while (!k->stopping && clock_boot_ns() < n->not_before_ns)
		wait_until(k, n->not_before_ns);
	return n;
}

/* A killed worker may be left with this thread, which must then keep no other descriptor open. */
static void become_notifier(const struct kernel_cache *k)
{
	unsigned device = (unsigned)k->dev_fd;

	(void)pthread_setname_np(pthread_self(), "fuse-tell");
	if (close_range(device + 1, ~0u, CLOSE_RANGE_UNSHARE) == 0 && device > STDERR_FILENO + 1)
		(void)close_range(STDERR_FILENO + 1, device - 1, 0);
}

static void *run_notifier(void *arg)
{
	struct kernel_cache *k = arg;

	become_notifier(k);
	for (struct notification *n = NULL; (n = next_notification(k, n));)
		(void)send_entry(k, n->nodeid, n->name);
	return NULL;
}

static void *run_page_drops(void *arg)
{
	struct kernel_cache *k = arg;

	become_notifier(k);
	LOCK_GUARD(&k->lock);
	for (;;) {
		while (!k->stopping && (k->paused || list_empty(&k->page_drops)))
			(void)pthread_cond_wait(&k->page_work, &k->lock);
		if (list_empty(&k->page_drops))
			return NULL;
		struct page_drop *drop = LIST_ENTRY(k->page_drops.next, struct page_drop, link);
		list_remove(&drop->link);
		k->sending++;
		(void)pthread_mutex_unlock(&k->lock);
		(void)send_range(k, drop->range);
		(void)pthread_mutex_lock(&k->lock);
		k->page_drop_count--;
		if (--k->sending == 0 && k->paused)
			(void)pthread_cond_broadcast(&k->progress);
		drop->is_done = true;
		if (drop->is_awaited)
			(void)pthread_cond_signal(&drop->done);
		else
			(void)mem_free(drop);
	}
}

/* Returns the notification, or NULL if the name has to time out. */
static struct notification *enqueue(struct kernel_cache *k, uint64_t nodeid, const char *name,
				    int64_t until_ns)
{
	size_t len = strlen(name);
	struct notification *n = mem_alloc(sizeof *n + len + 1);

	ASSERT_LOCKED(&k->lock);
	if (!n) {
		k->blind_until_ns = MAX(k->blind_until_ns, until_ns);
		return NULL;
	}
	n->nodeid = nodeid;
	n->not_before_ns = 0;
	memcpy(n->name, name, len + 1);
	list_push_back(&k->queue, &n->link);
	k->queued++;
	k->queued_until_ns = MAX(k->queued_until_ns, until_ns);
	(void)pthread_cond_signal(&k->work);
	return n;
}

void kernel_cache_drop_attributes(struct kernel_cache *k, uint64_t nodeid)
{
	(void)send_attributes(k, nodeid);
}

void kernel_cache_drop_pages(struct kernel_cache *k, uint64_t nodeid, uint64_t offset, uint64_t len,
			     bool wait)
{
	int64_t until_ns = clock_mono_ns() + PAGES_WAIT_NS;
	struct page_drop *drop = mem_alloc(sizeof *drop);

	if (!drop)
		return;
	*drop = (struct page_drop){.range = {nodeid, (int64_t)offset, (int64_t)len}, .is_awaited = wait};
	clock_cond_init(&drop->done);
	LOCK_GUARD(&k->lock);
	list_push_back(&k->page_drops, &drop->link);
	if (++k->page_drop_count > k->page_thread_count && k->page_thread_count < PAGE_THREADS_MAX &&
	    pthread_create(&k->page_threads[k->page_thread_count], NULL, run_page_drops, k) == 0)
		k->page_thread_count++;
	(void)pthread_cond_signal(&k->page_work);
	while (wait && !drop->is_done && clock_mono_ns() < until_ns)
		clock_cond_wait_until(&drop->done, &k->lock, until_ns);
	drop->is_awaited = false;
	if (drop->is_done)
		(void)mem_free(drop);
}

void kernel_cache_prepare_exit(struct kernel_cache *k, int64_t until_ns)
{
	LOCK_GUARD(&k->lock);
	k->paused = true;
	while (k->sending && clock_mono_ns() < until_ns)
		clock_cond_wait_until(&k->progress, &k->lock, until_ns);
}

/* ---- negative entries ---- */

/* Some kernels since 6.19 cannot drop a negative entry, and report that as if they had none. */
static void *run_negative_drops(void *arg)
{
	struct kernel_cache *k = arg;
	struct negative_notification n;

	become_notifier(k);
	LOCK_GUARD(&k->lock);
	while (!k->stopping) {
		if (k->paused || !negative_entries_next(&k->negative, clock_boot_ns(), &n)) {
			(void)pthread_cond_wait(&k->negative_work, &k->lock);
			continue;
		}
		k->sending++;
		(void)pthread_mutex_unlock(&k->lock);
		bool is_dropped = send_entry(k, n.dir_nodeid, n.name);
		(void)pthread_mutex_lock(&k->lock);
		k->sending--;
		if (is_dropped)
			negative_entries_confirm(&k->negative, &n);
		(void)pthread_cond_broadcast(&k->progress);
	}
	return NULL;
}

/* A notice reaches the lease cache first, and then needs the lock. So it either prevents this grant or finds it. */
int64_t kernel_cache_grant_negative(struct kernel_cache *k, const struct kernel_entry *entry)
{
	LOCK_GUARD(&k->lock);
	int64_t now_ns = clock_boot_ns();
	struct negative_entry *e =
		negative_entries_note_miss(&k->negative, entry->dir, entry->dir_nodeid, entry->name, now_ns);
	int64_t end_ns = e ? volume_absence_end(k->volume, entry->dir, entry->name) : 0;
	int64_t timeout_ns = MIN(end_ns - MARGIN_NS - now_ns, NEGATIVE_TIMEOUT_NS);

	if (!e || timeout_ns <= 0 ||
	    (!k->has_negative_thread &&
	     pthread_create(&k->negative_thread, NULL, run_negative_drops, k) != 0))
		return 0;
	k->has_negative_thread = true;
	negative_entries_grant(&k->negative, e, now_ns + timeout_ns + MARGIN_NS);
	return timeout_ns;
}

/* Any notice about a directory but that of one name may stand for new names in it. */
static void revoke_negative(struct kernel_cache *k, const NsCacheItem *item)
{
	if (negative_entries_revoke(&k->negative, item ? item->id : 0,
				    item && item->kind == NS_ITEM(NAME) ? item->name : NULL, clock_boot_ns()))
		(void)pthread_cond_signal(&k->negative_work);
}

static void wait_for_negative_drops(struct kernel_cache *k)
{
	while (clock_boot_ns() < k->inherited_until_ns)
		wait_until(k, k->inherited_until_ns);
	int64_t until_ns = negative_entries_revoked_until(&k->negative, clock_boot_ns());

	for (int64_t last_ns = until_ns; last_ns;) {
		wait_until(k, MIN(until_ns, last_ns));
		int64_t now_ns = clock_boot_ns();
		if (now_ns >= MIN(until_ns, last_ns))
			negative_entries_pause(&k->negative, now_ns);
		last_ns = now_ns < until_ns ? negative_entries_revoked_until(&k->negative, now_ns) : 0;
	}
}

static void await_negative(struct volume_listener *listener)
{
	struct kernel_cache *k = CONTAINER_OF(listener, struct kernel_cache, listener);

	LOCK_GUARD(&k->lock);
	wait_for_negative_drops(k);
}

/* After a failure the kernel keeps its negative entry, although the name may exist, as EEXIST even tells the caller. */
int kernel_cache_end_creation(struct kernel_cache *k, const struct kernel_entry *entry, int result)
{
	LOCK_GUARD(&k->lock);
	struct negative_entries *t = &k->negative;
	int64_t now_ns = clock_boot_ns();

	if (result ? negative_entries_revoke(t, entry->dir, entry->name, now_ns)
		   : negative_entries_note_created(t, entry->dir, entry->dir_nodeid, entry->name, now_ns))
		(void)pthread_cond_signal(&k->negative_work);
	if (now_ns < k->inherited_until_ns || negative_entries_is_revoked(t, entry->dir, entry->name, now_ns))
		wait_for_negative_drops(k);
	return result;
}

/* ---- grants ---- */

static struct grant *find_grant(struct kernel_cache *k, uint64_t key, int64_t now_ns)
{
	for (struct grant *set = k->grants[key % GRANT_SETS], *g = set; g < set + GRANT_WAYS; g++)
		if (g->key == key && now_ns < g->until_ns + REMEMBERED_NS)
			return g;
	return NULL;
}

static bool add_grant(struct kernel_cache *k, struct grant wanted, int64_t now_ns)
{
	struct grant *set = k->grants[wanted.key % GRANT_SETS], *g = find_grant(k, wanted.key, now_ns);

	for (size_t i = 0; !g && i < GRANT_WAYS; i++)
		if (!set[i].key || now_ns >= set[i].until_ns + REMEMBERED_NS)
			*(g = &set[i]) = wanted;
	if (!g || g->nodeid != wanted.nodeid)
		return false;
	g->granted_ns = MAX(g->granted_ns, wanted.granted_ns);
	g->until_ns = MAX(g->until_ns, wanted.until_ns);
	g->was_revalidated = wanted.was_revalidated;
	k->granted_until_ns = MAX(k->granted_until_ns, wanted.until_ns);
	return true;
}

static uint64_t key_of(const struct kernel_entry *e)
{
	return ns_item_key(NS_ITEM(NAME), e->dir, e->name);
}

void kernel_cache_prefetch(const struct kernel_cache *k, const struct kernel_entry *entry, uint64_t file_id)
{
	const uint64_t keys[] = {key_of(entry), ns_item_key(NS_ITEM(INODE), file_id, "")};

	for (size_t i = 0; i < LENGTH(keys); i++)
		for (size_t way = 0; way < GRANT_WAYS; way++)
			__builtin_prefetch(&k->grants[keys[i] % GRANT_SETS][way]);
}

/* The kernel gets @entry, with or without a grant. */
static void note_shown(struct kernel_cache *k, const struct kernel_entry *entry)
{
	uint64_t key = entry ? key_of(entry) : 0;

	for (struct grant *set = k->grants[key % GRANT_SETS], *g = set; entry && g < set + GRANT_WAYS; g++)
		if (g->key == key)
			g->revoked_by = 0;
}

/* An expired grant counts until its slot is taken: a name is presumed to be in use for longer than its grant lasts. */
bool kernel_cache_has_revoked(struct kernel_cache *k, uint64_t dir_nodeid, uint64_t name_key,
			      bool was_revalidated)
{
	LOCK_GUARD(&k->lock);
	for (const struct grant *set = k->grants[name_key % GRANT_SETS], *g = set; g < set + GRANT_WAYS; g++)
		if (g->key == name_key && g->revoked_by)
			return g->nodeid == dir_nodeid && g->revoked_by <= k->sent &&
			       !(was_revalidated && g->was_fresh);
	return false;
}

static int64_t lease_end(const struct kernel_cache *k, const struct kernel_entry *e, uint64_t id,
			 const NsReply *reply)
{
	return volume_lease_end(k->volume, e ? e->dir : 0, e ? e->name : NULL, id, reply);
}

struct kernel_timeouts kernel_cache_grant(struct kernel_cache *k, const struct kernel_entry *entry,
					  uint64_t nodeid, uint64_t id, const NsReply *reply)
{
	int64_t now_ns = clock_boot_ns(), end_ns = lease_end(k, entry, id, reply);
	int64_t until_ns = MIN(end_ns, now_ns + TIMEOUT_NS + MARGIN_NS),
		timeout_ns = until_ns - MARGIN_NS - now_ns;
	uint64_t key = ns_item_key(NS_ITEM(INODE), ns_file_id(reply->inode), "");

	(void)pthread_mutex_lock(&k->lock);
	note_shown(k, entry);
	bool granted =
		timeout_ns > 0 &&
		add_grant(k,
			  (struct grant){
				  .key = key, .nodeid = nodeid, .granted_ns = now_ns, .until_ns = until_ns},
			  now_ns) &&
		(!entry || add_grant(k,
				     (struct grant){.key = key_of(entry),
						    .nodeid = entry->dir_nodeid,
						    .granted_ns = now_ns,
						    .until_ns = until_ns,
						    .was_revalidated = entry->is_revalidated},
				     now_ns));
	const struct grant *g = find_grant(k, key, now_ns);
	bool has_cached_name = (g && now_ns < g->until_ns) || now_ns < k->blind_until_ns;
	(void)pthread_mutex_unlock(&k->lock);
	/* A notice that came since the first look has found no grant to revoke. */
	if (granted && lease_end(k, entry, id, reply))
		return (struct kernel_timeouts){timeout_ns, timeout_ns};
	/* Without a cached name, every path lookup brings new attributes, and only fstat(2) sees these. */
	return (struct kernel_timeouts){0, has_cached_name ? 0 : TIMEOUT_NS};
}

void kernel_cache_rename(struct kernel_cache *k, const struct kernel_entry *from,
			 const struct kernel_entry *to, const NsReply *reply)
{
	int64_t now_ns = clock_boot_ns();

	(void)pthread_mutex_lock(&k->lock);
	note_shown(k, to);
	const struct grant *old = find_grant(k, key_of(from), now_ns);
	int64_t until_ns = old ? old->until_ns : 0;
	bool granted = old && add_grant(k,
					(struct grant){.key = key_of(to),
						       .nodeid = to->dir_nodeid,
						       .granted_ns = old->granted_ns,
						       .until_ns = until_ns},
					now_ns);
	(void)pthread_mutex_unlock(&k->lock);
	if (!until_ns || (granted && lease_end(k, to, reply->inode->id, reply)))
		return;
	LOCK_GUARD(&k->lock);
	(void)enqueue(k, to->dir_nodeid, to->name, until_ns);
}

/* ---- the listener ---- */

static void revoke_inode(struct kernel_cache *k, const NsCacheItem *item)
{
	(void)pthread_mutex_lock(&k->lock);
	const struct grant *found = find_grant(
		k, ns_item_key(NS_ITEM(INODE), item->file ? item->file : item->id, ""), clock_boot_ns());
	const struct grant g = found ? *found : (struct grant){0};
	(void)pthread_mutex_unlock(&k->lock);
	/* If the kernel does not know an inode that was just granted, its caller has yet to take in the reply. */
	if (!found || send_attributes(k, g.nodeid) != -ENOENT || item->deleted ||
	    clock_boot_ns() > g.granted_ns + 2 * MARGIN_NS)
		return;
	LOCK_GUARD(&k->lock);
	k->blind_until_ns = MAX(k->blind_until_ns, g.until_ns);
}

/* The kernel may not have taken in the reply yet. */
static bool is_fresh(const struct grant *g)
{
	return clock_boot_ns() < g->granted_ns + MARGIN_NS;
}

/* Whether a name that is revoked ahead of a change has to time out. Without FUSE_EXPIRE_ONLY, a notification would detach what is
 * mounted on it. A reply that the kernel takes in later would undo the notification, and the change itself sends no other. */
static bool must_time_out(const struct kernel_cache *k, const struct grant *g)
{
	return !k->entry_flags || is_fresh(g);
}

static void revoke_name(struct kernel_cache *k, struct grant *g, const char *name)
{
	struct notification *n = enqueue(k, g->nodeid, name, g->until_ns);

	/* No lock orders a revalidation, so its reply would undo a notification that overtakes it. */
	if (n && g->was_revalidated)
		n->not_before_ns = g->granted_ns + MARGIN_NS;
	g->revoked_by = (n ? k->queued : 0) & (UINT64_MAX >> 2);
	g->was_fresh = is_fresh(g);
}

static void invalidate(struct volume_listener *listener, const NsCacheItem *item)
{
	struct kernel_cache *k = CONTAINER_OF(listener, struct kernel_cache, listener);

	if (item && item->kind == NS_ITEM(INODE)) {
		revoke_inode(k, item);
		return;
	}
	LOCK_GUARD(&k->lock);
	revoke_negative(k, item);
	struct grant *g =
		item ? find_grant(k, ns_item_key(item->kind, item->id, item->name), clock_boot_ns()) : NULL;
	if (g && item->is_early && must_time_out(k, g))
		k->blind_until_ns = MAX(k->blind_until_ns, g->until_ns);
	else if (g)
		revoke_name(k, g, item->name);
	else if (!item)
		k->blind_until_ns = MAX(k->blind_until_ns, k->granted_until_ns);
}

static int64_t await(struct volume_listener *listener, int64_t until_ns)
{
	struct kernel_cache *k = CONTAINER_OF(listener, struct kernel_cache, listener);

	LOCK_GUARD(&k->lock);
	for (uint64_t awaited = k->queued;;) {
		int64_t now_ns = clock_boot_ns();
		int64_t expiry_ns = MAX(k->blind_until_ns, k->sent < awaited ? k->queued_until_ns : 0);
		if (expiry_ns <= now_ns || until_ns <= now_ns)
			return expiry_ns <= now_ns ? 0 : expiry_ns;
		wait_until(k, MIN(until_ns, expiry_ns));
	}
}

void kernel_cache_drop_twin(struct kernel_cache *k, const struct kernel_entry *entry)
{
	LOCK_GUARD(&k->lock);
	const struct grant *g = find_grant(k, key_of(entry), clock_boot_ns());
	if (!g || g->nodeid == entry->dir_nodeid)
		return;
	int64_t until_ns = g->until_ns;
	(void)enqueue(k, g->nodeid, entry->name, until_ns);
	for (uint64_t own = k->queued; k->sent < own && clock_boot_ns() < until_ns;)
		wait_until(k, until_ns);
}

struct kernel_cache *kernel_cache_new(struct volume *volume, int dev_fd, const struct fuse_init_in *kernel,
				      bool inherited)
{
	struct kernel_cache *k = mem_calloc(1, sizeof *k);

	if (!k)
		return NULL;
	k->listener = (struct volume_listener){
		.invalidate = invalidate, .await = await, .await_negative = await_negative};
	k->volume = volume;
	k->dev_fd = dev_fd;
	/* Otherwise a name that turns out to be unchanged is still cut off from processes that have it as their directory. */
	k->entry_flags = kernel->flags & FUSE_INIT_EXT && kernel->flags2 & FUSE_INIT2_HAS_EXPIRE_ONLY
				 ? FUSE_EXPIRE_ONLY
				 : 0;
	k->granted_until_ns = k->blind_until_ns = inherited ? clock_boot_ns() + TIMEOUT_NS + MARGIN_NS : 0;
	k->inherited_until_ns = inherited ? clock_boot_ns() + NEGATIVE_TIMEOUT_NS + MARGIN_NS : 0;
	(void)pthread_mutex_init(&k->lock, NULL);
	(void)pthread_cond_init(&k->work, NULL);
	clock_cond_init(&k->progress);
	(void)pthread_cond_init(&k->page_work, NULL);
	(void)pthread_cond_init(&k->negative_work, NULL);
	list_init(&k->page_drops);
	list_init(&k->queue);
	if (pthread_create(&k->thread, NULL, run_notifier, k) != 0)
		return mem_free(k);
	volume_add_listener(volume, &k->listener);
	return k;
}

struct kernel_cache *kernel_cache_free(struct kernel_cache *k)
{
	if (!k)
		return NULL;
	volume_remove_listener(k->volume, &k->listener);
	(void)pthread_mutex_lock(&k->lock);
	k->stopping = true;
	(void)pthread_cond_broadcast(&k->page_work);
	(void)pthread_cond_signal(&k->work);
	(void)pthread_cond_signal(&k->negative_work);
	(void)pthread_mutex_unlock(&k->lock);
	(void)pthread_join(k->thread, NULL);
	if (k->has_negative_thread)
		(void)pthread_join(k->negative_thread, NULL);
	negative_entries_done(&k->negative);
	for (unsigned i = 0; i < k->page_thread_count; i++)
		(void)pthread_join(k->page_threads[i], NULL);
	return mem_free(k);
}

struct volume_listener *kernel_cache_listener(struct kernel_cache *k)
{
	return &k->listener;
}
