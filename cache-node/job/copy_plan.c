#include "cache-node/job/copy_plan.h"

#include <stdio.h>

#include "cache-node/snapshot/versions_at.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/dataset/assign.h"

#define COMMIT_FILES_MAX 100000u
#define NAMED_MAX        100u  /* files of a dry run */
#define EXTRAS_MAX       1000u /* entries that only the target has, after which it is not searched for more */
#define REQUESTS_PER_UPLOAD 2u
#define SMALL_COPY_BYTES    (64u << 10) /* up to which MinIO gets a GET and a PUT */
#define CHECKED_BYTES       (1u << 20)  /* above which the new name is looked up first */
#define COPY_PART_BYTES     (4 * SOURCE_PART_BYTES)

/* ---- paths and steps ---- */

static bool rebase(const char *path, const char *from, const char *to, char ret[VFS_PATH_MAX + 1])
{
	const char *rest = path + strlen(from);

	rest += *rest == '/';
	return snprintf(ret, VFS_PATH_MAX + 1, "%s%s%s", to, *to && *rest ? "/" : "", rest) <=
	       (int)VFS_PATH_MAX;
}

bool copy_target_path(const struct copy_job *j, const char *path, char ret[VFS_PATH_MAX + 1])
{
	return rebase(path, j->origin->from, j->to, ret);
}

bool copy_origin_path(const struct copy_job *j, const char *to, char ret[VFS_PATH_MAX + 1])
{
	return rebase(to, j->to, j->origin->from, ret);
}

/* A restore must not fail only because a key is gone. */
struct entry_target copy_target(const struct copy_job *j, const char *to)
{
	return (struct entry_target){.tree = j->tree,
				     .path = to,
				     .is_same_dataset = j->is_same_dataset,
				     .needs_key = !j->is_restore,
				     .cancel = j->queue->request.cancel};
}

static struct path_slot find_known(struct copy_job *j, const char *path, size_t len)
{
	LOCK_GUARD(&j->lock);
	const struct path_slot *slot = path_map_find(&j->known, path, len);

	return slot ? *slot : (struct path_slot){0};
}

struct path_slot copy_known(struct copy_job *j, const char *path)
{
	return find_known(j, path, strlen(path));
}

struct path_slot copy_known_parent(struct copy_job *j, const char *path)
{
	const char *slash = strrchr(path, '/');

	return find_known(j, path, slash ? (size_t)(slash - path) : 0);
}

int copy_remember(struct copy_job *j, const char *path, unsigned flags, uint64_t value)
{
	LOCK_GUARD(&j->lock);
	struct path_slot *slot = path_map_add(&j->known, path, strlen(path));

	if (!slot)
		return -ENOMEM;
	slot->flags |= flags;
	slot->value = value;
	return 0;
}

void copy_note_failure(struct copy_job *j, const char *path, int code, const struct err *why)
{
	path += path_is_within(path, j->home) ? strlen(j->home) : 0;
	j->is_fenced |= code == -NS_FENCED;
	file_queue_note_failure(j->queue, path + (*path == '/'), code, why);
}

struct copy_step *copy_step_new(struct copy_job *j, const struct copy_item *item)
{
	const struct snapshot_entry *e = item->entry;
	size_t size = strlen(e->path) + 1, link_size = item->first_link ? strlen(item->first_link) + 1 : 0;
	struct copy_step *s = mem_alloc(sizeof *s + size + link_size);

	if (!s)
		return NULL;
	*s = (struct copy_step){.job = j,
				.position = item->position,
				.size = e->size,
				.mtime_ns = e->mtime_ns,
				.mode = e->mode};
	memcpy(s->path, e->path, size);
	if (item->first_link)
		s->first_link = memcpy(s->path + size, item->first_link, link_size);
	return s;
}

int copy_step_start(struct copy_job *j, struct copy_step *s, file_step_fn *run)
{
	int r = s ? file_queue_start(j->queue, s->path, run, s, j->err) : -ENOMEM;

	if (r)
		(void)mem_free(s);
	return r;
}

bool copy_is_commit_file(struct copy_job *j, const struct snapshot_entry *e)
{
	char to[VFS_PATH_MAX + 1];

	return S_ISREG(e->mode) && strcmp(e->path, j->origin->from) != 0 &&
	       copy_target_path(j, e->path, to) && tree_is_commit_file(j->tree, to);
}

/* ---- comparing ---- */

struct plan {
	struct copy_job *job;
	struct dataset_list extras; /* paths in the target that the comparison has not found */
	struct path_map
		in_origin; /* the same by their paths in the origin; the value says whether that has them */
	bool has_late_directory; /* among those, which was not searched for extra entries */
};

/* For CLEANUP(plan). */
static void cleanup_plan(struct plan *p)
{
	dataset_list_done(&p->extras);
	path_map_done(&p->in_origin);
}

