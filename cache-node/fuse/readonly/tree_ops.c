/*
 * Names and attributes: answered from the tree of the node's version, no network, no waiting.
 */
#include <errno.h>
#include <string.h>
#include <unistd.h>
#include <sys/stat.h>

#include "cache-node/fuse/readonly/internal.h"
#include "common/base/mem.h"

/* Cookies of a listing. "." and ".." come first; a child's is its end ordinal plus 2, and above that the number of the version: a
 * listing goes on in the version that it began in, also where the kernel opens no folder and so holds nothing of ours.
 * Between the two stands how far the kernel's copy of the listing fills its last page by then, in eights of bytes. */
#define DOT_COOKIES         2
#define KEPT_PAGE           ((size_t)getpagesize())
#define COOKIE_FILL_BIT     (COOKIE_VERSION_BIT - __builtin_ctzl(KEPT_PAGE / 8))
#define COOKIE_VERSION_BIT  48
#define COOKIE_VERSION_MASK 0x7fffULL

/* Of a reply: no more names with nodes than a slot notes. */
#define LISTING_BYTES (SHM_NOTES_MAX * FUSE_DIRENT_ALIGN(FUSE_NAME_OFFSET_DIRENTPLUS + 1))

static void entry_param(const struct session *s, uint32_t version, const struct vfs_attr *e,
			const struct shm_node *node, struct fuse_entry_param *p)
{
	*p = (struct fuse_entry_param){.ino = atomic_load(&node->id),
				       .attr_timeout = SESSION_TIMEOUT_S,
				       .entry_timeout = SESSION_TIMEOUT_S};
	session_attributes(s, version, e, node->ino, &p->attr);
}

static struct shm_node *intern_child(struct session *s, struct lookups *lookups, const struct shm_node *dir,
				     uint16_t version, bool attached, const struct vfs_attr *e)
{
	struct nodes_key key = {.ino = nodes_ino(s->nodes, e->path, e->path_len),
				.parent = atomic_load(&dir->id),
				.ordinal = e->ref,
				.version = version,
				.attached = attached};

	struct shm_node *node = nodes_intern(s->nodes, &key);
	if (node)
		lookups_note(lookups, atomic_load(&node->id));
	return node;
}

/* The covered node of that name if it is behind, with its entry in @f; else NULL. */
static const struct shm_node *find_kept(struct session *s, const struct shm_node *dir, const char *name,
					struct vfs_entry *f)
{
	if (!covers_any(s) || session_entry(s, dir, f) != 0)
		return NULL;
	CLEANUP(free_str) char *path = mem_printf("%s%s%s", f->e.path, f->e.path_len ? "/" : "", name);
	uint64_t ino = path ? nodes_ino(s->nodes, path, strlen(path)) : 0;
	const struct shm_node *node = covers_has(s, ino) ? nodes_find(s->nodes, ino) : NULL;
	return node && node->flags & SHM_NODE_BEHIND && session_entry(s, node, f) == 0 ? node : NULL;
}

/* The tree lock is held. 0 with *ret_node NULL: there is no such name. */
static int look_up(struct session *s, struct lookups *lookups, fuse_ino_t parent, const char *name,
		   struct vfs_entry *f, struct shm_node **ret_node)
{
	struct shm_node *dir = nodes_get(s->nodes, parent);

	*ret_node = NULL;
	if (!dir || dir->version >= SHM_VERSIONS_MAX || !s->trees[dir->version])
		return -ESTALE;
	size_t len = strlen(name);
	if (len > VFS_NAME_MAX)
		return -ENAMETOOLONG;
	const struct shm_node *kept = find_kept(s, dir, name, f);
	int r = kept ? 0
		: dir->flags & SHM_NODE_BEHIND
			? -ENOENT
			: vfs_lookup(s->trees[dir->version], dir->ordinal, name, len, f);
	if (r == -ENOENT)
		return 0;
	if (r)
		return r;
	*ret_node = intern_child(s, lookups, dir, (kept ? kept : dir)->version,
				 !(dir->flags & SHM_NODE_DETACHED), &f->e);
	if (nodes_eighths(s->nodes) >= NODES_CROWDED)
		notify_crowded(s);
	return *ret_node ? 0 : -ENOMEM;
}

