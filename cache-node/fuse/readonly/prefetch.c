/*
 * Connects a read-only mount to the predictors of cache-node/prefetch.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/fuse/readonly/internal.h"
#include "cache-node/prefetch/ahead.h"
#include "cache-node/prefetch/next_shard.h"
#include "cache-node/prefetch/order_window.h"
#include "cache-node/vfs/live.h"
#include "common/base/mem.h"

struct predictors {
	struct prefetch *_Atomic order; /* NULL until a job gives its read order */
	struct ahead *ahead;
	struct next_shard next_shard;
};

int prefetch_new(struct session *s)
{
	s->predictors = mem_calloc(1, sizeof *s->predictors);
	return s->predictors ? ahead_new(&s->predictors->ahead) : -ENOMEM;
}

void prefetch_stop(struct session *s)
{
	if (s->predictors)
		order_window_free(&s->predictors->order);
}

void prefetch_free(struct session *s)
{
	if (!s->predictors)
		return;
	(void)ahead_unref(s->predictors->ahead);
	next_shard_done(&s->predictors->next_shard);
	s->predictors = mem_free(s->predictors);
}

/* ---- the files that follow in the listing ---- */

struct shown_version {
	struct session *session;
	uint16_t place;
};

static int walk_version(void *version, uint64_t from, uint64_t end, vfs_visit_fn *visit, void *visit_ctx)
{
	const struct shown_version *v = version;

	(void)pthread_rwlock_rdlock(&v->session->tree);
	struct vfs_tree *t = v->session->trees[v->place];
	int r = t ? vfs_walk(t, from, end, visit, visit_ctx) : -ESTALE;
	(void)pthread_rwlock_unlock(&v->session->tree);
	return r;
}

static int entry_at(void *version, uint64_t ordinal, struct vfs_entry *ret)
{
	const struct shown_version *v = version;

	(void)pthread_rwlock_rdlock(&v->session->tree);
	struct vfs_tree *t = v->session->trees[v->place];
	int r = t ? vfs_getattr(t, ordinal, ret) : -ESTALE;
	(void)pthread_rwlock_unlock(&v->session->tree);
	return r;
}

static uint32_t count_reads(void *version)
{
	return slots_reads(((const struct shown_version *)version)->session);
}

static struct prefetch_listing listing_of(struct shown_version *v)
{
	return (struct prefetch_listing){.fs = v->session->view.fs,
					 .shares_files = v->session->no_open,
					 .walk = walk_version,
					 .getattr = entry_at,
					 .reads = count_reads,
					 .ctx = v};
}

struct ahead *prefetch_ahead(struct session *s)
{
	return s->predictors->ahead;
}

void prefetch_opened(struct session *s, uint16_t version, uint64_t ordinal)
{
	struct shown_version v = {s, version};
	const struct prefetch_listing listing = listing_of(&v);

	if (!s->live && !prefetch_is_active(s))
		ahead_opened(s->predictors->ahead, &listing, ordinal);
}

void prefetch_note_scan(struct session *s, struct open_file *f, uint64_t offset, uint64_t length)
{
	if (s->live || !next_shard_is_due(f->size, &f->read_bytes, offset, length) || prefetch_is_active(s))
		return;
	struct shown_version v = {s, f->version};
	const struct prefetch_listing listing = listing_of(&v);
	next_shard_fetch(&s->predictors->next_shard, &listing, f->ordinal, f->size);
}

/* ---- a job's read order ---- */

/* Finds a file in the current version. With @ask it may block to ask a store; else it returns -EWOULDBLOCK. */
static int resolve(struct session *s, const char *path, bool ask, struct vfs_entry *ret)
{
	CLEANUP(vfs_record_free) struct vfs_record *record = NULL;
	struct err err = {0};
	int64_t expires_ns;

	(void)pthread_rwlock_rdlock(&s->tree);
	struct live_request q = {.path = path,
				 .asked_ns = clock_mono_ns(),
				 .tree = s->trees[s->shm.h->current % SHM_VERSIONS_MAX]};
	q.version = q.tree->version;
	int r = s->live ? vfs_live_lookup(s->view.live, &q, &record, &expires_ns, &err)
			: vfs_resolve(q.tree, path, strlen(path), ret);
	(void)pthread_rwlock_unlock(&s->tree);
	q.tree = NULL;
	if (r == -EWOULDBLOCK && ask)
		r = vfs_live_lookup(s->view.live, &q, &record, &expires_ns, &err);
	if (!r && s->live)
		r = record ? vfs_record_entry(record, q.version.config, ret) : -ENOENT;
	return r || ret->e.type != VFS_DIR ? r : -EISDIR;
}

static int find(void *mount, uint64_t dir, const char *path, bool open, struct order_file *ret)
{
	struct session *s = mount;
	struct vfs_entry entry = {0};

	(void)dir; /* the path begins at the root */
	int r = resolve(s, path, open, &entry);
	if (r)
		return r;
	ret->size = entry.e.type == VFS_FILE ? entry.e.size : UINT64_MAX;
	if (open && entry.e.type == VFS_FILE && entry.e.size)
		r = vfs_open(s->view.fs, &entry, VFS_PREFETCH, &ret->object, NULL);
	if (ret->object && s->no_open)
		cache_share_files(ret->object);
	ret->key = (uintptr_t)ret->object;
	return r;
}

bool prefetch_is_active(struct session *s)
{
	return order_window_is_active(&s->predictors->order);
}

void prefetch_note(struct session *s, const struct cache_object *object, uint64_t offset, uint64_t length)
{
	order_window_note(&s->predictors->order, (uintptr_t)object, offset, length);
}

static int take_order(struct session *s, fuse_ino_t id, const uint8_t *in)
{
	struct vfs_entry entry;

	int r = session_entry_of(s, id, &entry);
	if (r || entry.e.type != VFS_DIR)
		return r ? r : -ENOTDIR;
	return order_window_take(&s->predictors->order, &(struct order_directory){find, s, 0, entry.e.path},
				 in);
}

void op_ioctl(fuse_req_t req, fuse_ino_t id, unsigned int command, void *arg, struct fuse_file_info *fi,
	      unsigned flags, const void *in, size_t in_len, size_t out_len)
{
	(void)arg, (void)fi, (void)flags, (void)out_len;
	int r = command == ORDER_LIST_IOCTL && in_len == ORDER_LIST_BYTES
			? take_order(session_of(req), id, in)
			: -ENOTTY;

	if (r)
		(void)fuse_reply_err(req, err_to_errno(r));
	else
		(void)fuse_reply_ioctl(req, 0, NULL, 0);
}
