/*
 * Names that something is mounted on, in any mount namespace, and their ancestors: the covered names. Linux detaches those mounts
 * when such a name is invalidated or leads to another node. So a covered name keeps its node, and where its file has changed, the
 * node becomes the new file.
 */
#include <errno.h>

#include "cache-node/fuse/readonly/internal.h"
#include "common/base/clock.h"
#include "common/base/id_set.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define PATIENCE_NS (10 * NS_PER_S) /* for the tables of a busy node with many containers */

struct covers {
	pthread_mutex_t lock; /* guards inos and the times; no other is taken under it */
	struct id_set inos;
	atomic_bool has_any;
	int64_t asked_ns; /* 0: never */
	int64_t known_ns; /* when the mounter was asked for inos */
};

int covers_new(struct session *s)
{
	s->covers = mem_calloc(1, sizeof *s->covers);
	if (!s->covers)
		return -ENOMEM;
	(void)pthread_mutex_init(&s->covers->lock, NULL);
	return 0;
}

void covers_free(struct session *s)
{
	if (!s->covers)
		return;
	(void)pthread_mutex_destroy(&s->covers->lock);
	cleanup_id_set(&s->covers->inos);
	s->covers = mem_free(s->covers);
}

/* Each of @paths ends with a NUL. */
static int store(struct session *s, int64_t asked_ns, const char *paths, size_t len)
{
	CLEANUP(id_set) struct id_set inos = {0};

	for (size_t i = 0, start = 0; i < len; i++) {
		if ((!paths[i] || paths[i] == '/') &&
		    id_set_add(&inos, nodes_ino(s->nodes, paths + start, i - start)) != 0)
			return -ENOMEM;
		start = paths[i] ? start : i + 1;
	}
	id_set_sort(&inos);
	LOCK_GUARD(&s->covers->lock);
	if (asked_ns < s->covers->known_ns)
		return 0;
	s->covers->known_ns = asked_ns;
	cleanup_id_set(&s->covers->inos);
	s->covers->inos = inos;
	s->covers->has_any = inos.count != 0;
	inos.ids = NULL;
	return 0;
}

/* 1: ask now. Otherwise 0 if the names are known as of @age_ns ago, and -EAGAIN if a recent request has not brought them. */
static int begin_asking(struct covers *c, int64_t now_ns, int64_t age_ns)
{
	LOCK_GUARD(&c->lock);
	if (age_ns && c->asked_ns && now_ns - c->asked_ns < age_ns)
		return c->known_ns && now_ns - c->known_ns < age_ns ? 0 : -EAGAIN;
	c->asked_ns = now_ns;
	return 1;
}

int covers_refresh(struct session *s, int64_t age_ns, struct err *err)
{
	CLEANUP(free_str) char *paths = NULL;
	size_t len = 0;
	int64_t now_ns = clock_mono_ns();

	int r = s->mounter ? begin_asking(s->covers, now_ns, age_ns) : 0;
	if (r <= 0)
		return r;
	r = mounter_covered(s->mounter, s->shm.h->session, age_ns ? NS_PER_S : PATIENCE_NS, &paths, &len,
			    err);
	/* A mounter of the previous release tells of none. */
	return r && r != -EOPNOTSUPP ? r : store(s, now_ns, paths, len);
}

bool covers_any(const struct session *s)
{
	return s->covers->has_any;
}

bool covers_has(struct session *s, uint64_t ino)
{
	if (!covers_any(s))
		return false;
	LOCK_GUARD(&s->covers->lock);
	return id_set_has(&s->covers->inos, ino);
}

bool covers_may_be_open(const struct session *s, const struct shm_node *node, enum vfs_type type)
{
	return atomic_load(&node->opens_cached) || atomic_load(&node->opens_passthrough) ||
	       (s->no_open && type == VFS_FILE);
}

static bool replace_unused(struct session *s, struct shm_node *node, enum vfs_type type,
			   const struct nodes_key *key)
{
	LOCK_GUARD(&s->opens_lock);
	if (covers_may_be_open(s, node, type) ||
	    hash_table_find(&s->opens.by_node, atomic_load(&node->id), NULL) ||
	    feeder_is_storing(s, atomic_load(&node->id)))
		return false;
	node->flags &= SHM_NODE_LISTED;
	nodes_move(s->nodes, node, key);
	s->replacements++;
	return true;
}

bool covers_replace(struct session *s, struct shm_node *node, enum vfs_type type, const struct nodes_key *key)
{
	if (!replace_unused(s, node, type, key))
		return false;
	/* The old pages must be gone before the next open. No READ holds one locked, unless files are read without being opened. */
	if (s->no_open)
		notify_inode(s, atomic_load(&node->id));
	else
		(void)fuse_lowlevel_notify_inval_inode(s->fuse, atomic_load(&node->id), 0, 0);
	return true;
}
