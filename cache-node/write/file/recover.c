/*
 * Commits and releases the files that a former worker has left, and that no process has open any more.
 */
#include "cache-node/write/file/lock_table.h"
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
			if (page->now_ns - page->leases[i]->renewed_ns > young_ns ||
			    (volume_evicts(v) && page->leases[i]->boot != v->all->boot))
				settle(v, page->leases[i]->inode);
	} while (page->more);
	return 0;
}

struct journal_search {
	struct volume *volume;
	bool has_found;
};

static void settle_journaled(struct journal_search *s, uint64_t inode)
{
	CLEANUP(file_put) struct volume_file *f = inode ? file_get(s->volume, inode, false) : NULL;

	if (!inode || (f && file_is_loaded(f)))
		return;
	s->has_found = true;
	settle(s->volume, inode);
}

static int settle_journal(void *search, const char *name)
{
	struct journal_search *s = search;
	uint64_t inode, delegation;

	if (lock_table_parse_name(name, &inode, &delegation))
		locks_recall(s->volume, inode, delegation);
	settle_journaled(search, file_journal_inode(name));
	return 0;
}

static int settle_journals(struct volume *v)
{
	struct journal_search s = {.volume = v};

	for (unsigned i = 0; i < JOURNAL_SLOTS; i++)
		settle_journaled(&s, journals_slot_inode(v, i));
	int r = staging_each_name(v->records_fd, settle_journal, &s);
	v->files->has_no_former_journals = !r && !s.has_found;
	return r;
}

int files_recover(struct volume *v)
{
	int r = v->files->has_no_former_journals ? 0 : settle_journals(v);

	return r ? r : settle_leases(v);
}
