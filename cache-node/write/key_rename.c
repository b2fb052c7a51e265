/*
 * The masters make the rename in one step and remember its token. The store follows as it does after a rename on a mount.
 */
#include "cache-node/write/key_rename.h"

#include <errno.h>

#include "cache-node/write/direct.h"
#include "cache-node/write/volumes.h"

/* The rename was undone, unless somebody has written to the file since, and so made it a conflict copy. */
static int explain_conflict(struct volume *v, const NsReply *renamed)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	const NsRequest q = {NS_REQUEST(PROGRESS), .inode = renamed->inode->id, .time_ns = renamed->now_ns};

	return volume_send(v, NULL, q, &reply) ? -EIO : -ECANCELED;
}

/* Another attempt with the same token may have undone the rename while this one waited. The next repetition then starts anew. */
static int check_not_undone(struct volume *v, uint64_t token)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	return volume_send(v, NULL, (NsRequest){NS_REQUEST(PROGRESS), .token = token}, &reply) ? -EIO : 0;
}

int volume_rename_key(struct volume *v, const struct key_rename *c)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct volume_object observed;
	int has_markers = store_has_markers(v);

	if (has_markers < 0)
		return has_markers;
	bool replaces_any = c->source->mode == S_IFREG && !c->if_absent && !c->target && !c->store_decides;
	const NsRequest q = {NS_REQUEST(RENAME),
			     .inode = NS_ROOT,
			     .path = ns_text(c->from),
			     .to_inode = NS_ROOT,
			     .to_path = ns_text(c->to),
			     .prefixes = true,
			     .has_markers = has_markers,
			     .keeps_parent = c->keeps_parent,
			     .expected_source = c->source,
			     .expected = c->target,
			     .exclusive = c->if_absent,
			     .urgent = c->store_decides,
			     .replaceable = replaces_any ? volume_observe(v, c->to, &observed) : NULL,
			     .token = c->token,
			     .fingerprint = c->fingerprint};

	int r = volume_change(v, NULL, q, &reply);
	bool was_renamed = reply && !reply->error && reply->inode;
	if (!r && c->token && (c->store_decides || volume_writes_through(v)))
		return check_not_undone(v, c->token);
	return r == -ESTALE && was_renamed && c->store_decides ? explain_conflict(v, reply) : r;
}
