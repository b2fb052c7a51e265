#include "cache-node/worker/listing.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/mem.h"
#include "common/dataset/glob.h"
#include "common/message.h"

/* A dataset opened for looking at one path. */
struct view {
	struct node_dataset *dataset;
	struct file_tree *tree;
	char *path;
	struct tree_entry found;
	struct node_dataset_access access;
	uint8_t ino_key[INO_KEY_BYTES];
};

/* view_close() follows in either case. */
static int view_open(struct view *v, struct volumes *volumes, struct node_dataset *d, uint64_t version,
		     ProtobufCBinaryData path, struct err *err)
{
	*v = (struct view){.dataset = d,
			   .path = mem_strndup(path.len ? (const char *)path.data : "", path.len)};
	ino_key_of(node_dataset_name(d), v->ino_key);
	node_dataset_access_get(d, &v->access);
	if (!v->path)
		return err_set(err, -ENOMEM, "out of memory");
	if (strlen(v->path) != path.len)
		return err_set(err, -ENOENT, "a path cannot contain a NUL byte");
	return tree_open(volumes, d, version, 0, &v->tree, err);
}

static void view_close(struct view *v)
{
	tree_entry_done(&v->found);
	(void)tree_close(v->tree);
	(void)mem_free(v->path);
}

/* ---- entries ---- */

static void describe_cached(struct view *v, const struct tree_attr *a, Larder__V1__Entry *out)
{
	static const char *const states[] = {
		[CACHE_ABSENT] = "absent", [CACHE_PARTIAL] = "partial", [CACHE_COMPLETE] = "complete"};
	CLEANUP(cache_put) struct cache_object *o = NULL;
	struct manifest_found object;

	tree_describe_object(a, &object);
	if (a->is_staged || !a->e.size) {
		out->cache_state = ns_text(a->is_staged ? "staged" : states[CACHE_COMPLETE]);
	} else if (node_dataset_object(v->dataset, a->e.config, &object, &o, NULL) == 0) {
		const struct cache_file_usage usage = cache_file_usage(o);
		out->cache_state = ns_text(states[usage.state]);
		out->cached_bytes = usage.bytes;
		out->tier = ns_text(usage.tier);
	}
}

void listing_describe(const struct vfs_attr *e, const uint8_t ino_key[INO_KEY_BYTES], Larder__V1__Entry *out)
{
	static const char *const kinds[] = {"none", "weak", "strong"};

	larder__v1__entry__init(out);
	out->inode = ino_of_path(ino_key, e->path, e->path_len);
	out->version = e->version;
	out->path.data = (uint8_t *)(uintptr_t)e->path;
	out->path.len = e->path_len;
	out->type = e->type == VFS_FILE      ? LARDER__V1__ENTRY__TYPE__FILE
		    : e->type == VFS_SYMLINK ? LARDER__V1__ENTRY__TYPE__SYMLINK
					     : LARDER__V1__ENTRY__TYPE__DIR;
	out->size = e->size;
	out->mtime_ns = e->mtime_ns;
	out->mode = e->mode;
	out->source = e->source;
	if (e->type == VFS_FILE) {
		out->key.data = (uint8_t *)(uintptr_t)e->key;
		out->key.len = e->key_len;
		out->validator.data = (uint8_t *)(uintptr_t)e->validator.bytes;
		out->validator.len = e->validator.len;
		out->validator_kind = (char *)(uintptr_t)
			kinds[e->validator.kind <= VALIDATOR_STRONG ? e->validator.kind : 0];
	}
	if (e->type == VFS_SYMLINK) {
		out->target.data = (uint8_t *)(uintptr_t)e->target;
		out->target.len = e->target_len;
	}
}

/* A message that the caller owns; NULL: out of memory. */
static Larder__V1__Entry *describe(struct view *v, const struct tree_attr *a)
{
	Larder__V1__Entry e;

	listing_describe(&a->e, v->ino_key, &e);
	e.inode = a->inode ? a->inode : e.inode;
	e.mode = a->has_own_mode ? a->e.mode : vfs_mode(&a->e, v->access.mode | v->access.mode_flags) & 07777;
	e.mtime_ns = tree_mtime(v->tree, a);
	if (a->is_special)
		e.type = LARDER__V1__ENTRY__TYPE__UNKNOWN;
	else if (a->e.type == VFS_FILE)
		describe_cached(v, a, &e);
	return message_copy(&e.base);
}

int listing_stat(struct volumes *volumes, struct node_dataset *d, uint64_t version,
		 const Larder__V1__PathRequest *q, Larder__V1__Entry **ret, struct err *err)
{
	struct view v;

	int r = view_open(&v, volumes, d, version, q->path, err);
	if (!r)
		r = tree_stat(v.tree, v.path, &v.found, err);
	if (!r && !(*ret = describe(&v, &v.found.a)))
		r = err_set(err, -ENOMEM, "out of memory");
	view_close(&v);
	return r;
}

