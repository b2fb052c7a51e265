/*
 * Showing another version under a live mount. Under the tree's write lock every attached node is moved to the
 * new version when its file is the same there, and detached when it changed or went; the names and directories that the
 * kernel must forget are sent afterwards, off this thread. What was answered before the lock was taken is invalidated by
 * those messages; what is asked after it is answered from the new version.
 *
 * Two kinds of node stay attached, and behind in their version, so that mounts survive: a directory that has vanished, which a
 * bind mount may show until it returns, and a covered name (covers.c).
 */
#include <errno.h>
#include <string.h>

#include "cache-node/fuse/readonly/internal.h"
#include "common/base/log.h"
#include "common/base/mem.h"

/* ---- places for versions ---- */

/* A listing that no handle holds may be gone on with so long after its last piece. */
#define LISTED_KEEP_S 3600
#define CATCH_UP_NS   (2 * NS_PER_S)

static uint32_t free_version_place(const struct session *s)
{
	for (uint32_t i = 0; i < SHM_VERSIONS_MAX; i++)
		if (!s->shm.h->versions[i].number)
			return i;
	return SHM_VERSIONS_MAX;
}

struct usage {
	bool used[SHM_VERSIONS_MAX];
};

static void mark_used(void *ctx, struct shm_node *node)
{
	struct usage *u = ctx;

	if (node->version < SHM_VERSIONS_MAX)
		u->used[node->version] = true;
}

static void drop_version(struct session *s, uint32_t place)
{
	s->shm.h->versions[place].number = 0;
	s->trees[place] = vfs_tree_close(s->trees[place]);
}

/* Seconds since a folder of a version was listed without a handle; UINT32_MAX: never. */
static uint32_t unlisted_s(const struct shm_version *v)
{
	uint32_t then = atomic_load(&v->listed_s);

	return then ? shm_now_s() - then : UINT32_MAX;
}

/* Gives back the places that no node and no directory handle uses, and no listing; the last one of these, too, when there are no
 * others. The write lock is held. */
static void drop_unused_versions(struct session *s)
{
	struct usage u = {0};
	struct shm_header *h = s->shm.h;
	uint32_t spare = SHM_VERSIONS_MAX;

	u.used[atomic_load(&h->current)] = true;
	uint32_t untold = atomic_load(&h->untold);
	if (untold && untold <= SHM_VERSIONS_MAX)
		u.used[untold - 1] = true;
	nodes_each(s->nodes, mark_used, &u);
	for (uint32_t i = 0; i < SHM_VERSIONS_MAX; i++) {
		if (u.used[i] || !h->versions[i].number || atomic_load(&h->versions[i].dir_handles))
			continue;
		if (unlisted_s(&h->versions[i]) > LISTED_KEEP_S)
			drop_version(s, i);
		else if (spare == SHM_VERSIONS_MAX ||
			 unlisted_s(&h->versions[i]) > unlisted_s(&h->versions[spare]))
			spare = i;
	}
	if (spare < SHM_VERSIONS_MAX && free_version_place(s) == SHM_VERSIONS_MAX)
		drop_version(s, spare);
}

/* ---- nodes ---- */

struct move {
	struct session *s;
	uint32_t to;
	struct vfs_entry *old, *new_; /* too large for a stack, twice */
};

static bool same_file(const struct vfs_entry *a, const struct vfs_entry *b)
{
	return a->e.type == b->e.type && a->e.size == b->e.size && a->e.mtime_ns == b->e.mtime_ns &&
	       a->e.mode == b->e.mode && a->e.source == b->e.source &&
	       validator_equal(&a->e.validator, &b->e.validator) && strcmp(a->e.key, b->e.key) == 0 &&
	       a->e.target_len == b->e.target_len &&
	       (a->e.target_len == 0 || memcmp(a->e.target, b->e.target, a->e.target_len) == 0);
}

static void tell_name_changed(struct session *s, const struct shm_node *node, const char *path)
{
	const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;

	notify_entry(s, node->parent, name, strlen(name));
}