static bool merges(const struct copy_job *j)
{
	return j->spec->merge || j->spec->fill;
}

/* An entry that the origin cannot give fails later, unless the target has something there. */
static int compare(const struct copy_step *s, struct err *err)
{
	struct copy_job *j = s->job;
	CLEANUP(entry_source_free) struct entry_source *source = NULL;
	struct tree_entry found = {0};
	char to[VFS_PATH_MAX + 1];
	int r = copy_target_path(j, s->path, to) ? tree_stat(j->tree, to, &found, err) : -ENOENT;

	tree_entry_done(&found);
	if (r || (r = j->origin->open(j->origin, s->path, s->position, &source, err)) != 0)
		return r;
	const struct entry_target target = copy_target(j, to);
	return tree_compare_entry(&target, source, err);
}

static int compare_step(void *step, UNUSED struct err *err)
{
	CLEANUP(mem_free) void *own = step;
	const struct copy_step *s = step;
	struct copy_job *j = s->job;
	struct err why = {0};
	int r = compare(s, &why);

	if (r == -ENOENT || r == -ECANCELED)
		return 0;
	if (r < 0)
		copy_note_failure(j, s->path, r, &why);
	(void)pthread_mutex_lock(&j->lock);
	j->conflicts += r == -EEXIST;
	j->existing +=
		(r >= 0 || r == -EEXIST) && !S_ISDIR(s->mode); /* one that differs is not copied either */
	j->existing_bytes += r >= 0 || r == -EEXIST ? s->size : 0;
	(void)pthread_mutex_unlock(&j->lock);
	return copy_remember(j, s->path,
			     r < 0 ? KNOWN_FAILED
			     : r   ? KNOWN_EXISTS | KNOWN_UNFINISHED
				   : KNOWN_EXISTS,
			     0);
}

static int start_comparison(void *job, const struct copy_item *item)
{
	struct copy_job *j = job;
	const struct snapshot_entry *e = item->entry;
	int r = file_queue_poll(j->queue, j->err);

	if (r ||
	    (strcmp(e->path, j->origin->from) != 0 && !(copy_known_parent(j, e->path).flags & KNOWN_EXISTS)))
		return r;
	struct copy_step *s = copy_step_new(j, item);
	if (!s || !S_ISDIR(e->mode))
		return copy_step_start(j, s, compare_step);
	r = compare_step(s, j->err);
	return r ? r : copy_known(j, e->path).flags & KNOWN_EXISTS ? TREE_DESCEND : 0;
}

/* The absence of a file has a meaning too: an old write-ahead log damages a newer database, and a newer one an old database. */
static int find_extra(void *plan, const struct tree_attr *a)
{
	struct plan *p = plan;
	struct copy_job *j = p->job;
	char path[VFS_PATH_MAX + 1];
	int r = file_queue_poll(j->queue, j->err);
	bool fits = copy_origin_path(j, a->e.path, path);
	unsigned flags = fits ? copy_known(j, path).flags : 0;

	if (r || flags || versions_hide_key(a->e.path, a->e.path_len))
		return r ? r : flags & KNOWN_EXISTS ? TREE_DESCEND : 0;
	if (fits && !path_map_add(&p->in_origin, path, strlen(path)))
		return -ENOMEM;
	return dataset_list_add(&p->extras, a->e.path, EXTRAS_MAX);
}

static int compare_target(struct plan *p)
{
	struct copy_job *j = p->job;
	const char *top = copy_origin_top(j->origin);
	char to[VFS_PATH_MAX + 1];
	struct err why = {0};
	int r = file_queue_drain(j->queue, j->origin->walk(j->origin, start_comparison, j, j->err), j->err);

	if (r || merges(j) || !j->origin->is_directory || !(copy_known(j, top).flags & KNOWN_EXISTS) ||
	    !copy_target_path(j, top, to))
		return r;
	r = tree_walk(j->tree, to, find_extra, p, &why);
	return !r || r == -E2BIG ? 0 : err_copy(j->err, r, &why);
}

/* An entry of the origin that has reached the target since the comparison, as the last files of a canceled run do. */
static int compare_late_entry(struct plan *p, const struct copy_item *item)
{
	struct copy_step *s = copy_step_new(p->job, item);

	p->has_late_directory |= S_ISDIR(item->entry->mode);
	return s ? compare_step(s, p->job->err) : -ENOMEM;
}

static int report_extras(const struct plan *p)
{
	struct copy_job *j = p->job;

	for (size_t i = 0; i < p->extras.count; i++) {
		char path[VFS_PATH_MAX + 1];
		struct err why = {0};

		if (copy_origin_path(j, p->extras.items[i], path) &&
		    path_map_find(&p->in_origin, path, strlen(path))->value)
			continue;
		copy_note_failure(j, path,
				  err_set(&why, -EEXIST, "/%.300s exists, and is not among the files to %s",
					  p->extras.items[i], j->is_restore ? "restore" : "copy"),
				  &why);
		j->conflicts++;
	}
	if (j->conflicts || (p->extras.count < EXTRAS_MAX && !p->has_late_directory))
		return 0;
	return err_set(j->err, -EBUSY, "something else is writing these files to /%.300s; try again later",
		       j->to);
}

