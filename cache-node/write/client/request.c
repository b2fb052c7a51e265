/*
 * Fits a request to the format of the data group, and adds the dataset's policy to it.
 */
#include <string.h>

#include "cache-node/write/client/private.h"
#include "common/dataset/stores.h"

#define OBJECT_KEY_MAX ((size_t)1024)

uint32_t volume_format(struct volume *v)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;

	if (!v->format)
		(void)!volume_send(v, NULL, (NsRequest){NS_REQUEST(POLL)},
				   &reply); /* the next request fails alike */
	return v->format;
}

void volume_note_format(struct volume *v, const NsReply *reply)
{
	uint32_t format = MAX(reply->format, 1u);

	for (uint32_t known = v->format; known < format;) {
		if (!atomic_compare_exchange_weak(&v->format, &known, format))
			continue;
		if (ns_format_has(known,
				  NS_SHARED_FILES)) /* the new format may read the same records differently */
			lease_cache_done(&v->client->cache);
		v->hooks->format_raised(v);
		return;
	}
}

uint64_t client_metadata_quota(const struct volume *v)
{
	return v->client->metadata_quota;
}

void client_set_metadata_quota(struct volume *v, uint64_t bytes)
{
	v->client->metadata_quota = bytes;
}

static uint32_t path_max_of(const struct dataset *spec)
{
	if (!spec->source_count)
		return 0;
	const struct dataset_source *s = &spec->sources[0];
	const char *prefix = s->kind == SOURCE_S3 ? s->s3.prefix : s->setting[SOURCE_PREFIX];
	if (!dataset_store_of(s->kind)->flat)
		return NS_PATH_MAX;
	return (uint32_t)(OBJECT_KEY_MAX - (prefix ? strnlen(prefix, OBJECT_KEY_MAX - 1) : 0));
}

static bool classifies_files(const NsRequest *q)
{
	return q->op == NS_OP(CREATE) || q->op == NS_OP(REMOVE) || q->op == NS_OP(RENAME) ||
	       q->op == NS_OP(RESERVE) || q->op == NS_OP(LINK) || q->closed;
}

/* Before format 4, each request carries the patterns that it may need. */
static void add_patterns(const struct dataset *spec, NsRequest *q)
{
	bool has_scopes = ns_format_has(q->format, NS_SCOPES) && ns_is_mutation(q);

	if (has_scopes || classifies_files(q)) {
		q->commit_files = spec->write.commit_files.items;
		q->n_commit_files = spec->write.commit_files.count;
	}
	if (!has_scopes)
		return;
	q->scopes = spec->write.scopes.items;
	q->n_scopes = spec->write.scopes.count;
	q->commit_directories = spec->write.commit_directories.items;
	q->n_commit_directories = q->op == NS_OP(CREATE) ? spec->write.commit_directories.count : 0;
}

static _Thread_local struct filler {
	const struct volume *volume;
	uint64_t directory, id;
} filler;

void client_set_filler(const struct volume *v, uint64_t directory, uint64_t id)
{
	filler = (struct filler){v, directory, id};
}

/* A fenced attempt can still commit and release its files that have no name. */
static bool changes_tree(const NsRequest *q)
{
	return q->op == NS_OP(CREATE) || q->op == NS_OP(SETATTR) || q->op == NS_OP(REMOVE) ||
	       q->op == NS_OP(RENAME) || q->op == NS_OP(LINK) || q->op == NS_OP(XATTR) ||
	       q->op == NS_OP(RESERVE) || q->op == NS_OP(UNDO);
}

void volume_fit_request(struct volume *v, NsRequest *q)
{
	const struct dataset *spec = volume_spec(v);

	if (filler.volume == v && changes_tree(q)) {
		q->filled_directory = filler.directory;
		q->filler = filler.id;
	}
	q->path_max = path_max_of(spec);
	q->stores_mtime &= ns_format_has(v->format, NS_STORED_ATTRIBUTES);
	q->can_move = q->op == NS_OP(CLAIM) && ns_format_has(v->format, NS_STORE_MOVES) &&
		      spec->source_count && spec->sources->kind == SOURCE_GCS;
	q->ignores_delegations &= ns_format_has(v->format, NS_DELEGATIONS);
	q->whole_file &= ns_format_has(v->format, NS_BLOB_SPILLS);
	q->appends &= ns_format_has(v->format, NS_ABSENT_NODES);
	if (ns_format_has(v->format, NS_FENCES) && ns_is_mutation(q))
		q->boot = volume_current_waiter() || q->op == NS_OP(COMMIT) || q->op == NS_OP(RENEW)
				  ? v->all->boot
				  : 0;
	q->write_back = spec->write.mode != WRITE_THROUGH;
	if (!ns_format_has(v->format, NS_FORMAT_FIELD)) {
		q->synced = q->closed = q->commit = q->refuses_all = false;
		q->with_items = q->one_name = q->has_markers = q->only_marker = q->has_other_keys = false;
		q->replaceable = NULL;
		return;
	}
	q->format = v->format;
	volume_add_lifetimes(v, q);
	q->metadata_quota = q->op == NS_OP(CREATE) || q->op == NS_OP(LINK) || q->op == NS_OP(XATTR) ||
					    q->op == NS_OP(DELEGATE)
				    ? v->client->metadata_quota
				    : 0;
	q->stores_rights = volume_stores_rights(v);
	q->stores_links = q->stores_rights || (spec->source_count && spec->sources->kind == SOURCE_FILE &&
					       spec->sources->file.symlinks == SOURCE_SYMLINKS_KEEP);
	q->only_writer = spec->write.exclusive && (q->op == NS_OP(RENAME) || q->op == NS_OP(PREPARE_MOVE));
	if (!ns_format_has(q->format, NS_POLICY))
		add_patterns(spec, q);
	else if (ns_is_mutation(q))
		volume_add_policy(v, q);
}

bool volume_stores_rights(const struct volume *v)
{
	const struct dataset *spec = volume_spec(v);

	return ns_format_has(v->format, NS_OBJECT_METADATA) && spec->source_count &&
	       spec->sources->kind != SOURCE_FILE && spec->sources->kind != SOURCE_HDFS;
}
