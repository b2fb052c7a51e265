/*
 * After the plan, a walk creates the directories, and starts a task for each other file. Further hard links follow. The commit
 * files come last, and only if nothing has failed.
 *
 * A commit file that appears after the plan is not copied, because the walk may have missed some of its files.
 */
#include "cache-node/job/copy_job.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/datasets/writable.h"
#include "cache-node/job/copy_plan.h"
#include "cache-node/job/when.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

/* A walk over the origin. */
struct pass {
	struct copy_job *job;
	struct entry_parent top_parent;
	bool takes_links;
};

/* ---- one entry ---- */

static int apply(const struct copy_step *s, struct entry_result *ret, struct err *err)
{
	struct copy_job *j = s->job;
	CLEANUP(entry_source_free) struct entry_source *source = NULL;
	char to[VFS_PATH_MAX + 1] = "", first_link[VFS_PATH_MAX + 1];
	struct entry_target target = copy_target(j, to);
	int r = copy_target_path(j, s->path, to)
			? j->origin->open(j->origin, s->path, s->position, &source, err)
			: -ENAMETOOLONG;

	if (r)
		return r;
	target.parent = s->parent;
	target.expects_absent = !(copy_known(j, s->path).flags & KNOWN_EXISTS);
	target.first_link =
		s->first_link && copy_target_path(j, s->first_link, first_link) ? first_link : NULL;
	target.is_first_link_checked = target.first_link && !file_queue_has_failures(j->queue);
	r = tree_apply_entry(&target, source, ret, err);
	if (!r && ret->method != COPY_EXISTED)
		ret->dropped_tags |= source->entry.lacks_tags;
	if (!r && source->has_guessed_rights &&
	    ret->method != COPY_EXISTED) { /* only the job's thread makes directories */
		j->queue->counts.private_directories++;
		j->queue->counts.private_owner = source->entry.uid;
	}
	return r;
}

/* Its other names are then left to a repetition, which can link them. */
static int fail_file(const struct copy_step *s, int code, const struct err *why)
{
	copy_note_failure(s->job, s->path, code, why);
	return s->job->has_links ? copy_remember(s->job, s->path, KNOWN_FAILED, 0) : 0;
}

static int copy_file(void *step, UNUSED struct err *err)
{
	CLEANUP(mem_free) void *own = step;
	const struct copy_step *s = step;
	struct copy_job *j = s->job;
	struct entry_result result;
	struct err why = {0};

	fill_set_attempt(&j->fill);
	int r = apply(s, &result, &why);
	fill_set_attempt(NULL);
	if (r)
		return fail_file(s, r, &why);
	j->queue->keys_replaced += result.replaced_key;
	j->queue->keys_dropped += result.dropped_key;
	j->queue->tags_dropped += result.dropped_tags;
	file_queue_note_done(j->queue, result.method, s->size);
	return j->commit_count ? copy_remember(j, s->path, KNOWN_COPIED, 0) : 0;
}

static int copy_directory(struct copy_step *s)
{
	CLEANUP(mem_free) void *own = s;
	struct entry_result result;
	struct err why = {0};
	int r = apply(s, &result, &why);

	if (r) {
		copy_note_failure(s->job, s->path, r, &why);
		return 0;
	}
	return copy_remember(s->job, s->path,
			     KNOWN_READY | (result.directory.is_own ? KNOWN_OWN : 0u) |
				     (result.directory.is_setgid ? KNOWN_SETGID : 0u),
			     result.directory.inode);
}

/* Nothing goes below a directory that has failed. Takes @s, which may be NULL. */
static int copy_step(const struct pass *p, struct copy_step *s)
{
	struct copy_job *j = p->job;
	struct err why = {0};

	if (!s)
		return -ENOMEM;
	const struct path_slot parent = copy_known_parent(j, s->path);
	unsigned flags = copy_known(j, s->path).flags;
	bool is_top = strcmp(s->path, j->origin->from) == 0, is_directory = S_ISDIR(s->mode);

	s->parent = is_top ? p->top_parent
			   : (struct entry_parent){parent.value, parent.flags & KNOWN_OWN,
						   parent.flags & KNOWN_SETGID};
	bool lacks_link =
		s->first_link && !j->spec->merge && copy_known(j, s->first_link).flags & KNOWN_FAILED;
	int r = 0;

	if (flags == KNOWN_EXISTS && !is_directory)
		file_queue_note_done(j->queue, COPY_EXISTED, s->size);
	else if (!(flags & KNOWN_FAILED) && !lacks_link && (is_top || parent.flags & KNOWN_READY))
		return is_directory ? copy_directory(s) : copy_step_start(j, s, copy_file);
	else if (!(flags & KNOWN_FAILED) && !is_directory)
		r = fail_file(s,
			      err_set(&why, lacks_link ? -ECANCELED : -ENOTDIR,
				      "not copied, because %s has failed",
				      lacks_link ? "another of its names" : "its directory"),
			      &why);
	(void)mem_free(s);
	return r;
}

