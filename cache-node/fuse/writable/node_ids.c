/*
 * Chooses node ids: the inode id, with upper bits that make the kernel take an inode for another one (docs/design/leases.md).
 *
 * A rename that finds one kernel inode under both names succeeds without asking. So what another node has just renamed must not
 * reach the kernel under its new name with the id that a caller may still hold under the old one.
 */
#include <pthread.h>

#include "cache-node/fuse/writable/internal.h"
#include "common/base/mem.h"

#define SETS           8191u
#define WAYS           4u
#define IN_USE_SECONDS 3u /* for which a caller may hold a name that the kernel got */
#define NEXT_FILE_ID   (RW_PASSTHROUGH_BIT << 1)

/* How the kernel last got an inode. */
struct shown {
	uint64_t nodeid;
	uint64_t name_key; /* 0 if it has no name, or several */
	uint32_t at;       /* shm_now_s() */
	uint32_t uid, gid;
	uint16_t mode;
	bool was_revalidated; /* the kernel had it under that name before */
};

/* Guarded by rw_session.lock. */
struct rw_node_ids {
	struct shown files[SETS][WAYS], directories[SETS][WAYS];
};

struct rw_node_ids *rw_node_ids_new(void)
{
	return mem_calloc(1, sizeof(struct rw_node_ids));
}

static struct shown *set_of(struct rw_session *s, uint64_t inode, uint32_t mode)
{
	return (S_ISDIR(mode) ? s->node_ids->directories : s->node_ids->files)[inode % SETS];
}

static struct shown *find(struct rw_session *s, uint64_t inode, uint32_t mode)
{
	for (struct shown *set = set_of(s, inode, mode), *e = set; e < set + WAYS; e++)
		if ((e->nodeid & RW_INODE_MASK) == inode)
			return e;
	return NULL;
}

/* The id under which @inode was last opened if it is open, else @otherwise. */
static uint64_t open_id(struct rw_session *s, uint64_t inode, uint64_t otherwise)
{
	for (const struct rw_node *n = rw_bucket_of(s, inode)->nodes; n; n = n->next)
		if ((n->nodeid & RW_INODE_MASK) == inode)
			otherwise = n->nodeid;
	return otherwise;
}

static struct shown *find_or_add(struct rw_session *s, uint64_t inode, uint32_t mode)
{
	struct shown *set = set_of(s, inode, mode), *oldest = set, *found = find(s, inode, mode);

	if (found)
		return found;
	for (struct shown *e = set; e < set + WAYS; e++)
		if (e->at < oldest->at)
			oldest = e;
	*oldest = (struct shown){.nodeid = open_id(s, inode, inode), .at = shm_now_s()};
	return oldest;
}

static uint64_t name_key_of(uint64_t dir, const char *name, const NsInode *n)
{
	return name && !n->link_id ? ns_item_key(NS_ITEM(NAME), dir, name) : 0;
}

/* ---- directories ---- */

static uint64_t hash_of(const struct rw_session *s, uint64_t parent_nodeid, uint64_t id, uint64_t moves)
{
	const uint64_t parts[] = {parent_nodeid, id, moves};

	return siphash24(s->shm.h->session, parts, sizeof parts);
}

/* The kernel allows a directory one name. It can always change that within a parent, but fails a lookup with ESTALE if it has to
 * move it to another while any rename holds its locks. So the id of a directory depends on that of its parent. */
static uint64_t place_of(const struct rw_session *s, uint64_t parent_nodeid, uint64_t id)
{
	return hash_of(s, parent_nodeid, id, 0);
}

static uint64_t id_at(const struct rw_session *s, uint64_t place, uint64_t id)
{
	const struct rw_rename *own = &s->memory->renames[id % RW_RENAMES];

	return id | ((own->place == place ? own->nodeid : place) & ~RW_INODE_MASK);
}

/* A directory keeps its id where that is safe, so that getcwd(2) follows it. */
static bool may_be_held(const struct rw_request *r, const struct shown *last)
{
	return !kernel_cache_has_revoked(r->session->kernel_cache, r->in.nodeid, last->name_key,
					 last->was_revalidated);
}

