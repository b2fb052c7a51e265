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

/* The key of an entry is "c" and the number of its clone, or "f" and its fingerprint. */
static int keep(void *origin, struct tree_content **content, struct snapshot_entry *e,
		char key[SOURCE_KEY_MAX], enum copy_method *ret, struct err *err)
{
	struct captured_origin *o = origin;
	const struct content_info *info = tree_content_info(*content);

	*ret = COPY_SHARED;
	e->key = key;
	(void)snprintf(key, SOURCE_KEY_MAX, "f%" PRIx64, info->fingerprint);
	int r = tree_content_describe(*content, e, err);
	if (r || !info->is_cloned)
		return r;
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

static struct captured_origin *origin_of(struct entry_source *s)
{
	return CONTAINER_OF(index_source_of(s)->origin, struct captured_origin, index);
}

/* *ret is a clone, or else also in *ret_own, which the caller frees. */
static int find_content(struct entry_source *s, struct tree_content **ret, struct tree_content **ret_own,
			struct err *err)
{
	uint64_t number = strtoull(s->entry.key + 1, NULL, 16);
	int r = *s->entry.key == 'c' ? 0 : reopen(origin_of(s)->tree, s->entry.path, number, ret_own, err);

	*ret = *s->entry.key == 'c' ? origin_of(s)->clones[number] : *ret_own;
	return r;
}

static int read_content(struct entry_source *s, tree_chunk_fn *consume, void *ctx, struct err *err)
{
	struct file_queue *q = origin_of(s)->index.base.queue;
	CLEANUP(tree_content_free) struct tree_content *own = NULL;
	struct tree_content *content;
	int r = find_content(s, &content, &own, err);

	if (!r)
		r = tree_content_each_chunk(content, q->request.cancel, tree_count_chunk,
					    &(struct chunk_counter){consume, ctx, &q->bytes_read}, err);
	return r == -ESTALE
		       ? err_set(err, r, "it changed before it was copied; remove the copy, and start again")
		       : r;
}

static bool share(struct entry_source *s, struct file_tree *t, struct tree_draft *draft)
{
	CLEANUP(tree_content_free) struct tree_content *own = NULL;
	struct tree_content *content;

	return !s->entry.original.kind && find_content(s, &content, &own, NULL) == 0 &&
	       tree_content_share(content, t, draft);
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

static int capture(struct captured_origin *o, struct err *err)
{
	struct file_queue *q = o->index.base.queue;
	const struct securing_config config = {
		.queue = q, .tree = o->tree, .directory = o->index.base.from, .save = keep, .ctx = o};
	CLEANUP(securing_free) struct securing *s = NULL;
	CLEANUP(index_file_free) struct index_file *relative = NULL;
	struct snapshot_header header;
	int r = securing_new(&config, &s, err);

	if (r || (r = securing_run(s, &header, &relative, err)) != 0)
		return r;
	file_queue_reset_counts(q);
	return index_origin_add_below(&o->index, config.directory, relative, err);
}

int captured_origin_open(const struct origin_request *q, struct copy_origin **ret, struct err *err)
{
	static const struct entry_source_ops ops = {NULL, read_content, share, index_source_free};
	const struct job_request *job = &q->queue->request;
	struct captured_origin *o = mem_calloc(1, sizeof *o);

	if (!o)
		return err_set(err, -ENOMEM, "out of memory");
	o->index = (struct index_origin){.base = {.free = free_origin, .is_live = true}, .source_ops = &ops};
	(void)pthread_mutex_init(&o->lock, NULL);
	*ret = &o->index.base;
	int r = index_origin_init(&o->index, q, err);
	if (r || (r = tree_open(job->volumes, job->dataset, q->version, 0, &o->tree, err)) != 0)
		return r;
	r = capture(o, err);
	return r ? r : index_origin_prepare(&o->index, err);
}
