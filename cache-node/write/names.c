/*
 * Lookups, listings and changes of names and attributes.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/write/file.h"
#include "common/dataset/stores.h"
#include "common/manifest/name.h"
#include "common/source/kind.h"

/* Brings the attributes of an open file and its content into agreement, whichever is newer. */
static int reconcile(struct volume_file *f, NsInode *n, int64_t clock_ns)
{
	int r = file_load(f);

	if (!r && !f->dirty_ns && volume_file_version(f) != n->version)
		r = file_refresh(f);
	if (r)
		return r == -ESTALE ? 0 : r;
	LOCK_GUARD(&f->state);
	const NsReply *known = f->content->reply;
	if (f->dirty_ns || (known->totals->clock_ns > clock_ns && known->inode->version != n->version)) {
		n->size = f->dirty_ns ? f->size : known->inode->size;
		n->mtime = f->dirty_ns ? f->mtime : known->inode->mtime;
		n->version = f->dirty_ns ? f->version : known->inode->version;
		n->ctime = MAX(n->ctime, n->mtime);
		if (n->headers && *n->headers->etag)
			*n->headers->etag = '\0';
	}
	return 0;
}

/* 1 if the file may have been committed and closed since the reply was made, which would show the kernel too small a size. */
static int add_local_writes(struct volume *v, NsReply *reply)
{
	NsInode *n = reply->inode;

	if (!S_ISREG(n->mode))
		return 0;
	CLEANUP(file_put) struct volume_file *f = file_get(v, n->id, false);
	return f ? reconcile(f, n, reply->totals->clock_ns)
		 : v->buckets[n->id % FILE_BUCKETS].commit_ns > reply->totals->clock_ns;
}

int volume_lookup(struct volume *v, uint64_t inode, const char *path, NsReply **ret)
{
	for (int attempts = 3;; *ret = ns_reply_free(*ret)) {
		int r = volume_call(
			v, NULL, (NsRequest){NS_REQUEST(LOOKUP), .inode = inode, .path = ns_text(path)}, ret);
		if (!r)
			r = add_local_writes(v, *ret);
		if (r <= 0 || !--attempts)
			return MIN(r, 0);
	}
}

int volume_lookup_name(struct volume *v, uint64_t dir, const char *name, NsReply **ret)
{
	int64_t asked_ns = clock_boot_ns();

	*ret = directory_cache_find(&v->directories, dir, name);
	if (*ret)
		return 0;
	int r = volume_lookup(v, dir, name, ret);
	if (!r)
		directory_cache_add(&v->directories, *ret, asked_ns);
	return r;
}

int volume_list(struct volume *v, uint64_t dir, const char *from, uint32_t count, NsReply **ret)
{
	return volume_call(v, NULL,
			   (NsRequest){NS_REQUEST(LIST), .inode = dir, .path = ns_text(from), .count = count},
			   ret);
}

void volume_list_after(const NsInode *last, char ret[NS_NAME_MAX + 3])
{
	(void)snprintf(ret, NS_NAME_MAX + 3, "%s%s\1", last->name, S_ISDIR(last->mode) ? "/" : "");
}

void volume_space(struct volume *v, uint64_t *ret_used, uint64_t *ret_free, uint64_t *ret_files)
{
	*ret_used = v->total_bytes;
	*ret_files = v->total_files;
	*ret_free = MIN(staging_room(&v->staging), volume_quota_room(v));
}

int volume_check_new_path(struct volume *v, const char *path)
{
	const struct dataset *spec = volume_spec(v);
	size_t len = path ? strlen(path) : 0;

	if (!len || !spec->source_count)
		return 0;
	if (name_is_marked(path, len) || strstr(path, SOURCE_TEMPORARY_PREFIX))
		return -EINVAL;
	return dataset_store_check_path(spec->sources[0].kind, path);
}

int volume_create(struct volume *v, struct volume_once *once, NsRequest q, NsReply **ret,
		  struct volume_file **ret_file)
{
	int r = volume_check_new_path(v, q.path);

	*ret = NULL;
	q.lease = random_id();
	if (!r)
		r = volume_call(v, once, q, ret);
	if (r)
		return r;
	return (*ret)->inode->lease == q.lease ? file_open_created(v, *ret, ret_file)
					       : volume_open(v, (*ret)->inode->id, true, ret_file);
}

/* A later commit would overwrite the time that is being set. A rename that publishes an open file should publish its data. */
static int commit_first(struct volume *v, uint64_t inode)
{
	CLEANUP(file_put) struct volume_file *f = file_get(v, inode, false);
	int r = f ? file_load(f) : 0;

	if (!f || r)
		return r;
	LOCK_GUARD(&f->op);
	return f->dirty_ns && !f->failed ? file_commit(f, NULL) : 0;
}

static int commit_before_rename(struct volume *v, const NsRequest *q)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	if (!v->uncommitted_bytes ||
	    volume_call(v, NULL, (NsRequest){NS_REQUEST(LOOKUP), .inode = q->inode, .path = q->path},
			&found) != 0)
		return 0;
	return commit_first(v, found->inode->id);
}

