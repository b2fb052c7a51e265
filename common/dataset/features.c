#include "common/dataset/features.h"

#include <string.h>

#include "common/base/text.h"
#include "common/dataset/stores.h"
#include "common/dataset/write_patterns.h"

size_t dataset_features(const char *ret[DATASET_FEATURES_MAX])
{
	size_t count = 0;

	for (enum field_id id = 0; id < FIELD_COUNT; id++) {
		enum source_kind kind = dataset_store_by_field(id);
		if (kind > SOURCE_FILE)
			ret[count++] = dataset_store_of(kind)->name;
	}
	ret[count++] = "sync.mode";
	ret[count++] = "sync.events";
	ret[count++] = "s3.roleArn";
	ret[count++] = "azure.namespace";
	ret[count++] = "huggingFace.repos";
	ret[count++] = "pvc.readAs";
	ret[count++] = "freshness";
	ret[count++] = "tags"; /* in version, and automaticTags */
	ret[count++] = "gateway";
	ret[count++] = "cache.span";
	ret[count++] = "access.readPosixMetadata";
	ret[count++] = "preload.unlisted";  /* of OnDemand and writable datasets */
	ret[count++] = "sources.bandwidth"; /* with requestsPerSecond */
	ret[count++] = "snapshots";         /* with sources[].snapshot */
	ret[count++] = "write";
	ret[count++] = "write.bandwidth";
	ret[count++] = "write.encryption"; /* with encryptionKey, storageClass and acl */
	ret[count++] = "write.streamFiles";
	ret[count++] = "write.commitFiles.defaults";
	ret[count++] = "write.readPosixMetadata";
	ret[count++] = FEATURE_WRITE_FORMAT_2;
	ret[count++] = FEATURE_WRITE_FORMAT_3;
	ret[count++] = FEATURE_WRITE_FORMAT_4;
	ret[count++] = FEATURE_WRITE_FORMAT_5;
	return count;
}

bool dataset_has_feature(char *const *features, size_t count, const char *name)
{
	while (count && strcmp(features[count - 1], name) != 0)
		count--;
	return count != 0;
}

bool dataset_has_write_format(char *const *features, size_t count, uint32_t format)
{
	static const char *const names[] = {[2] = FEATURE_WRITE_FORMAT_2,
					    FEATURE_WRITE_FORMAT_3,
					    FEATURE_WRITE_FORMAT_4,
					    FEATURE_WRITE_FORMAT_5};

	return format < LENGTH(names) &&
	       (!names[format] || dataset_has_feature(features, count, names[format]));
}

static bool lacks(char *const *features, size_t count, const char *name)
{
	return !dataset_has_feature(features, count, name);
}

static bool has_setting(const Larder__V1__Source *s, const char *start)
{
	for (size_t i = 0; s->store_case == LARDER__V1__SOURCE__STORE_OTHER && i < s->other->n_settings; i++)
		if (text_after(s->other->settings[i], start))
			return true;
	return false;
}

static const char *missing_write_feature(const Larder__V1__WritePolicy *w, char *const *features,
					 size_t count)
{
	if ((*w->encryption || *w->encryption_key || *w->storage_class || *w->acl) &&
	    lacks(features, count, "write.encryption"))
		return "write.encryption";
	if (w->bandwidth && lacks(features, count, "write.bandwidth"))
		return "write.bandwidth";
	if (w->skips_posix_metadata && lacks(features, count, "write.readPosixMetadata"))
		return "write.readPosixMetadata";
	if (!lacks(w->commit_files, w->n_commit_files, PATTERNS_DEFAULTS) &&
	    lacks(features, count, "write.commitFiles.defaults"))
		return "write.commitFiles.defaults";
	return w->n_stream_files && lacks(features, count, "write.streamFiles") ? "write.streamFiles" : NULL;
}

const char *dataset_missing_feature(const Larder__V1__Dataset *spec, char *const *features, size_t count)
{
	if (spec->write && lacks(features, count, "write"))
		return "write";
	if (spec->n_snapshots && lacks(features, count, "snapshots"))
		return "snapshots";
	if (spec->freshness && lacks(features, count, "freshness"))
		return "freshness";
	if (spec->sync && (*spec->sync->queue || spec->sync->webhook) &&
	    lacks(features, count, "sync.events"))
		return "sync.events";
	if ((spec->automatic_tags || tag_name_check(spec->version, NULL) == 0) &&
	    lacks(features, count, "tags"))
		return "tags";
	if (spec->gateway && lacks(features, count, "gateway"))
		return "gateway";
	if (spec->cache && spec->cache->span_bytes && lacks(features, count, "cache.span"))
		return "cache.span";
	if (spec->access && (spec->access->stored_modes || spec->access->skips_links) &&
	    lacks(features, count, "access.readPosixMetadata"))
		return "access.readPosixMetadata";
	if (spec->preload && spec->preload->enabled && spec->sync &&
	    spec->sync->mode == LARDER__V1__SYNC__MODE__ON_DEMAND &&
	    lacks(features, count, "preload.unlisted"))
		return "preload.unlisted";
	const char *for_writes = spec->write ? missing_write_feature(spec->write, features, count) : NULL;
	if (for_writes)
		return for_writes;
	for (size_t i = 0; i < spec->n_sources; i++) {
		const Larder__V1__Source *s = spec->sources[i];
		if (s->store_case == LARDER__V1__SOURCE__STORE_S3 && *s->s3->role_arn &&
		    lacks(features, count, "s3.roleArn"))
			return "s3.roleArn";
		if (s->store_case == LARDER__V1__SOURCE__STORE_OTHER &&
		    lacks(features, count, s->other->kind))
			return s->other->kind;
		if ((s->bandwidth || s->requests_per_second) && lacks(features, count, "sources.bandwidth"))
			return "sources.bandwidth";
		if (*s->snapshot && lacks(features, count, "snapshots"))
			return "snapshots";
		if (has_setting(s, "repos=") && lacks(features, count, "huggingFace.repos"))
			return "huggingFace.repos";
		if (has_setting(s, "readAs=") && lacks(features, count, "pvc.readAs"))
			return "pvc.readAs";
		if (has_setting(s, "namespace=") && lacks(features, count, "azure.namespace"))
			return "azure.namespace";
	}
	return spec->sync && spec->sync->mode && lacks(features, count, "sync.mode") ? "sync.mode" : NULL;
}
