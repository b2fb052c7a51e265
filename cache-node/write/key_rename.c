/*
 * The masters make the rename in one step and remember its token. The store follows as it does after a rename on a mount.
 */
#include "cache-node/write/key_rename.h"

#include <errno.h>

#include "cache-node/write/direct.h"
#include "cache-node/write/volumes.h"

bool volume_can_rename_keys(struct volume *v)
{
	uint32_t format = volume_format(v);

	return !format ||
	       ns_format_has(format, NS_KEY_RENAMES); /* without the masters, the rename itself fails */
}

/* Another writer has won the target, and a write-back has made the file a conflict copy. It gets its old name back. */
static int give_up(struct volume *v, const struct key_rename *c, uint64_t inode)
{
	CLEANUP(ns_reply_free) NsReply *forgotten = NULL;
	CLEANUP(ns_reply_free) NsReply *renamed = NULL;

	int r = volume_send(v, NULL,
			    (NsRequest){NS_REQUEST(UNDO), .to_path = ns_text(c->to), .token = c->token},
			    &forgotten);
	if (!r)
		r = volume_change(v, NULL,
				  (NsRequest){NS_REQUEST(RENAME), .inode = inode, .to_inode = NS_ROOT,
					      .to_path = ns_text(c->from), .prefixes = true,
					      .exclusive = true},
				  &renamed);
	return r ? -EIO : -ECANCELED;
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
	return r == -ESTALE && was_renamed && c->store_decides ? give_up(v, c, reply->inode->id) : r;
}
