#include "cache-node/write/fill.h"

#include "cache-node/write/client/client.h"
#include "cache-node/write/directories.h"

/* Returns 1 if the directory is filled afterwards. */
static int set_filler(struct volume *v, NsRequest q, uint64_t filler)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	q.attributes = &(NsInode){NS_INIT(inode), .filler = filler};
	int r = volume_send(v, NULL, q, &reply);
	return r ? r : reply->inode->filler == NS_FILLED;
}

int fill_begin(struct volume *v, const char *path, bool has_files, struct fill_attempt *ret, struct err *err)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	int r = volume_lookup(v, NS_ROOT, path, &found);

	if (!r) {
		*ret = (struct fill_attempt){v, found->inode->id, MAX(random_id(), NS_FILLED + 1)};
		r = set_filler(v, (NsRequest){NS_REQUEST(FILL), .inode = ret->directory},
			       has_files && !found->inode->filler ? NS_FILLED : ret->id);
	}
	return r < 0 ? err_set(err, r, "cannot start to fill /%.200s: %s", path, err_text(r)) : r;
}

void fill_set_attempt(const struct fill_attempt *attempt)
{
	client_set_filler(attempt ? attempt->volume : NULL, attempt ? attempt->directory : 0,
			  attempt ? attempt->id : 0);
}

int fill_end(const struct fill_attempt *attempt, struct err *err)
{
	int r = set_filler(attempt->volume,
			   (NsRequest){NS_REQUEST(FILL), .inode = attempt->directory,
				       .filled_directory = attempt->directory, .filler = attempt->id},
			   NS_FILLED);

	return r < 0 ? err_set(err, r, "cannot mark the volume as filled: %s", err_text(r)) : 0;
}

int volumes_end_fill(struct volumes *all, struct node_dataset *d, const char *path, struct err *err)
{
	CLEANUP(volume_unref) struct volume *v = NULL;
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	int r = volumes_make_directories(all, d, path, err);

	if (r || (r = volumes_get(all, d, &v, err)) != 0)
		return r;
	r = volume_lookup(v, NS_ROOT, path, &found);
	if (!r && found->inode->filler != NS_FILLED)
		r = set_filler(v, (NsRequest){NS_REQUEST(FILL), .inode = found->inode->id}, NS_FILLED);
	return r < 0 ? err_set(err, r, "cannot mark the volume as filled: %s", err_text(r)) : 0;
}