/* ---- the passes ---- */

/* A commit file comes last. If it is the first name of a file, the second name therefore takes the content, and the others link to
 * that one. */
static int copy_link_of_commit_file(const struct pass *p, struct copy_item item, struct copy_step **commit)
{
	struct copy_job *j = p->job;
	const struct copy_step *c = *commit;

	item.first_link = c->first_link;
	if (c->first_link)
		return copy_step(p, copy_step_new(j, &item));
	const struct snapshot_entry e = {
		.path = c->path, .size = c->size, .mtime_ns = c->mtime_ns, .mode = c->mode};
	struct copy_step *link = copy_step_new(
		j, &(struct copy_item){.entry = &e, .position = c->position, .first_link = item.entry->path});
	if (!link)
		return -ENOMEM;
	(void)mem_free(*commit);
	*commit = link;
	return file_queue_drain(j->queue, copy_step(p, copy_step_new(j, &item)), j->err);
}

static int copy_item(const struct pass *p, const struct copy_item *item)
{
	struct copy_job *j = p->job;
	const struct snapshot_entry first = {.path = item->first_link, .mode = S_IFREG};
	size_t count = first.path && copy_is_commit_file(j, &first) ? j->commit_count : 0;

	for (size_t i = 0; i < count; i++)
		if (strcmp(j->commit_files[i]->path, first.path) == 0)
			return copy_link_of_commit_file(p, *item, &j->commit_files[i]);
	return copy_step(p, copy_step_new(j, item));
}

static int copy_entry(void *pass, const struct copy_item *item)
{
	const struct pass *p = pass;
	struct copy_job *j = p->job;
	int r = file_queue_poll(j->queue, j->err);

	if (r || j->is_fenced)
		return r ? r : -NS_FENCED;
	if (!item->first_link != p->takes_links && !copy_is_commit_file(j, item->entry))
		r = copy_item(p, item);
	return r ? r : TREE_DESCEND;
}

static int run_pass(struct copy_job *j, copy_visit_fn *visit, void *ctx)
{
	return file_queue_drain(j->queue, j->origin->walk(j->origin, visit, ctx, j->err), j->err);
}

struct presence {
	struct copy_job *job;
	uint64_t files;
};

static int count_present(void *presence, const struct tree_attr *a)
{
	struct presence *p = presence;
	char path[VFS_PATH_MAX + 1];
	unsigned flags = copy_origin_path(p->job, a->e.path, path) ? copy_known(p->job, path).flags : 0;
	int r = file_queue_poll(p->job->queue, p->job->err);

	p->files += a->e.type != VFS_DIR && flags & (KNOWN_COPIED | KNOWN_EXISTS);
	return r ? r : flags & KNOWN_READY ? TREE_DESCEND : 0;
}

/* Returns 1 if the target still has all files that were copied or found, 0 if not, or -errno. */
static int is_target_whole(struct copy_job *j)
{
	struct presence p = {j, 0};
	uint64_t expected = 0;
	struct err why = {0};
	int r = tree_walk(j->tree, j->to, count_present, &p, &why);

	for (const struct path_slot *s = j->known.slots; s < j->known.slots + j->known.capacity; s++)
		expected += s->flags & (KNOWN_COPIED | KNOWN_EXISTS) && !(s->flags & KNOWN_READY);
	return r && r != -ENOENT ? err_copy(j->err, r, &why) : !r && p.files >= expected;
}

static int compare_commit_files(const void *first, const void *second)
{
	const struct copy_step *a = *(struct copy_step *const *)first,
			       *b = *(struct copy_step *const *)second;

	if (a->mtime_ns != b->mtime_ns)
		return a->mtime_ns > b->mtime_ns ? 1 : -1;
	return (a->first_link != NULL) - (b->first_link != NULL);
}

