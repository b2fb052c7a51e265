#include "cache-node/tree/restore.h"

#include <stdio.h>

#include "cache-node/tree/backend.h"
#include "cache-node/write/direct.h"
#include "common/base/mem.h"
#include "common/message.h"

static int differs(const char *path, struct err *err)
{
	return err_set(err, -EEXIST,
		       "/%.300s exists and differs, and was not replaced; restore to another path", path);
}

static NsInode attributes_of(const struct snapshot_entry *e)
{
	return (NsInode){NS_INIT(inode),
			 .mode = e->mode,
			 .uid = e->uid,
			 .gid = e->gid,
			 .device = e->device,
			 .mtime = e->mtime_ns,
			 .atime = e->atime_ns,
			 .target = ns_text(e->target ? e->target : ""),
			 .defaults = (e->fields & SNAPSHOT_MODE ? 0 : NS_ATTR(MODE)) |
				     (e->fields & SNAPSHOT_UID ? 0 : NS_ATTR(UID)) |
				     (e->fields & SNAPSHOT_GID ? 0 : NS_ATTR(GID))};
}

/* Returns 0 if @path has the type, size and link target of @e, -EEXIST if it differs, or -ENOENT. @ret_inode may be NULL. */
static int compare_existing(struct file_tree *t, const char *path, const struct snapshot_entry *e,
			    uint64_t *ret_inode, struct err *err)
{
	struct tree_entry found = {0};
	struct err why = {0};
	int r = tree_stat_with_rights(t, path, &found, &why);
	const NsInode *n = found.a.record;

	if (r && r != -ENOENT)
		(void)err_copy(err, r, &why);
	if (!r && ((n->mode & S_IFMT) != (e->mode & S_IFMT) ||
		   (S_ISLNK(e->mode) && strcmp(n->target, e->target) != 0) ||
		   (S_ISREG(e->mode) && n->size != e->size)))
		r = differs(path, err);
	if (!r && ret_inode)
		*ret_inode = ns_file_id(n);
	tree_entry_done(&found);
	return r;
}

static int add_to_checksum(void *checksum, UNUSED uint64_t offset, const uint8_t *bytes, uint32_t len,
			   UNUSED struct err *err)
{
	*(uint32_t *)checksum = crc32c(*(uint32_t *)checksum, bytes, len);
	return 0;
}

static bool is_original_object(const struct entry_restore *q, const struct tree_attr *a)
{
	return q->is_original_path && q->entry->original.kind && tree_is_stored(a) && !a->record->lease &&
	       validator_equal(&a->e.validator, &q->entry->original);
}

/* As compare_existing(), but a file must also have the content of q->entry. An equal time does not show that. */
static int compare_content(const struct entry_restore *q, const char *path, uint64_t *ret_inode,
			   struct err *err)
{
	struct tree_entry found = {0};
	uint32_t has = 0, wanted = 0;
	int r = compare_existing(q->tree, path, q->entry, ret_inode, err);

	if (r || !S_ISREG(q->entry->mode) || !q->entry->size)
		return r;
	r = q->checksum ? tree_stat(q->tree, path, &found, err) : -EEXIST;
	if (!r && (found.a.e.type != VFS_FILE || found.a.e.size != q->entry->size))
		r = -EEXIST;
	if (!r && !is_original_object(q, &found.a) &&
	    (r = tree_read_chunks(q->tree, &found.a, q->cancel, add_to_checksum, &has, err)) == 0)
		r = q->checksum(q->ctx, &wanted, err);
	tree_entry_done(&found);
	return r == -EEXIST || (!r && has != wanted) ? differs(path, err) : r;
}

static int set_times(struct volume *v, uint64_t inode, const struct snapshot_entry *e)
{
	NsInode attributes = attributes_of(e);

	return e->fields & SNAPSHOT_TIMES
		       ? volume_set_attributes(v, NULL, inode, &attributes, NS_ATTR(MTIME) | NS_ATTR(ATIME))
		       : 0;
}

static int set_xattrs(struct volume *v, uint64_t inode, const struct snapshot_entry *e)
{
	int r = 0;

	for (size_t i = 0; !r && i < e->xattr_count; i++) {
		NsXattr x = {NS_INIT(xattr), .name = ns_text(e->xattrs[i].name)};

		x.value = (ProtobufCBinaryData){e->xattrs[i].len, (uint8_t *)ns_text(e->xattrs[i].value)};
		r = volume_set_xattr(v, NULL, inode, &x, 0);
	}
	return r;
}

static int create_node(const struct entry_restore *q)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct volume *v = q->tree->volume;
	NsInode attributes = attributes_of(q->entry);
	int r = volume_make_node(v, NULL, (struct volume_name){NS_ROOT, q->path}, &attributes, &reply);

	if (!r && !S_ISDIR(attributes.mode))
		r = set_times(v, reply->inode->id, q->entry);
	return r ? r : set_xattrs(v, reply->inode->id, q->entry);
}

