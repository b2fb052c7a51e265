/*
 * Which requests each format takes.
 */
#include "common/namespace/messages.h"

/* A master that knows only format 1 refuses what came later, so a replica of that format must do the same. */
static bool is_format_1(const NsRequest *q)
{
	return (q->op <= NS_OP(PROGRESS) || (q->op >= NS_OP(CREATE) && q->op <= NS_OP(EXPIRE))) &&
	       !q->format && !q->synced && !q->closed && !q->commit && !q->n_commit_files &&
	       !q->replaceable && !q->refuses_all && !q->only_writer && !q->session && !q->settled &&
	       !q->n_locks && !q->n_checked && !q->n_lifetimes && !q->metadata_quota && !q->with_items &&
	       !q->one_name && !q->stores_links && !q->stores_rights && !q->has_markers && !q->only_marker &&
	       !q->has_other_keys;
}

static bool is_format_2(const NsRequest *q)
{
	return q->op != NS_OP(GARBAGE) && q->op != NS_OP(LAST_RESTORE) && q->op < NS_OP(HOLD) &&
	       !q->n_scopes && !q->n_commit_directories && !q->n_running && !q->few_copies && !q->appends &&
	       !q->boot && !q->holds && !q->stores_mtime && !q->can_move && !q->delegation &&
	       !q->delegation_sequence && !q->stamp_ns && !q->n_logs && !q->n_listings &&
	       !q->ignores_delegations;
}

static bool is_format_3(const NsRequest *q)
{
	return q->op < NS_OP(ACKNOWLEDGE) && !q->policy_id && !q->policy && !q->stream && !*q->next_node &&
	       !q->reclaims && !q->lacks_quota && !q->will_import && !q->n_accounts && !q->whole_file &&
	       !q->openers;
}

static bool is_format_4(const NsRequest *q)
{
	return !q->checks_markers && !q->synchronous && !q->expected_source && !q->keeps_parent &&
	       !q->token && !q->fingerprint && !q->prefers_base && q->op != NS_OP(FILL) && !q->filler &&
	       !q->filled_directory;
}

static bool is_format_5(const NsRequest *q)
{
	return q->op <= NS_OP(FILL) && !q->evictable && !q->eviction && !q->keeps_written &&
	       !q->marker_is_gone && !q->lacks_previous && !q->lacks_metadata && !q->seen_inode;
}

/* An operation or a field that format 7 has added belongs here, unless it is nested: a release ignores those. */
static bool is_format_6(const NsRequest *q)
{
	return !q->finds_unanswered;
}

bool ns_format_accepts(uint32_t format, const NsRequest *q)
{
	return (format >= 2 || is_format_1(q)) && (format >= 3 || is_format_2(q)) &&
	       (format >= 4 || is_format_3(q)) && (format >= 5 || is_format_4(q)) &&
	       (format >= 6 || is_format_5(q)) && (format >= 7 || is_format_6(q));
}
