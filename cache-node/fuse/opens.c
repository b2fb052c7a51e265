/*
 * The files that this process serves, by node and by object. A record is made by the first use, also after a restart, and lives as
 * long as somebody uses it or has the file open.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/fuse/session_impl.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/lock.h"
#include "common/base/log.h"
#include "common/base/mem.h"

static struct list *bucket_of(struct session *s, uint64_t node_id)
{
	return &s->opens.buckets[(node_id ^ node_id >> 32) % SESSION_OPEN_BUCKETS];
}

static struct list *bucket_of_object(struct session *s, const struct hash256 *object)
{
	return &s->opens.by_object[get_le64(object->bytes) % SESSION_OPEN_BUCKETS];
}

/* opens.lock is held. */
static void file_add(struct session *s, struct open_file *f)
{
	list_push_back(bucket_of(s, f->node_id), &f->link);
	if (f->object)
		list_push_back(bucket_of_object(s, cache_object_hash(f->object)), &f->same_hash);
}

struct open_file *open_file_find(struct session *s, uint64_t node_id)
{
	list_for_each (l, bucket_of(s, node_id)) {
		struct open_file *f = LIST_ENTRY(l, struct open_file, link);
		if (f->node_id == node_id) {
			f->refs++;
			return f;
		}
	}
	return NULL;
}

static int file_make(struct session *s, uint16_t version, const struct vfs_entry *entry, uint64_t node_id,
		     struct open_file **ret)
{
	struct open_file *f = mem_calloc(1, sizeof *f);

	if (!f)
		return -ENOMEM;
	*f = (struct open_file){
		.node_id = node_id, .size = entry->e.size, .ordinal = entry->e.ref, .version = version};
	list_init(&f->link);
	list_init(&f->same_hash);
	list_init(&f->unopened);
	list_init(&f->closed);
	list_init(&f->store);
	struct err err = {0};
	int r = f->size ? vfs_open(s->view.fs, entry, VFS_READ, &f->object, &err) : 0;
	if (r) {
		log_write(LOG_WARN, "file cannot be served", LOG_STR("path", entry->e.path),
			  LOG_STR("error", err_words(&err, r)), NULL);
		(void)mem_free(f);
		return r;
	}
	store_file_init(s, f);
	if (f->object && (s->no_open || cache_bytes_when_loaded(f->size) < cache_bytes_needed(f->size)))
		cache_share_files(f->object);
	*ret = f;
	return 0;
}

void open_file_free(struct open_file *f)
{
	(void)cache_put(f->object);
	(void)mem_free(f->asked);
	(void)mem_free(f);
}

bool open_file_drop(struct open_file *f)
{
	if (--f->refs)
		return false;
	list_remove(&f->link);
	list_remove(&f->same_hash);
	return true;
}

void open_file_put(struct session *s, struct open_file *f)
{
	(void)pthread_mutex_lock(&s->opens.lock);
	bool last = open_file_drop(f);
	(void)pthread_mutex_unlock(&s->opens.lock);
	if (last)
		open_file_free(f);
}

int open_file_get(struct session *s, uint64_t id, struct open_file **ret)
{
	(void)pthread_mutex_lock(&s->opens.lock);
	struct open_file *f = open_file_find(s, id), *fresh = NULL;
	(void)pthread_mutex_unlock(&s->opens.lock);
	if (f) {
		*ret = f;
		return 0;
	}
	struct vfs_entry entry;

	(void)pthread_rwlock_rdlock(&s->tree);
	struct shm_node node = {0};
	int r = nodes_peek(s->nodes, id, &node) ? session_entry(s, &node, &entry) : -ESTALE;
	if (!r && entry.e.type != VFS_FILE)
		r = -EISDIR;

	(void)pthread_rwlock_unlock(&s->tree);
	if (!r)
		r = file_make(s, node.version, &entry, id, &fresh);
	if (r)
		return r;
	(void)pthread_mutex_lock(&s->opens.lock);
	f = open_file_find(s, id); /* another thread may have been faster */
	if (!f) {
		f = TAKE(fresh);
		f->refs = 1;
		file_add(s, f);
	}
	(void)pthread_mutex_unlock(&s->opens.lock);
	if (fresh)
		open_file_free(fresh);
	*ret = f;
	return 0;
}

void open_file_hold(struct open_file *f)
{
	if (f->resident)
		return;
	f->resident = true;
	f->refs++;
	if (f->object)
		cache_open(f->object);
}

void open_file_let_go(struct session *s, struct open_file *f)
{
	if (!f->resident)
		return;
	f->resident = false;
	f->refs--;
	store_file_closed(s, f);
	if (f->object)
		cache_close(f->object);
}

/* ---- promotion ---- */

/* The path gets a new node at its next look-up; this one serves those who have it open. */
static void renew(struct session *s, struct shm_node *node)
{
	struct vfs_entry entry;

	if (node->flags & SHM_NODE_DETACHED || session_entry(s, node, &entry))
		return;
	const char *slash = strrchr(entry.e.path, '/'), *name = slash ? slash + 1 : entry.e.path;
	nodes_detach(s->nodes, node);
	notify_entry(s, node->parent, name, strlen(name));
}

