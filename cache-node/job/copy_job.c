/*
 * A first walk counts the files and notes the commit files. A second one creates the directories, and starts a task for each other
 * file. Further hard links follow. The commit files come last, and only if nothing has failed.
 *
 * A commit file that appears after the first walk is not copied, because the second walk may have missed some of its files.
 */
#include "cache-node/job/copy_job.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/job/copy_origin.h"
#include "cache-node/tree/change.h"
#include "cache-node/tree/claim.h"
#include "common/base/mem.h"

#define COMMIT_FILES_MAX    100000u
#define REQUESTS_PER_UPLOAD 2u
#define SMALL_COPY_BYTES    (64u << 10) /* up to which MinIO gets a GET and a PUT */
#define CHECKED_BYTES       (1u << 20)  /* above which the new name is looked up first */
#define COPY_PART_BYTES     (4 * SOURCE_PART_BYTES)

/* One entry that is being copied, or a commit file that waits. */
struct step {
	struct copy_job *job;
	struct copy_item item;
	char path[];
};

enum pass { PASS_FILES, PASS_LATE_FILES, PASS_TIMES };

struct copy_job {
	struct file_queue *queue;
	struct copy_origin *origin;
	struct copy_target target;
	struct fill_attempt fill; /* zero unless the job fills a volume */
	_Atomic bool is_fenced;   /* another attempt has taken over */
	enum pass pass;
	bool has_late_files;
	const struct dataset_source *store; /* of the target; NULL for Scratch */
	struct step **commit_files;         /* owned, as each is until it is started */
	size_t commit_count;
	struct err *err;
};

bool copy_target_path(const struct copy_target *t, const char *path, char ret[VFS_PATH_MAX + 1])
{
	const char *rest = path + strlen(t->from);

	rest += *rest == '/';
	return snprintf(ret, VFS_PATH_MAX + 1, "%s%s%s", t->to, *t->to && *rest ? "/" : "", rest) <=
	       (int)VFS_PATH_MAX;
}

/* ---- copying ---- */

static int copy_item(struct copy_job *j, const struct copy_item *item, enum copy_method *ret)
{
	struct copy_origin *o = j->origin;
	char to[VFS_PATH_MAX + 1];
	struct err err = {0};
	int r = !copy_target_path(&j->target, item->path, to) ? -ENAMETOOLONG
		: j->pass == PASS_TIMES                       ? o->set_times(o, &j->target, item, to, &err)
							      : o->copy(o, &j->target, item, to, ret, &err);

	if (r == -NS_FENCED)
		j->is_fenced = true;
	if (r)
		file_queue_note_failure(j->queue, item->path, r, &err);
	else if (item->type != VFS_DIR)
		file_queue_note_done(j->queue, *ret, item->size);
	return r;
}

static int run_step(void *step, UNUSED struct err *err)
{
	struct step *s = step;

	fill_set_attempt(&s->job->fill);
	(void)copy_item(s->job, &s->item, &(enum copy_method){COPY_EXISTED});
	fill_set_attempt(NULL);
	(void)mem_free(s);
	return 0;
}

/* NULL without memory. */
static struct step *step_new(struct copy_job *j, const struct copy_item *item)
{
	struct step *s = mem_alloc(sizeof *s + strlen(item->path) + 1);

	if (!s)
		return NULL;
	*s = (struct step){j, *item};
	s->item.path = memcpy(s->path, item->path, strlen(item->path) + 1);
	return s;
}

/* Takes @s, which may be NULL. */
static int start(struct copy_job *j, struct step *s)
{
	int r = s ? file_queue_start(j->queue, s->path, run_step, s, j->err) : -ENOMEM;

	if (r)
		(void)mem_free(s);
	return r;
}

static bool is_commit_file(struct copy_job *j, const struct copy_item *item)
{
	char to[VFS_PATH_MAX + 1];

	return item->type == VFS_FILE && strcmp(item->path, j->target.from) != 0 &&
	       copy_target_path(&j->target, item->path, to) && tree_is_commit_file(j->target.tree, to);
}

static int found_entry(UNUSED void *ctx, UNUSED const struct tree_attr *a)
{
	return 1;
}

