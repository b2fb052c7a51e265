#include "cache-node/tree/content.h"

#include "cache-node/tree/backend.h"
#include "cache-node/write/committed.h"
#include "common/base/mem.h"
#include "common/message.h"
#include "common/source/web/response.h"

struct tree_content {
	struct file_tree *tree;
	struct tree_entry seen;
	struct content_info info;
	bool is_open;
	struct committed_file *committed; /* of a writable tree's regular file */
	char *key;                        /* of its object */
	struct source_description *description;
	struct tree_file file; /* of a read-only tree; opened by the first read */
};

static struct hash256 hash_object(const struct vfs_attr *e)
{
	const struct hash_part parts[] = {
		{&e->config, sizeof e->config},
		{&e->source, sizeof e->source},
		{&e->size, sizeof e->size},
		{e->key_len ? e->key : e->path, e->key_len ? e->key_len : e->path_len},
		{e->validator.bytes, e->validator.len}};

	return hash256_of_parts(parts, LENGTH(parts));
}

/* What was only read from the store can be evicted and imported again at any time, with another id and ctime. */
static bool is_only_imported(const NsInode *n)
{
	return !n->id || (n->imported_bytes && (!S_ISDIR(n->mode) || n->mtime != n->ctime));
}

uint64_t tree_fingerprint(const struct tree_attr *a)
{
	static const uint8_t key[16];
	const NsInode *n = a->record;

	if (n && !is_only_imported(n)) {
		const uint64_t fields[] = {ns_file_id(n), n->version, (uint64_t)n->ctime, n->size,
					   n->unfinished != 0};

		return siphash24(key, fields, sizeof fields);
	}
	if (a->e.type != VFS_FILE)
		return a->e.type == VFS_DIR ? 1 : siphash24(key, a->e.target, a->e.target_len);
	return siphash24(key, a->e.validator.bytes, a->e.validator.len) + a->e.size;
}

int tree_stat_committed(struct file_tree *t, const char *path, struct tree_entry *ret, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	if (!t->volume)
		return tree_stat(t, path, ret, err);
	int r = volume_lookup_committed(t->volume, path, &found);
	r = volume_lacks_path(r) ? -ENOENT : r ? r : volume_entry_set(t, &found, path, ret);
	return tree_explain(t, path, r, &(struct err){0}, err);
}

struct tree_content *tree_content_new(struct file_tree *t, const struct tree_attr *a)
{
	CLEANUP(tree_content_free) struct tree_content *c = mem_calloc(1, sizeof *c);
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	if (!c)
		return NULL;
	c->tree = t;
	c->info.fingerprint = tree_fingerprint(a);
	if (a->record) {
		NsInode record = *a->record;

		reply = message_copy(&((NsReply){NS_INIT(reply), .inode = &record}).base);
	}
	int r = !a->record ? tree_entry_set(&c->seen, a)
		: reply    ? volume_entry_set(t, &reply, a->e.path, &c->seen)
			   : -ENOMEM;
	return r ? NULL : TAKE(c);
}

struct tree_content *tree_content_free(struct tree_content *c)
{
	if (!c)
		return NULL;
	(void)committed_free(c->committed);
	tree_file_close(&c->file);
	tree_entry_done(&c->seen);
	(void)mem_free(c->info.entry.xattrs);
	(void)mem_free(c->key);
	(void)mem_free(c->description);
	return mem_free(c);
}

/* ---- opening ---- */

static void open_read_only(struct tree_content *c)
{
	const struct vfs_attr *e = &c->seen.a.e;

	c->info.entry = tree_summarize(&c->seen.a);
	c->info.entry.fields |= SNAPSHOT_TIMES;
	c->info.entry.atime_ns = c->info.entry.mtime_ns = tree_mtime(c->tree, &c->seen.a);
	if (e->type != VFS_FILE || !e->validator.kind)
		return;
	c->info.object = (struct source_original){
		.key = e->key_len ? e->key : e->path, .size = e->size, .validator = e->validator};
	c->info.source = e->source;
	c->info.identity = hash_object(e);
}

/* The store is asked for the mode, which may also turn a file into a symbolic link. */
static int read_rights(struct tree_content *c, struct err *err)
{
	struct tree_entry now = {0};
	const struct tree_attr *seen = &c->seen.a;
	int r = tree_stat_with_rights(c->tree, seen->e.path, &now, err);

	if (r == -ENOENT || (!r && now.a.e.type != seen->e.type) ||
	    (!r && seen->e.type == VFS_FILE && tree_fingerprint(&now.a) != c->info.fingerprint))
		r = -ESTALE;
	tree_entry_done(r ? &now : &c->seen);
	if (!r)
		c->seen = now;
	return r;
}

