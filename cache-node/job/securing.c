#include "cache-node/job/securing.h"

#include <stdio.h>
#include <sys/random.h>

#include "cache-node/snapshot/capture.h"
#include "cache-node/snapshot/path_map.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

#define CLONES_MAX   4096u /* of the first walk; each is an open file. Smaller files are saved at once */
#define WAITING_MAX  1024u /* busy entries that are secured together */
#define SIZE_CLASSES 65u   /* by the number of bits in the size */
#define SETTLE_NS    (30 * NS_PER_S)
#define CHECKS_MAX   128u /* clones of a list that one check of the space looks at */
#define ROUNDS_MIN   5u   /* however long they take */
#define READS_MIN    8u   /* of a round, however long they take */

/* One version of an entry, until it is saved. */
struct version {
	struct list link; /* in one of the lists below, unless a task is securing it */
	struct securing *securing;
	struct capture_entry *entry;
	struct tree_content *content;
	bool wants_clone, is_busy;
	char path[]; /* relative */
};

struct securing {
	struct securing_config config;
	struct capture *capture;
	struct index_file *log; /* the entries that were saved, including those that were replaced later */
	struct err *err;
	uint64_t classes[SIZE_CLASSES]; /* staged files */
	unsigned clone_class; /* larger files are cloned, and those of this class while clones are spare */
	uint64_t spare_clones;
	int64_t rounds_began_ns, round_began_ns, space_mark;
	struct path_map links; /* the ids of files with several names that the index has */
	struct list waiting, replaced;
	size_t waiting_count;
	_Atomic uint32_t clones;
	pthread_mutex_t lock; /* guards the next three, and capture_entry.held while tasks run */
	struct list stale, cloned, saving;
};

static struct version *version_of(struct list *link)
{
	return LIST_ENTRY(link, struct version, link);
}

static void version_free(struct version *v)
{
	(void)tree_content_free(v->content);
	(void)mem_free(v);
}

static void free_all(struct list *versions)
{
	list_for_each_safe (l, next, versions)
		version_free(version_of(l));
	list_init(versions);
}

static const char *relative_path(const struct securing *s, const char *path)
{
	path += strlen(s->config.directory);
	return path + (*path == '/');
}

static unsigned size_class(uint64_t size)
{
	return size ? 64 - (unsigned)__builtin_clzll(size) : 0;
}

/* ---- the steps, on tasks ---- */

static int discard(struct securing *s, struct capture_entry *e, const char *path, struct err *err)
{
	int r = e->has_object && s->config.discard ? s->config.discard(s->config.ctx, path, err) : 0;

	e->has_object = false;
	return r;
}

static int save(struct version *v, struct err *err)
{
	struct securing *s = v->securing;
	struct snapshot_entry e = tree_content_info(v->content)->entry;
	enum copy_method method = COPY_NO_CONTENT;
	CLEANUP(free_str) char *key = mem_alloc(SOURCE_KEY_MAX);

	if (!key)
		return err_set(err, -ENOMEM, "out of memory");
	e.path = v->path;
	struct tree_content *content = v->content;
	int r = S_ISREG(e.mode) ? s->config.save(s->config.ctx, &content, &e, key, &method, err) : 0;
	if (!content) {
		LOCK_GUARD(&s->lock);
		v->content = NULL;
	}
	if (!r && (method == COPY_NO_CONTENT || method == COPY_VERSION))
		r = discard(s, v->entry, v->path, err);
	else if (!r)
		v->entry->has_object = true;
	if (r || (r = index_file_add(s->log, &e, &v->entry->position, err)) != 0)
		return r;
	v->entry->method = (uint8_t)method;
	v->entry->is_saved = true;
	s->config.queue->tags_dropped += e.lacks_tags;
	if (!S_ISDIR(e.mode))
		file_queue_note_done(s->config.queue, method, e.size);
	return 0;
}

/* Disposes of @v after a step that has ended with @status. */
static int finish(struct version *v, int status, struct err *err)
{
	struct securing *s = v->securing;

	if (status == -ESTALE) {
		tree_content_expire(v->content);
		LOCK_GUARD(&s->lock);
		list_push_back(&s->stale, &v->link);
		return 0;
	}
	if (status && status != -ECANCELED) {
		const struct err why = *err;

		(void)err_set(err, status, "cannot save /%.150s%s%.150s: %s", s->config.directory,
			      *s->config.directory && *v->path ? "/" : "", v->path, err_words(&why, status));
	}
	version_free(v);
	return status;
}

