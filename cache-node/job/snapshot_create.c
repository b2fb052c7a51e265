/*
 * Takes a snapshot: checks its cost, records an attempt, saves the files, and writes the index, with which the snapshot exists.
 *
 * Failures:
 * - The job is killed or canceled: the index is written last, on the condition that it is absent. The attempt's record stays, so
 *   list shows it. The next attempt copies its large files, and then deletes it. Older attempts are deleted first, so at most two
 *   exist.
 * - Two jobs take one name: each has its own attempt. One index wins, and the other job deletes its files.
 * - The node of a job is lost during an upload: deleting the attempt also aborts the open multipart uploads below its random
 *   prefix, if the credentials may list them.
 * - A restore is killed: its record, which it renews each minute, expires after five. A repetition has the same id, and removes
 *   it.
 * - A request fails: only a missing object, another validator or a wrong checksum counts as damage. verify reports the rest as
 *   unchecked, and stops reading after 16 timeouts in a row.
 * - A deletion is interrupted: the index goes before the files, and the record last. Only directories that a record or index
 *   names are deleted.
 * - An object was changed: reads are conditional. Other bytes are accepted only if they have the index's checksum.
 * - An index is archived, damaged or forbidden: it is listed as such, and never counts as absent, so nothing sweeps its files. An
 *   outage fails the command.
 * - A file is lost or unreachable: the job fails. It never omits a file.
 */
#include <inttypes.h>
#include <stdio.h>
#include <sys/random.h>

#include "cache-node/datasets/snapshots.h"
#include "cache-node/datasets/sync_mode.h"
#include "cache-node/datasets/writable.h"
#include "cache-node/job/snapshot_files.h"
#include "cache-node/tree/claim.h"
#include "common/base/clock.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/dataset/snapshot_policy.h"
#include "common/namespace/paths.h"

#define FIXED_REQUESTS 6u /* for the record and the index */

struct creation {
	const Larder__V1__SnapshotSpec *spec;
	struct snapshot_store *store;
	struct snapshot_header header;
	struct snapshot_files files;
	struct snapshot_list others; /* at the destination, before this one */
	const struct listed_snapshot
		*reused; /* the unfinished one among them whose files are copied, or NULL */
	struct err *err;
};

/* ---- before anything is written ---- */

struct overlap_search {
	const struct dataset *store;
	char name[DATASET_FULL_MAX]; /* of a dataset that overlaps it */
};

static void find_overlap(void *search, struct node_dataset *d)
{
	struct overlap_search *s = search;
	const struct dataset *spec = node_dataset_current_spec(d, NULL);

	if (spec->write.enabled && spec->source_count &&
	    strcmp(spec->namespace_, s->store->namespace_) == 0 &&
	    dataset_sources_overlap(spec->sources, s->store->sources))
		(void)snprintf(s->name, sizeof s->name, "%s", node_dataset_name(d));
}

static int check_destination(struct creation *c)
{
	struct overlap_search search = {.store = c->store->policy->store};

	datasets_each(c->store->queue->request.datasets, find_overlap, &search);
	return *search.name
		       ? err_set(c->err, -EINVAL,
				 "the destination overlaps the writable Dataset %s, whose users could delete the snapshots",
				 search.name)
		       : 0;
}

