#include "cache-node/tree/entry_copy.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/tree/backend.h"
#include "cache-node/tree/change.h"
#include "cache-node/write/volume.h"
#include "common/base/mem.h"
#include "common/message.h"

#define DEFAULT_RIGHTS (NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID))
#define FIELDS_MAX     64u /* of Headers.other that are kept */
#define TRY_NEXT       1   /* as a result: this method cannot make the copy, and has changed nothing */

bool tree_copies_in_store(const struct file_tree *from, const struct file_tree *to, const struct tree_attr *a)
{
	return from->volume == to->volume && a->e.type == VFS_FILE && a->e.size && tree_is_stored(a);
}

bool tree_is_commit_file(struct file_tree *t, const char *path)
{
	return volume_is_commit_file(t->volume, path);
}

int tree_make_parents(struct file_tree *t, const char *path, struct err *err)
{
	char parent[VFS_PATH_MAX + 1];

	for (const char *slash = path; (slash = strchr(slash, '/')); slash++) {
		NsInode attributes = {NS_INIT(inode), .mode = S_IFDIR, .defaults = DEFAULT_RIGHTS};
		CLEANUP(ns_reply_free) NsReply *reply = NULL;

		(void)snprintf(parent, sizeof parent, "%.*s", (int)(slash - path), path);
		int r = volume_lookup(t->volume, NS_ROOT, parent, &reply);
		if (!r && !S_ISDIR(reply->inode->mode))
			r = -ENOTDIR;
		if (r == -ENOENT) {
			reply = ns_reply_free(reply);
			r = volume_make_node(t->volume, NULL, (struct volume_name){NS_ROOT, parent},
					     &attributes, &reply);
		}
		if (r && r != -EEXIST)
			return err_set(err, r, "cannot create the directory /%.300s: %s", parent,
				       err_text(r));
	}
	return 0;
}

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

/* The type, mode and owner for the copy of @a. It borrows from @a. */
static NsInode attributes_of(const struct tree_attr *a)
{
	uint32_t type = a->e.type == VFS_DIR ? S_IFDIR : a->e.type == VFS_SYMLINK ? S_IFLNK : S_IFREG;
	NsInode n = {NS_INIT(inode), .mode = type | a->e.mode, .defaults = DEFAULT_RIGHTS};

	if (a->record) {
		n.uid = a->record->uid;
		n.gid = a->record->gid;
		n.defaults = a->record->defaults & DEFAULT_RIGHTS;
	} else if (a->e.mode) {
		n.defaults &= ~(uint32_t)NS_ATTR(MODE);
	}
	if (type == S_IFLNK)
		n.target = ns_text(a->e.target);
	return n;
}

/* ---- headers ---- */

/* The namespace does not need them for a file without its own mode or owner. */
bool tree_copy_needs_headers(const struct tree_attr *a)
{
	return a->headers || attributes_of(a).defaults != DEFAULT_RIGHTS;
}

struct copy_headers {
	NsHeaders headers;
	ProtobufCMessage *stored; /* owned; may be NULL */
	struct tree_rights rights;
	char *metadata[2 * (SOURCE_METADATA_MAX + NS_RIGHTS)], *other[2 * FIELDS_MAX];
};

/* For CLEANUP(copy_headers). */
static void cleanup_copy_headers(struct copy_headers *h)
{
	(void)message_free(h->stored);
}

static void add_pair(char **list, size_t *count, size_t room, const char *name, const char *value)
{
	if (*count + 2 > room)
		return;
	list[(*count)++] = ns_text(name);
	list[(*count)++] = ns_text(value);
}

static bool has_own_right(const struct tree_rights *rights, const char *name)
{
	for (size_t i = 0; i < NS_RIGHTS; i++)
		if (*rights->items[i].value && strcmp(rights->items[i].name, name) == 0)
			return true;
	return false;
}

/* Takes the headers of the original, with its current mode and owner. Its storage class and encryption key may not exist in the
 * store of another dataset, which therefore gets only the content type and the metadata. */
static int choose_headers(const struct entry_copy *q, const struct tree_attr *a, struct copy_headers *ret,
			  struct err *err)
{
	NsHeaders *stored = NULL, *h = &ret->headers;
	int r = a->is_staged || !a->stored_size
			? 0
			: tree_stored_headers(q->from_tree, a, HEADERS_CURRENT, &stored, err);
	const NsHeaders *from = stored ? stored : a->headers;

