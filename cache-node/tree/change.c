/*
 * A draft is an orphan of the volume. One rename publishes it, or it goes to the store first where the store must decide.
 */
#include "cache-node/tree/change.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/tree/backend.h"
#include "cache-node/write/direct.h"
#include "cache-node/write/space.h"
#include "common/base/mem.h"
#include "common/manifest/name.h"

#define RACE_ATTEMPTS 8
#define SMALL_BYTES_MAX \
	(64u << 10) /* what a record of the log takes; a delegation would only delay the upload of more */
#define DEFAULT_OWNER_AND_MODE (NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID))

bool tree_is_writable(const struct file_tree *t)
{
	return t->volume != NULL;
}

bool tree_can_encrypt(struct file_tree *t)
{
	return volume_can_encrypt(t->volume);
}

uint64_t tree_draft_bytes_max(const struct file_tree *t)
{
	return volume_quota(t->volume);
}

bool tree_can_hold_key(const char *key, size_t len)
{
	return vfs_key_is_path(key, len);
}

bool tree_is_stored(const struct tree_attr *a)
{
	return a->record && a->record->whole;
}

bool tree_has_expired_rights(const struct tree_attr *a)
{
	return tree_is_stored(a) && a->record->rights_unknown;
}

void tree_rights_of(const struct tree_attr *a, struct tree_rights *ret)
{
	const NsInode *n = a->record;

	*ret = (struct tree_rights){0};
	for (size_t i = 0; i < NS_RIGHTS; i++)
		ret->items[i].name = ns_right_names[i];
	if (!n || !S_ISREG(n->mode))
		return;
	const uint32_t values[] = {n->mode, n->uid, n->gid};

	ret->is_pending = n->rights_pending;
	for (size_t i = 0; i < NS_RIGHTS; i++)
		if (!(n->defaults & ns_right_bits[i]))
			(void)snprintf(ret->items[i].value, sizeof ret->items[i].value, "%u", values[i]);
}

/* ---- drafts ---- */

int tree_draft_open(struct file_tree *t, const char *key, enum tree_draft_kind kind, uint64_t size,
		    struct tree_draft *ret)
{
	NsInode attributes = {NS_INIT(inode), .mode = S_IFREG, .defaults = DEFAULT_OWNER_AND_MODE};
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	const struct volume_name name = {0, kind == DRAFT_PLAIN_PUT && size <= SMALL_BYTES_MAX ? key : NULL};

	int r = volume_create_file(t->volume, NULL, name, &attributes, &reply, &ret->file);
	if (r)
		return r;
	ret->inode = reply->inode->id;
	volume_file_note_path(ret->file, key);
	if (kind == DRAFT_PART)
		volume_file_make_durable(ret->file);
	return 0;
}

int tree_draft_write(struct tree_draft *d, uint64_t offset, const uint8_t *bytes, uint32_t len)
{
	return volume_write(d->file, NULL, &offset, bytes, len);
}

struct tree_part tree_part_of(const struct tree_attr *a)
{
	return (struct tree_part){a->inode, a->record->version, a->e.size};
}

int tree_draft_join(struct tree_draft *d, const struct tree_part *parts, size_t count)
{
	CLEANUP(mem_free) void *inode_memory = mem_calloc(count, sizeof(NsInode));
	CLEANUP(mem_free) void *pointer_memory = mem_calloc(count, sizeof(NsInode *));
	NsInode *inodes = inode_memory, **pointers = (NsInode **)pointer_memory;

	if (!inodes || !pointers)
		return -ENOMEM;
	for (size_t i = 0; i < count; i++) {
		inodes[i] = (NsInode){NS_INIT(inode), .id = parts[i].inode, .version = parts[i].version,
				      .size = parts[i].size};
		pointers[i] = &inodes[i];
	}
	return volume_concat(d->file, pointers, count);
}

void tree_draft_close(struct tree_draft *d)
{
	if (d->file)
		volume_close(TAKE(d->file), true);
}

/* ---- changes that the store decides ---- */

struct tester {
	struct file_tree *tree;
	const struct tree_change *change;
};

static bool passes(const struct tester *x, tree_test_fn *test, const NsInode *n)
{
	char key[VFS_PATH_MAX + 1];
	struct tree_attr a;

	return volume_attr_of(x->tree, n, x->change->key, key, &a) == 0 && test(x->change->ctx, &a);
}

static bool inode_matches(void *ctx, const NsInode *n)
{
	const struct tester *x = ctx;

	return passes(x, x->change->matches, n);
}

static bool inode_is_repetition(void *ctx, const NsInode *n)
{
	const struct tester *x = ctx;

	return passes(x, x->change->is_repetition, n);
}

