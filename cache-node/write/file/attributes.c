/*
 * Lookups and attributes, as far as the files that are open on this node change them.
 */
#include <errno.h>

#include "cache-node/write/file/private.h"
#include "cache-node/write/walks.h"
#include "common/message.h"

#define DESCRIBE_ATTEMPTS 4u /* the name may be replaced meanwhile */

/* Shows what this node has written or set since the last commit. Under `lock`. */
static void show_uncommitted(const struct volume_file *f, NsInode *n)
{
	const struct file_attributes *a = &f->attributes;
	uint32_t mask = f->attributes.mask & ~n->overridden;
	/* Until the commit, this may count too few holes, but never too many. */
	uint64_t data_bytes = MIN(n->size - n->hole_bytes, f->keep_bytes) + extents_bytes(&f->overlay);

	n->unfinished |=
		!f->keep_bytes && n->size; /* it was truncated, which the masters have yet to learn */
	n->size = f->size;
	n->hole_bytes = f->size - MIN(f->size, data_bytes);
	n->mtime = f->mtime;
	n->version = f->version;
	n->ctime = MAX(n->ctime, f->ctime);
	n->mode = mask & NS_ATTR(MODE) ? (n->mode & S_IFMT) | a->mode : n->mode;
	n->uid = mask & NS_ATTR(UID) ? a->uid : n->uid;
	n->gid = mask & NS_ATTR(GID) ? a->gid : n->gid;
	n->atime = mask & NS_ATTR(ATIME) ? a->atime : n->atime;
	n->defaults &= ~mask;
}

static void show_newer(const NsInode *newer, NsInode *n)
{
	n->size = newer->size;
	n->hole_bytes = newer->hole_bytes;
	n->overridden = newer->overridden;
	n->version = newer->version;
	n->mode = newer->mode;
	n->uid = newer->uid;
	n->gid = newer->gid;
	n->defaults = newer->defaults;
	n->atime = newer->atime;
	n->mtime = newer->mtime;
	n->ctime = newer->ctime;
}

/* Brings the attributes of an open file and its content into agreement, whichever is newer. */
static int reconcile(struct volume_file *f, NsInode *n, int64_t clock_ns)
{
	int r = file_load(f);

	if (!r && !f->dirty_ns && volume_file_version(f) != n->version)
		r = file_revalidate(f);
	if (r)
		return r == -ESTALE ? 0 : r;
	LOCK_GUARD(&f->lock);
	const NsReply *known = f->content->reply;
	bool is_newer = known->totals->clock_ns > clock_ns && known->inode->version != n->version;
	if (is_newer)
		show_newer(known->inode, n);
	if (f->dirty_ns)
		show_uncommitted(f, n);
	if ((f->dirty_ns || is_newer) && n->headers && *n->headers->etag)
		*n->headers->etag = '\0';
	return 0;
}

/* 1 if the file may have been committed and closed since the lookup began, which would show the kernel too small a size. */
static int add_local_writes(struct volume *v, NsReply *reply, uint64_t commits_before)
{
	uint64_t id = ns_file_id(reply->inode);

	if (!S_ISREG(reply->inode->mode))
		return 0;
	CLEANUP(file_put) struct volume_file *f = file_get(v, id, false);
	return f ? reconcile(f, reply->inode, reply->totals->clock_ns)
		 : v->files->commits != commits_before &&
			       v->files->buckets[id % FILE_BUCKETS].commit_ns > reply->totals->clock_ns;
}

/* A file that is open here was deleted on another node, or evicted. 1 if it is there again. */
static int lookup_vanished(struct volume *v, uint64_t inode, NsReply **ret)
{
	CLEANUP(file_put) struct volume_file *f = file_get(v, inode, false);
	CLEANUP(content_unref) struct content *c = f && f->users ? file_content(f) : NULL;

	if (!c)
		return -ESTALE;
	if (file_import_again(f))
		return 1;
	(void)ns_reply_free(*ret);
	*ret = message_copy(&c->reply->base);
	if (!*ret)
		return -ENOMEM;
	(*ret)->inode->parent = 0;
	return 0;
}

/* An open file that was made under the current delegation has its own record, until that changes. */
static NsReply *lookup_delegated(struct volume *v, uint64_t inode)
{
	CLEANUP(file_put) struct volume_file *f = file_get(v, inode, false);
	CLEANUP(content_unref) struct content *c = f ? file_content(f) : NULL;

	if (!c || !c->reply->answered_by || !volume_lease_end(v, 0, NULL, inode, c->reply))
		return NULL;
	return ns_reply_copy(&(NsReply){NS_INIT(reply), .inode = c->reply->inode, .totals = c->reply->totals,
					.now_ns = c->reply->now_ns, .answered_by = c->reply->answered_by});
}

int volume_lookup(struct volume *v, uint64_t inode, const char *path, NsReply **ret)
{
	return volume_lookup_flat(v, NULL, inode, path, ret);
}

int volume_lookup_flat(struct volume *v, struct flat_listing *flat, uint64_t inode, const char *path,
		       NsReply **ret)
{
	*ret = NULL;
	for (int attempts = 3;; *ret = ns_reply_free(*ret)) {
		uint64_t commits = v->files->commits;
		int r = !*path && (*ret = lookup_delegated(v, inode))
				? 0
				: mirror_lookup(v, flat, inode, path, ret);

		if (!r)
			r = add_local_writes(v, *ret, commits);
		else if (r == -ESTALE && !*path)
			r = lookup_vanished(v, inode, ret);
		if (r <= 0 || !--attempts)
			return r <= 0 ? r : (*ret)->inode ? 0 : -ESTALE;
	}
}

