/*
 * Changes of names and attributes.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/write/volumes.h"
#include "common/message.h"

void volume_space(struct volume *v, uint64_t *ret_used, uint64_t *ret_free, uint64_t *ret_files)
{
	const struct volume_totals totals = volume_totals(v);

	*ret_used = totals.bytes;
	*ret_files = totals.files;
	*ret_free = MIN(volume_expected_room(v), volume_expected_quota_room(v));
}

uint64_t volume_free_files(struct volume *v)
{
	const struct volume_totals totals = volume_totals(v);
	uint64_t limit = volume_metadata_limit(v), used = totals.metadata_bytes;

	return (limit - MIN(limit, used)) / NAMESPACE_FILE_BYTES;
}

int volume_sync_names(struct volume *v)
{
	return delegation_sync(v, 0);
}

/* A rename that publishes an open file should publish its data. */
static int commit_before_rename(struct volume *v, const NsRequest *q)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	if (!files_may_be_dirty(v) || volume_lookup(v, q->inode, q->path ? q->path : "", &found) != 0)
		return 0;
	return file_publish_if_open(v, ns_file_id(found->inode));
}

/* With @only_marker, it does not wait for what is below the directory. *ret_undone: the unlink of a file was undone. */
static int await_store(struct volume *v, const NsReply *reply, bool only_marker, uint64_t token,
		       bool *ret_undone)
{
	NsRequest q = {NS_REQUEST(PROGRESS), .time_ns = reply->now_ns, .only_marker = only_marker};
	NsRequest undo = {NS_INIT(request), .path = reply->path, .to_path = reply->to_path, .token = token};
	int r = 0;

	if (*reply->to_path) {
		q.inode = undo.inode = reply->inode->id;
		q.lease =
			*reply->path
				? 0
				: reply->inode->lease; /* a temporary file stays open until it is published */
		r = volume_await_upload(v, q, undo, ret_undone);
	} else if (reply->inode) { /* a directory's marker, or a symbolic link */
		undo = (NsRequest){NS_INIT(request), .inode = reply->inode->id, .to_path = reply->path};
	}
	if (*reply->path && *reply->to_path) /* once the copy is there, only the deletion can be given up */
		undo = (NsRequest){NS_INIT(request), .path = reply->path, .token = token};
	q.inode = q.lease = 0;
	q.path = *reply->path ? reply->path
			      : reply->to_path; /* a PUT that was overwritten waits for its successor */
	if (r || !*q.path)
		return r;
	bool undone;

	r = volume_await_upload(v, q, undo, &undone);
	*ret_undone = undone && !*reply->to_path;
	if (undone && *reply->to_path && reply->inode && S_ISDIR(reply->inode->mode)) {
		v->half_moved_ns = clock_mono_ns();
		v->half_moved = reply->inode->id;
	}
	return r;
}

/* Renames a directory that has too many entries for one request. */
static int rename_in_steps(struct volume *v, struct volume_once *once, NsRequest q, NsReply **ret)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;
	NsRequest step = q;

	step.op = NS_OP(PREPARE_MOVE);
	do {
		CLEANUP(ns_reply_free) NsReply *previous = TAKE(page);
		step.message = previous ? previous->path : NULL;
		int r = volume_call(v, NULL, step, &page);
		if (r)
			return r;
		step.time_ns = step.time_ns ? step.time_ns : page->now_ns;
	} while (page->more);
	if (once) /* or the masters would repeat their refusal */
		once->sequence++;
	q.more = true;
	*ret = ns_reply_free(*ret);
	int r = volume_call(v, once, q, ret);
	/* If this fails, whichever node claims the change goes on. */
	for (bool more = !r; more;) {
		page = ns_reply_free(page);
		more = volume_send(v, NULL, (NsRequest){NS_REQUEST(MOVE), .path = (*ret)->to_path}, &page) ==
			       0 &&
		       page->more;
	}
	return r;
}

/* And not a temporary file. */
static bool renames_path(const NsRequest *q)
{
	return q->op == NS_OP(RENAME) && q->path && *q->path;
}

/* The files of a directory that is renamed here are copied one by one. */
static int send_change(struct volume *v, struct volume_once *once, NsRequest q, NsReply **ret)
{
	int r = renames_path(&q) && !q.prefixes
			? mirror_check_pairs_at(v, (struct volume_name){q.inode, q.path}, true)
			: 0;

	if (r)
		return r;
	r = volume_call(v, once, q, ret);
	return r == -EXDEV && q.op == NS_OP(RENAME) ? rename_in_steps(v, once, q, ret) : r;
}

