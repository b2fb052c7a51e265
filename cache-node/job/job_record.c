#include "cache-node/job/job_record.h"

#include <errno.h>
#include <string.h>

#include "cache-node/snapshot/index.h"
#include "common/base/bytes.h"
#include "common/base/hash.h"
#include "common/base/mem.h"
#include "common/dataset/dataset.h"
#include "common/dataset/glob.h"
#include "common/manifest/key.h"
#include "common/message.h"

#define MAGIC        0x424a524cU /* "LRJB" */
#define VERSION      1u
#define HEADER_BYTES 8u
#define SUM_BYTES    4u
#define BAD_PATH     "a path is too long, or has an empty part, \".\" or \"..\""
#define MEMORY_MAX   (64u << 20) /* of an unpacked job */

static bool is_of_files(const Larder__V1__JobSpec *spec)
{
	return spec->kind == LARDER__V1__JOB_SPEC__KIND__LOAD ||
	       spec->kind == LARDER__V1__JOB_SPEC__KIND__EVICT;
}

static bool is_path_or_root(const char *path)
{
	return !*path || manifest_path_valid(path, strlen(path));
}

static int check_snapshot(const Larder__V1__JobSpec *spec, struct err *err)
{
	const Larder__V1__SnapshotSpec *s = spec->snapshot;
	bool may_lack_name = !spec->copy && s->action == LARDER__V1__SNAPSHOT_SPEC__ACTION__LIST;

	if (!snapshot_name_is_valid(s->name) && (*s->name || !may_lack_name))
		return err_set(
			err, -EINVAL,
			"\"%.130s\" is not the name of a snapshot: up to %u letters, digits, '.', '_' and '-', starting with a "
			"letter or digit",
			s->name, SNAPSHOT_NAME_MAX);
	if (*s->scope && !dataset_label_valid(s->scope))
		return err_set(err, -EINVAL, "\"%.64s\" is not the name of a namespace", s->scope);
	return is_path_or_root(s->path) ? 0 : err_set(err, -EINVAL, BAD_PATH);
}

static int check_kind(const Larder__V1__JobSpec *spec, struct err *err)
{
	bool has_fields = spec->copy || spec->snapshot;
	int expected = spec->copy ? LARDER__V1__JOB_SPEC__KIND__COPY : LARDER__V1__JOB_SPEC__KIND__SNAPSHOT;

	if (has_fields && ((int)spec->kind != expected || spec->n_globs || (spec->cluster && !spec->copy)))
		return err_set(err, -EINVAL, "a copy or a snapshot takes no globs, and runs on one node");
	if (!has_fields && !is_of_files(spec) && spec->kind != LARDER__V1__JOB_SPEC__KIND__SYNC &&
	    spec->kind != LARDER__V1__JOB_SPEC__KIND__SCRUB)
		return err_set(
			err, -EINVAL,
			"a job is a load, an evict, a sync, a scrub, a copy with a destination, or a snapshot");
	if (spec->copy && (!is_path_or_root(spec->copy->from) || !is_path_or_root(spec->copy->to)))
		return err_set(err, -EINVAL, BAD_PATH);
	if (spec->copy && (spec->copy->fill != NULL) != (spec->cluster != 0))
		return err_set(err, -EINVAL, "the masters run the fill of a volume, and no other copy");
	if (spec->copy && !*spec->copy->to_dataset && !spec->snapshot && !spec->copy->at_ns)
		return err_set(err, -EINVAL, "a copy needs a destination");
	if (spec->when && (spec->snapshot || spec->cluster || spec->lists_only ||
			   (spec->copy ? spec->copy->at_ns || spec->copy->consistent
				       : spec->kind != LARDER__V1__JOB_SPEC__KIND__LOAD)))
		return err_set(err, -EINVAL,
			       "DATASET@WHEN is for a plain copy, or for a load of data on one node");
	if (spec->copy && spec->copy->fill && spec->copy->dry_run)
		return err_set(err, -EINVAL, "the fill of a volume has no dry run");
	return spec->snapshot ? check_snapshot(spec, err) : 0;
}