static int check_versions(struct creation *c)
{
	struct source_writer w = c->store->destination.writer;
	struct source_past past;
	uint64_t config;
	const struct dataset *spec = node_dataset_current_spec(c->files.dataset, &config);
	struct source_expiry data, index;
	struct history history;

	if (c->files.dataset != c->store->queue->request.dataset || spec->source_count != 1 ||
	    spec->sources->kind != SOURCE_S3)
		return err_set(c->err, -EINVAL,
			       "the method Versions is only for the Dataset that has the policy");
	int r = node_dataset_source(c->files.dataset, config, 0, &w.source, c->err);
	if (r || (r = source_get_versioning(&w, "", &past, c->err)) != 0)
		return r;
	if (past.versioning == VERSIONING_UNKNOWN)
		return err_set(c->err, -EACCES, "cannot tell whether the bucket %s keeps versions; %s",
			       spec->sources->s3.bucket, past.why_unknown);
	if (past.versioning != VERSIONING_ENABLED)
		return err_set(c->err, -EINVAL,
			       "the bucket %s keeps no versions; enable versioning, or use the method Copy",
			       spec->sources->s3.bucket);
	r = source_get_expiry(&w, "", &data, c->err);
	if (r ||
	    (r = source_get_expiry(&c->store->destination.writer, c->files.directory, &index, c->err)) != 0)
		return err_wrap(c->err, r, "%s, to tell when versions expire",
				r == -EACCES ? "the method Versions needs s3:GetLifecycleConfiguration"
					     : "cannot read the bucket's lifecycle rules");
	c->header.expiry_days = expiry_days_min(expiry_days_min(data.version_days, data.archive_days),
						expiry_days_min(index.object_days, index.archive_days));
	(void)snprintf(c->header.bucket, sizeof c->header.bucket, "%s", spec->sources->s3.bucket);
	(void)snprintf(c->header.prefix, sizeof c->header.prefix, "%s", spec->sources->s3.prefix);
	/* A directory above the source's mountPath has all its objects. */
	const char *mount = spec->sources->mount_path + 1,
		   *path = path_is_within(c->spec->path, mount) ? c->spec->path : mount;
	r = history_open(c->files.dataset, path, c->store->queue->request.cancel, &history, c->err);
	return r ? r : snapshot_files_find_unversioned(&c->files, &history, c->err);
}

static int fill_header(struct creation *c)
{
	const struct snapshot_policy *policy = c->store->policy;
	struct snapshot_header *h = &c->header;
	uint64_t attempt;

	if (getrandom(&attempt, sizeof attempt, 0) != sizeof attempt)
		return err_set(c->err, -EIO, "cannot get random bytes");
	(void)snprintf(h->attempt, sizeof h->attempt, "%016" PRIx64, attempt);
	(void)snprintf(h->name, sizeof h->name, "%s", c->spec->name);
	(void)snprintf(h->dataset, sizeof h->dataset, "%s", node_dataset_name(c->files.dataset));
	(void)snprintf(h->path, sizeof h->path, "%s", c->spec->path);
	(void)snprintf(h->schedule, sizeof h->schedule, "%s", c->spec->is_scheduled ? policy->name : "");
	node_dataset_origin(c->files.dataset, h->origin);
	h->by_versions = policy->by_versions;
	h->per_file = policy->per_file;
	h->created_ns = clock_wall_ns();
	return 0;
}

static bool has_same_files(const struct creation *c, const struct listed_snapshot *other)
{
	const ProtobufCBinaryData *path = &other->info->path;

	return strcmp(other->origin, c->header.origin) == 0 && path->len == strlen(c->header.path) &&
	       (!path->len || memcmp(path->data, c->header.path, path->len) == 0);
}

static bool has_same_name(const struct creation *c, const struct listed_snapshot *other)
{
	return strcmp(other->info->name, c->spec->name) == 0;
}

/* Returns 1 if this snapshot was taken before, 0 if its name is free, or -EEXIST. */
static int check_name(struct creation *c)
{
	for (const struct listed_snapshot *other = c->others.items;
	     other && other < c->others.items + c->others.count; other++) {
		if (!has_same_name(c, other) || (!other->info->complete && !*other->info->error))
			continue;
		if (!c->spec->may_repeat || !other->info->complete || !has_same_files(c, other))
			return err_set(c->err, -EEXIST, "the snapshot %s exists already; choose another name",
				       c->spec->name);
		c->header.created_ns = other->info->created_ns;
		c->header.files = other->info->files;
		c->header.bytes = other->info->bytes;
		c->header.used_bytes = other->info->used_bytes;
		c->header.copied_bytes = other->info->copied_bytes;
		c->header.expiry_days = other->info->expiry_days;
		c->store->queue->is_captured = true;
		return 1;
	}
	return 0;
}

