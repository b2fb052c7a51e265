/*
 * Commits and releases the files that a former worker has left, and that no process has open any more.
 */
#include "cache-node/write/file/private.h"

/* Commits and releases a file that no process has open any more. */
static void settle(struct volume *v, uint64_t inode)
{
	CLEANUP(file_put) struct volume_file *f = file_get(v, inode, true);

	if (f && !file_is_loaded(f))
		file_schedule(f);
}

/* A younger lease may belong to a file whose creator has not got the reply yet. */
static int settle_leases(struct volume *v)
{
	CLEANUP(ns_reply_free) NsReply *page = NULL;

	do {
		CLEANUP(ns_reply_free) NsReply *previous = TAKE(page);
		int r = volume_send(
			v, NULL,
			(NsRequest){NS_REQUEST(LEASES),
				    .cursor = previous ? previous->cursor : (ProtobufCBinaryData){0}},
			&page);
		if (r)
			return r;
		int64_t young_ns = MIN(clock_mono_ns() - v->files->started_ns, 4 * STALL_TIMEOUT_NS);
		for (size_t i = 0; i < page->n_leases; i++)
			if (page->now_ns - page->leases[i]->renewed_ns > young_ns)
				settle(v, page->leases[i]->inode);
	} while (page->more);
	return 0;
}

static int settle_journal(void *volume, const char *name)
{
	if (file_journal_inode(name))
		settle(volume, file_journal_inode(name));
	return 0;
}

int files_recover(struct volume *v)
{
	int r = v->files->journals_are_found ? 0 : staging_each_name(v->records_fd, settle_journal, v);

	v->files->journals_are_found = !r;
	return r ? r : settle_leases(v);
}