/* Through the gateway, a client replaces an object as it would in the store. */
static int keep_replaced_winner(struct volume *v, const NsRequest *q)
{
	bool renames = q->op == NS_OP(RENAME);
	const struct volume_name name = {renames ? q->to_inode : q->inode, renames ? q->to_path : q->path};

	return name.path && !q->prefixes && !q->exclusive && !q->directory ? winner_keep(v, name) : 0;
}

/* The stored file that the caller of the rename @q has seen, or 0. WriteThrough moves what the store has there now. */
static uint64_t seen_source(struct volume *v, const NsRequest *q)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	if (q->op != NS_OP(RENAME) || !q->path || q->prefixes || !volume_writes_through(v) ||
	    volume_lookup(v, q->inode, q->path, &found) != 0)
		return 0;
	return ns_format_has(v->format, NS_KEPT_WINNERS) && found->inode->whole && !found->inode->link_id
		       ? found->inode->id
		       : 0;
}

static int check_database(struct volume *v, const NsRequest *q)
{
	if (q->op == NS_OP(SETATTR) || q->op == NS_OP(XATTR))
		return mirror_check_pairs_at(v, (struct volume_name){q->inode, ""}, false);
	return renames_path(q) ? mirror_check_pairs_at(v, (struct volume_name){q->inode, q->path}, false) : 0;
}

int volume_change(struct volume *v, struct volume_once *once, NsRequest q, NsReply **ret)
{
	bool removes = q.op == NS_OP(REMOVE) || q.op == NS_OP(RENAME);
	bool makes_object =
		q.op == NS_OP(CREATE) && (S_ISDIR(q.attributes->mode) || S_ISLNK(q.attributes->mode));
	int r = volume_check_new_path(v, q.op == NS_OP(CREATE) ? q.path : q.to_path);

	*ret = NULL;
	q.lease = removes ? random_id() : 0;
	q.urgent |=
		(removes || q.prefixes || makes_object || q.op == NS_OP(LINK)) && volume_writes_through(v);
	/* After a failed rename, mv finds that the target is a directory now, and would copy everything into it once more. */
	if (q.op == NS_OP(RENAME) && v->half_moved && q.to_inode == v->half_moved &&
	    clock_mono_ns() - v->half_moved_ns < NS_PER_S)
		return -EACCES;
	if (!r)
		r = check_database(v, &q);
	if (!r && q.op == NS_OP(SETATTR) && q.mask != NS_ATTR(HEADERS))
		r = file_publish_if_open(
			v, q.inode); /* a later commit would overwrite the time that is being set */
	if (!r && q.op == NS_OP(RENAME))
		r = commit_before_rename(v, &q);
	if (!r && removes)
		r = keep_replaced_winner(v, &q);
	if (r)
		return r;
	q.seen_inode = seen_source(v, &q);
	r = q.op == NS_OP(RENAME) ? volume_rename_direct(v, once, q, ret) : -EOPNOTSUPP;
	bool in_store = !r;
	if (r == -EOPNOTSUPP)
		r = send_change(v, once, q, ret);
	if (!r && q.op == NS_OP(SETATTR))
		r = file_note_mode(v, (*ret)->inode);
	if (r)
		return r;
	if (q.op == NS_OP(RENAME))
		file_note_rename(v, *ret);
	bool awaits_store = q.urgent && !in_store, undone = false;
	struct volume_file *unlinked =
		file_note_unlink(v, *ret, (*ret)->lease && (*ret)->lease->id == q.lease, awaits_store);

	if ((*ret)->lease)
		claims_note_deletion(v);
	if (awaits_store)
		r = await_store(v, *ret, q.prefixes && q.directory, q.token, &undone);
	else if (q.op == NS_OP(RENAME) && !*(*ret)->path &&
		 (*ret)->inode->few_copies) /* a temporary file is acknowledged with its name */
		r = volume_await_stored(v, (*ret)->inode);
	file_finish_unlink(unlinked, undone);
	return r;
}

static int change(struct volume *v, struct volume_once *once, NsRequest q)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	return volume_change(v, once, q, &reply);
}

int volume_set_attributes(struct volume *v, struct volume_once *once, uint64_t inode, NsInode *wanted,
			  uint32_t mask)
{
	if (file_defer_attributes(v, inode, wanted, mask))
		return 0;
	int r = mask & NS_ATTR(MODE) ? rights_check_chmod(v, inode) : 0;
	if (r)
		return r;
	return change(v, once,
		      (NsRequest){NS_REQUEST(SETATTR), .inode = inode, .attributes = wanted, .mask = mask,
				  .stores_mtime = (mask & NS_ATTR(MTIME)) != 0});
}