static bool is_of_schedule(const struct creation *c, const struct listed_snapshot *other)
{
	return c->spec->is_scheduled && strcmp(other->schedule, c->header.schedule) == 0 &&
	       strcmp(other->origin, c->header.origin) == 0;
}

/* Whether it is an unfinished attempt that this job deletes, at the latest once it has succeeded. */
static bool is_superseded(const struct creation *c, const struct listed_snapshot *other)
{
	return !other->info->complete && *other->attempt &&
	       (has_same_name(c, other) ||
		(is_of_schedule(c, other) && strcmp(other->info->name, c->spec->name) < 0));
}

static int check_size(const struct creation *c, uint64_t bytes)
{
	char own[16], others[16], limit[16];
	uint64_t used = 0, count = 0;

	for (size_t i = 0; i < c->others.count; i++) {
		const struct listed_snapshot *other = &c->others.items[i];

		used += is_superseded(c, other) ? 0 : other->info->copied_bytes;
		count += !is_superseded(c, other) && !other->is_deleted;
	}
	if (count >= SNAPSHOTS_MAX)
		return err_set(
			c->err, -EDQUOT,
			"the destination has %u snapshots already; delete some, or choose another prefix",
			SNAPSHOTS_MAX);
	if (used + bytes <= c->store->policy->max_bytes)
		return 0;
	bytes_format(bytes, own);
	bytes_format(used, others);
	bytes_format(c->store->policy->max_bytes, limit);
	return err_set(
		c->err, -EDQUOT,
		"this snapshot takes %s and the others %s, but maxBytes is %s; raise it, or delete snapshots",
		own, others, limit);
}

/* Chooses the newest unfinished attempt and the newest snapshot of the same directory. */
static void choose_earlier(struct creation *c)
{
	bool has_kind[2] = {false, false};

	for (size_t i = c->others.count; i-- > 0;) {
		const struct listed_snapshot *other = &c->others.items[i];

		if (!has_same_files(c, other) || other->is_deleted || has_kind[other->info->complete != 0])
			continue;
		has_kind[other->info->complete != 0] = true;
		if (!other->info->complete)
			c->reused = other;
		struct earlier_attempt *a = &c->files.earlier[c->files.earlier_count++];
		(void)snapshot_store_directory(c->store, other->info->name, a->directory);
		memcpy(a->id, other->attempt, sizeof a->id);
		a->has_index = other->info->complete;
	}
}

/* ---- the attempt ---- */

/* Attempts that keep failing must not pile up, since maxBytes does not count them. A failure is reported after the snapshot. */
static int delete_unused_attempts(struct creation *c)
{
	for (size_t i = 0; i < c->others.count; i++) {
		struct listed_snapshot *other = &c->others.items[i];
		struct err why = {0};

		/* A job for other files under the same name may be running. The first to finish gets the name. */
		if (other == c->reused || !is_superseded(c, other) ||
		    !(has_same_files(c, other) || is_of_schedule(c, other)))
			continue;
		int r = snapshot_store_delete_attempt(c->store, other->info->name, other->attempt, &why);
		if (r == -ECANCELED)
			return err_copy(c->err, r, &why);
	}
	return 0;
}

/* Returns 0 unless someone has begun to delete the attempt: -ENOLINK. */
static int check_attempt(struct creation *c)
{
	struct snapshot_directory has;
	struct snapshot_header record;
	int r = destination_look(&c->store->destination, c->files.directory, &has, c->err);

	for (size_t i = 0; !r && i < has.attempt_count; i++) {
		if (strcmp(has.attempts[i].id, c->header.attempt) != 0)
			continue;
		r = destination_read_header(&c->store->destination, c->files.directory, c->header.attempt,
					    &has.attempts[i].record, &record, c->err);
		if (!r && !record.is_deleted)
			return 0;
	}
	return r && r != -ESTALE ? r
				 : err_set(c->err, -ENOLINK,
					   "the snapshot %s was deleted or taken by another job meanwhile",
					   c->spec->name);
}