	ret->stored = stored ? &stored->base : NULL;
	*h = (NsHeaders){NS_INIT(headers), .metadata = ret->metadata, .other = ret->other};
	tree_rights_of(a, &ret->rights);
	for (size_t i = 0; i < NS_RIGHTS; i++)
		if (*ret->rights.items[i].value)
			add_pair(h->metadata, &h->n_metadata, LENGTH(ret->metadata),
				 ret->rights.items[i].name, ret->rights.items[i].value);
	if (r || !from)
		return r;
	h->content_type = from->content_type;
	for (size_t i = 0; i + 1 < from->n_metadata; i += 2)
		if (!has_own_right(&ret->rights, from->metadata[i]))
			add_pair(h->metadata, &h->n_metadata, LENGTH(ret->metadata), from->metadata[i],
				 from->metadata[i + 1]);
	for (size_t i = 0; q->from_tree->volume == q->to_tree->volume && i + 1 < from->n_other; i += 2)
		if (strcmp(from->other[i], HEADERS_VERSION) != 0 &&
		    strcmp(from->other[i], HEADERS_PARTS) != 0)
			add_pair(h->other, &h->n_other, LENGTH(ret->other), from->other[i],
				 from->other[i + 1]);
	return 0;
}

/* ---- the methods ---- */

/* Without @h, the store gives the copy the headers of the original. */
static int copy_in_store(const struct entry_copy *q, const struct tree_attr *a, struct copy_headers *h,
			 struct err *err)
{
	const struct tree_change change = {.key = q->to,
					   .if_absent = true,
					   .copy_of = a,
					   .headers = h ? &h->headers : NULL,
					   .replaces_headers = h && h->rights.is_pending};
	struct err why = {0};

	if (!tree_copies_in_store(q->from_tree, q->to_tree, a) || !tree_can_hold_key(q->to, strlen(q->to)))
		return TRY_NEXT;
	int r = tree_put(q->to_tree, &change, &(int64_t){0}, &why);
	return r == -EOPNOTSUPP || r == -ESTALE ? TRY_NEXT : r ? err_copy(err, r, &why) : 0;
}

