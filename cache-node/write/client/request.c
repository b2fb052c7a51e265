/*
 * Tracks the format of the data group, and adds the dataset's policy to requests.
 */
#include <errno.h>
#include <string.h>

#include "cache-node/write/client/private.h"
#include "common/dataset/stores.h"

#define OBJECT_KEY_MAX ((size_t)1024)

uint32_t volume_format(struct volume *v)
{
	(void)!volume_learn_format(v); /* the next request fails alike */
	return MAX((uint32_t)v->format, NAMESPACE_FORMAT_SERVED);
}

int volume_learn_format(struct volume *v)
{
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	int r = v->format ? 0 : volume_send(v, NULL, (NsRequest){NS_REQUEST(POLL)}, &reply);

	return v->format ? 0 : r ? r : -EIO;
}

int volume_note_format(struct volume *v, const NsReply *reply, struct err *err)
{
	/* A format never falls. Later replies may lack it, or repeat what a mutation got before a raise. */
	if (!v->format && reply->format < NAMESPACE_FORMAT_SERVED)
		return err_set(
			err, -EPROTONOSUPPORT,
			"the masters hold the metadata at format %u, but this node needs format %u; restart "
			"them without --hold-format (master.holdFormat), and finish their upgrade",
			MAX(reply->format, 1u), NAMESPACE_FORMAT_SERVED);
	for (uint32_t known = v->format; known < reply->format;) {
		if (!atomic_compare_exchange_weak(&v->format, &known, reply->format))
			continue;
		if (known) /* the new format may read the same records differently */
			lease_cache_done(&v->client->cache);
		break;
	}
	return 0;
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

static thread_local struct filler {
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
	q->can_move = q->op == NS_OP(CLAIM) && spec->source_count && spec->sources->kind == SOURCE_GCS;
	q->evictable |= ns_is_mutation(q) && volume_evicts(v);
	if (ns_is_mutation(q))
		q->boot = volume_current_waiter() || q->evictable || q->op == NS_OP(COMMIT) ||
					  q->op == NS_OP(RENEW)
				  ? v->all->boot
				  : 0;
	q->write_back = spec->write.mode != WRITE_THROUGH;
	q->format = MAX((uint32_t)v->format, NAMESPACE_FORMAT_SERVED);
	volume_add_lifetimes(v, q);
	q->metadata_quota = q->op == NS_OP(CREATE) || q->op == NS_OP(LINK) || q->op == NS_OP(XATTR) ||
					    q->op == NS_OP(DELEGATE)
				    ? v->client->metadata_quota
				    : 0;
	q->stores_rights = volume_stores_rights(v);
	q->stores_links = volume_stores_links(v);
	if (q->op == NS_OP(SWEEP) && ns_format_has(v->format, NS_STORED_XATTRS))
		q->has_markers = spec->source_count && dataset_store_of(spec->sources->kind)->flat;
	q->only_writer = spec->write.exclusive && (q->op == NS_OP(RENAME) || q->op == NS_OP(PREPARE_MOVE));
	if (ns_is_mutation(q))
		volume_add_policy(v, q);
}

bool volume_stores_rights(const struct volume *v)
{
	return volume_is_of_file_system(v) ? ns_format_has(v->format, NS_DIRECTORY_RIGHTS)
					   : volume_spec(v)->source_count != 0;
}

bool volume_stores_links(const struct volume *v)
{
	return volume_is_of_directory(v) ? volume_spec(v)->sources->file.symlinks == SOURCE_SYMLINKS_KEEP
					 : volume_spec(v)->source_count && !volume_is_of_file_system(v);
}

bool volume_is_of_directory(const struct volume *v)
{
	const struct dataset *spec = volume_spec(v);

	return spec->source_count && spec->sources->kind == SOURCE_FILE;
}

bool volume_is_of_file_system(const struct volume *v)
{
	const struct dataset *spec = volume_spec(v);

	return volume_is_of_directory(v) || (spec->source_count && spec->sources->kind == SOURCE_HDFS);
}

bool volume_serves_tenants(const struct volume *v)
{
	return v->all->config.has_tenants;
}