static bool needs_renewal(const struct session *s, const struct shm_node *node, const struct open_file *f,
			  bool spoiled)
{
	/* overlayfs answers ESTALE for a name whose lower inode has changed. Only a damaged backing file is worth that. */
	if (s->shm.h->features & SHM_PINNED)
		return spoiled && atomic_load(&node->opens_passthrough) &&
		       cache_object_state(f->object) != CACHE_COMPLETE;
	return spoiled || (backing_is_worth_it(s, f) && atomic_load(&node->opens_cached));
}

/* Renews the nodes of an object that is open, all of them or those open in cached mode; to the latter its rest is given. */
static void renew_object(struct session *s, const struct hash256 *object, bool all)
{
	(void)pthread_rwlock_rdlock(&s->tree);
	(void)pthread_mutex_lock(&s->opens.lock);
	list_for_each (l, bucket_of_object(s, object)) {
		struct open_file *f = LIST_ENTRY(l, struct open_file, same_hash);
		if (hash256_compare(cache_object_hash(f->object), object) != 0)
			continue;
		struct shm_node *node = nodes_get(s->nodes, f->node_id);
		if (!node)
			continue;
		if (needs_renewal(s, node, f, all))
			renew(s, node);
		if (all)
			store_anew(s, node, f);
		else
			store_add(s, node, f);
	}
	(void)pthread_mutex_unlock(&s->opens.lock);
	(void)pthread_rwlock_unlock(&s->tree);
}

void open_file_drop_pages_at_seal(struct session *s, const struct open_file *f)
{
	if (!backing_is_worth_it(s, f) || f->size < CACHE_STRIPE_BYTES ||
	    cache_object_state(f->object) != CACHE_PARTIAL)
		return;
	unsigned i = s->opens.unsealed_count++ % SESSION_UNSEALED;
	s->opens.unsealed[i].object = *cache_object_hash(f->object);
	s->opens.unsealed[i].node_id = f->node_id;
}

static void drop_pages(struct session *s, const struct hash256 *object)
{
	LOCK_GUARD(&s->opens.lock);
	for (unsigned i = 0; i < MIN(s->opens.unsealed_count, (unsigned)SESSION_UNSEALED); i++) {
		uint64_t id = s->opens.unsealed[i].node_id;
		if (!id || hash256_compare(&s->opens.unsealed[i].object, object) != 0)
			continue;
		const struct shm_node *node = nodes_get(s->nodes, id);
		if (node && !atomic_load(&node->opens_cached))
			notify_inode(s, id);
		s->opens.unsealed[i].node_id = 0;
	}
}

void session_object_sealed(struct session *s, const struct hash256 *object)
{
	if (s->no_open)
		unopened_sealed(s, object);
	else if (s->passthrough || s->stores)
		renew_object(s, object, false);
	if (s->passthrough)
		drop_pages(s, object);
}

void session_object_spoiled(struct session *s, const struct hash256 *object)
{
	closed_let_go(s, object);
	renew_object(s, object, true);
}

void session_object_wanted(struct session *s, const struct hash256 *object)
{
	if (!s->no_open)
		closed_let_go(s, object);
}

/* ---- start and end ---- */

struct adoption {
	struct session *session;
	const struct cache *cache;
};

static void adopt_open(void *adoption, struct shm_node *node)
{
	const struct adoption *a = adoption;
	struct session *s = a->session;
	struct open_file *f;

	if (!atomic_load(&node->opens_cached) && !atomic_load(&node->opens_passthrough)) {
		int32_t id = atomic_exchange(&node->backing_id, 0);
		if (id > 0) /* a former worker kept it for who would open the file again (closed.c) */
			backing_close_later(s, id);
		return;
	}
	/* A lookup now would discard its copy in a pack. Left alone, the copy stays, although eviction may take it. */
	if (node->flags & SHM_NODE_SMALL && a->cache && !cache_is_restored(a->cache))
		return;
	if (open_file_get(s, atomic_load(&node->id), &f))
		return; /* its reads will say why */
	(void)pthread_mutex_lock(&s->opens.lock);
	open_file_hold(f);
	store_adopt(s, node, f);
	(void)!open_file_drop(f); /* not the last: it is resident */
	(void)pthread_mutex_unlock(&s->opens.lock);
}

int opens_init(struct session *s, const struct cache *cache)
{
	(void)pthread_mutex_init(&s->opens.lock, NULL);
	list_init(&s->unopened.files);
	list_init(&s->closed.files);
	list_init(&s->store.files);
	for (size_t i = 0; i < SESSION_OPEN_BUCKETS; i++) {
		list_init(&s->opens.buckets[i]);
		list_init(&s->opens.by_object[i]);
	}
	nodes_each(s->nodes, adopt_open, &(struct adoption){s, cache});
	if (atomic_load(&s->shm.h->unused_count))
		notify_at(s, clock_mono_ns());
	return 0;
}

void opens_done(struct session *s)
{
	for (size_t i = 0; i < SESSION_OPEN_BUCKETS; i++) {
		list_for_each_safe (l, next, &s->opens.buckets[i]) {
			struct open_file *f = LIST_ENTRY(l, struct open_file, link);
			open_file_let_go(s, f);
			list_remove(&f->link);
			list_remove(&f->same_hash);
			open_file_free(f);
		}
	}
	(void)pthread_mutex_destroy(&s->opens.lock);
}
