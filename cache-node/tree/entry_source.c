/*
 * The entries of a tree as the sources of a plain copy.
 */
#include "cache-node/tree/backend.h"
#include "cache-node/tree/content.h"
#include "cache-node/tree/entry.h"
#include "cache-node/write/volume.h"
#include "common/base/mem.h"

struct tree_source {
	struct entry_source base;
	struct file_tree *tree;
	struct tree_entry found;
	struct tree_content *base_version; /* of a file that is being rewritten; else NULL */
	struct source_description *description;
	struct cancel_token *cancel;
	_Atomic uint64_t *bytes_read;
};

int tree_stat_with_rights(struct file_tree *t, const char *path, struct tree_entry *ret, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	int r = tree_stat(t, path, ret, err);

	if (r || !t->volume || !*path || !volume_needs_rights(t->volume, ret->a.record))
		return r;
	tree_entry_done(ret);
	r = volume_lookup_with_rights(t->volume, NS_ROOT, path, &reply);
	return r ? r : volume_entry_set(t, &reply, path, ret);
}

struct snapshot_entry tree_summarize(const struct tree_attr *a)
{
	const NsInode *n = a->record;
	uint32_t type = a->e.type == VFS_DIR ? S_IFDIR : a->e.type == VFS_SYMLINK ? S_IFLNK : S_IFREG;
	struct snapshot_entry e = {.path = a->e.path,
				   .target = type == S_IFLNK ? a->e.target : NULL,
				   .mode = n ? n->mode : type | a->e.mode,
				   .fields = !n && a->e.mode ? SNAPSHOT_MODE : 0,
				   .mtime_ns = a->e.mtime_ns,
				   .size = type == S_IFREG && !a->is_special ? a->e.size : 0};

	if (type == S_IFREG && (!n || (tree_is_stored(a) && !n->lease)))
		e.original = a->e.validator;
	if (!n)
		return e;
	e.uid = n->uid;
	e.gid = n->gid;
	e.device = n->device;
	e.hole_bytes = MIN(n->hole_bytes, e.size);
	e.fields = (n->defaults & NS_ATTR(MODE) ? 0u : SNAPSHOT_MODE) |
		   (n->defaults & NS_ATTR(UID) ? 0u : SNAPSHOT_UID) |
		   (n->defaults & NS_ATTR(GID) ? 0u : SNAPSHOT_GID);
	return e;
}

int tree_add_to_checksum(void *checksum, uint64_t offset, const uint8_t *bytes, uint32_t len,
			 UNUSED struct err *err)
{
	*(uint32_t *)checksum = crc32c(offset ? *(uint32_t *)checksum : 0, bytes, len);
	return 0;
}

int tree_read_chunks(struct file_tree *t, const struct tree_attr *a, struct cancel_token *cancel,
		     tree_chunk_fn *consume, void *ctx, struct err *err)
{
	CLEANUP(mem_free) void *buffer = mem_alloc(MIN(a->e.size, (uint64_t)VFS_READ_MAX) + 1);
	struct tree_file file = {0};
	int r = !buffer ? -ENOMEM : a->e.size ? tree_file_open(t, a, TREE_EXACT, &file, err) : 0;

	for (uint64_t at = 0; !r && at < a->e.size;) {
		uint32_t len = (uint32_t)MIN(a->e.size - at, (uint64_t)VFS_READ_MAX);

		r = cancel_is_requested(cancel) ? -ECANCELED : tree_file_read(&file, at, buffer, &len, err);
		if (!r)
			r = len ? consume(ctx, at, buffer, len, err) : -ESTALE;
		at += len;
	}
	tree_file_close(&file);
	return r == -ESTALE ? err_set(err, r, "it changed while it was being copied") : r;
}

static struct tree_source *source_of(struct entry_source *s)
{
	return CONTAINER_OF(s, struct tree_source, base);
}

static int describe(struct entry_source *base, struct err *err)
{
	struct tree_source *s = source_of(base);

	if (s->found.a.is_special)
		return err_set(err, -EOPNOTSUPP, "pipes, sockets and devices are not copied");
	int r = S_ISREG(base->entry.mode)
			? tree_describe_file(s->tree, &s->found.a, &s->description, &base->entry, err)
			: 0;
	return r == -ESTALE ? err_set(err, r, "it changed while it was being copied") : r;
}

static int read_content(struct entry_source *base, tree_chunk_fn *consume, void *ctx, struct err *err)
{
	struct tree_source *s = source_of(base);
	struct chunk_counter counter = {consume, ctx, s->bytes_read};

	return s->base_version
		       ? tree_content_each_chunk(s->base_version, s->cancel, tree_count_chunk, &counter, err)
		       : tree_read_chunks(s->tree, &s->found.a, s->cancel, tree_count_chunk, &counter, err);
}

int tree_count_chunk(void *counter, uint64_t offset, const uint8_t *bytes, uint32_t len, struct err *err)
{
	const struct chunk_counter *c = counter;

	*c->bytes += len;
	return c->consume(c->ctx, offset, bytes, len, err);
}

/* A file that is open for writing may have bytes that its record lacks. */
static bool share(struct entry_source *base, struct file_tree *t, struct tree_draft *draft)
{
	const struct tree_source *s = source_of(base);
	const struct tree_attr *a = &s->found.a;

	if (s->tree->volume != t->volume || s->base_version || tree_is_stored(a) || a->record->lease)
		return false;
	const struct tree_part original = tree_part_of(a);
	return tree_draft_join(draft, &original, 1) == 0;
}

static void free_source(struct entry_source *base)
{
	struct tree_source *s = source_of(base);

	(void)tree_content_free(s->base_version);
	tree_entry_done(&s->found);
	(void)mem_free(s->description);
	(void)mem_free(s);
}

int tree_open_entry(struct file_tree *t, const char *path, struct cancel_token *cancel,
		    _Atomic uint64_t *bytes_read, struct entry_source **ret, struct err *err)
{
	static const struct entry_source_ops ops = {describe, read_content, share, free_source};
	struct tree_source *s = mem_alloc(sizeof *s);

	if (!s)
		return err_set(err, -ENOMEM, "out of memory");
	*s = (struct tree_source){.base = {.ops = &ops, .omits_xattrs = true},
				  .tree = t,
				  .cancel = cancel,
				  .bytes_read = bytes_read};
	*ret = &s->base;
	const struct tree_attr *a = &s->found.a;
	int r = tree_stat_with_rights(t, path, &s->found, err);
	if (r || (r = tree_open_base_version(t, a, &s->base_version, err)) != 0)
		return r;
	s->base.entry = tree_summarize(a);
	if (s->base_version) {
		const struct snapshot_entry *closed = &tree_content_info(s->base_version)->entry;

		s->base.entry.size = closed->size;
		s->base.entry.hole_bytes = closed->hole_bytes;
	} else if (S_ISREG(s->base.entry.mode) && tree_is_stored(a)) {
		s->base.object = (struct source_original){
			.key = a->record->object->path, .size = a->e.size, .validator = a->e.validator};
		s->base.copy_inherits = !a->record->rights_pending && !a->headers && !a->record->n_xattrs;
	}
	return 0;
}
