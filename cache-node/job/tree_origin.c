/*
 * The origin of a plain copy: a tree as it is, or one of its versions.
 */
#include <stdio.h>

#include "cache-node/job/copy_origin.h"
#include "cache-node/tree/content.h"
#include "common/base/mem.h"

struct tree_origin {
	struct copy_origin base;
	struct file_tree *tree;
};

struct walk {
	struct tree_origin *origin;
	copy_visit_fn *visit;
	void *ctx;
};

static struct tree_origin *origin_of(struct copy_origin *o)
{
	return CONTAINER_OF(o, struct tree_origin, base);
}

static int visit_entry(void *walk, const struct tree_attr *a)
{
	const struct walk *w = walk;
	const struct snapshot_entry e = tree_summarize(a);

	if (strcmp(e.path, w->origin->base.from) != 0 && tree_is_unfinished_commit_file(w->origin->tree, a))
		return 0;
	return w->visit(w->ctx, &(struct copy_item){.entry = &e,
						    .is_stored = e.size && tree_is_stored(a),
						    .needs_describing = a->headers != NULL,
						    .may_be_link = tree_has_expired_rights(a),
						    .etag = a->e.etag});
}

static int walk(struct copy_origin *o, copy_visit_fn *visit, void *ctx, struct err *err)
{
	return tree_walk(origin_of(o)->tree, o->from, visit_entry, &(struct walk){origin_of(o), visit, ctx},
			 err);
}

static int get(struct copy_origin *o, const char *path, UNUSED uint64_t position, copy_visit_fn *visit,
	       void *ctx, struct err *err)
{
	struct tree_entry found = {0};
	int r = tree_stat(origin_of(o)->tree, path, &found, err);

	if (!r)
		r = visit_entry(&(struct walk){origin_of(o), visit, ctx}, &found.a);
	tree_entry_done(&found);
	return MIN(r, 0);
}

static int open_entry(struct copy_origin *o, const char *path, UNUSED uint64_t position,
		      struct entry_source **ret, struct err *err)
{
	return tree_open_entry(origin_of(o)->tree, path, o->queue->request.cancel, &o->queue->bytes_read, ret,
			       err);
}

static void free_origin(struct copy_origin *o)
{
	(void)tree_close(origin_of(o)->tree);
	(void)mem_free(origin_of(o));
}

int tree_origin_open(const struct origin_request *q, struct copy_origin **ret, struct err *err)
{
	const struct job_request *job = &q->queue->request;
	struct tree_origin *o = mem_calloc(1, sizeof *o);
	struct tree_entry top = {0};

	if (!o)
		return err_set(err, -ENOMEM, "out of memory");
	o->base = (struct copy_origin){walk,           get,      open_entry,
				       free_origin,    q->queue, .dataset = node_dataset_name(job->dataset),
				       .is_live = true};
	(void)snprintf(o->base.from, sizeof o->base.from, "%s", q->from);
	*ret = &o->base;
	int r = tree_open(job->volumes, job->dataset, q->version, 0, &o->tree, err);
	if (!r)
		r = tree_stat(o->tree, q->from, &top, err);
	o->base.is_directory = top.a.e.type == VFS_DIR;
	tree_entry_done(&top);
	return r;
}