/* ---- lists ---- */

struct lister {
	struct view v;
	const Larder__V1__PathRequest *request;
	bool (*send)(void *ctx, const Larder__V1__EntryBatch *batch);
	void *ctx;
	Larder__V1__Entry *entries[LISTING_BATCH];
	size_t count;
	uint64_t sent;
	bool refused;
};

static void flush(struct lister *l)
{
	Larder__V1__EntryBatch batch = LARDER__V1__ENTRY_BATCH__INIT;

	batch.n_entries = l->count;
	batch.entries = l->entries;
	if (l->count && !l->refused && !l->send(l->ctx, &batch))
		l->refused = true;
	for (size_t i = 0; i < l->count; i++)
		larder__v1__entry__free_unpacked(l->entries[i], NULL);
	l->count = 0;
}

static int add_entry(struct lister *l, const struct tree_attr *a)
{
	l->entries[l->count] = describe(&l->v, a);
	if (!l->entries[l->count])
		return -ENOMEM;
	l->count++;
	l->sent++;
	if (l->count == LISTING_BATCH)
		flush(l);
	return l->refused ? -ECANCELED : 0;
}

static int visit_match(void *ctx, const struct tree_attr *a)
{
	struct lister *l = ctx;
	const char *glob = l->v.path;

	if (!a->e.path_len)
		return TREE_DESCEND;
	int r = glob_match(glob, a->e.path, a->e.path_len) ? add_entry(l, a) : 0;
	return !r && a->e.type == VFS_DIR && glob_may_select_below(glob, a->e.path, a->e.path_len)
		       ? TREE_DESCEND
		       : r;
}

static int list_glob(struct lister *l, struct err *err)
{
	const char *glob = l->v.path, *wrong = glob_error(glob);

	if (wrong)
		return err_set(err, -EINVAL, "glob \"%s\": %s", glob, wrong);
	int r = tree_walk(l->v.tree, "", visit_match, l, err);
	return r || l->sent ? r
			    : err_set(err, -ENOENT, "nothing in %s matches \"%s\"",
				      node_dataset_name(l->v.dataset), glob);
}

/* A file is its own listing. */
static int visit_below(void *ctx, const struct tree_attr *a)
{
	struct lister *l = ctx;

	if (a->e.type == VFS_DIR && a->e.path_len == l->request->path.len)
		return TREE_DESCEND;
	int r = add_entry(l, a);
	return !r && l->request->recursive ? TREE_DESCEND : r;
}

int listing_run(struct volumes *volumes, struct node_dataset *d, uint64_t version,
		const Larder__V1__PathRequest *q,
		bool (*send)(void *ctx, const Larder__V1__EntryBatch *batch), void *ctx, struct err *err)
{
	struct lister l = {.request = q, .send = send, .ctx = ctx};

	int r = view_open(&l.v, volumes, d, version, q->path, err);
	if (!r)
		r = q->glob ? list_glob(&l, err) : tree_walk(l.v.tree, l.v.path, visit_below, &l, err);
	flush(&l);
	view_close(&l.v);
	return !r && l.refused ? -ECANCELED : r;
}

/* ---- bytes ---- */

static int send_range(struct tree_file *f, const Larder__V1__CatRequest *q,
		      bool (*send)(void *ctx, const Larder__V1__DataChunk *chunk), void *ctx, struct err *err)
{
	CLEANUP(mem_free) void *buffer = mem_alloc(VFS_READ_MAX);
	Larder__V1__DataChunk chunk = LARDER__V1__DATA_CHUNK__INIT;
	uint64_t left = q->length ? q->length : UINT64_MAX;

	for (uint64_t at = q->offset; buffer; at += chunk.data.len, left -= chunk.data.len) {
		uint32_t len = (uint32_t)MIN(left, VFS_READ_MAX - at % VFS_READ_MAX);
		int r = tree_file_read(f, at, buffer, &len, err);
		if (r || !len)
			return r;
		chunk.data = (ProtobufCBinaryData){len, buffer};
		if (!send(ctx, &chunk))
			return -ECANCELED;
	}
	return err_set(err, -ENOMEM, "out of memory");
}

int listing_cat(struct volumes *volumes, struct node_dataset *d, uint64_t version,
		const Larder__V1__CatRequest *q, bool (*send)(void *ctx, const Larder__V1__DataChunk *chunk),
		void *ctx, struct err *err)
{
	struct tree_file file = {0};
	struct view v;

	int r = view_open(&v, volumes, d, version, q->path, err);
	if (!r)
		r = tree_stat(v.tree, v.path, &v.found, err);
	if (!r)
		r = tree_file_open(v.tree, &v.found.a, 0, &file, err);
	if (!r && (r = send_range(&file, q, send, ctx, err)) == -ESTALE)
		tree_invalidate(v.tree, &v.found.a);
	tree_file_close(&file);
	view_close(&v);
	return r;
}