/* *ret_is_uncertain: the index may exist although this has failed. */
static int publish(struct creation *c, const struct index_file *entries, bool *ret_is_uncertain)
{
	const struct destination *d = &c->store->destination;
	struct stored_record index;
	int r = check_attempt(c);

	if (r)
		return r;
	r = destination_put_index(d, c->files.directory, &c->header, entries, &index, c->err);
	*ret_is_uncertain = r != -ERR_CONFLICT && !source_is_refusal(r);
	if (r == -ERR_CONFLICT)
		return err_set(c->err, -EEXIST, "another job has taken a snapshot called %s meanwhile",
			       c->spec->name);
	if (!r && (r = check_attempt(c)) == -ENOLINK)
		*ret_is_uncertain = destination_delete_record(d, c->files.directory, NULL, &index, NULL) != 0;
	return r;
}

/* An attempt that was interrupted stays, so that the next one can copy its files. */
static int run_attempt(struct creation *c, struct securing *securing)
{
	CLEANUP(index_file_free) struct index_file *entries = NULL;
	const struct destination *d = &c->store->destination;
	bool is_uncertain = false;
	uint64_t count;

	(void)!source_clean_recorded(&d->writer, &count, NULL);
	int r = destination_put_attempt(d, c->files.directory, &c->header, &(struct stored_record){0},
					c->err);
	if (r)
		return r;
	r = securing_run(securing, &c->header, &entries, c->err);
	if (!r && (r = check_size(c, c->header.copied_bytes)) == 0)
		r = publish(c, entries, &is_uncertain);
	if (r && !is_uncertain && r != -ECANCELED && r != -ERR_UNREACHABLE && r != -ETIMEDOUT)
		(void)!snapshot_store_delete_attempt(c->store, c->spec->name, c->header.attempt, NULL);
	return r;
}

/* A cluster that is about to be restored must not put an empty snapshot on top of those that it will be restored from. */
static bool would_bury_others(const struct creation *c)
{
	bool has_others = false;

	for (const struct listed_snapshot *other = c->others.items;
	     other && other < c->others.items + c->others.count; other++) {
		if (other->info->complete && strcmp(other->origin, c->header.origin) == 0)
			return false;
		has_others |= other->info->complete;
	}
	return c->spec->is_scheduled && has_others && !c->store->queue->files;
}

/* Kubernetes keeps the first size that it is told. */
static void describe_capture(void *files)
{
	const struct snapshot_files *f = files;

	snapshot_store_describe(f->store, f->header, false);
}

/* Returns 1 if there is no reason to. */
static int take(struct creation *c)
{
	struct file_queue *q = c->store->queue;
	CLEANUP(tree_close) struct file_tree *tree = NULL;
	CLEANUP(securing_free) struct securing *securing = NULL;
	int r = c->header.by_versions ? check_versions(c) : 0;

	if (!r && *c->spec->scope)
		r = tree_make_claim(q->request.volumes, c->files.dataset, c->spec->path, c->err);
	if (r || (r = tree_open(q->request.volumes, c->files.dataset, 0, 0, &tree, c->err)) != 0)
		return r;
	r = securing_new(&(struct securing_config){q, tree, c->spec->path, c->header.per_file,
						   snapshot_files_save, snapshot_files_discard,
						   snapshot_files_plan,
						   *c->spec->scope ? describe_capture : NULL, &c->files},
			 &securing, c->err);
	if (r || (r = would_bury_others(c)) != 0 || (r = check_size(c, c->files.planned_bytes)) != 0)
		return r;
	c->header.files = q->files;
	c->header.used_bytes = c->header.bytes = q->bytes;
	c->header.copied_bytes = c->files.planned_bytes;
	q->counts.planned_requests += FIXED_REQUESTS;
	snapshot_store_describe(c->store, &c->header, false);
	choose_earlier(c);
	r = file_queue_confirm(q, c->files.planned_bytes, c->spec->confirmed, c->err);
	if (r || (r = delete_unused_attempts(c)) != 0)
		return r;
	return run_attempt(c, securing);
}