static int describe_record(struct tree_content *c)
{
	const NsInode *n = c->seen.a.record;
	struct snapshot_entry *e = &c->info.entry;

	*e = tree_summarize(&c->seen.a);
	e->fields |= SNAPSHOT_TIMES;
	e->atime_ns = n->atime;
	e->link = n->link_id;
	e->xattrs = n->n_xattrs ? mem_calloc(n->n_xattrs, sizeof *e->xattrs) : NULL;
	for (; e->xattrs && e->xattr_count < n->n_xattrs; e->xattr_count++) {
		const NsXattr *x = n->xattrs[e->xattr_count];

		e->xattrs[e->xattr_count] = (struct snapshot_xattr){x->name, x->value.data, x->value.len};
	}
	return e->xattr_count == n->n_xattrs ? 0 : -ENOMEM;
}

/* The content may be that of a base, with another size and time than the entry has. */
static int describe_data(struct tree_content *c)
{
	const NsInode *n = committed_inode(c->committed), *seen = c->seen.a.record;
	const uint64_t version[] = {ns_file_id(n), n->version, n->size};
	char key[VFS_PATH_MAX + 1];
	struct tree_attr a;

	c->info.has_parallel_reads = true;
	c->info.entry.size = n->size;
	c->info.entry.hole_bytes = MIN(n->hole_bytes, n->size);
	c->info.entry.original = (struct validator){0};
	c->info.identity = hash256_of(version, sizeof version);
	if (seen->unfinished && ns_file_id(n) != ns_file_id(seen))
		c->info.entry.mtime_ns = n->mtime;
	if (!n->whole || !n->object || n->size != n->object->size ||
	    volume_attr_of(c->tree, n, "", key, &a) != 0 || !a.e.validator.kind)
		return 0;
	if (is_only_imported(n))
		c->info.identity = hash_object(&a.e);
	c->info.entry.original = a.e.validator;
	c->info.object = (struct source_original){
		.key = c->key = mem_strdup(key), .size = n->size, .validator = a.e.validator};
	return c->key ? 0 : -ENOMEM;
}

static int open_writable(struct tree_content *c, struct err *err)
{
	struct volume *v = c->tree->volume;
	int r = *c->seen.a.e.path && volume_needs_rights(v, c->seen.a.record) ? read_rights(c, err) : 0;

	if (r || (r = describe_record(c)) != 0 || !S_ISREG(c->seen.a.record->mode))
		return r;
	r = committed_open(v, c->seen.a.record, &c->committed);
	return r ? r : describe_data(c);
}

int tree_content_open(struct tree_content *c, struct err *err)
{
	int r = 0;

	if (c->is_open)
		return 0;
	c->info.config = c->seen.a.e.config;
	if (c->tree->volume)
		r = open_writable(c, err);
	else
		open_read_only(c);
	c->is_open = !r;
	return tree_name_cause(c->tree, r, err);
}

const struct content_info *tree_content_info(const struct tree_content *c)
{
	return &c->info;
}

/* ---- data ---- */

int tree_content_clone(struct tree_content *c, bool may_copy, struct cancel_token *cancel, struct err *err)
{
	int r = c->committed ? committed_clone(c->committed, may_copy, cancel, err) : -EXDEV;

	c->info.is_cloned = !r;
	return r;
}

int tree_content_read(struct tree_content *c, uint64_t offset, void *buffer, size_t len, struct err *err)
{
	uint32_t count = (uint32_t)len;

	if (c->committed)
		return tree_name_cause(c->tree, committed_read(c->committed, offset, buffer, count, err),
				       err);
	int r = c->file.ops ? 0 : tree_file_open(c->tree, &c->seen.a, TREE_EXACT, &c->file, err);
	if (!r)
		r = tree_file_read(&c->file, offset, buffer, &count, err);
	return r || count == len ? r : -ESTALE;
}

