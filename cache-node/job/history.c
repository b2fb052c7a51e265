#include "cache-node/job/history.h"

#include "cache-node/datasets/sync_mode.h"
#include "cache-node/datasets/writable.h"
#include "common/base/escape.h"
#include "common/base/mem.h"
#include "common/manifest/key.h"
#include "common/manifest/name.h"
#include "common/message.h"
#include "common/namespace/paths.h"

enum { LISTING_ENDS = 1 };

static int check_versioning(const struct history *h, struct err *err)
{
	enum bucket_versioning versioning;
	int r = source_get_versioning(&h->writer, &versioning, err);

	if (r == -EACCES) /* the listing of versions will tell */
		return 0;
	return r || versioning != VERSIONING_NEVER
		       ? r
		       : err_set(err, -ERR_UNSUPPORTED,
				 "the bucket %s keeps no versions; only a snapshot can bring files back: see larder snapshot list",
				 h->source->s3.bucket);
}

int history_open(struct node_dataset *d, const char *path, struct cancel_token *cancel, struct history *ret,
		 struct err *err)
{
	uint64_t config;
	const struct dataset *spec = node_dataset_current_spec(d, &config);
	const struct dataset_source *found = NULL;
	size_t len = 0;

	for (const struct dataset_source *s = spec->sources; s && s < spec->sources + spec->source_count; s++)
		if (path_is_within(path, s->mount_path + 1) &&
		    (!found || strlen(s->mount_path) > strlen(found->mount_path)))
			found = s;
	if (!found || found->kind != SOURCE_S3 || found->snapshot)
		return err_set(
			err, -ERR_UNSUPPORTED,
			"%s:/%.200s is not in an S3 bucket, so it has no versions; only a snapshot can bring files back: "
			"see larder snapshot list",
			node_dataset_name(d), path);
	*ret = (struct history){
		.writer = {.cancel = cancel ? &cancel->is_cancelled : NULL, .timeout_ns = found->timeout_ns},
		.source = found,
		.mount_path = found->mount_path + 1};
	const char *rest = path + strlen(ret->mount_path);
	rest += *rest == '/';
	if (*rest && (strlen(rest) > MANIFEST_PATH_MAX ||
		      name_to_key(rest, strlen(rest), ret->key, &len, &(bool){false}) != 0))
		return err_set(err, -EINVAL, "/%.200s is not the path of an object", path);
	int r = node_dataset_source(d, config, (size_t)(found - spec->sources), &ret->writer.source, err);
	return r ? r : check_versioning(ret, err);
}

struct key_visitor {
	size_t key_len;
	int (*visit)(void *ctx, const struct source_version *version);
	void *ctx;
};

/* The key itself sorts before the others that start with it. */
static int visit_key(void *visitor, const struct source_version *version)
{
	const struct key_visitor *v = visitor;

	return version->key_len == v->key_len ? v->visit(v->ctx, version) : LISTING_ENDS;
}

int history_each_of_key(const struct history *h, const char *key,
			int (*visit)(void *ctx, const struct source_version *version), void *ctx,
			struct err *err)
{
	int r = source_each_version(&h->writer, key, visit_key,
				    &(struct key_visitor){strlen(key), visit, ctx}, err);

	return MIN(r, 0);
}

static int add_version(void *list, const struct source_version *version)
{
	Larder__V1__FileVersionsReply *reply = list;
	Larder__V1__FileVersion m = LARDER__V1__FILE_VERSION__INIT;
	CLEANUP(free_str) char *id = escape_printable(mem_strndup(version->id, version->id_len));

	reply->more = reply->n_versions == FILE_VERSIONS_MAX;
	if (reply->more || !id)
		return id ? LISTING_ENDS : -ENOMEM;
	m.id = id;
	m.time_ns = version->mtime_ns;
	m.size = version->size;
	m.latest = version->is_latest;
	m.deleted = version->is_deletion;
	m.archived = version->is_archived;
	if (!(reply->versions[reply->n_versions] = message_copy(&m.base)))
		return -ENOMEM;
	reply->n_versions++;
	return 0;
}

int history_of_file(struct node_dataset *d, const char *path, Larder__V1__FileVersionsReply **ret,
		    struct err *err)
{
	Larder__V1__FileVersionsReply *reply =
		message_copy(&((Larder__V1__FileVersionsReply)LARDER__V1__FILE_VERSIONS_REPLY__INIT).base);
	CLEANUP(message_free) ProtobufCMessage *owner = reply ? &reply->base : NULL;
	struct history h;

	if (!reply || !(reply->versions = mem_calloc(FILE_VERSIONS_MAX, sizeof(Larder__V1__FileVersion *))))
		return err_set(err, -ENOMEM, "out of memory");
	int r = manifest_path_valid(path, strlen(path))
			? history_open(d, path, NULL, &h, err)
			: err_set(err, -EINVAL, "the path has an empty part, \".\" or \"..\"");
	if (!r && *h.key && dataset_source_takes(h.source, h.key, strlen(h.key)))
		r = history_each_of_key(&h, h.key, add_version, reply, err);
	if (!r && !reply->n_versions)
		r = err_set(
			err, -ENOENT,
			"the bucket has no version of a file /%.200s; for a directory, use larder undelete",
			path);
	if (!r)
		*ret = (void *)TAKE(owner);
	return r;
}