/* Returns 1 if @path is missing or an empty directory, 0 if not, or -errno with a message. */
static int is_absent_or_empty(struct file_tree *t, const char *path, struct err *err)
{
	struct tree_entry found = {0};
	struct err why = {0};
	int r = tree_stat(t, path, &found, &why);

	if (!r)
		r = found.a.e.type == VFS_DIR ? tree_list(t, &found.a, "", found_entry, NULL, &why) : 1;
	tree_entry_done(&found);
	return r < 0 && r != -ENOENT ? err_copy(err, r, &why) : r <= 0;
}

static int copy_directory(struct copy_job *j, const struct copy_item *item)
{
	enum copy_method method = COPY_EXISTED;

	if (copy_item(j, item, &method) != 0)
		return 0;
	if (strcmp(item->path, j->target.from) != 0)
		return TREE_DESCEND;
	int r = method != COPY_EXISTED ? 1 : is_absent_or_empty(j->target.tree, j->target.to, j->err);
	j->target.is_new = r > 0; /* no other task runs yet */
	return r < 0 ? r : TREE_DESCEND;
}

static int copy_entry(void *job, const struct copy_item *item)
{
	struct copy_job *j = job;
	int r = file_queue_poll(j->queue, j->err);

	if (r || j->is_fenced)
		return r ? r : -NS_FENCED;
	if (item->type == VFS_DIR && j->pass == PASS_FILES)
		return copy_directory(j, item);
	bool is_due = j->pass == PASS_TIMES
			      ? item->type == VFS_DIR
			      : item->type != VFS_DIR && item->is_late == (j->pass == PASS_LATE_FILES) &&
					!is_commit_file(j, item);
	r = is_due ? start(j, step_new(j, item)) : 0;
	return r ? r : TREE_DESCEND;
}

static int run_pass(struct copy_job *j, enum pass pass)
{
	j->pass = pass;
	return file_queue_drain(j->queue, j->origin->walk(j->origin, &j->target, copy_entry, j, j->err),
				j->err);
}

static int compare_commit_files(const void *first, const void *second)
{
	const struct copy_item *a = &(*(struct step *const *)first)->item,
			       *b = &(*(struct step *const *)second)->item;

	return (a->mtime_ns > b->mtime_ns) - (a->mtime_ns < b->mtime_ns);
}

/* One at a time, in the order in which they were written. No other file is being copied. */
static int copy_commit_files(struct copy_job *j)
{
	struct err skipped = {0};
	int r = 0;

	(void)err_set(&skipped, -ECANCELED,
		      "not copied, because it would mark an incomplete copy as complete");
	if (j->commit_count)
		qsort(j->commit_files, j->commit_count, sizeof(struct step *), compare_commit_files);
	for (size_t i = 0; !r && i < j->commit_count; i++) {
		if (file_queue_has_failures(j->queue))
			file_queue_note_failure(j->queue, j->commit_files[i]->path, skipped.code, &skipped);
		else
			r = file_queue_drain(j->queue, start(j, TAKE(j->commit_files[i])), j->err);
	}
	return r;
}

/* ---- planning ---- */

static int note_commit_file(struct copy_job *j, const struct copy_item *item)
{
	if (j->commit_count == COMMIT_FILES_MAX)
		return -EOVERFLOW;
	struct step **files = j->commit_count % 256 ? j->commit_files
						    : mem_resize(j->commit_files, j->commit_count + 256,
								 sizeof(struct step *));
	if (!files)
		return -ENOMEM;
	j->commit_files = files;
	files[j->commit_count] = step_new(j, item);
	return files[j->commit_count++] ? 0 : -ENOMEM;
}

/* The S3 driver describes a larger object twice, and copies it in parts. Other drivers describe both names, and copy. */
static uint64_t requests_of_copy(const struct copy_job *j, const struct copy_item *item)
{
	bool is_s3 = j->store && j->store->kind == SOURCE_S3;
	uint64_t requests = !is_s3                           ? 3
			    : item->size <= SMALL_COPY_BYTES ? 2
							     : 5 + item->size / COPY_PART_BYTES;

	if (item->size > CHECKED_BYTES)
		requests += is_s3 ? 2 : 1;
	return requests + item->needs_headers;
}