/* A busy file is copied into its clone if it cannot share its data, since that is quicker than the destination. */
static int clone_file(struct version *v)
{
	struct securing *s = v->securing;
	const struct content_info *info = tree_content_info(v->content);

	if (!v->wants_clone || !info->entry.size || info->object.key)
		return -EXDEV;
	int r = s->clones++ < 2 * CLONES_MAX
			? tree_content_clone(v->content, v->is_busy, s->config.queue->request.cancel, NULL)
			: -EXDEV;
	if (r) {
		s->clones--;
		return r;
	}
	LOCK_GUARD(&s->lock);
	v->entry->held = v;
	list_push_back(&s->cloned, &v->link);
	return 0;
}

static int secure_step(void *version, struct err *err)
{
	struct version *v = version;
	int r = tree_content_open(v->content, err);

	if (r)
		return finish(v, r, err);
	r = clone_file(v);
	return !r ? 0 : finish(v, r == -ESTALE || r == -ECANCELED ? r : save(v, err), err);
}

static int open_step(void *version, struct err *err)
{
	struct version *v = version;
	int r = tree_content_open(v->content, err);

	if (r)
		return finish(v, r, err);
	LOCK_GUARD(&v->securing->lock);
	v->entry->held = v;
	list_push_back(&v->securing->waiting, &v->link);
	return 0;
}

/* A clone cannot change, so -ESTALE is an error here. */
static int save_clone_step(void *version, struct err *err)
{
	struct version *v = version;
	int r = save(v, err);

	(void)pthread_mutex_lock(&v->securing->lock);
	list_remove(&v->link);
	(void)pthread_mutex_unlock(&v->securing->lock);
	return finish(v, r == -ESTALE ? err_set(err, -EIO, "its clone was lost") : r, err);
}

/* Takes @v. */
static int start(struct securing *s, struct version *v, file_step_fn *step)
{
	int r = file_queue_start(s->config.queue, v->path, step, v, s->err);

	if (r)
		version_free(v);
	return r;
}

/* Runs @step for each of @versions that is present, and drops the others. No other step is running. */
static int run_for_each(struct securing *s, struct list *versions, file_step_fn *step)
{
	struct list taken;
	int r = 0;

	list_init(&taken);
	list_for_each_safe (l, next, versions) {
		list_remove(l);
		list_push_back(&taken, l);
		version_of(l)->entry->held = NULL;
	}
	list_for_each_safe (l, next, &taken) {
		struct version *v = version_of(l);

		list_remove(l);
		if (!r && capture_is_present(s->capture, v->entry)) {
			r = start(s, v, step);
		} else {
			capture_forget(v->entry);
			version_free(v);
		}
	}
	return file_queue_drain(s->config.queue, r, s->err);
}

/* ---- the operations of the capture ---- */

static bool wants_clone(struct securing *s, const struct tree_attr *a)
{
	unsigned class = size_class(a->e.size);

	if (!a->is_staged || class != s->clone_class)
		return a->is_staged && class > s->clone_class;
	if (!s->spare_clones)
		return false;
	s->spare_clones--;
	return true;
}

/* A clone is closed later, because that takes a request. */
static void drop_held(struct securing *s, struct capture_entry *e)
{
	LOCK_GUARD(&s->lock);
	struct version *old = TAKE(e->held);

	if (!old)
		return;
	if (tree_content_info(old->content)->is_cloned)
		s->clones--;
	else
		s->waiting_count--;
	list_remove(&old->link);
	list_push_back(&s->replaced, &old->link);
}

static int take_version(struct securing *s, const struct tree_attr *a, const char *path,
			struct capture_entry *e)
{
	struct version *v = mem_calloc(1, sizeof *v + strlen(path) + 1);

