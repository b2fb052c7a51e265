/*
 * What happens to open files when the cache seals or drops their object. A node never changes its mode while it is open, so the
 * path gets a new node for later opens.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/fuse/readonly/internal.h"
#include "common/base/bytes.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define UNSEALED_MAX 64

/* Guarded by opens_lock. */
struct promotions {
	struct {
		struct hash256 object;
		uint64_t node_id; /* 0: free */
	} unsealed[UNSEALED_MAX]; /* large files that were closed before their seal; a ring */
	unsigned unsealed_count;
};

int promotions_new(struct session *s)
{
	s->promotions = mem_calloc(1, sizeof *s->promotions);
	if (!s->promotions)
		return -ENOMEM;
	return 0;
}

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

static bool needs_renewal(struct session *s, const struct shm_node *node, const struct open_file *f,
			  bool spoiled)
{
	/* overlayfs answers ESTALE for a name whose lower inode has changed. Only a damaged backing file is worth that. */
	if (s->shm.h->features & SHM_PINNED)
		return spoiled && atomic_load(&node->opens_passthrough) &&
		       cache_object_state(f->object) != CACHE_COMPLETE;
	return spoiled ||
	       (!covers_has(s, node->ino) && backing_is_worth_it(s, f) && atomic_load(&node->opens_cached));
}

/* Renews the nodes of an object that is open, all of them or those open in cached mode; to the latter its rest is given. */
static void renew_object(struct session *s, const struct hash256 *object, bool all)
{
	(void)pthread_rwlock_rdlock(&s->tree);
	(void)pthread_mutex_lock(&s->opens_lock);
	hash_table_for_each_with (struct open_file, f, by_object, &s->opens.by_object,
				  get_le64(object->bytes)) {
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
	(void)pthread_mutex_unlock(&s->opens_lock);
	(void)pthread_rwlock_unlock(&s->tree);
}

void open_file_drop_pages_at_seal(struct session *s, const struct open_file *f)
{
	if (!backing_is_worth_it(s, f) || f->size < CACHE_STRIPE_BYTES ||
	    cache_object_state(f->object) != CACHE_PARTIAL)
		return;
	unsigned i = s->promotions->unsealed_count++ % UNSEALED_MAX;
	s->promotions->unsealed[i].object = *cache_object_hash(f->object);
	s->promotions->unsealed[i].node_id = f->node_id;
}

static void drop_pages(struct session *s, const struct hash256 *object)
{
	LOCK_GUARD(&s->opens_lock);
	for (unsigned i = 0; i < MIN(s->promotions->unsealed_count, (unsigned)UNSEALED_MAX); i++) {
		uint64_t id = s->promotions->unsealed[i].node_id;
		if (!id || hash256_compare(&s->promotions->unsealed[i].object, object) != 0)
			continue;
		const struct shm_node *node = nodes_get(s->nodes, id);
		if (node && !atomic_load(&node->opens_cached))
			notify_inode(s, id);
		s->promotions->unsealed[i].node_id = 0;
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