/* A file that is open for writing may have bytes that its record lacks. */
static bool share_staged_data(const struct entry_copy *q, const struct tree_attr *a, struct tree_draft *draft)
{
	if (q->from_tree->volume != q->to_tree->volume || !a->e.size || tree_is_stored(a) || a->record->lease)
		return false;
	const struct tree_part original = tree_part_of(a);
	return tree_draft_join(draft, &original, 1) == 0;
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

struct draft_writer {
	struct tree_draft *draft;
	_Atomic uint64_t *bytes_read;
};

static int write_chunk(void *writer, uint64_t offset, const uint8_t *bytes, uint32_t len,
		       UNUSED struct err *err)
{
	const struct draft_writer *w = writer;
	int r = tree_draft_write(w->draft, offset, bytes, len);

	*w->bytes_read += r ? 0 : len;
	return r;
}

/* The copy is written without a name, and then published like a file that was closed on a mount. */
static int copy_by_draft(const struct entry_copy *q, const struct tree_attr *a, NsHeaders *headers,
			 enum copy_method *ret, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *created = NULL;
	CLEANUP(ns_reply_free) NsReply *published = NULL;
	struct volume *v = q->to_tree->volume;
	NsInode attributes = attributes_of(a);
	struct tree_draft draft = {0};

	int r = volume_create_file(v, NULL, (struct volume_name){0}, &attributes, &created, &draft.file);
	if (r)
		return r;
	draft.inode = created->inode->id;
	volume_file_note_path(draft.file, q->to);
	*ret = share_staged_data(q, a, &draft) ? COPY_SHARED : COPY_THROUGH_NODE;
	r = *ret == COPY_SHARED ? 0
				: tree_read_chunks(q->from_tree, a, q->cancel, write_chunk,
						   &(struct draft_writer){&draft, q->bytes_read}, err);
	if (!r)
		r = volume_sync(draft.file);
	const struct key_change change = {.kind = KEY_PUT_FILE,
					  .name = {NS_ROOT, q->to},
					  .file = draft.inode,
					  .headers = headers,
					  .if_absent = true};
	if (!r)
		r = volume_change_key(v, &change, &published);
	tree_draft_close(&draft);
	return r;
}

static int create_copy(const struct entry_copy *q, const struct tree_attr *a, enum copy_method *ret,
		       struct err *err)
{
	CLEANUP(copy_headers) struct copy_headers headers = {0};
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsInode attributes = attributes_of(a);

	*ret = a->e.type == VFS_FILE ? COPY_IN_STORE : COPY_NO_CONTENT;
	if (a->is_special)
		return err_set(err, -EOPNOTSUPP, "pipes, sockets and devices are not copied");
	if (a->e.type != VFS_FILE)
		return volume_make_node(q->to_tree->volume, NULL, (struct volume_name){NS_ROOT, q->to},
					&attributes, &reply);
	bool is_plain = !tree_copy_needs_headers(a);
	int r = is_plain ? copy_in_store(q, a, NULL, err) : TRY_NEXT;
	if (r == TRY_NEXT && (r = choose_headers(q, a, &headers, err)) == 0)
		r = is_plain ? TRY_NEXT : copy_in_store(q, a, &headers, err);
	return r == TRY_NEXT ? copy_by_draft(q, a, &headers.headers, ret, err) : r;
}

/* ---- existing names ---- */

/* Only an ETag that is a digest says something about two objects. Other validators, such as a generation, are times. */
static bool has_same_digest(const struct entry_copy *q, const struct tree_attr *a, const struct tree_attr *b)
{
	enum { MD5_DIGITS = 32 };
	const struct validator *v = &a->e.validator;

	if (q->from_tree->volume != q->to_tree->volume || !tree_is_stored(a) || !tree_is_stored(b) ||
	    a->record->lease || b->record->lease || v->kind != VALIDATOR_STRONG || v->len < MD5_DIGITS)
		return false;
	for (size_t i = 0; i < MD5_DIGITS; i++)
		if (!isxdigit(v->bytes[i]))
			return false;
	return validator_equal(v, &b->e.validator);
}

struct comparison {
	struct tree_file existing;
	uint8_t *buffer;
};

static int compare_chunk(void *comparison, uint64_t offset, const uint8_t *bytes, uint32_t len,
			 struct err *err)
{
	struct comparison *c = comparison;
	uint32_t found = len;
	int r = tree_file_read(&c->existing, offset, c->buffer, &found, err);

	return r ? r : found == len && memcmp(c->buffer, bytes, len) == 0 ? 0 : -EEXIST;
}

/* The files have the same size. -EEXIST without a message if they differ. */
static int compare_files(const struct entry_copy *q, const struct tree_attr *a,
			 const struct tree_attr *existing, struct err *err)
{
	if (!a->e.size || has_same_digest(q, a, existing))
		return 0;
	CLEANUP(mem_free) void *buffer = mem_alloc(MIN(a->e.size, (uint64_t)VFS_READ_MAX));
	struct comparison c = {.buffer = buffer};
	int r = buffer ? tree_file_open(q->to_tree, existing, TREE_EXACT, &c.existing, err) : -ENOMEM;

	if (!r)
		r = tree_read_chunks(q->from_tree, a, q->cancel, compare_chunk, &c, err);
	tree_file_close(&c.existing);
	return r == -ENOENT ? err_set(err, -ESTALE, "it was deleted while it was being compared") : r;
}

/* Returns 0 if q->to exists and has the type and content of @a, -EEXIST if it differs, or -ENOENT. */
static int compare_existing(const struct entry_copy *q, const struct tree_attr *a, struct err *err)
{
	struct tree_entry found = {0};
	struct err why = {0};
	int r = tree_stat_with_rights(q->to_tree, q->to, &found, &why);
	const struct vfs_attr *e = &found.a.e;

	if (!r && (e->type != a->e.type || found.a.is_special != a->is_special ||
		   (e->type == VFS_FILE && e->size != a->e.size) ||
		   (e->type == VFS_SYMLINK && strcmp(e->target, a->e.target) != 0)))
		r = -EEXIST;
	if (!r && e->type == VFS_FILE)
		r = compare_files(q, a, &found.a, &why);
	tree_entry_done(&found);
	if (r == -EEXIST)
		return err_set(err, r, "/%.300s exists and differs, and was not replaced", q->to);
	return r && r != -ENOENT ? err_copy(err, r, &why) : r;
}

int tree_copy_entry(const struct entry_copy *q, enum copy_method *ret, struct err *err)
{
	struct tree_entry original = {0};
	int r = tree_stat_with_rights(q->from_tree, q->from, &original, err);

	*ret = COPY_EXISTED;
	if (!r && (r = q->expects_absent ? -ENOENT : compare_existing(q, &original.a, err)) == -ENOENT) {
		struct err why = {0};

		r = create_copy(q, &original.a, ret, &why);
		if (r == -EEXIST) { /* another writer was faster */
			int compared = compare_existing(q, &original.a, &why);

			*ret = COPY_EXISTED;
			r = compared == -ENOENT ? r : compared;
		}
		if (r)
			(void)err_copy(err, tree_name_cause(q->to_tree, r, &why), &why);
	}
	tree_entry_done(&original);
	return r;
}
