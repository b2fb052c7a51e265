#include "common/dataset/writable.h"

#include <errno.h>
#include <string.h>

#include "common/base/bytes.h"
#include "common/dataset/stores.h"
#include "common/source/write/description.h"

static const char *conflicting_field(const struct dataset *d)
{
	const struct dataset_source *s = d->source_count ? d->sources : NULL;

	if (d->version)
		return "a pinned spec.version";
	if (d->sync.mode == SYNC_LOOKUP)
		return "spec.sync.mode: Lookup";
	if (d->source_count > 1)
		return "more than one source";
	if (s && strcmp(s->mount_path, "/") != 0)
		return "a mountPath other than /";
	if (s && s->kind == SOURCE_FILE && s->file.symlinks == SOURCE_SYMLINKS_FOLLOW)
		return "file.symlinks: Follow"; /* removing a link to a directory would empty that directory */
	return s && (s->include.count || s->exclude.count) ? "include or exclude" : NULL;
}

static bool is_listed(const char *word, const char *const *words)
{
	while (*words && strcmp(*words, word) != 0)
		words++;
	return *words != NULL;
}

/* A store that lacks a setting would ignore it, and the user would rely on it. */
static const char *defaults_error(const struct source_defaults *w, enum source_kind kind)
{
	static const char *const methods[] = {"AES256", "aws:kms", "aws:kms:dsse", NULL};
	static const char *const acls[] = {"private",
					   "public-read",
					   "authenticated-read",
					   "bucket-owner-read",
					   "bucket-owner-full-control",
					   NULL};
	bool has_acls = kind == SOURCE_S3 || kind == SOURCE_GCS;

	if (w->encryption && kind != SOURCE_S3)
		return "encryption needs an s3 source; for gcs and azure, set only encryptionKey";
	if (w->encryption && !is_listed(w->encryption, methods))
		return "encryption must be AES256, aws:kms or aws:kms:dsse";
	if (w->encryption && w->encryption_key && strcmp(w->encryption, "AES256") == 0)
		return "encryptionKey needs the encryption aws:kms or aws:kms:dsse";
	if ((w->encryption_key || w->storage_class) && !has_acls && kind != SOURCE_AZURE)
		return "encryptionKey and storageClass need an s3, gcs or azure source";
	if (w->storage_class && kind != SOURCE_GCS && storage_class_is_offline(w->storage_class))
		return "storageClass must not be an archive, from which files cannot be read; use a lifecycle rule";
	if (w->acl && !has_acls)
		return "acl needs an s3 or gcs source";
	return w->acl && !is_listed(w->acl, acls)
		       ? "acl must be private, public-read, authenticated-read, bucket-owner-read or bucket-owner-full-control"
		       : NULL;
}

int dataset_complete_write(struct dataset *d, struct err *err)
{
	const char *conflict = conflicting_field(d);

	if (!write_mode_has_store(d->write.mode) && d->source_count)
		return err_set(err, -EINVAL,
			       "spec.write.mode: %s uploads nothing; remove spec.sources, or use WriteBack",
			       write_mode_name(d->write.mode));
	if (!write_mode_has_store(d->write.mode) && d->write.bandwidth)
		return err_set(err, -EINVAL,
			       "spec.write.mode: %s uploads nothing, so it cannot have spec.write.bandwidth",
			       write_mode_name(d->write.mode));
	if (d->write.mode == WRITE_CACHE && d->write.replicas > 1)
		return err_set(err, -EINVAL,
			       "spec.write.mode: Cache keeps one copy; remove spec.write.replicas");
	if (d->write.mode == WRITE_CACHE && d->snapshot_count)
		return err_set(
			err, -EINVAL,
			"spec.write.mode: Cache cannot have spec.snapshots, because its files may disappear at any time");
	if (d->cache.placement ==
	    LARDER__V1__CACHE_POLICY__PLACEMENT__ZONE) /* all copies of a write would be in one zone */
		return err_set(err, -EINVAL, "spec.cache.placement Zone is for read-only Datasets");
	if (conflict)
		return err_set(err, -EINVAL, "spec.write cannot be combined with %s", conflict);
	if (d->source_count &&
	    (dataset_store_of(d->sources->kind)->snapshot_only || d->sources->kind == SOURCE_PVC))
		return err_set(err, -EINVAL,
			       "%s sources are read-only; spec.write needs s3, gcs, azure, hdfs or file",
			       dataset_store_of(d->sources->kind)->name);
	const char *wrong = defaults_error(&d->write.defaults, d->source_count ? d->sources->kind : 0);
	if (wrong)
		return err_set(err, -EINVAL, "spec.write.%s", wrong);
	if (d->access.stored_modes && d->write.skips_posix_metadata)
		return err_set(
			err, -EINVAL,
			"spec.access.readPosixMetadata contradicts spec.write.readPosixMetadata; set only one");
	d->access.stored_modes = d->access.skips_links = false;
	d->sync.mode = SYNC_ON_DEMAND;
	d->write.default_replicas = !d->write.replicas;
	if (d->write.default_replicas)
		d->write.replicas = d->write.mode == WRITE_BACK ? 2 : 1;
	if (d->access.mode == 0444) /* the CRD's default, which cannot be told from a given value */
		d->access.mode = 0666;
	return 0;
}

void dataset_fit_replicas(struct dataset *d, uint64_t nodes)
{
	if (nodes && d->write.default_replicas && d->write.replicas > nodes)
		d->write.replicas = (uint32_t)nodes;
}

uint64_t dataset_write_location(const struct dataset *d)
{
	if (!d->source_count)
		return d->write.mode == WRITE_CACHE ? WRITE_LOCATION_CACHE : 0;
	const struct dataset_source *s = d->sources;
	const char *texts[] = {dataset_store_of(s->kind)->name,
			       s->s3.bucket,
			       s->s3.prefix,
			       s->file.path,
			       s->kind == SOURCE_AZURE ? s->setting[SOURCE_ACCOUNT] : NULL,
			       s->setting[SOURCE_CONTAINER],
			       s->setting[SOURCE_PREFIX]};
	struct hash_part parts[LENGTH(texts)];

	for (size_t i = 0; i < LENGTH(texts); i++) {
		const char *text = texts[i] ? texts[i] : "";
		parts[i] = (struct hash_part){text, strlen(text) + 1};
	}
	const struct hash256 hash = hash256_of_parts(parts, LENGTH(parts));
	return get_le64(hash.bytes);
}

const char *write_mode_name(enum write_mode mode)
{
	static const char *const names[] = {[WRITE_THROUGH] = "WriteThrough",
					    [WRITE_BACK] = "WriteBack",
					    [WRITE_SCRATCH] = "Scratch",
					    [WRITE_CACHE] = "Cache"};

	return names[mode];
}
