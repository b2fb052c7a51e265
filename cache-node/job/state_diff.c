#include "cache-node/job/state_diff.h"

#include <stdio.h>

#include "cache-node/snapshot/path_map.h"

enum { IS_MATCHED = 1 };

struct differ {
	struct copy_origin *from, *to;
	struct path_map positions; /* of the entries of `from`, by their paths below its top */
	const struct copy_item *newer;
	state_change_fn *report;
	void *ctx;
	struct err *err;
};

static const char *relative(const struct copy_origin *o, const char *path)
{
	path += strlen(o->from);
	return path + (*path == '/');
}

/* A snapshot says nothing about what lies beside its directory. */
static bool is_covered(const struct copy_origin *o, const char *path)
{
	const char *top = o ? relative(o, copy_origin_top(o)) : "";

	return path_is_within(path, top) || path_is_within(top, path);
}

static int note_older(void *differ, const struct copy_item *item)
{
	struct differ *d = differ;
	const char *path = relative(d->from, item->entry->path);

	if (!is_covered(d->to, path))
		return 0;
	struct path_slot *slot = path_map_add(&d->positions, path, strlen(path));
	if (slot)
		slot->value = item->position;
	int r = slot ? file_queue_poll(d->from->queue, d->err) : -ENOMEM;
	return r ? r : TREE_DESCEND;
}

static bool is_same_object(const struct differ *d, const struct copy_item *a, const struct copy_item *b)
{
	const struct snapshot_entry *x = a->entry, *y = b->entry;
	const struct etag first = etag_is_known(&a->etag) ? a->etag
							  : etag_parse(x->original.bytes, x->original.len),
			  second = etag_is_known(&b->etag) ? b->etag
							   : etag_parse(y->original.bytes, y->original.len);

	if (strcmp(d->from->dataset, d->to->dataset) != 0)
		return false;
	return (etag_is_known(&first) && etag_equal(&first, &second)) ||
	       (x->original.kind && validator_equal(&x->original, &y->original) &&
		strcmp(x->path, y->path) == 0);
}

static bool differs_at_sight(const struct snapshot_entry *a, const struct snapshot_entry *b)
{
	return (a->mode & S_IFMT) != (b->mode & S_IFMT) || a->size != b->size ||
	       (S_ISLNK(a->mode) && strcmp(a->target, b->target) != 0);
}

static int open_item(struct copy_origin *o, const struct copy_item *item, struct entry_source **ret,
		     struct err *err)
{
	int r = o->open(o, item->entry->path, item->position, ret, err);

	return r || !(*ret)->may_be_link ? r : entry_source_describe(*ret, err);
}

/* Returns 1 if they differ, 0 if not, or -errno. */
static int compare_contents(const struct differ *d, const struct copy_item *older)
{
	CLEANUP(entry_source_free) struct entry_source *a = NULL;
	CLEANUP(entry_source_free) struct entry_source *b = NULL;
	uint32_t first = 0, second = 0;
	struct err why = {0};
	int r = open_item(d->from, older, &a, &why);

	if (!r && (r = open_item(d->to, d->newer, &b, &why)) == 0 && differs_at_sight(&a->entry, &b->entry))
		return 1;
	if (!r && (r = entry_source_checksum(a, &first, &why)) == 0)
		r = entry_source_checksum(b, &second, &why);
	return r ? err_set(d->err, r, "cannot compare /%.200s: %s", older->entry->path, err_words(&why, r))
		 : first != second;
}

static int compare_items(void *differ, const struct copy_item *older)
{
	const struct differ *d = differ;
	const struct snapshot_entry *a = older->entry, *b = d->newer->entry;
	bool may_be_links =
		(older->may_be_link && S_ISLNK(b->mode)) || (d->newer->may_be_link && S_ISLNK(a->mode));
	int r = !may_be_links && differs_at_sight(a, b) ? 1
		: !may_be_links && (!a->size || is_same_object(d, older, d->newer))
			? 0
			: compare_contents(d, older);

	return r > 0 ? d->report(d->ctx, a, b) : r;
}

static int visit_newer(void *differ, const struct copy_item *item)
{
	struct differ *d = differ;
	const char *path = relative(d->to, item->entry->path);
	struct path_slot *slot = path_map_find(&d->positions, path, strlen(path));
	char older[2 * VFS_PATH_MAX + 2];
	int r = file_queue_poll(d->to->queue, d->err);

	if (r || !is_covered(d->from, path))
		return r;
	if (slot) {
		(void)snprintf(older, sizeof older, "%s%s%s", d->from->from,
			       *d->from->from && *path ? "/" : "", path);
		slot->flags = IS_MATCHED;
		d->newer = item;
		r = d->from->get(d->from, older, slot->value, compare_items, d, d->err);
	} else {
		r = d->report(d->ctx, NULL, item->entry);
	}
	return r ? r : TREE_DESCEND;
}

static int visit_older(void *differ, const struct copy_item *item)
{
	const struct differ *d = differ;
	const char *path = relative(d->from, item->entry->path);
	const struct path_slot *slot = path_map_find(&d->positions, path, strlen(path));
	int r = slot && !slot->flags ? d->report(d->ctx, item->entry, NULL) : 0;

	return r ? r : slot ? TREE_DESCEND : 0;
}

int state_diff(struct copy_origin *from, struct copy_origin *to, state_change_fn *report, void *ctx,
	       struct err *err)
{
	struct differ d = {.from = from, .to = to, .report = report, .ctx = ctx, .err = err};
	int r = from ? from->walk(from, note_older, &d, err) : 0;

	if (!r && to)
		r = to->walk(to, visit_newer, &d, err);
	if (!r && from)
		r = from->walk(from, visit_older, &d, err);
	path_map_done(&d.positions);
	return r;
}
