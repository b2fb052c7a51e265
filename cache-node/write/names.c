/*
 * Lookups, listings and changes of names and attributes.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/write/file.h"
#include "common/dataset/stores.h"
#include "common/manifest/name.h"
#include "common/message.h"
#include "common/source/kind.h"

#define OLD_NODES_CACHE_US \
	105000 /* for so long, nodes that know only format 1 rely on the path of a directory */
#define FORMAT_1_FILES_MAX UINT64_C(1500000)
#define WALK_LOOKUPS       3u
#define WALK_NS            NS_PER_S
#define WALKED_ENTRIES_MAX 256u
#define FORMAT_WAIT_MS     2000u

/* Shows what this node has written or set since the last commit. Under `state`. */
static void show_uncommitted(const struct volume_file *f, NsInode *n)
{
	const struct file_attributes *a = &f->attributes;

	n->size = f->size;
	n->mtime = f->mtime;
	n->version = f->version;
	n->ctime = MAX(n->ctime, f->ctime);
	n->mode = a->mask & NS_ATTR(MODE) ? (n->mode & S_IFMT) | a->mode : n->mode;
	n->uid = a->mask & NS_ATTR(UID) ? a->uid : n->uid;
	n->gid = a->mask & NS_ATTR(GID) ? a->gid : n->gid;
	n->atime = a->mask & NS_ATTR(ATIME) ? a->atime : n->atime;
	n->defaults &= ~a->mask;
}

static void show_newer(const NsInode *newer, NsInode *n)
{
	n->size = newer->size;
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
	LOCK_GUARD(&f->state);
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
		 : v->commits != commits_before &&
			       v->buckets[id % FILE_BUCKETS].commit_ns > reply->totals->clock_ns;
}

/* 1 if the cache cannot answer. */
static int lookup_cached(struct volume *v, uint64_t inode, const char *path, NsReply **ret)
{
	char name[NS_NAME_MAX + 1];

	watch_use(v);
	for (bool more = *path; more; path += more) {
		size_t len = strcspn(path, "/");
		if (!len || len > NS_NAME_MAX)
			return 1;
		*(char *)mempcpy(name, path, len) = '\0';
		path += len;
		more = *path;
		uint64_t dir = inode;
		if (!lease_cache_name(&v->cache, dir, name, &inode))
			return 1;
		refresh_note_lookup(v, dir, name);
		if (!inode)
			return -ENOENT;
	}
	*ret = lease_cache_inode(&v->cache, inode, false);
	return !*ret;
}

/* Whether so many names of @dir have just been looked up that the others will be too. */
static bool is_being_walked(struct volume *v, uint64_t dir)
{
	struct directory_lookups *d = &v->lookups[dir % MISS_SLOTS];
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&v->lock);
	if (d->dir != dir || now_ns - d->first_ns > WALK_NS)
		*d = (struct directory_lookups){.dir = dir, .first_ns = now_ns};
	return ++d->count == WALK_LOOKUPS;
}

/* Caches all entries of a small directory with one request. */
static void cache_siblings(struct volume *v, const NsInode *found)
{
	CLEANUP(ns_reply_free)
	NsReply *dir =
		is_being_walked(v, found->parent) ? lease_cache_inode(&v->cache, found->parent, false) : NULL;
	CLEANUP(ns_reply_free) NsReply *page = NULL;

	if (dir && dir->inode->entries > WALK_LOOKUPS && dir->inode->entries <= WALKED_ENTRIES_MAX)
		(void)!volume_send(v, NULL,
				   (NsRequest){NS_REQUEST(LIST), .inode = found->parent, .importing = true,
					       .with_items = true},
				   &page);
}

