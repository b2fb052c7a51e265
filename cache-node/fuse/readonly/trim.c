/*
 * The node table is as large as it is. Names stay in the kernel as long as it has memory, and each costs a place; who looks at more
 * names than there are places would be answered ENOMEM. So when most are taken, the kernel is asked to let go of files, round the
 * table: what is open or in use stays, for it keeps a reference.
 *
 * Folders are left alone: with the name of one go the mounts that somebody has below it. So are covered files.
 */
#include <string.h>

#include "cache-node/fuse/readonly/internal.h"
#include "common/base/clock.h"

#define STEP     512             /* places between two looks at what else there is to send */
#define PAUSE_NS (10 * NS_PER_S) /* after a round that made no room */

struct victim {
	uint64_t parent;
	char name[VFS_NAME_MAX + 1];
};

/* The name of the file at a place; false: there is none to let go of. */
static bool victim_at(struct session *s, uint32_t place, struct victim *ret)
{
	struct vfs_entry f;

	(void)pthread_rwlock_rdlock(&s->tree);
	const struct shm_node *node = nodes_at(s->nodes, place);
	bool found = node && !(node->flags & SHM_NODE_DETACHED) && !atomic_load(&node->opens_cached) &&
		     !atomic_load(&node->opens_passthrough) && session_entry(s, node, &f) == 0 &&
		     f.e.type != VFS_DIR && !covers_has(s, node->ino);
	if (found) {
		const char *slash = strrchr(f.e.path, '/'), *name = slash ? slash + 1 : f.e.path;
		ret->parent = node->parent;
		memcpy(ret->name, name, strlen(name) + 1);
	}
	(void)pthread_rwlock_unlock(&s->tree);
	return found;
}

void trim_step(struct session *s, struct trim *t)
{
	uint32_t places = nodes_places(s->nodes);
	struct victim v;

	(void)!covers_refresh(s, PAUSE_NS, NULL); /* a full table is worse than what is not known */
	t->left = MIN(t->left, places);
	for (uint32_t i = 0; i < STEP && t->left; i++, t->left--) {
		t->at = t->at + 1 < places ? t->at + 1 : 0;
		if (victim_at(s, t->at, &v))
			notify_entry(s, v.parent, v.name, strlen(v.name));
	}
	if (nodes_eighths(s->nodes) < NODES_TRIMMED)
		t->left = 0;
	else if (!t->left)
		t->resume_ns = clock_mono_ns() + PAUSE_NS;
}