	if (!v || !(v->content = tree_content_new(s->config.tree, a))) {
		(void)mem_free(v);
		return -ENOMEM;
	}
	memcpy(v->path, path, strlen(path));
	v->securing = s;
	v->entry = e;
	e->is_saved = false;
	drop_held(s, e);
	v->is_busy = capture_is_settling(s->capture) && s->waiting_count < WAITING_MAX;
	v->wants_clone = v->is_busy || wants_clone(s, a);
	if (!v->is_busy)
		return start(s, v, secure_step);
	e->held = v;
	list_push_back(&s->waiting, &v->link);
	s->waiting_count++;
	return 0;
}

static int see(void *securing, const struct tree_attr *a)
{
	struct securing *s = securing;
	const char *path = relative_path(s, a->e.path);
	struct capture_entry *e = NULL;
	int r = file_queue_poll(s->config.queue, s->err);

	if (r || tree_is_unfinished_commit_file(s->config.tree, a))
		return r;
	int found = capture_see(s->capture, path, a->e.type == VFS_DIR, tree_fingerprint(a), &e);
	r = found < 0 ? found : e && found & CAPTURE_CHANGED ? take_version(s, a, path, e) : 0;
	return r ? r : found & CAPTURE_DESCEND ? TREE_DESCEND : 0;
}

static int see_child(void *securing, const struct tree_attr *a)
{
	int r = see(securing, a);

	return MIN(r, 0);
}

/* Two steps must never save the same path at once, so each read waits for those that it has started. */
static int end_read(struct securing *s, int status, const struct err *why)
{
	if (status && status != -ENOENT)
		(void)err_copy(s->err, status, why);
	return file_queue_drain(s->config.queue, status == -ENOENT ? 0 : status, s->err);
}

static int walk(void *securing)
{
	struct securing *s = securing;
	struct err why = {0};

	return end_read(s, tree_walk(s->config.tree, s->config.directory, see, s, &why), &why);
}

static int read_path(struct securing *s, const char *path, bool lists)
{
	CLEANUP(free_str)
	char *full =
		mem_printf("%s%s%s", s->config.directory, *s->config.directory && *path ? "/" : "", path);
	struct tree_entry found = {0};
	struct err why = {0};
	int r = full ? tree_stat_committed(s->config.tree, full, &found, &why) : -ENOMEM;

	if (!r && !lists)
		r = see_child(s, &found.a);
	else if (!r && found.a.e.type == VFS_DIR)
		r = tree_list(s->config.tree, &found.a, "", see_child, s, &why);
	tree_entry_done(&found);
	return end_read(s, r, &why);
}

static int stat_path(void *securing, const char *path)
{
	return read_path(securing, path, false);
}

static int list_path(void *securing, const char *path)
{
	return read_path(securing, path, true);
}

static int retry_stale(struct securing *s)
{
	int r = 0;

	list_for_each (l, &s->stale)
		r = r ? r : capture_retry(s->capture, version_of(l)->path);
	free_all(&s->stale);
	return r;
}

/* All versions are opened before any is cloned, because each has to stay the same only until it is open. */
static int secure(void *securing)
{
	struct securing *s = securing;
	int r = run_for_each(s, &s->waiting, open_step);

	if (!r && (list_empty(&s->stale) || s->config.per_file))
		r = run_for_each(s, &s->waiting, secure_step);
	s->waiting_count = 0;
	list_for_each (l, &s->waiting)
		s->waiting_count++;
	free_all(&s->replaced);
	return r ? r : retry_stale(s);
}

static bool may_retry(void *securing, uint32_t reads)
{
	struct securing *s = securing;

	if (!reads)
		s->round_began_ns = clock_mono_ns();
	if (reads % 64 == 63)
		free_all(&s->replaced);
	return reads < READS_MIN || clock_mono_ns() - s->round_began_ns < SETTLE_NS;
}

/* A writer that moves from directory to directory costs a round for each. */
static bool may_repeat(void *securing, uint32_t rounds)
{
	struct securing *s = securing;

	if (!rounds)
		s->rounds_began_ns = clock_mono_ns();
	return rounds < ROUNDS_MIN || clock_mono_ns() - s->rounds_began_ns < SETTLE_NS;
}

/* Each takes a request, so it asks about a few, and moves those to the end. */
static bool holds_space(struct list *versions)
{
	struct list *last = versions->prev;

	for (unsigned i = 0; i < CHECKS_MAX && !list_empty(versions); i++) {
		struct list *l = versions->next;

		if (version_of(l)->content && tree_content_holds_space(version_of(l)->content))
			return true;
		list_remove(l);
		list_push_back(versions, l);
		if (l == last)
			break;
	}
	return false;
}