static int lookup_uncached(struct volume *v, struct flat_listing *flat, uint64_t inode, const char *path,
			   NsReply **ret)
{
	int r = volume_call_flat(v, flat,
				 (NsRequest){NS_REQUEST(LOOKUP), .inode = inode, .path = ns_text(path)}, ret);

	if (!r && *path)
		cache_siblings(v, (*ret)->inode);
	return r;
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

int volume_lookup(struct volume *v, uint64_t inode, const char *path, NsReply **ret)
{
	return volume_lookup_flat(v, NULL, inode, path, ret);
}

int volume_lookup_flat(struct volume *v, struct flat_listing *flat, uint64_t inode, const char *path,
		       NsReply **ret)
{
	*ret = NULL;
	for (int attempts = 3;; *ret = ns_reply_free(*ret)) {
		uint64_t commits = v->commits;
		int r = lookup_cached(v, inode, path, ret);
		if (r > 0)
			r = lookup_uncached(v, flat, inode, path, ret);
		if (!r)
			r = add_local_writes(v, *ret, commits);
		else if (r == -ESTALE && !*path)
			r = lookup_vanished(v, inode, ret);
		if (r <= 0 || !--attempts)
			return r <= 0 ? r : (*ret)->inode ? 0 : -ESTALE;
	}
}

void volume_space(struct volume *v, uint64_t *ret_used, uint64_t *ret_free, uint64_t *ret_files)
{
	*ret_used = v->total_bytes;
	*ret_files = v->total_files;
	*ret_free = MIN(staging_room(&v->staging), volume_quota_room(v));
}

uint64_t volume_free_files(struct volume *v)
{
	uint64_t limit = volume_metadata_limit(v), used = v->metadata_bytes, files = v->total_files;

	if (v->format < 2)
		return FORMAT_1_FILES_MAX - MIN(files, FORMAT_1_FILES_MAX);
	return (limit - MIN(limit, used)) / NAMESPACE_FILE_BYTES;
}

int volume_is_shareable(struct volume *v)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct err err = {0};

	if (v->format >= 2)
		return 1;
	if (ns_call(v->channel, &(NsRequest){NS_REQUEST(POLL)}, FORMAT_WAIT_MS, &reply, &err) != 0)
		return v->format == 1 ? -EAGAIN : 1;
	volume_note_format(v, reply);
	return v->format != 1;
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

	if (!v->uncommitted_bytes || volume_lookup(v, q->inode, q->path ? q->path : "", &found) != 0)
		return 0;
	return commit_first(v, ns_file_id(found->inode));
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

/* With @only_marker, it does not wait for what is below the directory. */
static int await_store(struct volume *v, const NsReply *reply, bool only_marker)
{
	NsRequest q = {NS_REQUEST(PROGRESS), .time_ns = reply->now_ns, .only_marker = only_marker};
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
	} else if (reply->inode) { /* a directory's marker, or a symbolic link */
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

uint32_t volume_setid_bits(uint32_t mode)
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
static int note_setid(struct volume *v, const NsInode *n)
{
	CLEANUP(file_put)
	struct volume_file *f = volume_setid_bits(n->mode) ? file_get(v, ns_file_id(n), false) : NULL;

	return f ? file_refresh(f) : 0;
}

int volume_change(struct volume *v, struct volume_once *once, NsRequest q, NsReply **ret)
{
	bool removes = q.op == NS_OP(REMOVE) || q.op == NS_OP(RENAME);
	bool makes_object =
		q.op == NS_OP(CREATE) && (S_ISDIR(q.attributes->mode) || S_ISLNK(q.attributes->mode));
	int r = volume_check_new_path(v, q.op == NS_OP(CREATE) ? q.path : q.to_path);

	*ret = NULL;
	q.lease = removes ? random_id() : 0;
	q.urgent = (removes || q.prefixes || makes_object || q.op == NS_OP(LINK)) && volume_writes_through(v);
	/* After a failed rename, mv finds that the target is a directory now, and would copy everything into it once more. */
	if (q.op == NS_OP(RENAME) && v->half_moved && q.to_inode == v->half_moved &&
	    clock_mono_ns() - v->half_moved_ns < NS_PER_S)
		return -EACCES;
	if (!r && q.op == NS_OP(SETATTR) && q.mask != NS_ATTR(HEADERS))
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
	if (v->format < 2 && (*ret)->totals->directory_moved_ns >= (*ret)->now_ns)
		(void)usleep(OLD_NODES_CACHE_US);
	return q.urgent && !in_store ? await_store(v, *ret, q.prefixes && q.directory) : 0;
}

/* 1 if the change has to go to the masters now. */
static int defer_attributes(struct volume_file *f, const NsInode *wanted, uint32_t mask)
{
	LOCK_GUARD(&f->op);
	if (!f->dirty_ns || !f->writable || f->failed || f->in_doubt || f->unlinked ||
	    f->volume->format < 2 || (mask & NS_ATTR(MODE) && volume_setid_bits(wanted->mode)) ||
	    volume_setid_bits(known_mode(f)))
		return 1;
	return file_append_attributes(f, wanted, mask) != 0;
}

int volume_set_attributes(struct volume *v, struct volume_once *once, uint64_t inode, NsInode *wanted,
			  uint32_t mask)
{
	CLEANUP(file_put) struct volume_file *f = file_get(v, inode, false);
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	if (f && !defer_attributes(f, wanted, mask))
		return 0;
	return volume_change(
		v, once, (NsRequest){NS_REQUEST(SETATTR), .inode = inode, .attributes = wanted, .mask = mask},
		&reply);
}
