/*
 * The operations on names and attributes.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cache-node/fuse/writable/internal.h"
#include "cache-node/fuse/writable/owners.h"
#include "cache-node/write/size_limit.h"
#include "common/base/clock.h"

static int64_t join_time(uint64_t seconds, uint32_t ns)
{
	const int64_t limit = INT64_MAX / NS_PER_S - 5;

	return MAX(MIN((int64_t)seconds, limit), -limit) * NS_PER_S + ns;
}

static struct fuse_attr show_attributes(struct rw_session *s, const NsInode *n)
{
	const struct fuse_attr attr = rw_attr_of(s, n);

	if (S_ISDIR(n->mode))
		rw_node_note_rights(s, &attr);
	return attr;
}

static bool is_passthrough_nodeid(const NsInode *n, uint64_t nodeid)
{
	return !S_ISDIR(n->mode) && nodeid & RW_PASSTHROUGH_BIT;
}

struct fuse_entry_out rw_entry_of(struct rw_request *r, const char *name, const NsReply *reply)
{
	const NsInode *n = reply->inode;
	bool is_known;
	struct fuse_entry_out out = {.nodeid = rw_node_id(r, name, n, &is_known),
				     .attr = show_attributes(r->session, n)};
	const struct kernel_entry entry = {r->in.nodeid, r->inode, name, is_known && rw_looks_up(r)};
	struct kernel_timeouts valid = {.attributes_ns = NS_PER_S};

	if (rw_looks_up(r) && S_ISREG(n->mode) && out.nodeid == ns_file_id(n))
		out.nodeid = rw_file_nodeid(r->session, n, r->began);
	if (!name)
		out.attr.nlink = 1; /* which the kernel takes away */
	else if (!is_passthrough_nodeid(n, out.nodeid))
		valid = kernel_cache_grant(r->session->kernel_cache, &entry, out.nodeid, n->id, reply);
	if (!rw_looks_up(r))
		rw_owners_note_writer(r);
	rw_owners_show(r, n, out.nodeid, &out.attr, &valid);
	rw_split_time(valid.entry_ns, &out.entry_valid, &out.entry_valid_nsec);
	rw_split_time(valid.attributes_ns, &out.attr_valid, &out.attr_valid_nsec);
	return out;
}

uint64_t rw_reply_entry(struct rw_request *r, const char *name, const NsReply *reply)
{
	const struct fuse_entry_out out = rw_entry_of(r, name, reply);

	rw_reply_add(r, &out, sizeof out);
	return out.nodeid;
}

/* The node id 0 is an ENOENT that the kernel caches. */
static int reply_missing(struct rw_request *r, const char *name)
{
	const struct kernel_entry entry = {r->in.nodeid, r->inode, .name = name};
	int64_t timeout_ns = kernel_cache_grant_negative(r->session->kernel_cache, &entry);
	struct fuse_entry_out out = {0};

	if (!timeout_ns)
		return -ENOENT;
	rw_split_time(timeout_ns, &out.entry_valid, &out.entry_valid_nsec);
	rw_reply_add(r, &out, sizeof out);
	return 0;
}

int rw_lookup(struct rw_request *r)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	const char *name = rw_next_name(r);
	int result = r->inode == NS_ROOT ? volume_describe_root(r->session->volume, true) : 0;
	if (result || (result = volume_walks_lookup(r->session->walks, r->inode, name, &reply)) != 0)
		return result == -ENOENT ? reply_missing(r, name) : result;
	(void)rw_reply_entry(r, name, reply);
	return 0;
}

/* The kernel checks the permissions of a removed directory before it lets a process leave it. */
static int reply_removed_directory(struct rw_request *r)
{
	struct fuse_attr_out out = {0};

	if (!rw_node_last_rights(r->session, r->inode, &out.attr))
		return -ESTALE;
	rw_reply_add(r, &out, sizeof out);
	return 0;
}

