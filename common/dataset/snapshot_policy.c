#include "common/dataset/snapshot_policy.h"

#include <errno.h>
#include <string.h>
#include <time.h>

#include "common/base/clock.h"
#include "common/base/cron.h"
#include "common/base/mem.h"
#include "common/dataset/assign.h"
#include "common/dataset/stores.h"
#include "common/namespace/paths.h"

#define YEAR_MAX     2200 /* nanoseconds overflow in 2262 */
#define FIRST_SOURCE "spec.sources[0]"

int dataset_add_snapshot_policy(struct dataset *d, struct err *err)
{
	if (d->snapshot_count == SNAPSHOT_POLICIES_MAX)
		return err_set(err, -EINVAL, "has more than %d policies", SNAPSHOT_POLICIES_MAX);
	CLEANUP(dataset_free) struct dataset *store = dataset_new();
	struct snapshot_policy *policies =
		store && dataset_add_source(store, NULL) == 0
			? mem_resize(d->snapshots, d->snapshot_count + 1, sizeof *policies)
			: NULL;
	if (!policies)
		return err_set(err, -ENOMEM, "out of memory");
	d->snapshots = policies;
	policies[d->snapshot_count++] = (struct snapshot_policy){.store = TAKE(store)};
	return 0;
}

bool snapshot_destination_takes(const char *name)
{
	static const char *const names[] = {"s3",
					    "gcs",
					    "azure",
					    "hdfs",
					    "file",
					    "secretRef",
					    "serviceAccountName",
					    "anonymous",
					    "timeout",
					    "bandwidth",
					    "requestsPerSecond"};

	for (size_t i = 0; i < LENGTH(names); i++)
		if (strcmp(names[i], name) == 0)
			return true;
	return false;
}

int snapshot_destination_error(struct err *err, int code, size_t index)
{
	const struct err before = err ? *err : (struct err){0};
	const char *at = strstr(before.text, FIRST_SOURCE);

	return at ? err_set(err, code, "%.*sspec.snapshots[%zu].destination%s", (int)(at - before.text),
			    before.text, index, at + strlen(FIRST_SOURCE))
		  : code;
}

static const char *or_empty(const char *text)
{
	return text ? text : "";
}

static bool is_same(const char *a, const char *b)
{
	return strcmp(or_empty(a), or_empty(b)) == 0;
}

static bool is_same_service(const struct dataset_source *a, const struct dataset_source *b)
{
	return a->kind == b->kind && is_same(a->s3.endpoint, b->s3.endpoint) &&
	       is_same(a->setting[SOURCE_ENDPOINT], b->setting[SOURCE_ENDPOINT]) &&
	       (a->kind != SOURCE_AZURE || is_same(a->setting[SOURCE_ACCOUNT], b->setting[SOURCE_ACCOUNT]));
}

static bool is_same_bucket(const struct dataset_source *a, const struct dataset_source *b)
{
	return is_same_service(a, b) && is_same(a->s3.bucket, b->s3.bucket) &&
	       is_same(a->setting[SOURCE_CONTAINER], b->setting[SOURCE_CONTAINER]);
}

static const char *prefix_of(const struct dataset_source *s)
{
	return or_empty(s->kind == SOURCE_S3     ? s->s3.prefix
			: s->kind == SOURCE_FILE ? s->file.path
						 : s->setting[SOURCE_PREFIX]);
}

bool dataset_sources_overlap(const struct dataset_source *a, const struct dataset_source *b)
{
	return is_same_bucket(a, b) &&
	       (path_is_within(prefix_of(a), prefix_of(b)) || path_is_within(prefix_of(b), prefix_of(a)));
}

bool dataset_sources_share_access(const struct dataset_source *a, const struct dataset_source *b)
{
	return is_same_service(a, b) && is_same(a->secret, b->secret) && a->anonymous == b->anonymous &&
	       is_same(a->s3.profile, b->s3.profile) && is_same(a->s3.role_arn, b->s3.role_arn) &&
	       is_same(a->s3.external_id, b->s3.external_id);
}

static int complete_store(const struct dataset *d, struct dataset *store, struct err *err)
{
	const struct dataset_source *s = store->sources;
	size_t source;

	if (!s->kind || dataset_store_of(s->kind)->snapshot_only || s->kind == SOURCE_PVC)
		return err_set(err, -EINVAL, FIRST_SOURCE " needs one of s3, gcs, azure, hdfs and file");
	if (s->file.symlinks != SOURCE_SYMLINKS_KEEP || s->s3.skip_archived || s->snapshot || s->at)
		return err_set(err, -EINVAL,
			       FIRST_SOURCE " cannot have file.symlinks, s3.skipArchived, snapshot or at");
	for (size_t i = 0; i < d->source_count; i++)
		if (dataset_sources_overlap(s, &d->sources[i]))
			return err_set(
				err, -EINVAL,
				FIRST_SOURCE
				" overlaps the Dataset's own source; choose a prefix beside it, or another bucket");
	if (s->s3.bandwidth && field_number_check(F_WRITE_BANDWIDTH, (int64_t)s->s3.bandwidth, err) != 0)
		return err_wrap(err, -EINVAL, FIRST_SOURCE ".s3.bandwidth");
	store->write.enabled = true;
	store->write.bandwidth = s->s3.bandwidth;
	int r = dataset_assign(store, 0, F_NAME, d->name, err);
	if (!r)
		r = dataset_assign(store, 0, F_NAMESPACE, d->namespace_, err);
	return r ? r : dataset_check(store, &source, err);
}

