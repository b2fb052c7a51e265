/*
 * The origin of a plain copy: a tree as it is.
 */
#include "cache-node/job/copy_origin.h"
#include "common/base/mem.h"

struct tree_origin {
	struct copy_origin base;
	struct file_queue *queue;
	struct file_tree *tree;
};

struct walk {
	const struct file_tree *from, *to;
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

	return w->visit(w->ctx,
			&(struct copy_item){.path = a->e.path,
					    .type = a->e.type,
					    .size = a->e.type == VFS_FILE ? a->e.size : 0,
					    .mtime_ns = a->e.mtime_ns,
					    .needs_headers = tree_copy_needs_headers(a),
					    .is_copied_in_store = tree_copies_in_store(w->from, w->to, a)});
}

static int walk(struct copy_origin *o, const struct copy_target *t, copy_visit_fn *visit, void *ctx,
		struct err *err)
{
	struct file_tree *tree = origin_of(o)->tree;

	return tree_walk(tree, t->from, visit_entry, &(struct walk){tree, t->tree, visit, ctx}, err);
}

static int copy(struct copy_origin *o, const struct copy_target *t, const struct copy_item *item,
		const char *to, enum copy_method *ret, struct err *err)
{
	struct file_queue *q = origin_of(o)->queue;

	return tree_copy_entry(&(struct entry_copy){origin_of(o)->tree, t->tree, item->path, to,
						    q->request.cancel, &q->bytes_read, t->is_new},
			       ret, err);
}

static void free_origin(struct copy_origin *o)
{
	(void)tree_close(origin_of(o)->tree);
	(void)mem_free(origin_of(o));
}

int tree_origin_open(struct file_queue *q, struct copy_origin **ret, struct err *err)
{
	struct tree_origin *o = mem_calloc(1, sizeof *o);
	struct tree_entry top = {0};

	if (!o)
		return err_set(err, -ENOMEM, "out of memory");
	*o = (struct tree_origin){
		{.walk = walk, .copy = copy, .free = free_origin, .is_live = true}, q, NULL};
	int r = tree_open(q->request.volumes, q->request.dataset, 0, 0, &o->tree, err);
	if (!r)
		r = tree_stat(o->tree, q->request.spec->copy->from, &top, err);
	o->base.is_directory = top.a.e.type == VFS_DIR;
	tree_entry_done(&top);
	*ret = &o->base;
	return r;
}