void op_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	struct session *s = session_of(req);
	struct vfs_entry f;
	struct shm_node *node;
	struct lookups lookups = lookups_begin(s);

	if (s->live) {
		live_lookup(req, parent, name);
		return;
	}
	/* The lock is held over the reply, so that a change of version invalidates what was answered before it. */
	(void)pthread_rwlock_rdlock(&s->tree);
	int r = look_up(s, &lookups, parent, name, &f, &node);
	if (r) {
		session_reply_error(s, req, r);
	} else {
		struct fuse_entry_param p = {.entry_timeout =
						     SESSION_TIMEOUT_S}; /* ino 0: a cached "no such name" */
		if (node)
			entry_param(s, node->version, &f.e, node, &p);
		lookups_end(s, &lookups, fuse_reply_entry(req, &p) == 0);
	}
	(void)pthread_rwlock_unlock(&s->tree);
}

/* A successor that finds a FORGET in a slot cannot know how far it got: counting too little only costs memory. */
static bool forget_is_fresh(struct session *s)
{
	return atomic_exchange(session_current_effect(s), SHM_EFFECT_COUNTED) == SHM_EFFECT_NONE;
}

void op_forget(fuse_req_t req, fuse_ino_t id, uint64_t count)
{
	struct session *s = session_of(req);

	if (forget_is_fresh(s))
		nodes_forget(s->nodes, id, count);
	closed_forgotten(s, id);
	fuse_reply_none(req);
}

void op_forget_multi(fuse_req_t req, size_t count, struct fuse_forget_data *forgets)
{
	struct session *s = session_of(req);

	if (forget_is_fresh(s))
		for (size_t i = 0; i < count; i++)
			nodes_forget(s->nodes, forgets[i].ino, forgets[i].nlookup);
	for (size_t i = 0; i < count; i++)
		closed_forgotten(s, forgets[i].ino);
	fuse_reply_none(req);
}

void op_getattr(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *fi)
{
	struct session *s = session_of(req);
	struct vfs_entry f;
	struct stat st;

	(void)fi;
	(void)pthread_rwlock_rdlock(&s->tree);
	struct shm_node *node = nodes_get(s->nodes, id);
	int r = node ? session_entry(s, node, &f) : -ESTALE;
	if (r) {
		session_reply_error(s, req, r);
	} else {
		session_attributes(s, node->version, &f.e, node->ino, &st);
		(void)fuse_reply_attr(req, &st, SESSION_TIMEOUT_S);
	}
	(void)pthread_rwlock_unlock(&s->tree);
}

void op_readlink(fuse_req_t req, fuse_ino_t id)
{
	struct session *s = session_of(req);
	struct vfs_entry f;
	int r = session_entry_of(s, id, &f);

	if (!r && f.e.type != VFS_SYMLINK)
		r = -EINVAL;
	if (r)
		session_reply_error(s, req, r);
	else
		(void)fuse_reply_readlink(req, f.e.target);
}

/* ---- directories ---- */

/* A directory handle pins a version, so that a listing can go on in it while others see the next one. */
static uint64_t dir_handle(uint16_t version)
{
	return (uint64_t)version << 2 | HANDLE_DIR;
}

static uint16_t handle_version(uint64_t fh)
{
	return (uint16_t)(fh >> 2 & (SHM_VERSIONS_MAX - 1));
}

