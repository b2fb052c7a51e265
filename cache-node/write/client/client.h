/*
 * client - a volume's requests to its namespace, and the read leases that come with the replies.
 */
#ifndef CACHE_NODE_WRITE_CLIENT_CLIENT_H
#define CACHE_NODE_WRITE_CLIENT_CLIENT_H

#include "cache-node/write/base/base.h"
#include "cache-node/write/client/lease_cache.h"

/* From the Totals of the newest reply. */
struct volume_totals {
	uint64_t policy;
	uint64_t staged_bytes, bytes, files, readers, unlinked, hidden, fences, failing;
	uint64_t quiet_conflicts, markers, doubled_bytes, winners, unanswered;
	uint64_t metadata_bytes, metadata_share; /* what was written; the dataset's share of its group */
	int64_t clock_ns, restored_ns, survey_ns, surveyed_ns;
	int64_t expired_ns;
	int64_t last_survey_ns; /* also of those that ask only some nodes */
};

/* ---- calls.c ---- */

/* Set up and free v->client. 0 or -ENOMEM. */
MUST_CHECK int client_open(struct volume *v);
void client_close(struct volume *v);
/* Sends a request. */
MUST_CHECK int volume_send(struct volume *v, const struct volume_once *once, NsRequest q, NsReply **ret);
/* The same for one that nobody waits for. Except in WriteThrough, it waits a few milliseconds for another to go with. */
MUST_CHECK int volume_send_lazily(struct volume *v, NsRequest q, NsReply **ret);
/* Sends encoded mutations once. @visit gets their replies in order, until it fails. */
MUST_CHECK int volume_send_batch(struct volume *v, struct slice batch,
				 int (*visit)(void *ctx, const NsReply *reply), void *ctx);
/* Ends the synchronous delegation @id. No node asks for one, but a log or backup of 0.5.0 can have it. */
MUST_CHECK int volume_end_synchronous(struct volume *v, uint64_t id);
struct volume_totals volume_totals(const struct volume *v);
/* The namespace's time as of which a survey that has named this node wants its report; 0: none does. */
int64_t volume_report_wanted_ns(const struct volume *v);
/* For how long the masters have answered without a long wait. */
int64_t client_contact_ns(const struct volume *v);
/* Whether they have stopped answering. */
bool client_is_cut_off(const struct volume *v);
/* Whether they neither answer for the replaced volume @v nor have reported it as deleted. */
bool client_is_forgotten(const struct volume *v);

/* ---- request.c ---- */
/* The format of the data group. It asks if that is not known yet, and assumes the oldest served one if there is no reply. */
uint32_t volume_format(struct volume *v);
/* Asks the masters unless they have replied before. 0 once they have, or the error of that request. */
MUST_CHECK int volume_learn_format(struct volume *v);
/* Notes the format of @reply. -EPROTONOSUPPORT with a message if this node cannot use that format, nor therefore the reply. */
MUST_CHECK int volume_note_format(struct volume *v, const NsReply *reply, struct err *err);
/* Whether the file at @path is a stream: it is no commit file, and its writer @appends or it matches write.streamFiles. */
bool volume_is_stream(struct volume *v, const char *path, bool appends);
/* Looks for a mistake in the patterns that the new file at @path reveals. */
void volume_check_patterns(struct volume *v, const char *path);
/* The first such mistake in the present spec, which the caller frees; or NULL. */
MUST_CHECK char *volume_pattern_warning(struct volume *v);
/* A warning that the caller frees, if a directory has lately been uploaded over its only stored version; else NULL. */
MUST_CHECK char *volume_replacement_warning(struct volume *v);
/* Adds the dataset's policy and the format to @q. */
void volume_fit_request(struct volume *v, NsRequest *q);

/* Makes this thread's changes to @v conditional on the Inode.filler of @directory. NULL ends that. */
void client_set_filler(const struct volume *v, uint64_t directory, uint64_t id);

/* The limit on metadata that requests carry; 0: none. */
uint64_t client_metadata_quota(const struct volume *v);
void client_set_metadata_quota(struct volume *v, uint64_t bytes);
/* Whether the store keeps modes, owners and symbolic links in the metadata of objects. */
bool volume_stores_rights(const struct volume *v);

/* Whether its store is a directory or HDFS. */
bool volume_is_of_file_system(const struct volume *v);
bool volume_stores_links(const struct volume *v);

/* ---- lifetimes.c ---- */
/* Whether @n is a stored file that the preset Tables takes to be immutable. */
bool volume_is_immutable(struct volume *v, const NsInode *n);
/* Whether the LOOKUP reply @found shows such a file, and the store need not be asked about it. */
bool volume_trusts_lookup(struct volume *v, const NsReply *found);
/* Notes that the store has just confirmed what the LOOKUP reply @found shows. */
void volume_note_confirmed(struct volume *v, const NsReply *found);

/* ---- watch.c ---- */

/* Keeps the session in which this node holds read leases alive for a while, or starts one. */
void watch_use(struct volume *v);
bool watch_is_running(const struct volume *v);
/* Drops the items of a reply that this node has made itself from the kernel of its other mounts, and waits for that. */
void watch_note_own_change(struct volume *v, const NsReply *reply);
/* What it holds them on. Borrowed. */
struct lease_cache *volume_cache(struct volume *v);

#endif
