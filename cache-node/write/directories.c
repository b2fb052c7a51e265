#include "cache-node/write/directories.h"

#include <string.h>
#include <sys/stat.h>

#include "cache-node/write/client/client.h"
#include "common/base/mem.h"

/* Replaces *@dir by its subdirectory @name. */
static int enter(struct volume *v, uint64_t *dir, char *name)
{
	NsInode attributes = {NS_INIT(inode), .mode = S_IFDIR | 0777,
			      .defaults = NS_ATTR(MODE) | NS_ATTR(UID) | NS_ATTR(GID)};
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	int r = volume_lookup(v, *dir, name, &reply);
	if (r == -ENOENT) {
		reply = ns_reply_free(reply);
		r = volume_make_node(v, NULL, (struct volume_name){*dir, name}, &attributes, &reply);
	}
	if (r == -EEXIST) { /* another node was first */
		reply = ns_reply_free(reply);
		r = volume_lookup(v, *dir, name, &reply);
	}
	if (r || !S_ISDIR(reply->inode->mode))
		return r ? r : -ENOTDIR;
	*dir = reply->inode->id;
	return 0;
}

static int make_scope(struct volume *v, uint64_t dir)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	if (!volume_spec(v)->source_count && !volume_evicts(v))
		return 0;
	int r = volume_lookup(v, dir, "", &found);
	return r || found->inode->is_scope
		       ? r
		       : volume_send(v, NULL, (NsRequest){NS_REQUEST(SET_SCOPE), .inode = dir}, &reply);
}

int volumes_make_directories(struct volumes *all, struct node_dataset *d, const char *path, struct err *err)
{
	CLEANUP(volume_unref) struct volume *v = NULL;
	CLEANUP(free_str) char *names = mem_strdup(path);
	uint64_t dir = NS_ROOT;

	int r = names ? volumes_get(all, d, &v, err) : -ENOMEM;
	if (r)
		return r;
	for (char *rest = names; !r && rest && *rest;)
		r = enter(v, &dir, strsep(&rest, "/"));
	if (!r)
		r = make_scope(v, dir);
	return r ? err_set(err, r, "cannot create the directory \"%.200s\" in dataset %s: %s", path,
			   node_dataset_name(d), err_text(r))
		 : 0;
}