void op_opendir(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *fi)
{
	struct session *s = session_of(req);
	struct vfs_entry f;

	if (s->no_open && !s->live) { /* the kernel asks no more, and keeps listings by itself */
		(void)fuse_reply_err(req, ENOSYS);
		return;
	}
	(void)pthread_rwlock_rdlock(&s->tree);
	struct shm_node *node = nodes_get(s->nodes, id);
	int r = node ? session_entry(s, node, &f) : -ESTALE;
	if (!r && f.e.type != VFS_DIR)
		r = -ENOTDIR;
	if (r) {
		session_reply_error(s, req, r);
	} else {
		struct shm_version *v = &s->shm.h->versions[node->version];
		struct shm_slot *slot = session_current_slot(s);
		fi->fh = dir_handle(node->version);
		fi->cache_readdir = fi->keep_cache = !s->live && !(node->flags & SHM_NODE_DETACHED);
		bool fresh = atomic_load(&slot->effect) == SHM_EFFECT_NONE;
		if (fresh)
			atomic_fetch_add(&v->dir_handles, 1);
		atomic_store(&slot->effect, SHM_EFFECT_COUNTED);
		/* Nobody waited: no RELEASEDIR will come. But one will for what a killed predecessor counted and answered. */
		if (fuse_reply_open(req, fi) == -ENOENT && fresh)
			atomic_fetch_sub(&v->dir_handles, 1);
	}
	(void)pthread_rwlock_unlock(&s->tree);
}

void op_releasedir(fuse_req_t req, fuse_ino_t id, struct fuse_file_info *fi)
{
	struct session *s = session_of(req);
	struct shm_version *v = &s->shm.h->versions[handle_version(fi->fh)];

	(void)id;
	if (forget_is_fresh(s) && atomic_load(&v->dir_handles) > 0)
		atomic_fetch_sub(&v->dir_handles, 1);
	(void)fuse_reply_err(req, 0);
}

/* A READDIR reply being filled. */
struct listing {
	struct session *s;
	fuse_req_t req;
	struct shm_node *dir;
	uint16_t version;      /* its place */
	uint64_t version_bits; /* of its cookies */
	size_t fill;           /* bytes in the last page of the kernel's copy; 0: it is full */
	bool plus;             /* with attributes */
	bool nodes; /* and with nodes; not from an older version than its directory's: a name must not lead to an old file
		     * after the change of version was told */
	struct lookups lookups;
	char *buf;
	size_t size, used;
};

/* As fuse_add_dirent_to_cache() in the kernel's fs/fuse/readdir.c: no entry lies in two pages. */
static size_t fill_after(size_t fill, const char *name)
{
	size_t len = FUSE_DIRENT_ALIGN(FUSE_NAME_OFFSET + strlen(name));

	return fill + len > KEPT_PAGE ? len : (fill + len) % KEPT_PAGE;
}

/* Adds a name without a node of ours: "." and "..". False: full. */
static bool add_dot(struct listing *l, const char *name, uint64_t ino, off_t next)
{
	struct fuse_entry_param p = {.attr = {.st_ino = ino, .st_mode = S_IFDIR}};
	size_t left = l->size - l->used;
	size_t need = l->plus ? fuse_add_direntry_plus(l->req, l->buf + l->used, left, name, &p, next)
			      : fuse_add_direntry(l->req, l->buf + l->used, left, name, &p.attr, next);

	l->used += need <= left ? need : 0;
	return need <= left;
}

/* The child with its attributes and a node, on which the kernel gets a reference: only when it fits. */
static size_t put_child_plus(struct listing *l, const struct vfs_entry *f, const char *name, off_t next)
{
	struct fuse_entry_param p = {.attr_timeout = 0};
	size_t left = l->size - l->used, need = fuse_add_direntry_plus(l->req, NULL, 0, name, NULL, 0);

	if (need > left)
		return need;
	bool attached = !(l->dir->flags & SHM_NODE_DETACHED);
	uint64_t ino = nodes_ino(l->s->nodes, f->e.path, f->e.path_len);
	struct shm_node *node = l->nodes && !covers_has(l->s, ino) && lookups_have_room(&l->lookups) &&
						nodes_eighths(l->s->nodes) < NODES_CROWDED
					? intern_child(l->s, &l->lookups, l->dir, l->version, attached, &f->e)
					: NULL;
	if (node) {
		entry_param(l->s, l->version, &f->e, node, &p);
	} else { /* node id 0: the kernel takes the name alone; no name is lost, and lookups find places in the table */
		session_attributes(l->s, l->version, &f->e, ino, &p.attr);
	}
	return fuse_add_direntry_plus(l->req, l->buf + l->used, left, name, &p, next);
}

