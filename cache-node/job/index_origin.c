#include <search.h>
#include <stdio.h>

#include "cache-node/job/copy_origin.h"
#include "common/base/mem.h"
#include "common/source/link_object.h"
#include "common/source/stream.h"

enum { FOUND = 1 };

/* The first name of a file that has several. */
struct first_link {
	uint64_t link, position;
};

struct copy_origin *copy_origin_free(struct copy_origin *o)
{
	if (o)
		o->free(o);
	return NULL;
}

const char *copy_origin_top(const struct copy_origin *o)
{
	return o->scope && path_is_within(o->scope, o->from) ? o->scope : o->from;
}

int origin_download(struct file_queue *q, struct source *source, const struct source_original *object,
		    tree_chunk_fn *consume, void *ctx, uint32_t *ret_checksum, struct err *err)
{
	CLEANUP(source_stream_free) struct source_stream *stream = NULL;
	CLEANUP(mem_free) void *buffer = mem_alloc(MIN(object->size, (uint64_t)VFS_READ_MAX) + 1);
	int r = buffer ? source_stream_open(source, object, object->size, q->request.cancel, &stream)
		       : -ENOMEM;

	*ret_checksum = 0;
	for (uint64_t at = 0; !r && at < object->size; at += VFS_READ_MAX) {
		uint32_t len = (uint32_t)MIN(object->size - at, (uint64_t)VFS_READ_MAX);

		if ((r = source_stream_read(stream, buffer, len, err)) != 0)
			break;
		*ret_checksum = crc32c(*ret_checksum, buffer, len);
		q->bytes_read += len;
		r = consume ? consume(ctx, at, buffer, len, err) : 0;
	}
	return r;
}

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
	return path_is_within(path, o->base.from) && !(o->skips && o->skips(o, path));
}

/* A link is stored with all permissions. */
static bool may_be_link(const struct index_origin *o, const struct snapshot_entry *e)
{
	return o->needs_describing && S_ISREG(e->mode) && e->size && e->size <= LINK_TARGET_MAX &&
	       (!(e->fields & SNAPSHOT_MODE) || (e->mode & ACCESSPERMS) == ACCESSPERMS);
}

/* ---- reading ---- */

struct walk {
	struct index_origin *origin;
	copy_visit_fn *visit;
	void *ctx;
	struct err *err;
};

static int visit_item(const struct walk *w, const struct snapshot_entry *e, uint64_t position)
{
	const struct first_link *first = find_first(w->origin, e, position);
	struct snapshot_entry other = {0};
	int r = first ? index_file_get(w->origin->entries, first->position, &other, w->err) : 0;

	if (!r)
		r = w->visit(w->ctx,
			     &(struct copy_item){.entry = e,
						 .position = position,
						 .first_link = other.path,
						 .is_stored = e->is_version && S_ISREG(e->mode) && e->size &&
							      !w->origin->passes_through_node,
						 .needs_describing = w->origin->needs_describing,
						 .may_be_link = may_be_link(w->origin, e)});
	snapshot_entry_done(&other);
	return MIN(r, 0);
}

static int visit_selected(void *walk, const struct snapshot_entry *e, uint64_t position)
{
	const struct walk *w = walk;

	return is_selected(w->origin, e->path) ? visit_item(w, e, position) : 0;
}

static int walk(struct copy_origin *o, copy_visit_fn *visit, void *ctx, struct err *err)
{
	return index_file_each(origin_of(o)->entries, visit_selected,
			       &(struct walk){origin_of(o), visit, ctx, err}, err);
}

struct search {
	const char *path;
	uint64_t position;
};

static int match_path(void *search, const struct snapshot_entry *e, uint64_t position)
{
	struct search *s = search;

	s->position = position;
	return strcmp(e->path, s->path) == 0 ? FOUND : path_is_within(s->path, e->path) ? 0 : -ENOENT;
}

/* Without a position, it finds only `from` and the directories above it, with which the index starts. *ret is as for
 * index_file_get(). */
static int find(struct index_origin *o, const char *path, uint64_t *position, struct snapshot_entry *ret,
		struct err *err)
{
	struct search s = {path, *position};
	int r = *position == POSITION_UNKNOWN ? index_file_each(o->entries, match_path, &s, err) : FOUND;

	*position = s.position;
	return r == FOUND ? index_file_get(o->entries, s.position, ret, err) : r ? r : -ENOENT;
}

