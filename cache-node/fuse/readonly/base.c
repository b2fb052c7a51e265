/*
 * What all parts of a read-only mount use: error replies, and the entry and attributes of a node.
 */
#include <errno.h>
#include <sys/stat.h>

#include "cache-node/fuse/base/private.h"
#include "cache-node/fuse/readonly/internal.h"
#include "cache-node/vfs/record.h"

void session_reply_error(struct session *s, fuse_req_t req, int code)
{
	if (code != -EINTR)
		atomic_fetch_add(&s->errors, 1);
	(void)fuse_reply_err(req, err_to_errno(code));
}

void session_fault_in(const void *bytes, size_t len)
{
	enum { PAGE = 4096 }; /* the least */
	const volatile uint8_t *p = bytes;

	for (size_t at = 0; at < len; at += PAGE - (uintptr_t)(p + at) % PAGE)
		(void)p[at];
}

/* For a node with SHM_HAS_RECORD. */
static int live_entry(struct session *s, const struct shm_node *node, struct vfs_entry *ret)
{
	CLEANUP(vfs_record_free) struct vfs_record *record = NULL;
	const struct shm_version *version = &s->shm.h->versions[node->version];
	int r = nodes_record(s->nodes, node->id, &record);

	if (!r)
		r = vfs_record_entry(record, version->config, ret);
	ret->e.version = version->number;
	return r;
}

int session_entry(struct session *s, const struct shm_node *node, struct vfs_entry *ret)
{
	uint16_t place = node->version;

	if (place >= SHM_VERSIONS_MAX || !s->trees[place])
		return -ESTALE;
	if (node->ordinal & SHM_HAS_RECORD)
		return live_entry(s, node, ret);
	return vfs_getattr(s->trees[place], node->ordinal, ret);
}

int session_entry_of(struct session *s, uint64_t id, struct vfs_entry *ret)
{
	(void)pthread_rwlock_rdlock(&s->tree);
	struct shm_node *node = nodes_get(s->nodes, id);
	int r = node ? session_entry(s, node, ret) : -ESTALE;

	(void)pthread_rwlock_unlock(&s->tree);
	return r;
}

/* The node of a directory keeps its first record, whose time would not follow a sync. */
static int64_t mtime_of(struct vfs_tree *t, const struct vfs_attr *e)
{
	struct vfs_entry listed;
	bool is_record = e->type == VFS_DIR && !e->mode && !e->end;

	if (is_record && vfs_resolve(t, e->path, e->path_len, &listed) == 0 && listed.e.type == VFS_DIR)
		return vfs_mtime(t, &listed.e);
	return vfs_mtime(t, e);
}

void session_attributes(const struct session *s, uint32_t version, const struct vfs_attr *e, uint64_t ino,
			struct stat *st)
{
	int64_t mtime_ns = mtime_of(s->trees[version], e);

	*st = (struct stat){
		.st_ino = ino,
		.st_mode = vfs_mode(e, s->view.mode),
		.st_nlink = 1, /* of a folder: it tells nothing of those inside */
		.st_uid = s->view.uid,
		.st_gid = s->view.gid,
		.st_size = (off_t)(e->type == VFS_SYMLINK ? e->target_len
				   : e->type == VFS_DIR   ? 4096
							  : e->size),
		.st_blksize =
			s->view.asks_for_large_reads && e->type == VFS_FILE && e->size >= DIRECT_BYTES_MIN
				? 1 << 20
				: 1 << 17,
		.st_blocks = e->type == VFS_FILE ? (blkcnt_t)((e->size + 511) / 512) : 0,
		.st_mtim = {.tv_sec = mtime_ns / 1000000000, .tv_nsec = mtime_ns % 1000000000},
	};
	if (ino == FUSE_ROOT_ID)
		private_show_root(s->shm.h, &st->st_mode, &st->st_uid, &st->st_gid);
	if (st->st_mtim.tv_nsec < 0) { /* before 1970 */
		st->st_mtim.tv_sec--;
		st->st_mtim.tv_nsec += 1000000000;
	}
	st->st_atim = st->st_ctim = st->st_mtim;
}