static int count_entry(void *job, const struct copy_item *item)
{
	struct copy_job *j = job;
	struct file_queue *q = j->queue;
	int r = file_queue_poll(q, j->err);

	if (r || item->type == VFS_DIR)
		return r ? r : TREE_DESCEND;
	q->files++;
	q->bytes += item->size;
	j->has_late_files |= item->is_late;
	if (item->is_copied_in_store) {
		q->counts.planned_in_store++;
		q->counts.planned_bytes_in_store += item->size;
		q->counts.planned_requests += requests_of_copy(j, item);
	} else if (j->store && item->type == VFS_FILE) {
		q->counts.planned_requests += REQUESTS_PER_UPLOAD + item->size / SOURCE_PART_BYTES;
	}
	return is_commit_file(j, item) ? note_commit_file(j, item) : 0;
}

static int count_files(struct copy_job *j)
{
	struct file_queue *q = j->queue;

	q->files = q->bytes = 0;
	int r = j->origin->walk(j->origin, &j->target, count_entry, j, j->err);
	if (r == -EOVERFLOW)
		return err_set(j->err, r,
			       "more than %u of the files are commit files; copy smaller directories",
			       COMMIT_FILES_MAX);
	if (q->request.spec->snapshot || q->request.spec->copy->at_ns) /* a GET or a HEAD for each */
		q->counts.planned_requests += q->files;
	return r ? r : file_queue_confirm(q, q->bytes, q->request.spec->copy->confirmed, j->err);
}

/* A file goes into an existing directory. A directory always becomes the target itself, so that a copy can be repeated. */
static int choose_target(struct copy_job *j, bool is_same_dataset)
{
	const Larder__V1__CopySpec *spec = j->queue->request.spec->copy;
	const char *slash = strrchr(spec->from, '/'), *top = spec->to, *name = slash ? slash + 1 : spec->from;
	bool is_directory = j->origin->is_directory;
	struct copy_target *t = &j->target;
	struct tree_entry to = {0};

	int found = is_directory || !*spec->to_dataset ? -ENOENT : tree_stat(t->tree, spec->to, &to, NULL);
	if (!*spec->to_dataset) { /* to where it came from */
		top = j->origin->home ? j->origin->home : "";
		name = spec->from;
	} else if (is_directory || !(spec->to_is_directory || (!found && to.a.e.type == VFS_DIR))) {
		name = "";
	}
	tree_entry_done(&to);
	if (found && found != -ENOENT && found != -ENOTDIR)
		return err_set(j->err, found, "cannot look up /%.300s: %s", spec->to, err_text(found));
	if (!is_directory && spec->from_is_directory)
		return err_set(j->err, -ENOTDIR,
			       "/%.300s is not a directory; a symbolic link is not followed", spec->from);
	if (is_directory && !spec->recursive)
		return err_set(j->err, -EINVAL, "/%.300s is a directory; add -r to copy it", spec->from);
	if (snprintf(t->to, sizeof t->to, "%s%s%s", top, *top && *name ? "/" : "", name) >= (int)sizeof t->to)
		return err_set(j->err, -ENAMETOOLONG, "the path of the copy is too long");
	if (is_same_dataset && j->origin->is_live &&
	    (path_is_within(t->to, spec->from) || (is_directory && path_is_within(spec->from, t->to))))
		return err_set(j->err, -EINVAL,
			       "/%.200s and /%.200s overlap; choose a destination outside the source",
			       spec->from, t->to);
	return 0;
}

/* What an interrupted copy has left is from another moment. */
static int require_empty_target(struct copy_job *j)
{
	int r = is_absent_or_empty(j->target.tree, j->target.to, j->err);

	return r ? MIN(r, 0)
		 : err_set(j->err, -EEXIST,
			   "a consistent copy cannot be added to or resumed; remove /%.300s, or choose another path",
			   j->target.to);
}

static int open_origin(struct copy_job *j)
{
	const Larder__V1__JobSpec *spec = j->queue->request.spec;

	return (spec->snapshot           ? snapshot_origin_open
		: spec->copy->at_ns      ? undelete_origin_open
		: spec->copy->consistent ? captured_origin_open
					 : tree_origin_open)(j->queue, &j->origin, j->err);
}

static bool proceeds(void *queue)
{
	return file_queue_poll(queue, &(struct err){0}) == 0;
}