static void keep_behind(struct move *m, struct shm_node *node, bool is_covered)
{
	bool is_new = !(node->flags & SHM_NODE_BEHIND);

	node->flags |= SHM_NODE_BEHIND;
	if (is_covered) {
		if (m->s->kept_count < LENGTH(m->s->kept))
			m->s->kept[m->s->kept_count++] = atomic_load(&node->id);
		notify_at(m->s, clock_mono_ns() + CATCH_UP_NS);
	} else {
		tell_name_changed(m->s, node, m->old->e.path);
	}
	if (is_new && m->old->e.type == VFS_DIR)
		notify_inode(m->s, atomic_load(&node->id));
}

/* An attached node whose file has changed, or is not @found in the new version. */
static void part_from(struct move *m, struct shm_node *node, bool found)
{
	struct session *s = m->s;
	const struct nodes_key key = {.ordinal = m->new_->e.ref, .version = (uint16_t)m->to};
	bool is_covered = covers_has(s, node->ino), has_record = node->ordinal & SHM_HAS_RECORD;

	if (found && node->flags & SHM_NODE_STALE)
		open_checks_refetch(s, m->old->e.path);
	if (is_covered && has_record)
		return; /* the next lookup decides */
	if (is_covered && found && m->old->e.type == m->new_->e.type &&
	    covers_replace(s, node, m->old->e.type, &key))
		return;
	if (is_covered || (!found && !has_record && m->old->e.type == VFS_DIR)) {
		keep_behind(m, node, is_covered);
		return;
	}
	nodes_detach(s->nodes, node);
	node->flags &= (uint16_t)~SHM_NODE_BEHIND;
	tell_name_changed(s, node, m->old->e.path);
}

/* A detached file moves too while it stays the same, or whoever holds it would hold its version. */
static void move_node(void *ctx, struct shm_node *node)
{
	struct move *m = ctx;
	struct session *s = m->s;
	bool detached = node->flags & SHM_NODE_DETACHED;

	if (node->version == m->to) {
		node->flags &= (uint16_t)~SHM_NODE_BEHIND; /* a worker was killed as it moved */
		return;
	}
	if (session_entry(s, node, m->old))
		return; /* unreadable: stays in its version and answers EIO */
	int r = vfs_resolve(s->trees[m->to], m->old->e.path, m->old->e.path_len, m->new_);
	bool is_dir = m->old->e.type == VFS_DIR;
	const struct shm_version *versions = s->shm.h->versions;
	/* The numbers of sources, and with them keys and validators, mean the same only within one list of sources. */
	bool comparable = versions[node->version].config == versions[m->to].config;
	bool stays = !r && (is_dir ? !detached && m->new_->e.type == VFS_DIR
				   : comparable && same_file(m->old, m->new_));
	bool has_record = node->ordinal & SHM_HAS_RECORD;
	/* A name that neither manifest has came from the store, and expires by itself. */
	if (has_record && r && (is_dir || comparable))
		stays = vfs_resolve(s->trees[node->version], m->old->e.path, m->old->e.path_len, m->new_) !=
			0;
	if (stays) {
		nodes_move(s->nodes, node,
			   &(struct nodes_key){.ordinal = has_record ? node->ordinal : m->new_->e.ref,
					       .version = (uint16_t)m->to});
		if (is_dir && !r && (m->old->e.mode != m->new_->e.mode || node->flags & SHM_NODE_BEHIND))
			notify_inode(s, atomic_load(&node->id));
		node->flags &= (uint16_t)~SHM_NODE_BEHIND;
	} else if (!detached) {
		part_from(m, node, r == 0);
	}
}

/* Nodes of whatever version: a worker killed half way leaves some in the place of a version that never became current. */
static int move_nodes(struct session *s, uint32_t to)
{
	struct move m = {.s = s, .to = to};

	m.old = mem_alloc(sizeof *m.old);
	m.new_ = mem_alloc(sizeof *m.new_);
	if (m.old && m.new_) {
		s->kept_count = 0;
		nodes_each(s->nodes, move_node, &m);
	}
	int r = m.old && m.new_ ? 0 : -ENOMEM;
	(void)mem_free(m.old);
	(void)mem_free(m.new_);
	return r;
}

/* ---- directories whose listing changed, and names that were known to be absent ---- */

static struct shm_node *parent_node(struct session *s, const struct vfs_attr *e, const char **ret_name)
{
	const char *slash = strrchr(e->path, '/');
	size_t dir_len = slash ? (size_t)(slash - e->path) : 0;