int volume_make_node(struct volume *v, struct volume_once *once, struct volume_name name, NsInode *attributes,
		     NsReply **ret)
{
	*ret = NULL;
	if (S_ISLNK(attributes->mode) && name.dir != NS_UPLOADS && volume_spec(v)->source_count &&
	    !volume_stores_links(v))
		return -EPERM; /* as on any file system without them */
	return volume_change(v, once,
			     (NsRequest){NS_REQUEST(CREATE), .inode = name.dir, .path = ns_text(name.path),
					 .attributes = attributes},
			     ret);
}

int volume_remove(struct volume *v, struct volume_once *once, struct volume_name name, bool is_directory)
{
	return change(v, once,
		      (NsRequest){NS_REQUEST(REMOVE), .inode = name.dir, .path = ns_text(name.path),
				  .directory = is_directory});
}

int volume_rename(struct volume *v, struct volume_once *once, struct volume_name from, struct volume_name to,
		  bool no_replace, NsReply **ret)
{
	return volume_change(v, once,
			     (NsRequest){NS_REQUEST(RENAME), .inode = from.dir, .path = ns_text(from.path),
					 .to_inode = to.dir, .to_path = ns_text(to.path),
					 .exclusive = no_replace},
			     ret);
}

/* The metadata that the next upload of @inode takes from its object. Owned by the caller. NULL if there is none, or if the store
 * does not answer; that upload then reports a lack of room. */
static NsHeaders *inherited_headers(struct volume *v, uint64_t inode)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	NsHeaders *h = NULL;

	if (!ns_format_has(v->format, NS_STORED_XATTRS) || !volume_stores_rights(v) || store_is_failing(v) ||
	    volume_lookup(v, inode, "", &found) != 0 ||
	    (found->inode->headers && found->inode->headers->n_metadata))
		return NULL;
	return volume_stored_headers(v, found->inode, true, &h, &(struct err){0}) == 0 ? h : NULL;
}

int volume_set_xattr(struct volume *v, struct volume_once *once, uint64_t inode, NsXattr *xattr,
		     uint32_t flags)
{
	CLEANUP(message_free)
	ProtobufCMessage *headers = flags & NS_XATTR_STORABLE ? (void *)inherited_headers(v, inode) : NULL;
	NsInode attributes = {NS_INIT(inode), .xattrs = &xattr, .n_xattrs = 1, .headers = (void *)headers};

	return change(
		v, once,
		(NsRequest){NS_REQUEST(XATTR), .inode = inode, .count = flags, .attributes = &attributes});
}

int volume_remove_xattr(struct volume *v, struct volume_once *once, uint64_t inode, const char *name)
{
	NsXattr *xattr = &(NsXattr){NS_INIT(xattr), .name = ns_text(name)};
	NsInode attributes = {NS_INIT(inode), .xattrs = &xattr, .n_xattrs = 1};

	return change(
		v, once,
		(NsRequest){NS_REQUEST(XATTR), .inode = inode, .closed = true, .attributes = &attributes});
}

int volume_set_headers(struct volume *v, uint64_t inode, NsInode *expected, NsHeaders *headers)
{
	NsInode attributes = {NS_INIT(inode), .headers = headers};

	return change(v, NULL,
		      (NsRequest){NS_REQUEST(SETATTR), .inode = inode, .expected = expected,
				  .attributes = &attributes, .mask = NS_ATTR(HEADERS)});
}

int volume_change_key(struct volume *v, const struct key_change *c, NsReply **ret)
{
	NsInode attributes = {NS_INIT(inode), .headers = c->headers};
	NsRequest q = {NS_INIT(request),          .inode = c->name.dir,    .path = ns_text(c->name.path),
		       .attributes = &attributes, .prefixes = true,        .exclusive = c->if_absent,
		       .commit = c->is_commit,    .expected = c->expected, .replaceable = c->replaceable};
	int r = 0;

	if (c->kind == KEY_PUT_FILE) {
		q.op = NS_OP(RENAME);
		q.to_inode = q.inode;
		q.to_path = TAKE(q.path);
		q.inode = c->file;
		q.mask = NS_ATTR(HEADERS) | rights_from_headers(v, c->headers, &attributes);
	} else if (c->kind == KEY_PUT_MARKER) {
		q.op = NS_OP(CREATE);
		attributes.mode = S_IFDIR;
		attributes.defaults = NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID);
	} else {
		r = store_has_markers(v);
		q.op = NS_OP(REMOVE);
		q.directory = c->kind == KEY_DELETE_MARKER;
		q.has_markers = r > 0;
	}
	*ret = NULL;
	return r < 0 ? r : volume_change(v, NULL, q, ret);
}