/* A restore continues an earlier attempt. A clone has captured another state, so it starts from nothing. */
static int prepare_claim(struct copy_job *j)
{
	const Larder__V1__CopySpec *spec = j->queue->request.spec->copy;
	const Larder__V1__Fill *fill = spec->fill;
	int r = spec->consistent ? tree_empty_directory(j->target.tree, spec->to, proceeds, j->queue, j->err)
				 : 0;

	return r || !fill->bytes ? r
				 : tree_limit_claim(j->target.tree, spec->to, fill->volume, fill->bytes,
						    fill->tenant, j->err);
}

static int copy_all(struct copy_job *j, const struct node_dataset *target)
{
	const struct job_request *q = &j->queue->request;
	const Larder__V1__CopySpec *spec = q->spec->copy;
	int r = open_origin(j);

	if (!r)
		r = choose_target(j, target == q->dataset);
	if (!r && (spec->fill || spec->consistent))
		r = spec->fill ? prepare_claim(j) : require_empty_target(j);
	if (!r)
		r = count_files(j);
	if (!r && !*spec->to_dataset && j->origin->restore_parents)
		r = j->origin->restore_parents(j->origin, &j->target, j->err);
	if (!r)
		r = tree_make_parents(j->target.tree, j->target.to, j->err);
	if (!r)
		r = run_pass(j, PASS_FILES);
	if (!r && j->has_late_files)
		r = run_pass(j, PASS_LATE_FILES);
	if (!r)
		r = copy_commit_files(j);
	if (!r && j->origin->set_times && (j->target.is_new || spec->fill) &&
	    !file_queue_has_failures(j->queue))
		r = run_pass(j, PASS_TIMES);
	return r;
}

/* Several nodes may run the same fill, also long after a pod has got the volume. The masters accept only the latest attempt. */
static int fill_claim(struct copy_job *j, struct node_dataset *target)
{
	const struct job_request *q = &j->queue->request;
	const Larder__V1__CopySpec *spec = q->spec->copy;
	int r = tree_make_claim(q->volumes, target, spec->to, j->err);

	if (r || (r = is_absent_or_empty(j->target.tree, spec->to, j->err)) < 0 ||
	    (r = tree_begin_fill(j->target.tree, spec->to, !r, &j->fill, j->err)) != 0)
		return MIN(r, 0);
	if (spec->consistent)
		r = tree_make_claim(q->volumes, q->dataset, spec->from, j->err);
	fill_set_attempt(&j->fill);
	if (!r)
		r = copy_all(j, target);
	fill_set_attempt(NULL);
	if (!r && !file_queue_has_failures(j->queue))
		r = fill_end(&j->fill, j->err);
	return r == -NS_FENCED || j->is_fenced
		       ? err_set(j->err, -EBUSY, "another attempt has taken over the filling of the volume")
		       : r;
}

static int copy_to(struct copy_job *j, struct node_dataset *target)
{
	const struct job_request *q = &j->queue->request;
	int r = tree_open(q->volumes, target, 0, 0, &j->target.tree, j->err);

	if (r)
		return r;
	if (!tree_is_writable(j->target.tree))
		return err_set(j->err, -EROFS, "%s is read-only; copy to a Dataset that has spec.write",
			       node_dataset_name(target));
	const struct dataset *spec = node_dataset_current_spec(target, NULL);
	j->store = spec->source_count ? spec->sources : NULL;
	return q->spec->copy->fill ? fill_claim(j, target) : copy_all(j, target);
}

static int run(struct file_queue *queue, struct err *err)
{
	const Larder__V1__CopySpec *spec = queue->request.spec->copy;
	struct copy_job j = {.queue = queue, .target.from = spec->from, .err = err};
	char name[DATASET_FULL_MAX];

	(void)snprintf(name, sizeof name, "%s/%s", spec->to_namespace, spec->to_dataset);
	CLEANUP(datasets_unref)
	struct node_dataset *target =
		datasets_find(queue->request.datasets,
			      *spec->to_dataset ? name : node_dataset_name(queue->request.dataset));
	if (!target)
		return err_set(err, -ENOENT, "there is no dataset %s on this node", name);
	int r = copy_to(&j, target);
	for (size_t i = 0; i < j.commit_count; i++)
		(void)mem_free(j.commit_files[i]);
	(void)mem_free(j.commit_files);
	if (j.origin)
		j.origin->free(j.origin);
	(void)tree_close(j.target.tree);
	return r;
}

int copy_job_run(const struct job_request *q, struct err *err)
{
	return file_queue_run(q, run, err);
}