/* The file is written without a name, so that it appears only when it is whole. */
static int create_file(const struct entry_restore *q, enum copy_method *ret, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *created = NULL;
	CLEANUP(ns_reply_free) NsReply *published = NULL;
	struct volume *v = q->tree->volume;
	NsInode attributes = attributes_of(q->entry);
	struct tree_draft draft = {0};

	int r = volume_create_file(v, NULL, (struct volume_name){0}, &attributes, &created, &draft.file);
	if (r)
		return r;
	draft.inode = created->inode->id;
	volume_file_note_path(draft.file, q->path);
	r = q->fill(q->ctx, &draft, err);
	*ret = r > 0 ? COPY_SHARED : COPY_THROUGH_NODE;
	if (r >= 0 && (r = set_times(v, draft.inode, q->entry)) == 0 && (r = volume_sync(draft.file)) == 0)
		r = set_xattrs(v, draft.inode, q->entry);
	if (!r)
		r = volume_change_key(v,
				      &(struct key_change){.kind = KEY_PUT_FILE,
							   .name = {NS_ROOT, q->path},
							   .file = draft.inode,
							   .if_absent = true},
				      &published);
	tree_draft_close(&draft);
	return r;
}

/* -EXDEV if the first name is not the restored file, or the dataset has no hard links. */
static int create_link(const struct entry_restore *q)
{
	CLEANUP(ns_reply_free) NsReply *parent = NULL;
	CLEANUP(ns_reply_free) NsReply *linked = NULL;
	const char *slash = strrchr(q->path, '/');
	char directory[VFS_PATH_MAX + 1];
	uint64_t inode;

	int r = q->expects_absent || !q->checksum
			? compare_existing(q->tree, q->first_link, q->entry, &inode, NULL)
			: compare_content(q, q->first_link, &inode, &(struct err){0});
	if (r)
		return r == -ENOENT || r == -EEXIST ? -EXDEV : r;
	(void)snprintf(directory, sizeof directory, "%.*s", slash ? (int)(slash - q->path) : 0, q->path);
	r = volume_lookup(q->tree->volume, NS_ROOT, directory, &parent);
	return r ? r
		 : volume_link(q->tree->volume, NULL, inode, parent->inode->id, slash ? slash + 1 : q->path,
			       &linked);
}

int tree_restore_entry(const struct entry_restore *q, enum copy_method *ret, struct err *err)
{
	struct err why = {0};
	int r = q->expects_absent ? -ENOENT : compare_content(q, q->path, NULL, err);

	*ret = COPY_EXISTED;
	if (r != -ENOENT)
		return r;
	*ret = COPY_NO_CONTENT;
	r = !S_ISREG(q->entry->mode) ? create_node(q) : q->first_link ? create_link(q) : -EXDEV;
	if (r == -EXDEV && S_ISREG(q->entry->mode))
		r = create_file(q, ret, &why);
	if (r == -EEXIST) { /* another writer was faster */
		*ret = COPY_EXISTED;
		r = compare_content(q, q->path, NULL, err);
		return r == -ENOENT ? differs(q->path, err) : r;
	}
	return r ? err_copy(err, tree_name_cause(q->tree, r, &why), &why) : 0;
}

int tree_restore_times(struct file_tree *t, const char *path, const struct snapshot_entry *e, struct err *err)
{
	uint64_t inode;
	int r = compare_existing(t, path, e, &inode, err);

	return r ? r : tree_name_cause(t, set_times(t->volume, inode, e), err);
}

/* Whether the file @a is that version, or a copy that @q has made of it. */
static int is_version(const struct tree_attr *a, const struct direct_request *q,
		      const struct source_writer *writer, const struct source_description *d, struct err *err)
{
	char tag[SOURCE_TAG_MAX + 1];
	struct source_object now;

	if (a->e.type != VFS_FILE || a->is_staged || a->e.size != d->object.size || !a->e.key_len)
		return 0;
	if (!a->e.size || (a->e.validator.kind && validator_equal(&a->e.validator, &d->object.validator)))
		return 1;
	volume_direct_tag(q, tag);
	int r = source_head(writer, a->e.key, &now, err);
	return r ? r : strcmp(now.tag, tag) == 0;
}

int tree_restore_version(struct file_tree *t, const char *path, const struct source_original *from,
			 const struct source_writer *writer, const struct source_description *d,
			 enum copy_method *ret, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	NsHeaders *headers = vfs_headers_of(d, true, false);
	CLEANUP(message_free) ProtobufCMessage *owner = headers ? &headers->base : NULL;
	uint8_t validator[VALIDATOR_BYTES_MAX + 1];
	char id[VALIDATOR_BYTES_MAX + 1];
	const NsObject object = {NS_INIT(object), .path = ns_text(from->key), .size = from->size,
				 .validator = ns_validator_encode(&from->validator, validator)};
	const struct direct_request q = {.key = path,
					 .if_absent = true,
					 .copy_of = &object,
					 .copies_version = true,
					 .headers = headers,
					 .replaces_headers = true,
					 .request_id = id};
	struct tree_entry found = {0};
	struct err why = {0};

	(void)snprintf(id, sizeof id, "%.*s", from->validator.len, (const char *)from->validator.bytes);
	int r = owner ? tree_stat(t, path, &found, &why) : -ENOMEM;
	*ret = r ? COPY_IN_STORE : COPY_EXISTED;
	if (!r) {
		int is_same = is_version(&found.a, &q, writer, d, &why);

		r = is_same ? MIN(is_same, 0) : -EEXIST;
	} else if (r == -ENOENT) {
		why = (struct err){0};
		r = tree_can_hold_key(path, strlen(path)) && tree_can_hold_key(from->key, strlen(from->key))
			    ? volume_put_direct(t->volume, &q, &reply, &why)
			    : -EOPNOTSUPP;
	}
	tree_entry_done(&found);
	return r == -EEXIST ? differs(path, err) : r ? err_copy(err, tree_name_cause(t, r, &why), &why) : 0;
}