/* Writers come first: clones must not keep the space that they need. */
static int check_space(void *securing, struct err *err)
{
	struct securing *s = securing;

	if (!tree_lacks_space(s->config.tree, &s->space_mark) || !s->clones)
		return 0;
	LOCK_GUARD(&s->lock);
	return holds_space(&s->saving) || holds_space(&s->cloned)
		       ? err_set(err, -ENOSPC,
				 "writers need the staging space that this job holds; free some, and try again")
		       : 0;
}

/* ---- the index ---- */

static int add_used_bytes(struct securing *s, const struct snapshot_entry *e, struct snapshot_header *h)
{
	size_t count = s->links.count;

	if (e->link && !path_map_add(&s->links, (const char *)&e->link, sizeof e->link))
		return -ENOMEM;
	h->used_bytes += !e->link || s->links.count > count ? e->size - e->hole_bytes : 0;
	return 0;
}

/* An entry that is not saved yet has a clone. */
static int count_used_bytes(struct securing *s, struct snapshot_header *h)
{
	const struct capture_entry *e;
	int r = 0;

	h->used_bytes = 0;
	for (uint32_t i = 0; !r && (e = capture_at(s->capture, i)); i++) {
		const struct version *clone = e->held;
		struct snapshot_entry saved = {0};

		if (!capture_is_present(s->capture, e))
			continue;
		if (e->is_saved)
			r = index_file_get(s->log, e->position, &saved, s->err);
		if (!r)
			r = add_used_bytes(
				s, !e->is_saved && clone ? &tree_content_info(clone->content)->entry : &saved,
				h);
		snapshot_entry_done(&saved);
	}
	path_map_done(&s->links);
	return r;
}

static int add_to_index(struct securing *s, struct capture_entry *e, struct snapshot_header *h,
			struct index_file *index)
{
	struct snapshot_entry saved;
	bool is_present = capture_is_present(s->capture, e);

	if (!is_present && !e->has_object)
		return 0;
	if (is_present && !e->is_saved)
		return err_set(s->err, -EBUSY, "the last version of an entry was not saved; try again");
	CLEANUP(mem_free) void *ancestors = NULL;
	int r = index_file_get(s->log, e->position, &saved, s->err);
	if (!r && is_present && !*saved.path) {
		r = tree_read_ancestors(s->config.tree, s->config.directory, &saved.ancestors,
					&saved.ancestor_count, s->err);
		ancestors = saved.ancestors;
	}
	if (!r)
		r = is_present ? index_file_add(index, &saved, NULL, s->err)
			       : discard(s, e, saved.path, s->err);
	if (!r && is_present) {
		r = add_used_bytes(s, &saved, h);
		h->entries++;
		h->files += !S_ISDIR(saved.mode);
		h->bytes += saved.size;
		h->copied_bytes += saved.is_version ? 0 : saved.size;
		if (!S_ISDIR(saved.mode))
			file_queue_note_done(s->config.queue, e->method, saved.size);
	}
	snapshot_entry_done(&saved);
	return r;
}

static int make_index(struct securing *s, struct snapshot_header *h, struct index_file **ret)
{
	struct file_queue *q = s->config.queue;
	CLEANUP(index_file_free) struct index_file *index = NULL;
	struct capture_entry *e;
	int r = index_file_new(q->request.temp_dir_fd, &index, s->err);

	h->entries = h->files = h->bytes = h->copied_bytes = h->used_bytes = 0;
	file_queue_reset_counts(q);
	for (uint32_t i = 0; !r && (e = capture_at(s->capture, i)); i++)
		r = add_to_index(s, e, h, index);
	if (r)
		return r;
	q->files = h->files;
	q->bytes = h->bytes;
	*ret = TAKE(index);
	return 0;
}

/* Each clone stays in a list until it is saved, for check_space(). */
static int save_clones(struct securing *s)
{
	int r = 0;

	while (!r && !list_empty(&s->cloned)) {
		struct version *v = version_of(s->cloned.next);

		list_remove(&v->link);
		if (!capture_is_present(s->capture, v->entry)) {
			version_free(v);
			continue;
		}
		(void)pthread_mutex_lock(&s->lock);
		list_push_back(&s->saving, &v->link);
		(void)pthread_mutex_unlock(&s->lock);
		r = file_queue_start(s->config.queue, v->path, save_clone_step, v, s->err);
	}
	return file_queue_drain(s->config.queue, r, s->err);
}