	*ret_name = slash ? slash + 1 : e->path;
	return dir_len ? nodes_find(s->nodes, nodes_ino(s->nodes, e->path, dir_len)) : nodes_root(s->nodes);
}

/* The directory whose changes are being told; they come in the order of the tree. */
struct telling {
	struct session *s;
	uint64_t dir; /* its node; 0: none */
};

/* Its cached listing and attributes go. The message about a name, even ".", is taken only when nobody lists the directory: what a
 * reader still adds to the cached listing from an answer of before the change would outlive this otherwise. */
static void tell_listing(struct telling *t)
{
	if (!t->dir)
		return;
	notify_entry(t->s, t->dir, ".", 1);
	notify_inode(t->s, t->dir);
	t->dir = 0;
}

static int tell_change(void *ctx, const struct vfs_attr *old, const struct vfs_attr *new_)
{
	struct telling *t = ctx;
	const struct vfs_attr *e = new_ ? new_ : old;
	const char *name;

	if (!e || !e->path_len)
		return 0;
	struct shm_node *dir = parent_node(t->s, e, &name);
	if (!dir) /* nobody looked into it, so nobody knows of it */
		return 0;
	uint64_t id = atomic_load(&dir->id);
	if (id != t->dir)
		tell_listing(t);
	if (!old && !covers_has(t->s, nodes_ino(t->s->nodes, e->path, e->path_len)))
		notify_entry(t->s, id, name, strlen(name));
	t->dir = id;
	return 0;
}

static int tell_changes(struct session *s, uint32_t from, uint32_t to, struct err *err)
{
	struct telling t = {.s = s};

	int r = vfs_diff(s->trees[from], s->trees[to], tell_change, &t, err);
	tell_listing(&t);
	return r;
}

struct retiring {
	struct session *s;
	struct shm_version *from;
};

/* The kernel must not hand out cookies of a version that may be dropped, even where the names stay the same. Who has one of them
 * already, and no handle, was listing until now for all we know. */
static void retire_listing(void *ctx, struct shm_node *node)
{
	const struct retiring *r = ctx;

	if (!(node->flags & SHM_NODE_LISTED))
		return;
	node->flags &= (uint16_t)~SHM_NODE_LISTED;
	if (r->s->no_open)
		atomic_store(&r->from->listed_s, shm_now_s());
	notify_inode(r->s, atomic_load(&node->id));
}

/* ---- the change ---- */

static int switch_locked(struct session *s, const struct vfs_version *version, struct vfs_tree **tree,
			 struct err *err)
{
	struct shm_header *h = s->shm.h;
	uint32_t from = atomic_load(&h->current);

	drop_unused_versions(s);
	uint32_t to = free_version_place(s);
	if (to == SHM_VERSIONS_MAX)
		return err_set(err, -EBUSY, "%d versions of %s are held open", SHM_VERSIONS_MAX, h->dataset);
	h->versions[to].root = version->root;
	h->versions[to].config = version->config;
	atomic_store(&h->versions[to].dir_handles, 0);
	atomic_store(&h->versions[to].listed_s, 0);
	h->versions[to].number = version->number;
	s->trees[to] = TAKE(*tree);
	notify_begin(s, from);
	int r = move_nodes(s, to);
	atomic_store(&h->current, to);
	if (r) /* nodes that did not move answer from the old version until they are forgotten */
		return err_set(err, r, "moving the node table: %s", err_text(r));
	r = tell_changes(s, from, to, err);
	nodes_each(s->nodes, retire_listing, &(struct retiring){.s = s, .from = &h->versions[from]});
	if (!r)
		notify_end(s);
	return r;
}

/* session.tree is held. Masters that began anew give the same numbers to other trees. */
static bool is_shown(const struct session *s, const struct vfs_version *version)
{
	const struct shm_version *shown = &s->shm.h->versions[atomic_load(&s->shm.h->current)];

	return shown->number == version->number && hash256_compare(&shown->root, &version->root) == 0 &&
	       shown->config == version->config;
}

