/*
 * Makes hard links. A name that shares staged data costs one request. Where the store has data of the file, or has to decide
 * whether the name is free, it gets its copy first.
 */
#include <errno.h>
#include <stdio.h>

#include "cache-node/write/volumes.h"

#define ATTEMPTS 3u /* the file may be uploaded or renamed meanwhile */

/* Gives a temporary file its first name. */
static int name_temporary(struct volume_file *f, struct volume_once *once, NsRequest q, NsReply **ret)
{
	int r = volume_sync(f);

	q.op = NS_OP(RENAME);
	q.exclusive = true;
	if (r || (r = volume_change(file_volume(f), once, q, ret)) != 0)
		return r;
	return file_note_link(f);
}

static int path_of(struct volume *v, const NsRequest *q, char ret[NS_PATH_MAX + 1])
{
	CLEANUP(ns_reply_free) NsReply *dir = NULL;

	int r = volume_send(
		v, NULL, (NsRequest){NS_REQUEST(LIST), .inode = q->to_inode, .count = 1, .importing = true},
		&dir);
	if (r)
		return r;
	return (size_t)snprintf(ret, NS_PATH_MAX + 1, "%s%s", dir->path, q->to_path) > NS_PATH_MAX
		       ? -ENAMETOOLONG
		       : 0;
}

static int link_file(struct volume_file *f, struct volume_once *once, NsRequest q, NsReply **ret)
{
	struct volume *v = file_volume(f);
	char path[NS_PATH_MAX + 1];

	int r = volume_publish(f);
	if (r || !volume_spec(v)->source_count)
		return r ? r : volume_change(v, once, q, ret);
	if ((r = path_of(v, &q, path)) != 0)
		return r;
	r = volume_store_decides(v, volume_is_commit_file(v, path)) ? -EXDEV : volume_change(v, once, q, ret);
	if (r == -EXDEV && once) /* the refusal is remembered for this request */
		once->sequence++;
	for (unsigned i = 0; (r == -EXDEV || r == -ESTALE) && i < ATTEMPTS; i++) {
		*ret = ns_reply_free(*ret);
		r = volume_link_direct(f, once, q, path, ret);
	}
	return r;
}

int volume_link(struct volume *v, struct volume_once *once, uint64_t inode, uint64_t dir, const char *name,
		NsReply **ret)
{
	const NsRequest q = {NS_REQUEST(LINK), .inode = inode, .to_inode = dir, .to_path = ns_text(name)};
	CLEANUP(ns_reply_free) NsReply *source = NULL;

	*ret = NULL;
	int r = volume_check_new_path(v, name);
	if (r || (r = volume_end_stand_in(v, inode)) != 0 || (r = volume_lookup(v, inode, "", &source)) != 0)
		return r;
	if (!S_ISREG(source->inode->mode))
		return volume_change(v, once, q, ret);
	if ((r = mirror_check_pair(v, source->inode)) != 0)
		return r;
	CLEANUP(file_put) struct volume_file *f = file_get(v, inode, true);
	if (!f)
		return -ENOMEM;
	if (source->inode->parent)
		return link_file(f, once, q, ret);
	return file_can_be_named(f) ? name_temporary(f, once, q, ret) : -ENOENT;
}