/* ---- counting ---- */

static int note_commit_file(struct copy_job *j, const struct copy_item *item)
{
	if (j->commit_count == COMMIT_FILES_MAX)
		return -EOVERFLOW;
	struct copy_step **files = j->commit_count % 256 ? j->commit_files
							 : mem_resize(j->commit_files, j->commit_count + 256,
								      sizeof(struct copy_step *));
	if (!files)
		return -ENOMEM;
	j->commit_files = files;
	files[j->commit_count] = copy_step_new(j, item);
	return files[j->commit_count++] ? 0 : -ENOMEM;
}

/* The S3 driver describes a larger object twice, and copies it in parts. Other drivers describe both names, and copy. */
static uint64_t requests_of_copy(const struct copy_job *j, uint64_t size)
{
	bool is_s3 = j->store && j->store->kind == SOURCE_S3;
	uint64_t requests = !is_s3 ? 3 : size <= SMALL_COPY_BYTES ? 2 : 5 + size / COPY_PART_BYTES;

	return requests + (size <= CHECKED_BYTES ? 0 : is_s3 ? 2 : 1);
}

/* Without memory the name is left out. */
static void name_missing(struct copy_job *j, const char *path)
{
	Larder__V1__CopyCounts *counts = &j->queue->counts;
	char to[VFS_PATH_MAX + 1];

	if (!counts->planned_paths)
		counts->planned_paths = mem_calloc(NAMED_MAX, sizeof *counts->planned_paths);
	char *name =
		counts->planned_paths && counts->n_planned_paths < NAMED_MAX && copy_target_path(j, path, to)
			? mem_strdup(to)
			: NULL;
	if (name)
		counts->planned_paths[counts->n_planned_paths++] =
			(ProtobufCBinaryData){strlen(name), (uint8_t *)name};
}

static void count_missing(struct copy_job *j, const struct copy_item *item)
{
	const struct snapshot_entry *e = item->entry;
	Larder__V1__CopyCounts *counts = &j->queue->counts;

	if (j->spec->dry_run)
		name_missing(j, e->path);
	counts->planned_requests += item->needs_describing;
	if (item->is_stored && j->is_same_dataset) {
		counts->planned_in_store++;
		counts->planned_bytes_in_store += e->size;
		counts->planned_requests += requests_of_copy(j, e->size);
	} else if (S_ISREG(e->mode)) {
		counts->planned_requests +=
			j->is_restore + (j->store ? REQUESTS_PER_UPLOAD + e->size / SOURCE_PART_BYTES : 0);
	}
	if (j->spec->dry_run && snapshot_object_has_key(&e->object) && !tree_can_encrypt(j->tree))
		j->queue->keys_dropped++;
}

static int count_entry(void *plan, const struct copy_item *item)
{
	struct plan *p = plan;
	struct copy_job *j = p->job;
	const struct snapshot_entry *e = item->entry;
	struct path_slot *extra = path_map_find(&p->in_origin, e->path, strlen(e->path));
	int r = file_queue_poll(j->queue, j->err);

	if (!r && extra) {
		extra->value = true;
		r = compare_late_entry(p, item);
	}
	if (r || S_ISDIR(e->mode))
		return r ? r : TREE_DESCEND;
	j->queue->files++;
	j->queue->bytes += e->size;
	j->has_links |= item->first_link != NULL;
	if (!copy_known(j, e->path).flags)
		count_missing(j, item);
	return copy_is_commit_file(j, e) ? note_commit_file(j, item) : 0;
}

int copy_plan(struct copy_job *j)
{
	CLEANUP(plan) struct plan p = {.job = j};
	struct file_queue *q = j->queue;
	int r = compare_target(&p);

	q->files = 0;
	q->bytes = 0;
	q->bytes_read = 0;
	if (!r)
		r = j->origin->walk(j->origin, count_entry, &p, j->err);
	if (!r)
		r = report_extras(&p);
	if (r == -EOVERFLOW)
		return err_set(j->err, r,
			       "more than %u of the files are commit files; copy smaller directories",
			       COMMIT_FILES_MAX);
	q->counts.planned_existing = MIN(j->existing, q->files);
	q->counts.planned_existing_bytes = MIN(j->existing_bytes, q->bytes);
	q->counts.conflicts = merges(j) ? 0 : j->conflicts;
	bool writes = !j->spec->dry_run && (merges(j) || !file_queue_has_failures(q));
	return r ? r
		 : file_queue_confirm(q, q->bytes - q->counts.planned_existing_bytes,
				      j->spec->confirmed || !writes, j->err);
}