int job_spec_check(const Larder__V1__JobSpec *spec, struct err *err)
{
	int r = check_kind(spec, err);

	if (r)
		return r;
	if (!is_of_files(spec) && (spec->detached || spec->n_paths))
		return err_set(err, -EINVAL,
			       "only a load or an eviction can be detached or take a list of paths");
	if (spec->concurrency > JOB_CONCURRENCY_MAX)
		return err_set(err, -EINVAL, "a concurrency of %u is too high; the maximum is %d",
			       spec->concurrency, JOB_CONCURRENCY_MAX);
	if (spec->n_globs && spec->n_paths)
		return err_set(err, -EINVAL, "a job takes globs or a list of paths, not both");
	for (size_t i = 0; i < spec->n_globs; i++) {
		const char *wrong = glob_error(spec->globs[i]);
		if (wrong)
			return err_set(err, -EINVAL, "glob \"%.150s\": %s", spec->globs[i], wrong);
	}
	for (size_t i = 0; i < spec->n_paths; i++)
		if (!spec->paths[i].len ||
		    !manifest_path_valid((const char *)spec->paths[i].data, spec->paths[i].len))
			return err_set(err, -EINVAL, "path %zu of the list is not a valid file path", i + 1);
	return 0;
}

uint64_t job_number(const char *id)
{
	uint64_t n = 0;

	for (const char *p = id; *p; p++) {
		if (*p < '0' || *p > '9' || p - id >= 18 || (*p == '0' && p == id))
			return 0;
		n = n * 10 + (uint64_t)(*p - '0');
	}
	return n;
}

int job_record_encode(const Larder__V1__Job *job, uint8_t **ret, size_t *ret_len)
{
	size_t len = larder__v1__job__get_packed_size(job);

	if (len > JOB_RECORD_MAX - HEADER_BYTES - SUM_BYTES)
		return -EFBIG;
	uint8_t *bytes = mem_alloc(HEADER_BYTES + len + SUM_BYTES);
	if (!bytes)
		return -ENOMEM;
	put_le32(bytes, MAGIC);
	put_le32(bytes + 4, VERSION);
	(void)larder__v1__job__pack(job, bytes + HEADER_BYTES);
	put_le32(bytes + HEADER_BYTES + len, crc32c(0, bytes, HEADER_BYTES + len));
	*ret = bytes;
	*ret_len = HEADER_BYTES + len + SUM_BYTES;
	return 0;
}

static bool is_job(const Larder__V1__Job *job)
{
	return job->spec && job->progress && is_of_files(job->spec) && job_number(job->spec->id) &&
	       dataset_label_valid(job->spec->namespace_) && dataset_label_valid(job->spec->dataset) &&
	       job->progress->n_failures <= JOB_FAILURES_MAX && job_spec_check(job->spec, NULL) == 0;
}

int job_record_decode(const uint8_t *bytes, size_t len, Larder__V1__Job **ret)
{
	if (len < HEADER_BYTES + SUM_BYTES || len > JOB_RECORD_MAX || get_le32(bytes) != MAGIC ||
	    get_le32(bytes + 4) != VERSION ||
	    get_le32(bytes + len - SUM_BYTES) != crc32c(0, bytes, len - SUM_BYTES))
		return -ERR_CORRUPT;
	Larder__V1__Job *job = message_unpack(&larder__v1__job__descriptor, bytes + HEADER_BYTES,
					      len - HEADER_BYTES - SUM_BYTES, MEMORY_MAX);
	if (!job)
		return -ERR_CORRUPT;
	if (!is_job(job)) {
		larder__v1__job__free_unpacked(job, NULL);
		return -ERR_CORRUPT;
	}
	*ret = job;
	return 0;
}