int session_switch(struct session *s, const struct vfs_version *version, struct err *err)
{
	CLEANUP(vfs_tree_close) struct vfs_tree *tree = NULL;
	struct err why = {0};

	(void)pthread_rwlock_rdlock(&s->tree);
	bool is_done = is_shown(s, version);
	(void)pthread_rwlock_unlock(&s->tree);
	if (is_done)
		return 0;
	int r = vfs_tree_open(s->view.fs, version, &tree, err);
	if (r)
		return r;
	r = covers_refresh(s, 0, &why);
	if (r)
		return err_set(err, r == -ETIMEDOUT ? r : -EBUSY, "cannot find the mounts inside it: %s",
			       err_words(&why, r));
	(void)pthread_rwlock_wrlock(&s->tree);
	if (!is_shown(s, version))
		r = switch_locked(s, version, &tree, err);
	(void)pthread_rwlock_unlock(&s->tree);
	return r;
}

/* ---- covered names that are behind ---- */

/* Without the write lock, which a large table would hold for long. */
static bool may_follow(struct session *s, struct shm_node *node, struct vfs_entry *f)
{
	char path[VFS_PATH_MAX + 1];

	if (!node || !(node->flags & SHM_NODE_BEHIND))
		return true; /* it leaves the list */
	if (session_entry(s, node, f) != 0)
		return false;
	enum vfs_type type = f->e.type;
	if (!covers_has(s, node->ino))
		return true;
	memcpy(path, f->e.path, f->e.path_len);
	return !covers_may_be_open(s, node, type) &&
	       vfs_resolve(s->trees[atomic_load(&s->shm.h->current)], path, f->e.path_len, f) == 0 &&
	       f->e.type == type;
}

int64_t switch_catch_up(struct session *s)
{
	struct vfs_entry f;
	bool is_due = false;

	if (!s->kept_count)
		return 0;
	if (clock_mono_ns() < s->kept_due_ns)
		return s->kept_due_ns;
	if (covers_refresh(s, 5 * CATCH_UP_NS, NULL) == 0) {
		(void)pthread_rwlock_rdlock(&s->tree);
		for (uint32_t i = 0; i < s->kept_count && !is_due; i++)
			is_due = may_follow(s, nodes_get(s->nodes, s->kept[i]), &f);
		(void)pthread_rwlock_unlock(&s->tree);
	}
	if (is_due) {
		(void)pthread_rwlock_wrlock(&s->tree);
		(void)move_nodes(s, atomic_load(&s->shm.h->current)); /* without memory: next time */
		(void)pthread_rwlock_unlock(&s->tree);
	}
	s->kept_due_ns = clock_mono_ns() + CATCH_UP_NS;
	return s->kept_due_ns;
}

/* ---- after a kill ---- */

struct again {
	struct session *s;
	struct vfs_entry *found;
	bool directories;
};

static void find_behind(void *ret, struct shm_node *node)
{
	*(bool *)ret |= (node->flags & SHM_NODE_BEHIND) != 0;
}

static void tell_node_again(void *ctx, struct shm_node *node)
{
	struct again *a = ctx;

	if (session_entry(a->s, node, a->found))
		return;
	if (node->flags & SHM_NODE_DETACHED)
		tell_name_changed(a->s, node, a->found->e.path);
	else if (a->found->e.type == VFS_DIR ? a->directories : covers_has(a->s, node->ino))
		notify_inode(a->s, atomic_load(&node->id));
}

/* Notices live in the process alone. A node that was detached unbeknown to the kernel would keep its name, and an added
 * name its "no such file", for as long as names are cached. Telling again costs a lookup; not telling shows old data. */
void switch_tell_again(struct session *s)
{
	struct shm_header *h = s->shm.h;
	uint32_t untold = atomic_load(&h->untold), current = atomic_load(&h->current);
	struct again a = {.s = s, .directories = untold != 0};
	bool must_move =
		untold != 0; /* a look-up in a folder of one version would not know a child of another */

	nodes_each(s->nodes, find_behind, &must_move);
	if (must_move) {
		(void)!covers_refresh(s, NS_PER_S, NULL); /* the mount is served without a mounter too */
		(void)move_nodes(s, current);             /* without memory: at the next change */
	}
	a.found = mem_alloc(sizeof *a.found);
	if (!a.found)
		return;
	nodes_each(s->nodes, tell_node_again, &a);
	(void)mem_free(a.found);
	if (!untold || untold > SHM_VERSIONS_MAX || !s->trees[untold - 1])
		return;
	notify_begin(s, untold - 1);
	if (!tell_changes(s, untold - 1, current, NULL))
		notify_end(s);
}
