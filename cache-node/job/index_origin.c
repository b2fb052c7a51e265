#include <search.h>

#include "cache-node/job/copy_origin.h"
#include "common/base/mem.h"

/* The first name of a file that has several. */
struct first_link {
	uint64_t link, position;
};

static struct index_origin *origin_of(struct copy_origin *o)
{
	return CONTAINER_OF(o, struct index_origin, base);
}

static int compare_links(const void *first, const void *second)
{
	const struct first_link *a = first, *b = second;

	return (a->link > b->link) - (a->link < b->link);
}

/* Returns the first name of @e if @e is a later one, or else NULL. */
static const struct first_link *find_first(const struct index_origin *o, const struct snapshot_entry *e,
					   uint64_t position)
{
	const struct first_link *const *found =
		e->link ? (const struct first_link *const *)tfind(&(struct first_link){e->link, 0}, &o->links,
								  compare_links)
			: NULL;

	return found && (*found)->position != position ? *found : NULL;
}

static bool is_selected(struct index_origin *o, const char *path)
{
	return path_is_within(path, o->queue->request.spec->copy->from) && !(o->skips && o->skips(o, path));
}

struct walk {
	struct index_origin *origin;
	copy_visit_fn *visit;
	void *ctx;
	bool has_top;
};

static int visit_entry(void *walk, const struct snapshot_entry *e, uint64_t position)
{
	const struct walk *w = walk;
	const struct copy_item item = {.path = e->path,
				       .type = S_ISDIR(e->mode)   ? VFS_DIR
					       : S_ISLNK(e->mode) ? VFS_SYMLINK
								  : VFS_FILE,
				       .size = e->size,
				       .mtime_ns = e->mtime_ns,
				       .is_copied_in_store = w->origin->is_in_store && S_ISREG(e->mode),
				       .is_late = find_first(w->origin, e, position) != NULL,
				       .position = position};
	int r = is_selected(w->origin, e->path) ? w->visit(w->ctx, &item) : 0;

	return MIN(r, 0);
}

static int walk(struct copy_origin *o, UNUSED const struct copy_target *t, copy_visit_fn *visit, void *ctx,
		struct err *err)
{
	return index_file_each(origin_of(o)->entries, visit_entry,
			       &(struct walk){origin_of(o), visit, ctx, false}, err);
}

static int copy(struct copy_origin *base, const struct copy_target *t, const struct copy_item *item,
		const char *to, enum copy_method *ret, struct err *err)
{
	struct index_origin *o = origin_of(base);
	struct snapshot_entry e, other = {0};
	struct entry_restore q = {.tree = t->tree, .path = to, .entry = &e, .expects_absent = t->is_new};
	char first_path[VFS_PATH_MAX + 1];
	int r = index_file_get(o->entries, item->position, &e, err);
	const struct first_link *first = r ? NULL : find_first(o, &e, item->position);

	if (first && (r = index_file_get(o->entries, first->position, &other, err)) == 0 &&
	    copy_target_path(t, other.path, first_path))
		q.first_link = first_path;
	if (!r)
		r = o->restore(o, &q, ret, err);
	snapshot_entry_done(&e);
	snapshot_entry_done(&other);
	return r;
}

static int set_times(struct copy_origin *o, const struct copy_target *t, const struct copy_item *item,
		     const char *to, struct err *err)
{
	struct snapshot_entry e;
	int r = index_file_get(origin_of(o)->entries, item->position, &e, err);

	if (!r && e.fields & SNAPSHOT_TIMES)
		r = tree_restore_times(t->tree, to, &e, err);
	snapshot_entry_done(&e);
	return r;
}

struct parents {
	struct index_origin *origin;
	struct file_tree *tree;
	struct err *err;
};

static int restore_parent(void *parents, const struct snapshot_entry *e, UNUSED uint64_t position)
{
	const struct parents *p = parents;
	struct index_origin *o = p->origin;
	const char *from = o->queue->request.spec->copy->from, *home = o->base.home ? o->base.home : "";

	if (!S_ISDIR(e->mode) || !path_is_within(from, e->path) || strcmp(from, e->path) == 0)
		return 0;
	CLEANUP(free_str) char *path = mem_printf("%s%s%s", home, *home && *e->path ? "/" : "", e->path);
	int r = path ? tree_make_parents(p->tree, path, p->err) : -ENOMEM;
	return r ? r
		 : o->restore(o, &(struct entry_restore){.tree = p->tree, .path = path, .entry = e},
			      &(enum copy_method){COPY_EXISTED}, p->err);
}

static int restore_parents(struct copy_origin *o, const struct copy_target *t, struct err *err)
{
	return *t->from ? index_file_each(origin_of(o)->entries, restore_parent,
					  &(struct parents){origin_of(o), t->tree, err}, err)
			: 0;
}

static int note_entry(void *walk, const struct snapshot_entry *e, uint64_t position)
{
	struct walk *w = walk;
	struct index_origin *o = w->origin;

	if (!is_selected(o, e->path))
		return 0;
	if (strcmp(e->path, o->queue->request.spec->copy->from) == 0) {
		w->has_top = true;
		o->base.is_directory = S_ISDIR(e->mode);
	}
	if (!e->link || find_first(o, e, position))
		return 0;
	struct first_link *first = mem_dup(&(struct first_link){e->link, position}, sizeof *first);
	if (first && tsearch(first, &o->links, compare_links))
		return 0;
	(void)mem_free(first);
	return -ENOMEM;
}

int index_origin_prepare(struct index_origin *o, struct err *err)
{
	struct walk w = {.origin = o};
	int r = index_file_each(o->entries, note_entry, &w, err);

	o->base.walk = walk;
	o->base.copy = copy;
	o->base.set_times = set_times;
	o->base.restore_parents = restore_parents;
	return r || w.has_top ? r : -ENOENT;
}

static void free_link(void *link)
{
	(void)mem_free(link);
}

void index_origin_done(struct index_origin *o)
{
	tdestroy(o->links, free_link);
	(void)index_file_free(o->entries);
}