static int complete_policy(struct dataset *d, size_t i, struct err *err)
{
	struct snapshot_policy *p = &d->snapshots[i];
	int r = complete_store(d, p->store, err);

	if (r)
		return snapshot_destination_error(err, r, i);
	if (!p->name && !(p->name = mem_strdup("default")))
		return err_set(err, -ENOMEM, "out of memory");
	for (size_t k = 0; k < i; k++)
		if (strcmp(d->snapshots[k].name, p->name) == 0)
			return err_set(
				err, -EINVAL,
				"spec.snapshots[%zu] and [%zu] are both called %s; give each its own name", k,
				i, p->name);
	if (p->encryption_key && !dataset_store_of(p->store->sources->kind)->flat)
		return err_set(err, -EINVAL,
			       "spec.snapshots[%zu].encryptionKey needs an s3, gcs or azure destination", i);
	if (!p->max_bytes)
		return err_set(err, -EINVAL, "spec.snapshots[%zu].maxBytes is missing", i);
	if (!p->schedule && (p->keep || p->path))
		return err_set(err, -EINVAL, "spec.snapshots[%zu].%s needs a schedule", i,
			       p->keep ? "keep" : "path");
	if (p->schedule && (r = cron_next(p->schedule, 0, &(int64_t){0}, err)) != 0)
		return err_wrap(err, r, "spec.snapshots[%zu].schedule", i);
	if (p->by_versions && (d->source_count != 1 || d->sources->kind != SOURCE_S3 ||
			       !is_same_bucket(d->sources, p->store->sources)))
		return err_set(
			err, -EINVAL,
			"spec.snapshots[%zu].method: Versions needs a Dataset with one s3 source, and a destination in the "
			"same bucket; otherwise use Copy",
			i);
	return 0;
}

int64_t dataset_time_parse(const char *text)
{
	struct tm tm = {0};
	const char *rest = strptime(text, "%Y-%m-%dT%H:%M:%S", &tm);
	int64_t ns = 0;
	struct tm normal = tm, zone = {0};
	time_t seconds = timegm(&normal);

	if (rest != text + strlen("2027-01-04T15:04:05") || normal.tm_mday != tm.tm_mday ||
	    tm.tm_year > YEAR_MAX - 1900)
		return 0;
	size_t digits = *rest == '.' ? strspn(rest + 1, "0123456789") : 0;
	for (size_t i = 1; i <= 9; i++)
		ns = 10 * ns + (i <= digits ? rest[i] - '0' : 0);
	rest += digits ? 1 + digits : 0;
	const char *end = strcmp(rest, "Z") == 0 || strlen(rest) == strlen("+01:00")
				  ? strptime(rest, "%z", &zone)
				  : NULL;
	return end && !*end && digits <= 9 && seconds > zone.tm_gmtoff
		       ? (seconds - zone.tm_gmtoff) * NS_PER_S + ns
		       : 0;
}

int dataset_complete_snapshots(struct dataset *d, struct err *err)
{
	int r = 0;

	for (size_t i = 0; i < d->source_count; i++)
		if (d->sources[i].snapshot &&
		    (d->write.enabled || d->sync.mode != SYNC_SNAPSHOT || dataset_follows_events(d) ||
		     dataset_store_of(d->sources[i].kind)->snapshot_only))
			return err_set(
				err, -EINVAL,
				"spec.sources[%zu].snapshot needs a read-only Dataset in the sync mode Snapshot, without "
				"events, on a store that can be a destination",
				i);
	for (size_t i = 0; i < d->source_count; i++)
		if (d->sources[i].at &&
		    (d->write.enabled || d->sync.mode != SYNC_SNAPSHOT || dataset_follows_events(d) ||
		     d->sources[i].snapshot || !dataset_store_of(d->sources[i].kind)->flat))
			return err_set(
				err, -EINVAL,
				"spec.sources[%zu].at needs a read-only Dataset in the sync mode Snapshot, without events or "
				"a snapshot, on s3, gcs or azure",
				i);
	/* A private file must not become public through its backup or its history. */
	for (size_t i = 0; i < d->source_count; i++)
		d->access.stored_modes |=
			(d->sources[i].snapshot || d->sources[i].at) && !d->access.skips_links;
	for (size_t i = 0; !r && i < d->snapshot_count; i++)
		r = complete_policy(d, i, err);
	return r;
}