static struct direct_request direct_request_of(struct tester *x)
{
	const struct tree_change *q = x->change;

	return (struct direct_request){.key = q->key,
				       .if_absent = q->if_absent,
				       .matches = q->matches ? inode_matches : NULL,
				       .is_repetition = q->is_repetition ? inode_is_repetition : NULL,
				       .ctx = x,
				       .file = q->draft ? q->draft->file : NULL,
				       .copy_of = q->copy_of ? q->copy_of->record->object : NULL,
				       .headers = q->headers,
				       .replaces_headers = q->replaces_headers,
				       .request_id = q->request_id};
}

/* ---- changes that the masters decide ---- */

/* Sends @request if the key passes q->matches, atomically. */
static int change_if_match(struct file_tree *t, const struct tree_change *q, struct key_change request,
			   NsReply **ret)
{
	if (!q->matches)
		return volume_change_key(t->volume, &request, ret);
	for (int i = 0; i < RACE_ATTEMPTS; i++, *ret = ns_reply_free(*ret)) {
		struct tree_entry found = {0};
		int r = tree_find_object(t, q->key, 0, &found, NULL);
		bool matches = !r && q->matches(q->ctx, &found.a);
		if (matches) {
			request.expected = found.reply->inode;
			r = volume_change_key(t->volume, &request, ret);
		}
		tree_entry_done(&found);
		if (!matches || r != -ECANCELED)
			return r || matches ? r : -ECANCELED;
	}
	return -EBUSY;
}

static struct key_change publication(const struct tree_change *q, uint64_t dir, const char *path)
{
	return (struct key_change){.kind = KEY_PUT_FILE,
				   .name = {dir, path},
				   .file = q->draft ? q->draft->inode : 0,
				   .headers = q->headers,
				   .if_absent = q->if_absent};
}

static int put_marker(struct file_tree *t, const struct tree_change *q, NsReply **ret)
{
	char path[TREE_KEY_BYTES];

	(void)volume_path_of_key(q->key, path);
	struct key_change request = publication(q, NS_ROOT, path);

	request.kind = KEY_PUT_MARKER;
	return change_if_match(t, q, request, ret);
}

static int put_draft(struct file_tree *t, const struct tree_change *q, NsReply **ret)
{
	struct volume_object observed;
	struct key_change request = publication(q, NS_ROOT, q->key);

	request.is_commit = q->if_absent || q->matches;
	if (!request.is_commit)
		request.replaceable = volume_observe_for_put(t->volume, q->key, request.file, &observed);
	return change_if_match(t, q, request, ret);
}

/* ---- objects ---- */

bool tree_can_copy_onto_itself(const struct tree_attr *a)
{
	return a->record && S_ISREG(a->record->mode);
}

int tree_put(struct file_tree *t, const struct tree_change *q, int64_t *ret_mtime_ns, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct tester tester = {t, q};
	const struct direct_request direct = direct_request_of(&tester);

	int r = q->draft ? volume_sync(q->draft->file) : 0;
	if (r)
		return r;
	if (q->copy_of && q->is_onto_itself)
		r = volume_copy_onto_itself(t->volume, &direct, q->copy_of->record, &reply, err);
	else if (q->copy_of || (q->draft && volume_store_decides(t->volume, q->if_absent || q->matches)))
		r = volume_put_direct(t->volume, &direct, &reply, err);
	else
		r = q->draft ? put_draft(t, q, &reply) : put_marker(t, q, &reply);
	*ret_mtime_ns = reply && reply->inode ? reply->inode->mtime : clock_wall_ns();
	return r;
}

/* The marker of a missing directory may still exist, and the store would refuse some names only after the response. */
static int check_missing_marker(struct file_tree *t, const char *path, struct err *err)
{
	if (vfs_key_is_path(path, strlen(path)) && volume_check_new_path(t->volume, path) == 0)
		return 0;
	return err_set(err, -EBADMSG,
		       "Larder cannot delete a directory marker with this name; delete it in the store");
}

/* Returns -EBADMSG, with a message, if the store may have an object at the key that a REMOVE of @path would leave there. */
static int check_deletable(struct file_tree *t, const char *path, bool is_marker, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	char key[TREE_KEY_BYTES];
	size_t len = strlen(path);
	bool beside;

	if (!is_marker) {
		if (!volume_has_flat_keys(t->volume) || vfs_key_is_path(path, len) ||
		    name_to_key(path, len, key, &len, &beside) == 0)
			return 0;
		return err_set(err, -EBADMSG,
			       "Larder cannot delete a key that is not a path; delete it in the store");
	}
	/* A REMOVE does not refresh expired names, and so could miss a directory that someone else has made. */
	int r = volume_lookup(t->volume, NS_ROOT, path, &found);
	if (!volume_lacks_path(r))
		return r;
	return volume_has_flat_keys(t->volume) ? check_missing_marker(t, path, err) : 0;
}

