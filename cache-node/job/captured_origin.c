/*
 * The origin of a consistent copy: a state that a directory had. Its clones stay until they are copied. The other files are read
 * from the tree then, and fail if they have changed.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "cache-node/job/copy_origin.h"
#include "cache-node/job/securing.h"
#include "common/base/lock.h"
#include "common/base/mem.h"

struct captured_origin {
	struct index_origin index;
	struct file_tree *tree;
	pthread_mutex_t lock; /* guards the rest while the state is captured */
	struct tree_content **clones;
	size_t clone_count;
};

struct filling {
	struct captured_origin *origin;
	const struct entry_restore *request;
};

/* The key of an entry is "c" and the number of its clone, or "f" and its fingerprint. */
static int keep(void *origin, struct tree_content **content, struct snapshot_entry *e,
		char key[SOURCE_KEY_MAX], enum copy_method *ret, struct err *err)
{
	struct captured_origin *o = origin;
	const struct content_info *info = tree_content_info(*content);

	*ret = COPY_SHARED;
	e->key = key;
	(void)snprintf(key, SOURCE_KEY_MAX, "f%" PRIx64, info->fingerprint);
	if (!info->is_cloned)
		return 0;
	LOCK_GUARD(&o->lock);
	struct tree_content **clones =
		mem_resize(o->clones, o->clone_count + 1, sizeof(struct tree_content *));
	if (!clones)
		return err_set(err, -ENOMEM, "out of memory");
	(void)snprintf(key, SOURCE_KEY_MAX, "c%zx", o->clone_count);
	o->clones = clones;
	clones[o->clone_count++] = TAKE(*content);
	return 0;
}

static int reopen(struct file_tree *t, const char *path, uint64_t fingerprint, struct tree_content **ret,
		  struct err *err)
{
	struct tree_entry found = {0};
	int r = tree_stat_committed(t, path, &found, err);

	if (r == -ENOENT || (!r && tree_fingerprint(&found.a) != fingerprint))
		r = -ESTALE;
	if (!r)
		r = (*ret = tree_content_new(t, &found.a)) ? tree_content_open(*ret, err) : -ENOMEM;
	tree_entry_done(&found);
	return r;
}

static int fill(void *filling, struct tree_draft *draft, struct err *err)
{
	const struct filling *f = filling;
	struct captured_origin *o = f->origin;
	const struct snapshot_entry *e = f->request->entry;
	CLEANUP(tree_content_free) struct tree_content *reopened = NULL;
	uint64_t number = strtoull(e->key + 1, NULL, 16);

	if (!e->size)
		return 0;
	int r = *e->key == 'c' ? 0 : reopen(o->tree, e->path, number, &reopened, err);
	if (!r)
		r = tree_content_copy_to(reopened ? reopened : o->clones[number], f->request->tree, draft,
					 o->index.queue->request.cancel, err);
	o->index.queue->bytes_read += r ? 0 : e->size;
	return r == -ESTALE
		       ? err_set(err, r, "it changed before it was copied; remove the copy, and start again")
		       : r;
}

static int restore(struct index_origin *o, struct entry_restore *q, enum copy_method *ret, struct err *err)
{
	q->fill = fill;
	q->ctx = &(struct filling){CONTAINER_OF(o, struct captured_origin, index), q};
	return tree_restore_entry(q, ret, err);
}

static void free_origin(struct copy_origin *base)
{
	struct captured_origin *o = CONTAINER_OF(base, struct captured_origin, index.base);

	for (size_t i = 0; i < o->clone_count; i++)
		(void)tree_content_free(o->clones[i]);
	(void)mem_free(o->clones);
	index_origin_done(&o->index);
	(void)tree_close(o->tree);
	(void)pthread_mutex_destroy(&o->lock);
	(void)mem_free(o);
}

struct rebasing {
	struct index_file *to;
	const char *directory;
	struct err *err;
};

/* A copy job takes paths from the root. */
static int add_with_directory(void *rebasing, const struct snapshot_entry *e, UNUSED uint64_t position)
{
	const struct rebasing *b = rebasing;
	CLEANUP(free_str)
	char *path = mem_printf("%s%s%s", b->directory, *b->directory && *e->path ? "/" : "", e->path);
	struct snapshot_entry moved = *e;

	moved.path = path;
	return path ? index_file_add(b->to, &moved, NULL, b->err) : -ENOMEM;
}

static int capture(struct captured_origin *o, struct err *err)
{
	struct file_queue *q = o->index.queue;
	const char *directory = q->request.spec->copy->from;
	const struct securing_config config = {
		.queue = q, .tree = o->tree, .directory = directory, .save = keep, .ctx = o};
	CLEANUP(securing_free) struct securing *s = NULL;
	CLEANUP(index_file_free) struct index_file *relative = NULL;
	struct snapshot_header header;
	int r = securing_new(&config, &s, err);

	if (r || (r = securing_run(s, &header, &relative, err)) != 0 ||
	    (r = index_file_new(q->request.temp_dir_fd, &o->index.entries, err)) != 0)
		return r;
	file_queue_reset_counts(q);
	return index_file_each(relative, add_with_directory,
			       &(struct rebasing){o->index.entries, directory, err}, err);
}

int captured_origin_open(struct file_queue *q, struct copy_origin **ret, struct err *err)
{
	struct captured_origin *o = mem_calloc(1, sizeof *o);

	if (!o)
		return err_set(err, -ENOMEM, "out of memory");
	o->index = (struct index_origin){
		.base = {.free = free_origin, .is_live = true}, .queue = q, .restore = restore};
	(void)pthread_mutex_init(&o->lock, NULL);
	*ret = &o->index.base;
	int r = tree_open(q->request.volumes, q->request.dataset, 0, 0, &o->tree, err);
	return r || (r = capture(o, err)) != 0 ? r : index_origin_prepare(&o->index, err);
}
