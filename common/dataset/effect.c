#include "common/dataset/effect.h"

#include "common/dataset/freshness.h"
#include "common/dataset/stores.h"

#define DEFAULT_VERSIONS 10u /* the API server fills this in, so it cannot be told from a given value */

/* A field has no effect if it is set and has a reason. */
struct ineffective {
	const char *field;
	bool is_set;
	const char *reason;
};

static const char *reason_if(bool condition, const char *reason)
{
	return condition ? reason : NULL;
}

static bool has_rule_for_files(const struct freshness *f)
{
	size_t len;

	for (size_t r = 0; r < f->rule_count; r++)
		for (size_t i = 0; i < f->rules[r].paths.count; i++)
			if (!freshness_directories(f->rules[r].paths.items[i], &len))
				return true;
	return false;
}

static bool may_store_modes(const struct dataset *d)
{
	for (size_t i = 0; i < d->source_count; i++)
		if (!dataset_store_of(d->sources[i].kind)->snapshot_only && d->sources[i].kind != SOURCE_HDFS)
			return true;
	return false;
}

void dataset_each_ineffective(const struct dataset *d,
			      void (*visit)(void *ctx, const char *field, const char *reason), void *ctx)
{
	const char *writable = reason_if(d->write.enabled, "in a writable Dataset");
	const char *scratch = d->write.mode == WRITE_CACHE
				      ? "in write.mode Cache, which has no store"
				      : reason_if(d->write.mode == WRITE_SCRATCH,
						  "in write.mode Scratch, which has no store");
	const char *unlisted =
		writable ? writable : reason_if(d->sync.mode == SYNC_ON_DEMAND, "in sync.mode OnDemand");
	const char *live =
		unlisted ? unlisted : reason_if(d->sync.mode == SYNC_LOOKUP, "in sync.mode Lookup");
	const char *frozen = d->version ? "while spec.version is pinned"
					: reason_if(!live, "in sync.mode Snapshot; use Lookup or OnDemand");
	const char *local = reason_if(d->cache.placement == LARDER__V1__CACHE_POLICY__PLACEMENT__LOCAL,
				      "with cache.placement Local");
	bool is_file_system =
		d->source_count && (d->sources->kind == SOURCE_FILE || d->sources->kind == SOURCE_HDFS);
	const struct ineffective fields[] = {
		{"sync.interval", d->sync.interval_ns != 0, unlisted},
		{"sync.paths", d->sync.paths.count != 0,
		 unlisted ? unlisted
			  : reason_if(!dataset_sync_interval(d) && !dataset_syncs_automatically(d),
				      "without sync.interval")},
		{"freshness", freshness_is_set(&d->freshness), writable ? scratch : frozen},
		{"freshness.rules", has_rule_for_files(&d->freshness),
		 reason_if(writable && !scratch,
			   "for patterns of files in a writable Dataset; name directories")},
		{"gateway.prefix", d->gateway.prefix != NULL,
		 reason_if(!d->gateway.bucket, "without gateway.bucket")},
		{"retention", d->retention.versions != DEFAULT_VERSIONS || d->retention.age_ns, unlisted},
		{"automaticTags", d->automatic_tags.enabled, unlisted},
		{"volume.pin", d->volume.pin, unlisted},
		{"cache.replicas", d->cache.replicas > 1, scratch},
		{"cache.span", d->cache.span_bytes != 0, scratch ? scratch : local},
		{"cache.placement", d->cache.placement != 0, scratch},
		{"cache.ttl", d->cache.ttl_ns != 0 && d->write.mode != WRITE_CACHE, scratch},
		{"cache.floor", d->cache.floor_bytes && d->write.mode == WRITE_CACHE, scratch},
		{"cache.shareNodeSources", d->cache.share_node_sources, scratch ? scratch : local},
		{"preload", d->preload.enabled, scratch},
		{"write.cache", !d->write.cache, scratch},
		{"write.exclusive", d->write.exclusive, scratch},
		{"write.readPosixMetadata", d->write.enabled && d->write.skips_posix_metadata,
		 scratch ? scratch : reason_if(is_file_system, "with a source that is not an object store")},
		{"write.commitFiles", d->write.commit_files.count != 0, scratch},
		{"write.commitDirectories", d->write.commit_directories.count != 0, scratch},
		{"write.streamFiles", d->write.stream_files.count != 0, scratch},
		{"write.atomicFiles", d->write.atomic_files.count != 0, scratch},
		{"write.scopes", d->write.scopes.count != 0, scratch},
		{"access.readPosixMetadata", d->access.stored_modes,
		 reason_if(!may_store_modes(d), "with sources that store no modes")},
		{"volume.profile", d->volume.profile == LARDER__V1__VOLUME__PROFILE__SMALL_FILES, writable},
		{"volume.directReads", d->volume.direct_reads,
		 writable ? writable
			  : reason_if(d->volume.profile == LARDER__V1__VOLUME__PROFILE__SMALL_FILES,
				      "with volume.profile SmallFiles")},
		{"volume.openWait", d->volume.open_wait_ns != 0, writable},
	};

	for (size_t i = 0; i < LENGTH(fields); i++)
		if (fields[i].is_set && fields[i].reason)
			visit(ctx, fields[i].field, fields[i].reason);
}
