#include "cache-node/tree/claim.h"

#include "cache-node/datasets/channel.h"
#include "cache-node/tree/backend.h"
#include "cache-node/write/directories.h"
#include "cache-node/write/size_limit.h"

int tree_make_claim(struct volumes *volumes, struct node_dataset *d, const char *path, struct err *err)
{
	return *path && node_dataset_channel(d) ? volumes_make_directories(volumes, d, path, err) : 0;
}

int tree_begin_fill(struct file_tree *t, const char *path, bool has_files, struct fill_attempt *ret,
		    struct err *err)
{
	return fill_begin(t->volume, path, has_files, ret, err);
}

int tree_limit_claim(struct file_tree *t, const char *path, const char *id, uint64_t bytes,
		     const char *tenant, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	int r = volume_lookup(t->volume, NS_ROOT, path, &found);

	if (!r)
		r = size_limit_set(t->volume, found->inode, id, bytes, tenant);
	return r ? err_set(err, r, "cannot limit the size of /%.200s: %s", path, err_text(r)) : 0;
}