int rw_getattr(struct rw_request *r)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	if (r->inode == NS_ROOT) /* mounting must work without the store; lookups do not */
		(void)!volume_describe_root(r->session->volume, false);
	int result = volume_lookup(r->session->volume, r->inode, "", &reply);
	if (result)
		return result == -ESTALE ? reply_removed_directory(r) : result;
	struct rw_backing opened;
	if (is_passthrough_nodeid(reply->inode, r->in.nodeid) &&
	    rw_find_backing(r->session, r->in.nodeid, &opened))
		reply->inode->size = opened.size;
	struct fuse_attr_out out = {.attr = show_attributes(r->session, reply->inode)};
	struct kernel_timeouts valid = {.attributes_ns = NS_PER_S};
	if (!is_passthrough_nodeid(reply->inode, r->in.nodeid))
		valid = kernel_cache_grant(r->session->kernel_cache, NULL, r->in.nodeid, r->inode, reply);
	rw_owners_show(r, reply->inode, r->in.nodeid, &out.attr, &valid);
	rw_split_time(valid.attributes_ns, &out.attr_valid, &out.attr_valid_nsec);
	rw_reply_add(r, &out, sizeof out);
	return 0;
}

int rw_readlink(struct rw_request *r)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	int result = rw_reply_large(r) ? volume_lookup(r->session->volume, r->inode, "", &reply) : -ENOMEM;
	if (result)
		return result;
	r->reply_len = strnlen(reply->inode->target, NS_PATH_MAX);
	memcpy(r->large_reply, reply->inode->target, r->reply_len);
	return 0;
}

static int set_size(struct rw_request *r, const struct fuse_setattr_in *in)
{
	struct volume_file *file = NULL;

	int result = in->size ? volume_open_unlinked(r->session->volume, r->inode, true, &file)
			      : volume_open_to_empty(r->session->volume, r->inode, &file);
	if (result)
		return result;
	struct rw_open *by = in->valid & FATTR_FH ? rw_handle_get(r->session, in->fh) : NULL;
	/* A flush must not take the file for a log before the handle is counted. */
	bool may_rewrite = by && !in->size && !(rw_handle_of(r->session, by)->flags & RW_HANDLE_APPENDS);

	if (may_rewrite)
		volume_file_count_rewriter(file, 1);
	result = by && volume_lock_is_lost(file, by->lock_handle)
			 ? -EIO
			 : volume_truncate(file, &r->slot->once, in->size, false);
	if (by && !result && !in->size && volume_file_can_undo_rewrite(file))
		rw_handle_note_rewrite(r->session, by);
	if (may_rewrite)
		volume_file_count_rewriter(file, -1);
	if (!result)
		rw_drop_other_nodes(r, in->size, 0);
	if (by)
		rw_handle_put(r->session, by);
	if (!result && !(in->valid & FATTR_FH)) /* no close will follow */
		result = volume_sync(file);
	volume_close(file, true);
	return result;
}

/* Adds the clearing of setuid and setgid to a change of owner or size. */
static int add_setid_change(struct rw_request *r, NsInode *wanted, uint32_t *mask)
{
	CLEANUP(ns_reply_free) NsReply *now = NULL;

	int result = volume_lookup(r->session->volume, r->inode, "", &now);
	if (result || *mask & NS_ATTR(MODE))
		return result;
	wanted->mode = now->inode->mode & ~volume_setid_bits(now->inode->mode);
	*mask |= wanted->mode != now->inode->mode ? NS_ATTR(MODE) : 0;
	return 0;
}

int rw_setattr(struct rw_request *r)
{
	const struct fuse_setattr_in *in = r->arg;
	int64_t now_ns = clock_wall_ns();
	NsInode wanted = {NS_INIT(inode),
			  .mode = in->mode,
			  .uid = in->uid,
			  .gid = in->gid,
			  .atime = in->valid & FATTR_ATIME_NOW ? now_ns : join_time(in->atime, in->atimensec),
			  .mtime =
				  in->valid & FATTR_MTIME_NOW ? now_ns : join_time(in->mtime, in->mtimensec)};
	bool resizes = in->valid & FATTR_SIZE;
	uint32_t mask =
		(in->valid & FATTR_MODE ? NS_ATTR(MODE) : 0) | (in->valid & FATTR_UID ? NS_ATTR(UID) : 0) |
		(in->valid & FATTR_GID ? NS_ATTR(GID) : 0) | (in->valid & FATTR_ATIME ? NS_ATTR(ATIME) : 0) |
		(in->valid & FATTR_MTIME && !resizes ? NS_ATTR(MTIME) : 0);

	int result = rw_owners_claim(r, &wanted, &mask);
	if (!result && in->valid & FATTR_KILL_SUIDGID)
		result = add_setid_change(r, &wanted, &mask);
	if (!result && resizes)
		result = set_size(r, in);
	if (!result && (mask || !resizes))
		result = volume_set_attributes(r->session->volume, &r->slot->once, r->inode, &wanted, mask);
	return result ? result : rw_getattr(r);
}

