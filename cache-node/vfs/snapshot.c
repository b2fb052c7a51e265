#include "cache-node/vfs/snapshot.h"

#include <errno.h>
#include <string.h>

#include "common/base/mem.h"

static_assert(sizeof(struct manifest_found) <= sizeof((struct vfs_entry *)0)->backend,
	      "an entry holds a manifest_found");
static_assert(VFS_NAME_MAX == MANIFEST_NAME_MAX, "the same limit for names");
static_assert(VFS_PATH_MAX == MANIFEST_PATH_MAX, "the same limit for paths");

struct snapshot_tree {
	struct vfs_tree tree;
	struct manifest *manifest; /* owned */
};

static struct manifest *manifest_of(struct vfs_tree *t)
{
	return ((struct snapshot_tree *)t)->manifest;
}

static struct manifest_found *found_of(struct vfs_entry *entry)
{
	return (void *)entry->backend;
}

/* Returns @ret, or NULL if @e is NULL. */
static const struct vfs_attr *to_attr(const struct vfs_tree *t, const struct manifest_entry *e,
				      struct vfs_attr *ret)
{
	if (!e)
		return NULL;
	*ret = (struct vfs_attr){
		.type = e->type == MANIFEST_FILE      ? VFS_FILE
			: e->type == MANIFEST_SYMLINK ? VFS_SYMLINK
						      : VFS_DIR,
		.mode = e->mode,
		.source = e->source,
		.size = e->size,
		.mtime_ns = e->mtime_ns,
		.validator = e->validator,
		.etag = e->etag,
		.ref = e->ordinal,
		.end = e->end,
		.version = t->version.number,
		.config = t->version.config,
		.path = e->path,
		.path_len = e->path_len,
		.key = e->key ? e->key : e->path,
		.key_len = e->key ? e->key_len : e->path_len,
		.target = e->target,
		.target_len = e->target_len,
	};
	return ret;
}

/* Fills in the attributes after a search of the manifest that returned @r. */
static int finish(const struct vfs_tree *t, int r, struct vfs_entry *entry)
{
	if (!r)
		(void)to_attr(t, &found_of(entry)->e, &entry->e);
	return r;
}

static int snapshot_tree_open(struct vfs *fs, const struct vfs_version *version, struct vfs_tree **ret,
			      struct err *err)
{
	const struct vfs_snapshot *s = (struct vfs_snapshot *)fs;
	CLEANUP(manifest_free) struct manifest *manifest = NULL;

	int r = s->open_manifest(s->ctx, &version->root, &manifest, err);
	if (r)
		return r;
	struct snapshot_tree *t = mem_alloc(sizeof *t);
	if (!t)
		return err_set(err, -ENOMEM, "out of memory");
	*t = (struct snapshot_tree){.tree = {.ops = &vfs_snapshot_ops, .version = *version},
				    .manifest = TAKE(manifest)};
	*ret = &t->tree;
	return 0;
}

static void snapshot_tree_close(struct vfs_tree *t)
{
	(void)manifest_free(manifest_of(t));
	(void)mem_free(t);
}

static void snapshot_statfs(struct vfs_tree *t, struct vfs_stats *ret)
{
	struct manifest_stats s;

	manifest_stats_get(manifest_of(t), &s);
	*ret = (struct vfs_stats){.entries = s.entries, .files = s.files, .bytes = s.bytes};
	memcpy(ret->size_histogram, s.size_histogram, sizeof ret->size_histogram);
}

static int snapshot_getattr(struct vfs_tree *t, uint64_t ref, struct vfs_entry *ret)
{
	return finish(t, manifest_at(manifest_of(t), ref, found_of(ret)), ret);
}

static int snapshot_lookup(struct vfs_tree *t, uint64_t dir, const char *name, size_t len,
			   struct vfs_entry *ret)
{
	return finish(t, manifest_child(manifest_of(t), dir, name, len, found_of(ret)), ret);
}

static int snapshot_resolve(struct vfs_tree *t, const char *path, size_t len, struct vfs_entry *ret)
{
	return finish(t, manifest_lookup(manifest_of(t), path, len, found_of(ret)), ret);
}

static int snapshot_readdir(struct vfs_tree *t, uint64_t dir, uint64_t from, struct vfs_entry *ret)
{
	return finish(t, manifest_next_child(manifest_of(t), dir, from, found_of(ret)), ret);
}

struct walk {
	struct vfs_tree *tree;
	vfs_visit_fn *visit;
	void *ctx;
};

static int on_entry(void *ctx, const struct manifest_found *f)
{
	const struct walk *w = ctx;
	struct vfs_attr attr;

	return w->visit(w->ctx, to_attr(w->tree, &f->e, &attr));
}

static int snapshot_walk(struct vfs_tree *t, uint64_t from, uint64_t end, vfs_visit_fn *visit, void *ctx)
{
	return manifest_scan(manifest_of(t), from, end, on_entry, &(struct walk){t, visit, ctx});
}

struct diff {
	struct vfs_tree *old, *new_;
	vfs_change_fn *change;
	void *ctx;
};

static int on_change(void *ctx, enum manifest_change kind, const struct manifest_entry *old,
		     const struct manifest_entry *new_)
{
	const struct diff *d = ctx;
	struct vfs_attr before, after;

	(void)kind;
	return d->change(d->ctx, to_attr(d->old, old, &before), to_attr(d->new_, new_, &after));
}

static int snapshot_diff(struct vfs_tree *old, struct vfs_tree *new_, vfs_change_fn *change, void *ctx,
			 struct err *err)
{
	const struct manifest_diff diff = {.change = on_change,
					   .ctx = &(struct diff){old, new_, change, ctx}};

	return manifest_diff_run(manifest_of(old), manifest_of(new_), &diff, err);
}

static int snapshot_open(struct vfs *fs, const struct vfs_entry *file, enum vfs_access access,
			 struct cache_object **ret, struct err *err)
{
	const struct vfs_snapshot *s = (struct vfs_snapshot *)fs;

	return s->open_object(s->ctx, file->e.config, (const void *)file->backend, access, ret, err);
}

const struct vfs_ops vfs_snapshot_ops = {
	.tree_open = snapshot_tree_open,
	.tree_close = snapshot_tree_close,
	.statfs = snapshot_statfs,
	.getattr = snapshot_getattr,
	.lookup = snapshot_lookup,
	.resolve = snapshot_resolve,
	.readdir = snapshot_readdir,
	.walk = snapshot_walk,
	.diff = snapshot_diff,
	.open = snapshot_open,
};