void volume_release_orphan(struct volume *v, const NsLease *lease)
{
	bool ours = lease && strcmp(lease->node, volume_node(v)) == 0;
	CLEANUP(file_put) struct volume_file *f = ours ? file_get(v, lease->inode, true) : NULL;

	if (!f)
		return;
	v->check_claims = true;
	f->unlinked = true;
	f->orphan_lease = lease->id;
	file_schedule(f);
}

static int await_store(struct volume *v, const NsReply *reply)
{
	NsRequest q = {NS_REQUEST(PROGRESS), .time_ns = reply->now_ns};
	NsRequest undo = {NS_INIT(request), .path = reply->path, .to_path = reply->to_path};
	bool undone;
	int r = 0;

	if (*reply->to_path) {
		q.inode = undo.inode = reply->inode->id;
		q.lease =
			*reply->path
				? 0
				: reply->inode->lease; /* a temporary file stays open until it is published */
		r = volume_await_upload(v, q, undo, &undone);
	} else if (reply->inode) { /* a directory's marker */
		undo = (NsRequest){NS_INIT(request), .inode = reply->inode->id, .to_path = reply->path};
	}
	if (*reply->path && *reply->to_path) /* once the copy is there, only the deletion can be given up */
		undo = (NsRequest){NS_INIT(request), .path = reply->path};
	q.inode = q.lease = 0;
	q.path = *reply->path ? reply->path
			      : reply->to_path; /* a PUT that was overwritten waits for its successor */
	if (r || !*q.path)
		return r;
	r = volume_await_upload(v, q, undo, &undone);
	if (undone && *reply->to_path && reply->inode && S_ISDIR(reply->inode->mode)) {
		v->half_moved_ns = clock_mono_ns();
		v->half_moved = reply->inode->id;
	}
	return r;
}

/* Without group execute permission, setgid grants nothing. */
static uint32_t setid_bits(uint32_t mode)
{
	return mode & (mode & S_IXGRP ? S_ISUID | S_ISGID : S_ISUID);
}

static uint32_t known_mode(struct volume_file *f)
{
	LOCK_GUARD(&f->state);
	return f->content->reply->inode->mode;
}

int volume_clear_setid(struct volume_file *f)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	int r = file_load(f);
	if (r || !setid_bits(known_mode(f)) || (r = file_refresh(f)) != 0)
		return r;
	uint32_t mode = known_mode(f);
	if (!setid_bits(mode))
		return 0;
	r = volume_send(
		f->volume, NULL,
		(NsRequest){NS_REQUEST(SETATTR), .inode = f->id, .mask = NS_ATTR(MODE),
			    .attributes = &(NsInode){NS_INIT(inode), .mode = mode & ~setid_bits(mode)}},
		&reply);
	return r ? r : 1;
}

/* An open file must know when it has bits to clear. */
static int note_setid(struct volume *v, const NsInode *n)
{
	CLEANUP(file_put) struct volume_file *f = setid_bits(n->mode) ? file_get(v, n->id, false) : NULL;

	return f ? file_refresh(f) : 0;
}

int volume_change(struct volume *v, struct volume_once *once, NsRequest q, NsReply **ret)
{
	bool removes = q.op == NS_OP(REMOVE) || q.op == NS_OP(RENAME);
	bool makes_directory = q.op == NS_OP(CREATE) && S_ISDIR(q.attributes->mode);
	int r = volume_check_new_path(v, q.op == NS_OP(CREATE) ? q.path : q.to_path);

	*ret = NULL;
	q.lease = removes ? random_id() : 0;
	q.urgent = (removes || q.prefixes || makes_directory) && volume_writes_through(v);
	/* After a failed rename, mv finds that the target is a directory now, and would copy everything into it once more. */
	if (q.op == NS_OP(RENAME) && v->half_moved && q.to_inode == v->half_moved &&
	    clock_mono_ns() - v->half_moved_ns < NS_PER_S)
		return -EACCES;
	if (!r && q.op == NS_OP(SETATTR) && q.mask & NS_ATTR(MTIME))
		r = commit_first(v, q.inode);
	if (!r && q.op == NS_OP(RENAME))
		r = commit_before_rename(v, &q);
	if (r)
		return r;
	r = q.op == NS_OP(RENAME) ? volume_rename_direct(v, once, q, ret) : -EOPNOTSUPP;
	bool in_store = !r;
	if (r == -EOPNOTSUPP)
		r = volume_call(v, once, q, ret);
	if (!r && q.op == NS_OP(SETATTR))
		r = note_setid(v, (*ret)->inode);
	if (r)
		return r;
	volume_release_orphan(v, (*ret)->lease);
	directory_cache_wait_out(&v->directories, *ret);
	return q.urgent && !in_store ? await_store(v, *ret) : 0;
}