/* One at a time, in the order in which they were written. No other file is being copied. */
static int copy_commit_files(const struct pass *p)
{
	struct copy_job *j = p->job;
	int is_whole = file_queue_has_failures(j->queue) ? 1 : is_target_whole(j), r = MIN(is_whole, 0);
	struct err skipped = {0};

	(void)err_set(&skipped, -ECANCELED, "not copied, because %s",
		      is_whole ? "it would mark an incomplete copy as complete"
			       : "files of the copy were removed meanwhile");
	qsort(j->commit_files, j->commit_count, sizeof(struct copy_step *), compare_commit_files);
	for (size_t i = 0; !r && i < j->commit_count; i++) {
		if ((!is_whole || file_queue_has_failures(j->queue)) &&
		    !copy_known(j, j->commit_files[i]->path).flags)
			copy_note_failure(j, j->commit_files[i]->path, skipped.code, &skipped);
		else
			r = file_queue_drain(j->queue, copy_step(p, TAKE(j->commit_files[i])), j->err);
	}
	return r;
}

static int set_times(void *step, UNUSED struct err *err)
{
	CLEANUP(mem_free) void *own = step;
	const struct copy_step *s = step;
	struct copy_job *j = s->job;
	CLEANUP(entry_source_free) struct entry_source *source = NULL;
	char to[VFS_PATH_MAX + 1];
	struct err why = {0};

	fill_set_attempt(&j->fill);
	int r = copy_target_path(j, s->path, to)
			? j->origin->open(j->origin, s->path, s->position, &source, &why)
			: -ENAMETOOLONG;
	if (!r && (r = entry_source_describe(source, &why)) == 0 && source->entry.fields & SNAPSHOT_TIMES)
		r = tree_finish_directory(j->tree, to, &source->entry, &why);
	fill_set_attempt(NULL);
	if (r)
		copy_note_failure(j, s->path, r, &why);
	return 0;
}

/* Directories that the job has not made keep their attributes. */
static int finish_directory(void *job, const struct copy_item *item)
{
	struct copy_job *j = job;
	const struct snapshot_entry *e = item->entry;

	return S_ISDIR(e->mode) && (j->spec->fill || copy_known(j, e->path).flags & KNOWN_OWN)
		       ? copy_step_start(j, copy_step_new(j, item), set_times)
		       : file_queue_poll(j->queue, j->err);
}

/* ---- the target ---- */

static void free_nothing(UNUSED struct entry_source *s)
{
}

/* A missing parent that was also one of the originals returns with its rights. Any other gets the dataset's. */
static int make_parent(struct copy_job *j, const char *path, struct entry_parent *parent)
{
	static const struct entry_source_ops plain_ops = {.free = free_nothing};
	struct entry_source plain = {.ops = &plain_ops, .entry = {.path = path, .mode = S_IFDIR}};
	CLEANUP(entry_source_free) struct entry_source *own = NULL;
	struct entry_target target = copy_target(j, path);
	struct entry_result result;
	struct err why = {0};
	const char *from = j->origin->from;
	int r = *path && j->is_restore && path_is_within(from, path) && strcmp(from, path) != 0
			? j->origin->open(j->origin, path, POSITION_UNKNOWN, &own, &why)
			: -ENOENT;
	struct entry_source *source = r ? &plain : own;

	target.parent = *parent;
	if ((r && r != -ENOENT) || (r = tree_apply_entry(&target, source, &result, &why)) != 0)
		return r == -EEXIST ? err_set(j->err, -ENOTDIR, "cannot create the directory /%.300s: %s",
					      path, err_text(-ENOTDIR))
				    : err_set(j->err, r, "cannot create the directory /%.200s: %s", path,
					      err_words(&why, r));
	j->queue->counts.private_directories += source->has_guessed_rights && result.method != COPY_EXISTED;
	*parent = result.directory;
	return 0;
}

static int make_parents(struct copy_job *j, struct entry_parent *ret)
{
	int r = 0;

	for (const char *end = *j->to ? j->to : NULL; !r && end; end = strchr(end + 1, '/')) {
		CLEANUP(free_str) char *path = mem_strndup(j->to, (size_t)(end - j->to));

		r = path ? make_parent(j, path, ret) : -ENOMEM;
	}
	return r;
}