/* False: full. */
static bool add_child(struct listing *l, const struct vfs_entry *f)
{
	size_t left = l->size - l->used, need;
	const char *slash = strrchr(f->e.path, '/'), *name = slash ? slash + 1 : f->e.path;
	l->fill = fill_after(l->fill, name);
	off_t next = (off_t)(l->version_bits | (uint64_t)l->fill / 8 << COOKIE_FILL_BIT |
			     (f->e.end + DOT_COOKIES));

	if (l->plus) {
		need = put_child_plus(l, f, name, next);
	} else {
		struct stat st;
		session_attributes(l->s, l->version, &f->e, nodes_ino(l->s->nodes, f->e.path, f->e.path_len),
				   &st);
		need = fuse_add_direntry(l->req, l->buf + l->used, left, name, &st, next);
	}
	l->used += need <= left ? need : 0;
	return need <= left;
}

/* The inode number of "..": that of the root is its own. */
static uint64_t ino_above(const struct listing *l)
{
	struct vfs_entry f;
	const char *slash = session_entry(l->s, l->dir, &f) ? NULL : strrchr(f.e.path, '/');

	return slash ? nodes_ino(l->s->nodes, f.e.path, (size_t)(slash - f.e.path)) : FUSE_ROOT_ID;
}

static int fill_listing(struct listing *l, struct vfs_tree *m, uint64_t ordinal, off_t off)
{
	struct vfs_entry f = {.e.ref = 0};

	if (off == 0 && !add_dot(l, ".", l->dir->ino, 1))
		return 0;
	if (off <= 1 && !add_dot(l, "..", ino_above(l), DOT_COOKIES))
		return 0;
	l->fill = off > DOT_COOKIES ? ((uint64_t)off >> COOKIE_FILL_BIT) * 8 % KEPT_PAGE
				    : fill_after(fill_after(0, "."), "..");
	if (off <= DOT_COOKIES && l->dir->flags & SHM_NODE_BEHIND)
		return 0;
	uint64_t at = (uint64_t)off & ((1ULL << COOKIE_FILL_BIT) - 1);
	uint64_t from = off > DOT_COOKIES ? at - DOT_COOKIES : ordinal + 1;
	for (;;) {
		int r = vfs_readdir(m, ordinal, from, &f);
		if (r)
			return r == -ENOENT ? 0 : r;
		if (!add_child(l, &f))
			return 0;
		from = f.e.end;
	}
}

/* Where a listing goes on: in the version of its cookie. One that begins, or begins anew, shows what its directory has now: the
 * kernel keeps it for those who list after it. 0, -ESTALE: that version is not there any more. */
static int choose_version(struct listing *l, off_t off)
{
	const struct shm_version *versions = l->s->shm.h->versions;
	uint64_t bits = (uint64_t)off >> COOKIE_VERSION_BIT;

	l->version = l->dir->version;
	for (uint16_t i = 0; off > DOT_COOKIES && i < SHM_VERSIONS_MAX; i++) {
		if (!versions[i].number || (versions[i].number & COOKIE_VERSION_MASK) != bits)
			continue;
		l->version = i;
		if (i == l->dir->version) /* one of a dataset's former life may have the same number */
			break;
	}
	if (l->version >= SHM_VERSIONS_MAX || !l->s->trees[l->version])
		return -ESTALE;
	l->version_bits = (versions[l->version].number & COOKIE_VERSION_MASK) << COOKIE_VERSION_BIT;
	l->nodes = l->version == l->dir->version && !(l->dir->flags & SHM_NODE_BEHIND);
	return off > DOT_COOKIES && l->version_bits >> COOKIE_VERSION_BIT != bits ? -ESTALE : 0;
}

