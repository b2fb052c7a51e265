/*
 * The empty objects that mark a directory as incomplete, or have the rights of the root (common/namespace/markers.c).
 */
#include "cache-node/write/upload/private.h"
#include "common/base/mem.h"

static int read_nothing(UNUSED void *ctx, UNUSED void *buffer, UNUSED size_t len, UNUSED uint64_t offset)
{
	return 0;
}

/* 0 if the store lets Larder delete, 1 if not, or -errno. Credentials may be limited to some prefixes, so a refused put tells
 * nothing. */
static int test_deleting(struct volume *v, const struct source_writer *w, struct err *err)
{
	if (v->uploader->can_delete)
		return 0;
	int r = source_check_writable(w, v->channel->dataset, err);
	if (source_is_refusal(r) || (!r && !err->code)) {
		v->uploader->can_delete = !r;
		*err = (struct err){0};
		return 0;
	}
	return r ? r : source_is_refusal(err->code) ? 1 : err->code;
}

/* Another cluster removes the marker when it moves the directory away, or puts its own there. The import then reports the files
 * that are missing. Returns 1 for such a marker, which stays. Without a time of close, the directory was never published. */
static int remove_marker(struct volume *v, const struct source_writer *w, const char *key, const NsChange *c,
			 struct err *err)
{
	bool checks = c->closed_ns || c->marker_is_tagged;
	struct source_object found;
	uint32_t cluster;
	int r = checks ? source_head(w, key, &found, NULL) : -EOPNOTSUPP;
	bool is_taken =
		!r && c->marker_is_tagged && upload_tag_cluster(found.tag, &cluster) &&
		cluster != (uint32_t)((v->channel->dataset ^ (uint64_t)volume_totals(v).restored_ns) >> 32);

	if (r && !source_is_refusal(r))
		return err_set(err, r, "cannot check the marker before its removal: %s", err_text(r));
	if (r != -ENOENT && !is_taken)
		return source_delete(w, key, &(struct source_condition){.kind = SOURCE_IF_ANY}, err);
	if (!c->closed_ns)
		return is_taken;
	CLEANUP(free_str) char *directory = mem_strndup(c->marks, strlen(c->marks) - 1);
	r = directory ? mirror_import_tree(v, directory) : -ENOMEM;
	return r ? err_set(err, -EIO, "the marker is gone, and its directory cannot be listed: %s",
			   err_text(r))
		 : is_taken;
}

int marker_store(struct volume *v, const struct source_writer *w, const char *key, const NsChange *c,
		 struct err *err)
{
	const struct source_condition any = {.kind = SOURCE_IF_ANY};
	struct send_attributes a = {.attributes = {.metadata = a.metadata, .is_new = true}};
	CLEANUP(ns_reply_free) NsReply *root = NULL;
	struct source_object stored;
	NsTotals totals = {NS_INIT(totals), .restored_ns = volume_totals(v).restored_ns};
	NsInode no_inode = {NS_INIT(inode)};
	const NsReply tagged = {NS_INIT(reply), .path = c->path, .inode = &no_inode, .totals = &totals};
	char tag[SOURCE_TAG_MAX + 1];

	if (c->action == NS_ACTION(UNMARK))
		return remove_marker(v, w, key, c, err);
	int r = c->inode       ? volume_send(v, NULL,
					     (NsRequest){NS_REQUEST(LOOKUP), .inode = c->inode,
							 .ignores_delegations = true},
					     &root)
		: c->uncertain ? 0
			       : test_deleting(v, w, err);
	if (r)
		return r;
	if (root)
		rights_to_attributes(root->inode, &a);
	else /* tells larder leftovers whose marker it is */
		upload_tag(v, &tagged, 0, tag);
	a.attributes.tag = root ? NULL : tag;
	return source_put(w, key, &(struct source_body){.read = read_nothing}, &any, &a.attributes, &stored,
			  err);
}
