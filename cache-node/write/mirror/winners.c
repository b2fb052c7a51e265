/*
 * After a conflict, a program may go on to replace or delete the file, as an editor does with its backup. It has never seen the
 * other writer's object, so that is copied aside first. The masters know these objects (common/namespace/records/winners.c).
 */
#include <errno.h>

#include "cache-node/write/mirror/private.h"

static void note(struct volume *v, NsRequest q)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	if (ns_format_has(v->format, NS_KEPT_WINNERS))
		(void)!volume_send(v, NULL, q, &reply);
}

void winner_note(struct volume *v, uint64_t inode, const char *path)
{
	note(v, (NsRequest){NS_REQUEST(NOTE_WINNER), .inode = inode, .path = ns_text(path)});
}

void volume_note_seen(struct volume *v, uint64_t inode)
{
	CLEANUP(ns_reply_free) NsReply *found = NULL;

	if (volume_totals(v).winners && mirror_lookup(v, NULL, inode, "", &found) == 0 &&
	    found->inode->is_winner)
		note(v, (NsRequest){NS_REQUEST(NOTE_WINNER), .inode = found->inode->id, .closed = true});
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