static int too_many(struct err *err)
{
	return err_set(err, -EFBIG, "the directory has over %u entries; take its subdirectories one by one",
		       SNAPSHOT_ENTRIES_MAX);
}

int securing_run(struct securing *s, struct snapshot_header *header, struct index_file **ret, struct err *err)
{
	struct file_queue *q = s->config.queue;

	s->err = err;
	s->space_mark = -1;
	(void)tree_lacks_space(s->config.tree, &s->space_mark); /* earlier waits do not count */
	q->watchers[1] = (struct queue_watcher){check_space, s};
	int r = capture_run(s->capture, s->config.per_file || tree_is_immutable(s->config.tree), err);
	header->created_ns = clock_wall_ns();
	if (!r && s->config.captured && (r = count_used_bytes(s, header)) == 0)
		s->config.captured(s->config.ctx);
	if (!r) {
		q->is_captured = true;
		file_queue_report(q);
		r = save_clones(s);
	}
	q->watchers[1].check = NULL;
	return r == -E2BIG ? too_many(err) : r ? r : make_index(s, header, ret);
}

/* ---- counting ---- */

struct count {
	struct securing *securing;
	uint64_t entries;
};

static int count_entry(void *count, const struct tree_attr *a)
{
	struct count *c = count;
	struct securing *s = c->securing;
	struct file_queue *q = s->config.queue;
	int r = file_queue_poll(q, s->err);

	if (!r && !c->entries++ && a->e.type != VFS_DIR)
		return -ENOTDIR;
	if (r || c->entries > SNAPSHOT_ENTRIES_MAX || a->e.type == VFS_DIR)
		return r ? r : c->entries > SNAPSHOT_ENTRIES_MAX ? -E2BIG : TREE_DESCEND;
	q->files++;
	if (a->e.type != VFS_FILE || a->is_special)
		return 0;
	q->bytes += a->e.size;
	s->classes[size_class(a->e.size)] += a->is_staged;
	if (s->config.plan)
		s->config.plan(s->config.ctx, a);
	return 0;
}

int securing_new(const struct securing_config *config, struct securing **ret, struct err *err)
{
	static const struct capture_ops ops = {walk, stat_path, list_path, secure, may_retry, may_repeat};
	struct securing *s = *ret = mem_calloc(1, sizeof *s);
	uint8_t key[16];

	if (!s)
		return err_set(err, -ENOMEM, "out of memory");
	s->config = *config;
	s->err = err;
	(void)pthread_mutex_init(&s->lock, NULL);
	list_init(&s->waiting);
	list_init(&s->replaced);
	list_init(&s->stale);
	list_init(&s->cloned);
	list_init(&s->saving);
	if (getrandom(key, sizeof key, 0) != sizeof key || !(s->capture = capture_new(&ops, s, key)))
		return err_set(err, -ENOMEM, "out of memory");
	int r = tree_walk(config->tree, config->directory, count_entry, &(struct count){s, 0}, err);
	if (r == -ENOTDIR)
		return err_set(err, -EINVAL, "/%.300s is not a directory", config->directory);
	s->spare_clones = CLONES_MAX;
	for (s->clone_class = SIZE_CLASSES - 1;
	     s->clone_class > 1 && s->classes[s->clone_class] <= s->spare_clones;)
		s->spare_clones -= s->classes[s->clone_class--];
	return r == -E2BIG ? too_many(err)
	       : r         ? r
			   : index_file_new(config->queue->request.temp_dir_fd, &s->log, err);
}

struct securing *securing_free(struct securing *s)
{
	if (!s)
		return NULL;
	free_all(&s->waiting);
	free_all(&s->replaced);
	free_all(&s->stale);
	free_all(&s->cloned);
	free_all(&s->saving);
	path_map_done(&s->links);
	(void)capture_free(s->capture);
	(void)index_file_free(s->log);
	(void)pthread_mutex_destroy(&s->lock);
	return mem_free(s);
}