NsReply *volume_lookup_cached(struct volume *v, uint64_t dir, const char *name)
{
	uint64_t commits = v->files->commits;
	CLEANUP(ns_reply_free) NsReply *reply = mirror_lookup_cached(v, dir, name);
	CLEANUP(file_put) struct volume_file *f = reply ? file_get(v, ns_file_id(reply->inode), false) : NULL;

	return reply && !f && v->files->commits == commits ? TAKE(reply) : NULL;
}

/* The store lacks the object of @n, but an import leaves the entry alone while a change of it is pending. */
static int await_change(struct volume *v, const NsInode *n)
{
	CLEANUP(ns_reply_free) NsReply *ended = NULL;
	struct err err = {0};
	int64_t asked_ns;

	return volume_await(v, (NsRequest){NS_REQUEST(PROGRESS), .inode = n->id, .time_ns = n->ctime}, &ended,
			    &asked_ns, &err);
}

int volume_lookup_with_rights(struct volume *v, uint64_t dir, const char *name, NsReply **ret)
{
	uint64_t asked = 0; /* the inode that `described` is about */
	int described = 0;

	for (unsigned i = 0; i < DESCRIBE_ATTEMPTS && (!described || described == -ENOENT); i++) {
		int r = volume_lookup(v, dir, name, ret);

		if (r || !volume_needs_rights(v, (*ret)->inode))
			return r;
		/* Like an expired listing, expired rights still count while the store does not answer. Those of a directory or an
		 * edited file also outlast a refusal, or revoked credentials would lock users out of staged data. */
		bool were_known = (*ret)->inode->rights_ns != 0, is_same = (*ret)->inode->id == asked;
		if (were_known && is_same && !described) /* expired again, but newer than this call */
			return 0;
		if (is_same && described == -ENOENT) {
			asked = 0;
			r = await_change(v, (*ret)->inode);
			*ret = ns_reply_free(*ret);
			if (r == -EINTR)
				return r;
			continue;
		}
		asked = (*ret)->inode->id;
		described = were_known && store_is_failing(v) ? -EIO : rights_describe(v, (*ret)->inode);
		if (were_known && described && described != -ENOENT && described != -EINTR &&
		    (described != -EACCES || !(*ret)->inode->whole))
			return 0;
		*ret = ns_reply_free(*ret);
	}
	return described && described != -ENOENT
		       ? described
		       : volume_fail(v, "cannot read the mode and owner of an object",
				     "it is being replaced or was deleted in the store");
}

uint32_t volume_setid_bits(uint32_t mode)
{
	return mode & (mode & S_IXGRP ? S_ISUID | S_ISGID : S_ISUID);
}

static uint32_t known_mode(struct volume_file *f)
{
	LOCK_GUARD(&f->lock);
	return f->content->reply->inode->mode;
}

int volume_clear_setid(struct volume_file *f)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	int r = file_load(f);
	if (r || !volume_setid_bits(known_mode(f)) || (r = file_refresh(f)) != 0)
		return r;
	uint32_t mode = known_mode(f);
	if (!volume_setid_bits(mode))
		return 0;
	r = volume_send(f->volume, NULL,
			(NsRequest){NS_REQUEST(SETATTR), .inode = f->id, .mask = NS_ATTR(MODE),
				    .attributes = &(NsInode){NS_INIT(inode),
							     .mode = mode & ~volume_setid_bits(mode)}},
			&reply);
	return r ? r : 1;
}

/* An open file must know when it has bits to clear. */
int file_note_mode(struct volume *v, const NsInode *n)
{
	CLEANUP(file_put)
	struct volume_file *f = volume_setid_bits(n->mode) ? file_get(v, ns_file_id(n), false) : NULL;

	return f ? file_refresh(f) : 0;
}

bool files_may_be_dirty(const struct volume *v)
{
	return v->files->dirty_files || !v->files->has_no_former_journals;
}

int file_publish_if_open(struct volume *v, uint64_t id)
{
	CLEANUP(file_put) struct volume_file *f = file_get(v, id, false);
	struct room_wait w = room_wait_begin(v);
	int r = f ? file_load(f) : 0;

	if (!f || r || !f->dirty_ns) /* after a close, `op` is held while the RELEASE waits for a batch */
		return r;
	do {
		LOCK_GUARD(&f->op);
		r = f->dirty_ns && !file_has_failed(f) ? file_commit(f, NULL) : 0;
	} while (r == -ENOSPC && (r = room_wait_next(&w)) == 0);
	return r;
}

/* True also if that is unknown. */
static bool is_overridden(struct volume_file *f)
{
	CLEANUP(content_unref) struct content *c = file_content(f);
	CLEANUP(ns_reply_free) NsReply *now = NULL;

	if (volume_lease_end(f->volume, 0, NULL, f->id, c->reply))
		return c->reply->inode->overridden != 0;
	return mirror_lookup(f->volume, NULL, f->id, "", &now) != 0 || now->inode->overridden;
}

/* The commit leaves out what another node has set meanwhile, so nothing later than that may go with it. */
bool file_defer_attributes(struct volume *v, uint64_t id, const NsInode *wanted, uint32_t mask)
{
	CLEANUP(file_put) struct volume_file *f = file_get(v, id, false);

	if (!f || (mask & NS_ATTR(MODE) && volume_setid_bits(wanted->mode)))
		return false;
	LOCK_GUARD(&f->op);
	return file_state(f).data == DATA_DIRTY && !volume_setid_bits(known_mode(f)) && !is_overridden(f) &&
	       file_append_attributes(f, wanted, mask) == 0;
}