/* ---- afterwards ---- */

/* Deletes the snapshots of this schedule beyond `keep`, and with @is_taken superseded attempts. One that is being restored stays
 * until a later run. */
static int prune(struct creation *c, bool is_taken)
{
	uint32_t keep = c->store->policy->keep, newer = is_taken;

	for (size_t i = c->others.count; i-- > 0;) {
		struct listed_snapshot *other = &c->others.items[i];
		int r = 0;

		if (is_taken && is_superseded(c, other)) {
			r = snapshot_store_delete_attempt(c->store, other->info->name, other->attempt,
							  c->err);
		} else if (keep && other->info->complete && is_of_schedule(c, other) &&
			   !has_same_name(c, other) && newer++ >= keep &&
			   (r = snapshot_store_delete(c->store, other->info->name, c->err)) == 0) {
			other->info->complete = false;
			other->info->copied_bytes = 0;
			other->is_deleted = true;
			*other->attempt = '\0';
		}
		if (r && r != -EBUSY)
			return r == -ECANCELED
				       ? r
				       : err_wrap(
						 c->err, r,
						 "the snapshot %s was taken, but an older one of %s cannot be deleted",
						 c->spec->name, other->info->name);
		*c->err = (struct err){0};
	}
	return 0;
}

static int create(struct creation *c)
{
	int r = check_destination(c);

	if (r || (r = fill_header(c)) != 0 ||
	    (r = snapshot_store_list(c->store, "", &c->others, c->err)) != 0 || (r = check_name(c)) < 0)
		return r;
	if (r == 0) {
		/* What the last run had to leave must not use up maxBytes. A failure is reported after this snapshot is safe. */
		(void)prune(c, false);
		*c->err = (struct err){0};
		if ((r = take(c)) != 0)
			return MIN(r, 0);
	}
	snapshot_store_describe(c->store, &c->header, true);
	return prune(c, true);
}

int snapshot_create(struct file_queue *q, struct err *err)
{
	const Larder__V1__SnapshotSpec *spec = q->request.spec->snapshot;
	const struct snapshot_policy *policy = snapshot_next_policy(q, &(size_t){0});
	struct creation c = {.spec = spec, .files.lock = PTHREAD_MUTEX_INITIALIZER, .err = err};
	char name[DATASET_FULL_MAX];

	if (!policy)
		return snapshot_check_policy(q, err);
	(void)snprintf(name, sizeof name, "%s/%s", spec->data_namespace, spec->data_dataset);
	CLEANUP(datasets_unref)
	struct node_dataset *data = datasets_find(
		q->request.datasets, *spec->data_dataset ? name : node_dataset_name(q->request.dataset));
	if (!data)
		return err_set(err, -ENOENT, "there is no dataset %s on this node", name);
	if (node_dataset_current_spec(data, NULL)->write.mode == WRITE_CACHE)
		return err_set(
			err, -EINVAL,
			"%s has write.mode: Cache, which cannot have snapshots, because its files may disappear at any time",
			node_dataset_name(data));
	int r = snapshot_store_open(q, policy, &c.store, err);
	if (r)
		return r;
	c.files.store = c.store;
	c.files.dataset = data;
	c.files.header = &c.header;
	(void)snapshot_store_directory(c.store, spec->name, c.files.directory);
	r = create(&c);
	snapshot_files_done(&c.files);
	snapshot_list_done(&c.others);
	(void)snapshot_store_free(c.store);
	return r;
}
