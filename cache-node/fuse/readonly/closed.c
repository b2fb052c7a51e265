/*
 * Files that were passed through and closed a moment ago. Many are opened again at once: by the next worker of a data loader, by
 * who read the head of a model first, by a script that asks again and again. So a file stays as if it were open for KEPT_NS after
 * its last close, its backing id with it, and such an open asks neither the tier nor the mounter.
 *
 * What stays so is no victim of eviction meanwhile. Therefore it is little of what the tiers may hold, and who asks for an object
 * to leave has it let go first.
 */
#include <errno.h>

#include "cache-node/fuse/readonly/internal.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

#define KEPT_NS    NS_PER_S
#define KEPT_MAX   64u
#define KEPT_SHARE 8u /* of the room that the dataset has, the part that may stay */

/* Guarded by opens_lock. */
struct closed_files {
	struct list files; /* that keep their backing id; the one closed longest ago first */
	_Atomic uint32_t count;
	uint64_t bytes; /* of them */
};

int closed_new(struct session *s)
{
	s->closed = mem_calloc(1, sizeof *s->closed);
	if (!s->closed)
		return -ENOMEM;
	list_init(&s->closed->files);
	return 0;
}

bool closed_keep(struct session *s, const struct shm_node *node, struct open_file *f)
{
	if (!f->resident || !f->object || !list_empty(&f->closed) || atomic_load(&node->backing_id) <= 0 ||
	    node->flags & SHM_NODE_DETACHED ||
	    s->closed->bytes + f->size > cache_object_room(f->object) / KEPT_SHARE)
		return false;
	f->closed_id = atomic_load(&node->backing_id); /* the node may be forgotten */
	f->closed_ns = clock_mono_ns();
	s->closed->bytes += f->size;
	if (!s->closed->count++)
		notify_at(s, f->closed_ns + KEPT_NS);
	list_push_back(&s->closed->files, &f->closed);
	return true;
}

static void leave(struct session *s, struct open_file *f)
{
	list_remove(&f->closed);
	s->closed->count--;
	s->closed->bytes -= f->size;
}

void closed_reopen(struct session *s, struct open_file *f)
{
	if (list_empty(&f->closed))
		return;
	leave(s, f);
	cache_close(f->object); /* so that this open counts as a use */
	cache_open(f->object);
}

/* opens_lock is held, and given back. The backing id, that nobody opens with any more. */
static int32_t let_go(struct session *s, struct open_file *f)
{
	struct shm_node *node = nodes_get(s->nodes, f->node_id);
	int32_t id = f->closed_id;

	leave(s, f);
	if (node) /* before the mounter closes it: a process killed in between never answers with a dead one */
		atomic_store(&node->backing_id, 0);
	f->refs++;
	open_file_let_go(s, f);
	bool last = open_file_drop(s, f);
	(void)pthread_mutex_unlock(&s->opens_lock);
	if (last)
		open_file_free(f);
	return id;
}

static struct open_file *find(struct session *s, const struct hash256 *object)
{
	list_for_each (l, &s->closed->files) {
		struct open_file *f = LIST_ENTRY(l, struct open_file, closed);
		if (hash256_compare(cache_object_hash(f->object), object) == 0)
			return f;
	}
	return NULL;
}

void closed_let_go(struct session *s, const struct hash256 *object)
{
	struct open_file *f;

	do {
		(void)pthread_mutex_lock(&s->opens_lock);
		f = find(s, object);
		if (f)
			backing_close(s, let_go(s, f));
		else
			(void)pthread_mutex_unlock(&s->opens_lock);
	} while (f); /* it may be the file of several nodes */
}

void closed_forgotten(struct session *s, uint64_t node_id)
{
	if (!atomic_load(&s->closed->count) || nodes_get(s->nodes, node_id))
		return;
	(void)pthread_mutex_lock(&s->opens_lock);
	list_for_each (l, &s->closed->files) {
		struct open_file *f = LIST_ENTRY(l, struct open_file, closed);
		if (f->node_id != node_id)
			continue;
		backing_close(s, let_go(s, f));
		return;
	}
	(void)pthread_mutex_unlock(&s->opens_lock);
}

bool closed_are_many(const struct session *s)
{
	return atomic_load(&s->closed->count) > KEPT_MAX;
}

int64_t closed_expire(struct session *s)
{
	int64_t now = clock_mono_ns();

	for (;;) {
		(void)pthread_mutex_lock(&s->opens_lock);
		struct open_file *f = list_empty(&s->closed->files)
					      ? NULL
					      : LIST_ENTRY(s->closed->files.next, struct open_file, closed);
		int64_t due = f ? f->closed_ns + KEPT_NS : 0;
		if (!f || (due > now && !closed_are_many(s))) {
			(void)pthread_mutex_unlock(&s->opens_lock);
			return due;
		}
		backing_close(s, let_go(s, f));
	}
}