static int get(struct copy_origin *o, const char *path, uint64_t position, copy_visit_fn *visit, void *ctx,
	       struct err *err)
{
	struct snapshot_entry e = {0};
	int r = find(origin_of(o), path, &position, &e, err);

	if (!r)
		r = visit_item(&(struct walk){origin_of(o), visit, ctx, err}, &e, position);
	snapshot_entry_done(&e);
	return r;
}

static int open_entry(struct copy_origin *base, const char *path, uint64_t position,
		      struct entry_source **ret, struct err *err)
{
	struct index_origin *o = origin_of(base);
	struct index_source *s = mem_alloc(sizeof *s);

	if (!s)
		return err_set(err, -ENOMEM, "out of memory");
	*s = (struct index_source){.base.ops = o->source_ops, .origin = o};
	*ret = &s->base;
	int r = find(o, path, &position, &s->base.entry, err);
	s->base.may_be_link = !r && may_be_link(o, &s->base.entry);
	return r || !o->prepare ? r : o->prepare(s, err);
}

void index_source_free(struct entry_source *s)
{
	snapshot_entry_done(&s->entry);
	(void)mem_free(index_source_of(s)->memory);
	(void)mem_free(index_source_of(s));
}

/* ---- building ---- */

int index_origin_init(struct index_origin *o, const struct origin_request *q, struct err *err)
{
	o->base.walk = walk;
	o->base.get = get;
	o->base.open = open_entry;
	o->base.queue = q->queue;
	o->base.dataset = node_dataset_name(q->queue->request.dataset);
	(void)snprintf(o->base.from, sizeof o->base.from, "%s", q->from);
	return index_file_new(q->queue->request.temp_dir_fd, &o->entries, err);
}

struct rebasing {
	struct index_origin *origin;
	const char *top;
	struct err *err;
};

static int add_if_related(const struct rebasing *b, const struct snapshot_entry *e)
{
	const char *from = b->origin->base.from;

	if (strlen(e->path) > VFS_PATH_MAX)
		return err_set(b->err, -ENAMETOOLONG, "the path /%.200s... is too long", e->path);
	return path_is_within(e->path, from) || (S_ISDIR(e->mode) && path_is_within(from, e->path))
		       ? index_file_add(b->origin->entries, e, NULL, b->err)
		       : 0;
}

/* Those whose rights @top does not have get the dataset's. */
static int add_ancestors(const struct rebasing *b, const struct snapshot_entry *top)
{
	size_t i = 0;
	int r = 0;

	for (const char *end = *b->top ? b->top : NULL; !r && end; end = strchr(end + 1, '/'), i++) {
		CLEANUP(free_str) char *path = mem_strndup(b->top, (size_t)(end - b->top));
		const struct snapshot_ancestor a =
			i < top->ancestor_count ? top->ancestors[i] : (struct snapshot_ancestor){0};

		r = path ? add_if_related(b, &(struct snapshot_entry){.path = path,
								      .mode = S_IFDIR | a.mode,
								      .uid = a.uid,
								      .gid = a.gid,
								      .fields = a.fields})
			 : -ENOMEM;
	}
	return r;
}

static int add_rebased(void *rebasing, const struct snapshot_entry *e, UNUSED uint64_t position)
{
	const struct rebasing *b = rebasing;
	CLEANUP(free_str) char *path = mem_printf("%s%s%s", b->top, *b->top && *e->path ? "/" : "", e->path);
	struct snapshot_entry moved = *e;
	int r = !path ? -ENOMEM : *e->path ? 0 : add_ancestors(b, e);

	moved.path = path;
	moved.ancestor_count = 0;
	return r ? r : add_if_related(b, &moved);
}

int index_origin_add_below(struct index_origin *o, const char *top, const struct index_file *relative,
			   struct err *err)
{
	return index_file_each(relative, add_rebased, &(struct rebasing){o, top, err}, err);
}

struct preparation {
	struct index_origin *origin;
	bool has_top;
};

static int note_entry(void *preparation, const struct snapshot_entry *e, uint64_t position)
{
	struct preparation *p = preparation;
	struct index_origin *o = p->origin;

	if (!is_selected(o, e->path))
		return 0;
	if (strcmp(e->path, o->base.from) == 0) {
		p->has_top = true;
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
	struct preparation p = {.origin = o};
	int r = index_file_each(o->entries, note_entry, &p, err);

	return r || p.has_top ? r : -ENOENT;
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