uint32_t rw_new_gid(const struct rw_request *r)
{
	return r->session->view.mode & S_ISGID ? r->session->view.gid : r->in.gid;
}

int rw_end_creation(struct rw_request *r, const char *name, int result)
{
	const struct kernel_entry entry = {r->in.nodeid, r->inode, .name = name};

	return name ? kernel_cache_end_creation(r->session->kernel_cache, &entry, result) : result;
}

static int make_node(struct rw_request *r, uint32_t mode, uint32_t device)
{
	char *name = rw_next_name(r);
	NsInode attributes = {NS_INIT(inode),       .mode = mode,
			      .device = device,     .uid = r->in.uid,
			      .gid = rw_new_gid(r), .target = S_ISLNK(mode) ? rw_next_name(r) : NULL};
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	int result = volume_make_node(r->session->volume, &r->slot->once,
				      (struct volume_name){r->inode, name}, &attributes, &reply);
	if (!result)
		(void)rw_reply_entry(r, name, reply);
	return rw_end_creation(r, name, result);
}

int rw_link(struct rw_request *r)
{
	const struct fuse_link_in *in = r->arg;
	const char *name = rw_next_name(r);
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	int result = volume_link(r->session->volume, &r->slot->once, in->oldnodeid & RW_INODE_MASK, r->inode,
				 name, &reply);
	if (!result)
		(void)rw_reply_entry(r, name, reply);
	return rw_end_creation(r, name, result);
}

int rw_symlink(struct rw_request *r)
{
	return make_node(r, S_IFLNK | 0777, 0);
}

int rw_mknod(struct rw_request *r)
{
	const struct fuse_mknod_in *in = r->arg;

	return make_node(r, in->mode, in->rdev);
}

int rw_mkdir(struct rw_request *r)
{
	return make_node(r,
			 S_IFDIR | (((const struct fuse_mkdir_in *)r->arg)->mode & 07777) |
				 (r->session->view.mode & S_ISGID),
			 0);
}

int rw_remove(struct rw_request *r)
{
	const struct kernel_entry entry = {r->in.nodeid, r->inode, .name = rw_next_name(r)};

	int result = volume_remove(r->session->volume, &r->slot->once,
				   (struct volume_name){entry.dir, entry.name}, r->in.opcode == FUSE_RMDIR);
	if (!result)
		kernel_cache_drop_twin(r->session->kernel_cache, &entry);
	return result;
}

int rw_rename(struct rw_request *r)
{
	uint64_t to_nodeid = ((const struct fuse_rename_in *)r->arg)->newdir;
	uint32_t flags = r->in.opcode == FUSE_RENAME2 ? ((const struct fuse_rename2_in *)r->arg)->flags : 0;
	const struct kernel_entry from = {r->in.nodeid, r->inode, .name = rw_next_name(r)};
	const struct kernel_entry to = {to_nodeid, to_nodeid & RW_INODE_MASK, .name = rw_next_name(r)};
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	if (flags && flags != RENAME_NOREPLACE)
		return -EINVAL;
	int result =
		volume_rename(r->session->volume, &r->slot->once, (struct volume_name){from.dir, from.name},
			      (struct volume_name){to.dir, to.name}, flags == RENAME_NOREPLACE, &reply);
	if (kernel_cache_end_creation(r->session->kernel_cache, &to, result) != 0)
		return result;
	rw_node_renamed(r, &to, reply->inode);
	kernel_cache_drop_twin(r->session->kernel_cache, &from);
	kernel_cache_drop_twin(r->session->kernel_cache, &to);
	kernel_cache_rename(r->session->kernel_cache, &from, &to, reply);
	return 0;
}

int rw_statfs(struct rw_request *r)
{
	uint64_t used, available, files;

	volume_space(r->session->volume, &used, &available, &files);
	size_limit_apply(r->session->volume, r->inode, &used, &available);
	uint64_t free_files = volume_free_files(r->session->volume);
	size_limit_apply_files(r->session->volume, r->inode, &files, &free_files);
	const struct fuse_statfs_out out = {{.bsize = RW_BLOCK_BYTES,
					     .frsize = RW_BLOCK_BYTES,
					     .namelen = NS_NAME_MAX,
					     .blocks = (used + available) / RW_BLOCK_BYTES,
					     .bfree = available / RW_BLOCK_BYTES,
					     .bavail = available / RW_BLOCK_BYTES,
					     .files = files + free_files,
					     .ffree = free_files}};
	rw_reply_add(r, &out, sizeof out);
	return 0;
}