/* A file goes into an existing directory. A directory always becomes the target itself, so that a copy can be repeated. */
static int choose_target(struct copy_job *j, const struct node_dataset *target)
{
	const Larder__V1__CopySpec *spec = j->spec;
	const struct copy_origin *o = j->origin;
	const char *slash = strrchr(o->from, '/'), *top = spec->to, *name = slash ? slash + 1 : o->from;
	struct tree_entry to = {0};

	j->is_same_dataset =
		target == j->queue->request.dataset && strcmp(o->dataset, node_dataset_name(target)) == 0;
	if (!*spec->to_dataset && !j->is_same_dataset)
		return err_set(j->err, -EINVAL, "the snapshot is of the Dataset %s; say where to restore it",
			       o->dataset);
	int found = o->is_directory || !*spec->to_dataset ? -ENOENT : tree_stat(j->tree, spec->to, &to, NULL);
	if (!*spec->to_dataset) { /* to where it came from */
		top = "";
		name = o->from;
	} else if (o->is_directory || !(spec->to_is_directory || (!found && to.a.e.type == VFS_DIR))) {
		name = "";
	}
	tree_entry_done(&to);
	if (found && found != -ENOENT && found != -ENOTDIR)
		return err_set(j->err, found, "cannot look up /%.300s: %s", spec->to, err_text(found));
	if (!o->is_directory && spec->from_is_directory)
		return err_set(j->err, -ENOTDIR,
			       "/%.300s is not a directory; a symbolic link is not followed", spec->from);
	if (o->is_directory && !spec->recursive)
		return err_set(j->err, -EINVAL, "/%.300s is a directory; add -r to copy it", spec->from);
	if (snprintf(j->to, VFS_PATH_MAX + 1, "%s%s%s", top, *top && *name ? "/" : "", name) >
	    (int)VFS_PATH_MAX)
		return err_set(j->err, -ENAMETOOLONG, "the path of the copy is too long");
	j->queue->counts.target = j->to;
	if (j->is_same_dataset && o->is_live &&
	    (path_is_within(j->to, o->from) || (o->is_directory && path_is_within(o->from, j->to))))
		return err_set(j->err, -EINVAL,
			       "/%.200s and /%.200s overlap; choose a destination outside the source",
			       o->from, j->to);
	return 0;
}

static int found_entry(UNUSED void *ctx, UNUSED const struct tree_attr *a)
{
	return 1;
}

/* 1, 0, or -errno. */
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

/* What an interrupted copy has left is from another moment. */
static int require_empty_target(struct copy_job *j)
{
	int r = is_absent_or_empty(j->tree, j->to, j->err);

	if (r)
		return MIN(r, 0);
	return err_set(
		j->err, -EEXIST,
		"a consistent copy cannot be added to or resumed; remove /%.300s, or choose another path",
		j->to);
}

/* ---- the job ---- */

static int open_origin(struct copy_job *j, struct state *state)
{
	const Larder__V1__JobSpec *spec = j->queue->request.spec;
	const struct origin_request q = {.queue = j->queue,
					 .from = j->spec->from,
					 .is_in_snapshot = spec->snapshot != NULL,
					 .is_for_copy = true,
					 .force = j->spec->force};
	int r = when_resolve(j->queue, spec->when, state, j->err);

	state->is_snapshot |= q.is_in_snapshot;
	state->at_ns = j->spec->at_ns ? j->spec->at_ns : state->at_ns;
	j->is_restore = state->is_snapshot || state->at_ns;
	if (!r)
		r = j->spec->consistent && !j->is_restore ? captured_origin_open(&q, &j->origin, j->err)
							  : state_open(state, q, &j->origin, j->err);
	j->home = !r && q.is_in_snapshot ? j->origin->scope : "";
	return r;
}

static bool proceeds(void *queue)
{
	return file_queue_poll(queue, &(struct err){0}) == 0;
}

static int await_removed_directories(struct copy_job *j, const char *path)
{
	j->queue->awaited =
		"the store to finish the pending deletions of directories there; see larder pending";
	tree_await_removed_directories(j->tree, path, proceeds, j->queue);
	j->queue->awaited = NULL;
	return file_queue_poll(j->queue, j->err);
}

/* A restore continues an earlier attempt. A clone has captured another state, so it starts from nothing. */
static int prepare_claim(struct copy_job *j)
{
	const Larder__V1__CopySpec *spec = j->spec;
	const Larder__V1__Fill *fill = spec->fill;
	int r = spec->consistent ? tree_empty_directory(j->tree, spec->to, proceeds, j->queue, j->err) : 0;

	return r || !fill->bytes
		       ? r
		       : tree_limit_claim(j->tree, spec->to, fill->volume, fill->bytes, fill->tenant, j->err);
}