/* The ordinal of the directory in the version that is listed. */
static int find_listed(const struct listing *l, uint64_t *ret)
{
	struct vfs_entry f;
	char path[VFS_PATH_MAX + 1];

	*ret = l->dir->ordinal;
	if (l->nodes)
		return 0;
	int r = session_entry(l->s, l->dir, &f);
	if (r)
		return r;
	memcpy(path, f.e.path, f.e.path_len);
	r = vfs_resolve(l->s->trees[l->version], path, f.e.path_len, &f);
	*ret = f.e.ref;
	return r == -ENOENT ? -ESTALE : r;
}

/* The kernel is about to take its copy of a listing for complete. It asks us about a cookie that it does not find there, one of
 * another version, unless the last page is full: then it tells the reader that the folder ends (fuse_readdir_cached()). So such a
 * copy loses its first page, which makes it void. Not by the teller: it has to be so before the answer, and takes no lock that a
 * listing holds while it waits for us. */
static void void_full_copy(const struct listing *l)
{
	unsigned versions = 0;

	for (size_t i = 0; i < SHM_VERSIONS_MAX; i++)
		versions += l->s->shm.h->versions[i].number != 0;
	if (versions > 1) /* fails where the kernel has no copy */
		(void)fuse_lowlevel_notify_inval_inode(l->s->fuse, atomic_load(&l->dir->id), 0, 1);
}

static int list_locked(struct listing *l, off_t off, const struct fuse_file_info *fi)
{
	uint64_t ordinal = 0;
	int r = choose_version(l, off);

	if (!r)
		r = find_listed(l, &ordinal);
	if (r)
		return r;
	if (l->s->no_open || handle_version(fi->fh) != l->version) /* no handle holds it */
		atomic_store(&l->s->shm.h->versions[l->version].listed_s, shm_now_s());
	l->dir->flags |= SHM_NODE_LISTED;
	r = fill_listing(l, l->s->trees[l->version], ordinal, off);
	if (!r && !l->used && !l->fill)
		void_full_copy(l);
	return r;
}

static void list_dir(fuse_req_t req, fuse_ino_t id, size_t size, off_t off, const struct fuse_file_info *fi,
		     bool plus)
{
	struct session *s = session_of(req);
	struct listing l = {.s = s,
			    .req = req,
			    .plus = plus,
			    .lookups = lookups_begin(s),
			    .size = MIN(size, LISTING_BYTES)};

	if (s->live) {
		live_readdir(req, id, l.size, off, plus);
		return;
	}
	l.buf = mem_alloc(l.size);
	(void)pthread_rwlock_rdlock(&s->tree);
	l.dir = nodes_get(s->nodes, id);
	int r = off < 0 ? -EINVAL : !l.buf ? -ENOMEM : !l.dir ? -ESTALE : list_locked(&l, off, fi);
	if (r && !l.used)
		session_reply_error(s, req, r);
	else
		lookups_end(s, &l.lookups, fuse_reply_buf(req, l.buf, l.used) == 0);
	(void)pthread_rwlock_unlock(&s->tree);
	(void)mem_free(l.buf);
}

void op_readdir(fuse_req_t req, fuse_ino_t id, size_t size, off_t off, struct fuse_file_info *fi)
{
	list_dir(req, id, size, off, fi, false);
}

void op_readdirplus(fuse_req_t req, fuse_ino_t id, size_t size, off_t off, struct fuse_file_info *fi)
{
	list_dir(req, id, size, off, fi, true);
}

void op_statfs(fuse_req_t req, fuse_ino_t id)
{
	struct session *s = session_of(req);
	struct vfs_stats m = {0};
	uint32_t current;

	(void)id;
	(void)pthread_rwlock_rdlock(&s->tree);
	current = atomic_load(&s->shm.h->current);
	if (current < SHM_VERSIONS_MAX && s->trees[current])
		vfs_statfs(s->trees[current], &m);
	(void)pthread_rwlock_unlock(&s->tree);
	struct statvfs v = {.f_bsize = 1 << 17,
			    .f_frsize = 4096,
			    .f_blocks = (m.bytes + 4095) / 4096,
			    .f_files = m.entries,
			    .f_namemax = VFS_NAME_MAX};
	(void)fuse_reply_statfs(req, &v);
}