/* @held_id: what a caller may hold under another name, or 0. */
static uint64_t directory_id(struct rw_request *r, const NsInode *n, uint64_t held_id)
{
	struct rw_session *s = r->session;
	struct rw_rename *own = &s->memory->renames[n->id % RW_RENAMES];
	uint64_t place = place_of(s, r->in.nodeid, n->id);
	/* This mount may have taken the usual id of this place to another. */
	bool may_be_taken = (own->nodeid & RW_INODE_MASK) == n->id && own->place != place;

	if (id_at(s, place, n->id) == held_id || may_be_taken)
		*own = (struct rw_rename){
			place, n->id | (hash_of(s, r->in.nodeid, n->id, n->moves) & ~RW_INODE_MASK)};
	return id_at(s, place, n->id);
}

static void keep_directory_id(struct rw_session *s, uint64_t from_nodeid, uint64_t to_nodeid,
			      const NsInode *dir)
{
	uint64_t from = place_of(s, from_nodeid, dir->id), to = place_of(s, to_nodeid, dir->id);
	struct rw_rename *own = &s->memory->renames[dir->id % RW_RENAMES];

	if (from != to && own->place != to) /* or the request is repeated */
		*own = (struct rw_rename){to, id_at(s, from, dir->id)};
}

/* ---- all inodes ---- */

void rw_node_id_prefetch(struct rw_session *s, uint64_t file_id)
{
	for (size_t way = 0; way < WAYS; way++)
		__builtin_prefetch(set_of(s, file_id, S_IFREG) + way);
}

uint64_t rw_node_id(struct rw_request *r, const char *name, const NsInode *n, bool *ret_is_known)
{
	uint64_t name_key = name_key_of(r->inode, name, n);

	LOCK_GUARD(&r->session->lock);
	struct shown *last = find_or_add(r->session, ns_file_id(n), n->mode);
	bool has_just_moved = rw_looks_up(r) && name_key && last->name_key && last->name_key != name_key &&
			      r->began <= last->at + IN_USE_SECONDS;
	uint64_t nodeid = last->nodeid;
	if (S_ISDIR(n->mode))
		nodeid = directory_id(r, n, has_just_moved && may_be_held(r, last) ? last->nodeid : 0);
	else if (has_just_moved &&
		 (S_ISREG(n->mode) || S_ISLNK(n->mode))) /* a pipe or a socket is its kernel inode */
		nodeid += NEXT_FILE_ID;
	last->nodeid = nodeid;
	*ret_is_known = last->was_revalidated = last->name_key == name_key;
	last->name_key = name_key;
	last->at = shm_now_s();
	return nodeid;
}

void rw_node_renamed(struct rw_request *r, const struct kernel_entry *to, const NsInode *n)
{
	LOCK_GUARD(&r->session->lock);
	struct shown *last = find_or_add(r->session, ns_file_id(n), n->mode);
	last->name_key = name_key_of(to->dir, to->name, n);
	last->at = shm_now_s();
	if (S_ISDIR(n->mode))
		keep_directory_id(r->session, r->in.nodeid, to->dir_nodeid, n);
	else /* a lookup in the meantime has taken this rename for another node's */
		last->nodeid = open_id(r->session, ns_file_id(n), last->nodeid);
}

void rw_node_note_rights(struct rw_session *s, const struct fuse_attr *attr)
{
	LOCK_GUARD(&s->lock);
	struct shown *last = find_or_add(s, attr->ino, attr->mode);
	last->mode = (uint16_t)attr->mode;
	last->uid = attr->uid;
	last->gid = attr->gid;
}

bool rw_node_last_rights(struct rw_session *s, uint64_t inode, struct fuse_attr *ret)
{
	LOCK_GUARD(&s->lock);
	const struct shown *last = find(s, inode, S_IFDIR);
	if (!last || !last->mode)
		return false;
	*ret = (struct fuse_attr){.ino = inode, .mode = last->mode, .uid = last->uid, .gid = last->gid};
	return true;
}
