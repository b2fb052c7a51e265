/*
 * After a conflict, a program may go on to replace or delete the file, as an editor does with its backup. It has never seen the
 * other writer's object, so that is copied aside first. The masters know these objects (common/namespace/records/winners.c).
 */
#include <errno.h>

#include "cache-node/write/mirror/private.h"

/* If this fails, the object only gets a copy that it does not need. */
void volume_note_seen(struct volume *v, uint64_t inode)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	if (volume_totals(v).winners && mirror_lookup(v, NULL, inode, "", &found) == 0 &&
	    found->inode->is_winner)
		(void)!volume_send(v, NULL, (NsRequest){NS_REQUEST(READ_WINNER), .inode = found->inode->id},
				   &reply);
}

int winner_keep(struct volume *v, struct volume_name name)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	if (!volume_totals(v).winners)
		return 0;
	struct wait w = wait_begin(v, EVENT_NONE, STALL_TIMEOUT_NS);
	int r = mirror_lookup(v, NULL, name.dir, name.path, &found);

	for (bool asks = !r && found->inode->is_winner; asks; asks = r == -EBUSY && wait_next(&w) == 0) {
		CLEANUP(ns_reply_free) NsReply *reply = NULL;

		r = volume_send(v, NULL, (NsRequest){NS_REQUEST(KEEP_WINNER), .inode = found->inode->id},
				&reply);
	}
	return r == -ENOENT || r == -ESTALE ? 0 : r;
}