static int copy_all(struct copy_job *j, const struct node_dataset *target, struct state *state)
{
	const Larder__V1__CopySpec *spec = j->spec;
	struct pass p = {.job = j};

	/* The versions that an undelete lists must stay. */
	int r = spec->at_ns && target == j->queue->request.dataset ? await_removed_directories(j, spec->from)
								   : 0;

	if (!r && (r = open_origin(j, state)) == 0 && (r = choose_target(j, target)) == 0 && !spec->dry_run)
		r = await_removed_directories(j, j->to);
	if (!r && (spec->fill || spec->consistent))
		r = spec->fill ? prepare_claim(j) : require_empty_target(j);
	if (r || (r = copy_plan(j)) != 0 || spec->dry_run ||
	    (!spec->merge && !spec->fill && file_queue_has_failures(j->queue)))
		return r;
	r = make_parents(j, &p.top_parent);
	if (!r)
		r = run_pass(j, copy_entry, &p);
	p.takes_links = true;
	if (!r && j->has_links)
		r = run_pass(j, copy_entry, &p);
	if (!r && j->commit_count)
		r = copy_commit_files(&p);
	if (!r && (j->is_restore || spec->consistent) && !file_queue_has_failures(j->queue))
		r = run_pass(j, finish_directory, j);
	return r;
}

/* Several nodes may run the same fill, also long after a pod has got the volume. The masters accept only the latest attempt. */
static int fill_claim(struct copy_job *j, struct node_dataset *target, struct state *state)
{
	const struct job_request *q = &j->queue->request;
	const Larder__V1__CopySpec *spec = q->spec->copy;
	int r = tree_make_claim(q->volumes, target, spec->to, j->err);

	if (r || (r = is_absent_or_empty(j->tree, spec->to, j->err)) < 0 ||
	    (r = tree_begin_fill(j->tree, spec->to, !r, &j->fill, j->err)) != 0)
		return MIN(r, 0);
	if (spec->consistent)
		r = tree_make_claim(q->volumes, q->dataset, spec->from, j->err);
	fill_set_attempt(&j->fill);
	if (!r)
		r = copy_all(j, target, state);
	fill_set_attempt(NULL);
	if (!r && !file_queue_has_failures(j->queue))
		r = fill_end(&j->fill, j->err);
	return r == -NS_FENCED || j->is_fenced
		       ? err_set(j->err, -EBUSY, "another attempt has taken over the filling of the volume")
		       : r;
}

static int copy_to(struct copy_job *j, struct node_dataset *target, struct state *state)
{
	const struct job_request *q = &j->queue->request;
	int r = tree_open(q->volumes, target, 0, 0, &j->tree, j->err);

	if (r)
		return r;
	if (!tree_is_writable(j->tree))
		return err_set(
			j->err, -EROFS,
			"%s is read-only; name a target in a Dataset that has spec.write (for undelete, with --to)",
			node_dataset_name(target));
	const struct dataset *spec = node_dataset_current_spec(target, NULL);
	j->store = spec->source_count ? spec->sources : NULL;
	return q->spec->copy->fill ? fill_claim(j, target, state) : copy_all(j, target, state);
}

static int run(struct file_queue *queue, struct err *err)
{
	const Larder__V1__CopySpec *spec = queue->request.spec->copy;
	const Larder__V1__JobSpec *job = queue->request.spec;
	struct copy_job j = {.queue = queue,
			     .spec = spec,
			     .to = queue->target,
			     .err = err,
			     .lock = PTHREAD_MUTEX_INITIALIZER};
	struct state state;
	char name[DATASET_FULL_MAX];

	(void)snprintf(name, sizeof name, "%s/%s", spec->to_namespace, spec->to_dataset);
	CLEANUP(datasets_unref)
	struct node_dataset *target =
		datasets_find(queue->request.datasets,
			      *spec->to_dataset ? name : node_dataset_name(queue->request.dataset));
	if (!target)
		return err_set(err, -ENOENT, "there is no dataset %s on this node", name);
	int r = copy_to(&j, target, &state);
	for (size_t i = 0; i < j.commit_count; i++)
		(void)mem_free(j.commit_files[i]);
	(void)mem_free(j.commit_files);
	path_map_done(&j.known);
	(void)copy_origin_free(j.origin);
	queue->request.spec = job; /* the state may have replaced it */
	(void)tree_close(j.tree);
	return r;
}

int copy_job_run(const struct job_request *q, struct err *err)
{
	return file_queue_run(q, run, err);
}