int tree_content_each_chunk(struct tree_content *c, struct cancel_token *cancel, tree_chunk_fn *consume,
			    void *ctx, struct err *err)
{
	uint64_t size = c->info.entry.size;
	CLEANUP(mem_free) void *buffer = mem_alloc(MIN(size, (uint64_t)VFS_READ_MAX) + 1);
	int r = buffer ? 0 : -ENOMEM;

	for (uint64_t at = 0; !r && at < size; at += VFS_READ_MAX) {
		uint32_t len = (uint32_t)MIN(size - at, (uint64_t)VFS_READ_MAX);

		r = cancel_is_requested(cancel) ? -ECANCELED : tree_content_read(c, at, buffer, len, err);
		if (!r)
			r = consume(ctx, at, buffer, len, err);
	}
	return r;
}

bool tree_content_share(struct tree_content *c, struct file_tree *t, struct tree_draft *draft)
{
	return c->committed && t->volume == c->tree->volume &&
	       committed_copy_to(c->committed, draft->file, true, false, NULL, NULL) > 0;
}

int tree_content_describe(struct tree_content *c, struct snapshot_entry *e, struct err *err)
{
	char key[VFS_PATH_MAX + 1];
	struct tree_attr a = c->seen.a;
	size_t len;
	int r = c->committed ? volume_attr_of(c->tree, committed_inode(c->committed), a.e.path, key, &a) : 0;

	c->description = mem_free(c->description);
	if (r || (r = tree_describe_file(c->tree, &a, &c->description, e, err)) != 0)
		return r;
	const char *id = c->description ? c->description->version_id : NULL;
	c->info.version = s3_version_of(&c->info.object.validator, &len) ? c->info.object.validator
			  : id ? s3_version_validator(id, strlen(id))
			       : (struct validator){0};
	return 0;
}

int tree_open_base_version(struct file_tree *t, const struct tree_attr *a, struct tree_content **ret,
			   struct err *err)
{
	CLEANUP(tree_content_free) struct tree_content *c = NULL;
	struct tree_entry committed = {0};

	if (!a->record || !a->record->unfinished)
		return 0;
	int r = tree_stat_committed(t, a->e.path, &committed, err);
	if (!r)
		r = (c = tree_content_new(t, &committed.a)) ? tree_content_open(c, err) : -ENOMEM;
	/* Until the rewrite is first committed, the masters' own record is that of the last closed version. */
	if (!r && c->committed && committed.a.record &&
	    (!committed.a.record->unfinished ||
	     ns_file_id(committed_inode(c->committed)) != ns_file_id(committed.a.record)))
		*ret = TAKE(c);
	tree_entry_done(&committed);
	return r == -ESTALE ? err_set(err, r, "it changed while it was being copied") : r;
}

/* If it is being rewritten, its last closed version counts. */
bool tree_is_unfinished_commit_file(struct file_tree *t, const struct tree_attr *a)
{
	CLEANUP(tree_content_free) struct tree_content *base = NULL;

	return a->record && a->record->unfinished && tree_is_commit_file(t, a->e.path) &&
	       tree_open_base_version(t, a, &base, NULL) == 0 && !base;
}

int tree_read_ancestors(struct file_tree *t, const char *path, struct snapshot_ancestor **ret,
			size_t *ret_count, struct err *err)
{
	int r = (*ret = mem_calloc(strlen(path) / 2 + 1, sizeof **ret)) ? 0 : -ENOMEM;

	*ret_count = 0;
	for (const char *end = *path ? path : NULL; !r && end; end = strchr(end + 1, '/')) {
		CLEANUP(free_str) char *parent = mem_strndup(path, (size_t)(end - path));
		struct tree_entry found = {0};

		r = parent ? tree_stat_with_rights(t, parent, &found, err) : -ENOMEM;
		if (!r) {
			const struct snapshot_entry e = tree_summarize(&found.a);

			(*ret)[(*ret_count)++] =
				(struct snapshot_ancestor){e.mode & 07777, e.uid, e.gid, e.fields};
		}
		tree_entry_done(&found);
	}
	return r;
}

void tree_content_expire(struct tree_content *c)
{
	if (c->committed)
		committed_expire(c->committed);
	else if (!c->tree->volume)
		tree_invalidate(c->tree, &c->seen.a);
}

bool tree_lacks_space(struct file_tree *t, int64_t *mark)
{
	uint64_t used, room, files;

	if (!t->volume)
		return false;
	volume_space(t->volume, &used, &room, &files);
	return volume_room_was_wanted(t->volume, mark) || room < 2 * (uint64_t)VOLUME_IO_MAX;
}

bool tree_content_holds_space(struct tree_content *c)
{
	return c->committed && committed_holds_space(c->committed);
}
