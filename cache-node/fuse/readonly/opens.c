/*
 * The files that this process serves, by node and by object. A record is made by the first use, also after a restart, and lives as
 * long as somebody uses it or has the file open.
 */
#include <errno.h>

#include "cache-node/fuse/readonly/internal.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/mem.h"

/* opens_lock is held. */
static void file_add(struct session *s, struct open_file *f)
{
	hash_table_add(&s->opens.by_node, &f->by_node, f->node_id);
	if (f->object)
		hash_table_add(&s->opens.by_object, &f->by_object,
			       get_le64(cache_object_hash(f->object)->bytes));
}

struct open_file *open_file_find(struct session *s, uint64_t node_id)
{
	struct open_file *f = hash_link_item(hash_table_find(&s->opens.by_node, node_id, NULL),
					     offsetof(struct open_file, by_node));

	if (f)
		f->refs++;
	return f;
}

static int file_make(struct session *s, uint16_t version, const struct vfs_entry *entry, uint64_t node_id,
		     struct open_file **ret)
{
	struct open_file *f = mem_calloc(1, sizeof *f);

	if (!f)
		return -ENOMEM;
	*f = (struct open_file){
		.node_id = node_id, .size = entry->e.size, .ordinal = entry->e.ref, .version = version};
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

/* Leaves *ret NULL if the node may have become another file meanwhile (covers.c). */
static int find_or_make(struct session *s, uint64_t id, struct open_file **ret)
{
	(void)pthread_mutex_lock(&s->opens_lock);
	uint64_t replacements = s->replacements;
	struct open_file *f = open_file_find(s, id), *fresh = NULL;
	(void)pthread_mutex_unlock(&s->opens_lock);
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
	(void)pthread_mutex_lock(&s->opens_lock);
	f = open_file_find(s, id); /* another thread may have been faster */
	if (!f && replacements == s->replacements) {
		f = TAKE(fresh);
		f->refs = 1;
		file_add(s, f);
	}
	(void)pthread_mutex_unlock(&s->opens_lock);
	if (fresh)
		open_file_free(fresh);
	*ret = f;
	return 0;
}

int open_file_get(struct session *s, uint64_t id, struct open_file **ret)
{
	int r;

	do
		r = find_or_make(s, id, ret);
	while (!r && !*ret);
	return r;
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
	feeder_file_closed(f);
	store_file_closed(s, f);
	if (f->object)
		cache_close(f->object);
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
	(void)pthread_mutex_lock(&s->opens_lock);
	open_file_hold(f);
	store_adopt(s, node, f);
	(void)!open_file_drop(s, f); /* not the last: it is resident */
	(void)pthread_mutex_unlock(&s->opens_lock);
}

void opens_init(struct session *s, const struct cache *cache)
{
	nodes_each(s->nodes, adopt_open, &(struct adoption){s, cache});
	if (atomic_load(&s->shm.h->unused_count))
		notify_at(s, clock_mono_ns());
}

void opens_done(struct session *s)
{
	hash_table_for_each (struct open_file, f, by_node, &s->opens.by_node) {
		open_file_let_go(s, f);
		hash_table_remove(&s->opens.by_node, &f->by_node);
		hash_table_remove(&s->opens.by_object, &f->by_object);
		open_file_free(f);
	}
	hash_table_done(&s->opens.by_node);
	hash_table_done(&s->opens.by_object);
}