int tree_delete(struct file_tree *t, const struct tree_change *q, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct volume_object observed;
	char path[TREE_KEY_BYTES];
	bool is_marker = volume_path_of_key(q->key, path);
	struct key_change request = {.kind = is_marker ? KEY_DELETE_MARKER : KEY_DELETE_FILE,
				     .name = {NS_ROOT, path}};
	struct tester tester = {t, q};
	const struct direct_request direct = direct_request_of(&tester);
	bool is_object = !is_marker && vfs_key_is_path(q->key, strlen(q->key));

	int r = check_deletable(t, path, is_marker, err);
	if (r)
		return r;
	if (is_object && volume_store_decides(t->volume, q->matches != NULL)) {
		r = volume_delete_direct(t->volume, &direct, err);
	} else {
		request.replaceable =
			is_object && !q->matches ? volume_observe(t->volume, q->key, &observed) : NULL;
		r = change_if_match(t, q, request, &reply);
	}
	return volume_lacks_path(r) ? 0 : r;
}

/* NOLINTNEXTLINE(misc-redundant-expression): they are defined apart */
static_assert(TREE_DELETE_BATCH == VOLUME_DELETE_BATCH, "the same limit for batches");

struct batched_delete *tree_delete_begin(struct file_tree *t, const char *key)
{
	char path[TREE_KEY_BYTES];

	return !volume_path_of_key(key, path) && vfs_key_is_path(key, strlen(key))
		       ? volume_delete_begin(t->volume, key)
		       : NULL;
}

int tree_delete_send(struct batched_delete *const *items, size_t count)
{
	return volume_delete_send(items, count);
}

bool tree_delete_end(struct batched_delete *d)
{
	return volume_delete_end(d);
}

/* Headers are replaced as a whole, so the write is conditional: it must not bring back the ETag of earlier content. */
int tree_set_tags(struct file_tree *t, const struct tree_attr *a, NsHeaders *headers, const char *xml,
		  struct err *err)
{
	NsInode expected = *a->record;

	int r = volume_store_tags(t->volume, a->record, xml, err);
	if (r)
		return r;
	r = volume_set_headers(t->volume, a->inode, &expected, headers);
	return r == -ECANCELED || r == -ENOENT || r == -ESTALE ? -EBUSY : r;
}

int tree_await_stored(struct file_tree *t, const struct tree_attr *a)
{
	return volume_await_stored(t->volume, a->record);
}

void tree_await_removed_directories(struct file_tree *t, const char *path, bool (*proceeds)(void *ctx),
				    void *ctx)
{
	volume_await_removed_directories(t->volume, path, proceeds, ctx);
}

/* ---- multipart uploads ---- */

int tree_upload_create(struct file_tree *t, const char *id, NsHeaders *headers)
{
	NsInode attributes = {NS_INIT(inode), .mode = S_IFDIR, .headers = headers};
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	return volume_make_node(t->volume, NULL, (struct volume_name){NS_UPLOADS, id}, &attributes, &reply);
}

int tree_upload_find(struct file_tree *t, const char *id, struct tree_entry *ret)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	int r = volume_lookup(t->volume, NS_UPLOADS, id, &found);
	return volume_lacks_path(r) ? -ENOENT : r ? r : volume_entry_set(t, &found, id, ret);
}

int tree_upload_list(struct file_tree *t, const struct tree_attr *upload, const char *from,
		     tree_visit_fn *visit, void *ctx)
{
	return volume_visit(t, upload ? upload->inode : NS_UPLOADS, "", from, visit, ctx);
}

int tree_upload_put(struct file_tree *t, const struct tree_attr *upload, const struct tree_change *q,
		    int64_t *ret_mtime_ns)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	const struct key_change request = publication(q, upload->inode, q->key);

	CHECK(q->draft);
	int r = volume_sync(q->draft->file);
	if (!r)
		r = volume_change_key(t->volume, &request, &reply);
	if (!r)
		*ret_mtime_ns = reply->inode->mtime;
	return r;
}

int tree_upload_remove(struct file_tree *t, const struct tree_attr *upload)
{
	int r = volume_remove(t->volume, NULL, (struct volume_name){NS_UPLOADS, upload->e.path}, true);

	return r == -ENOENT ? 0 : r;
}
