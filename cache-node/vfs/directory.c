#include "cache-node/vfs/directory.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "cache-node/sync/scope.h"
#include "common/base/mem.h"
#include "common/manifest/name.h"

enum { ALLOCATION_OVERHEAD = 16, FIRST_COOKIE = 3 };

static atomic_size_t budget_used;

size_t directory_budget_used(void)
{
	return atomic_load(&budget_used);
}

static void set_bytes(struct directory *d, size_t bytes)
{
	(void)atomic_fetch_add(&budget_used, MAX(bytes, (size_t)DIRECTORY_SMALL_BYTES) -
						     MAX(d->bytes, (size_t)DIRECTORY_SMALL_BYTES));
	d->bytes = bytes;
}

static size_t cost_of(const struct vfs_record *r)
{
	return sizeof(struct directory_item) + vfs_record_size(r) + ALLOCATION_OVERHEAD;
}

uint64_t directory_cookie(const char *path, size_t len)
{
	static const uint8_t key[16] = "larder cookies.";

	return (siphash24(key, path, len) >> 2) + FIRST_COOKIE;
}

/* Takes @record, which is NULL if memory ran out. */
static int append(struct directory *d, struct vfs_record *record)
{
	CLEANUP(vfs_record_free) struct vfs_record *r = record;

	if (!r)
		return -ENOMEM;
	set_bytes(d, d->bytes + cost_of(r));
	if (d->bytes > DIRECTORY_BYTES_MAX)
		return -EOVERFLOW;
	if (d->bytes > DIRECTORY_SMALL_BYTES && directory_budget_used() > DIRECTORY_BYTES_MAX)
		return -ENOBUFS;
	if (d->count == d->capacity) {
		struct directory_item *more = mem_resize(d->items, 2 * d->capacity + 4, sizeof *more);
		if (!more)
			return -ENOMEM;
		d->items = more;
		d->capacity = 2 * d->capacity + 4;
	}
	d->items[d->count].cookie = directory_cookie(r->text, r->path_len);
	d->items[d->count++].record = TAKE(r);
	return 0;
}

int directory_add(struct directory *d, const struct vfs_attr *e)
{
	return append(d, vfs_record_new(e));
}

static int compare_path(const struct vfs_record *r, const char *path, size_t len)
{
	return r->path_len == len ? memcmp(r->text, path, len) : r->path_len < len ? -1 : 1;
}

/* Of one path, the entry that wins comes first. */
static int compare_items(const void *left, const void *right)
{
	const struct directory_item *a = left, *b = right;

	if (a->cookie != b->cookie)
		return a->cookie < b->cookie ? -1 : 1;
	int order = compare_path(a->record, b->record->text, b->record->path_len);
	if (!order)
		order = (b->record->type == VFS_DIR) - (a->record->type == VFS_DIR);
	return order ? order : b->record->source - a->record->source;
}

/* Drops the items without a record, and sorts. */
static void tidy(struct directory *d)
{
	size_t kept = 0;

	for (size_t i = 0; i < d->count; i++)
		if (d->items[i].record)
			d->items[kept++] = d->items[i];
	d->count = kept;
	if (kept)
		qsort(d->items, kept, sizeof *d->items, compare_items);
}

static int add_beside(struct directory *d, const struct vfs_record *file)
{
	struct vfs_attr e = vfs_record_attr(file);
	char path[VFS_PATH_MAX + 1];

	if ((e.type == VFS_FILE && !e.size && !e.mode) ||
	    name_beside_folder(file->text, file->path_len, path, &e.path_len) != 0)
		return 0;
	e.path = path;
	return directory_add(d, &e);
}

int directory_merge(struct directory *d)
{
	const struct vfs_record *winner = NULL;
	bool has_file = false, changed = false;
	int r = 0;

	tidy(d);
	for (size_t i = 0, count = d->count; !r && i < count; i++) {
		struct vfs_record *at = d->items[i].record;
		bool is_file = at->type != VFS_DIR;
		if (!winner || compare_path(winner, at->text, at->path_len) != 0) {
			winner = at;
			has_file = is_file;
			continue;
		}
		r = is_file && !has_file ? add_beside(d, at) : 0;
		has_file |= is_file;
		changed = true;
		d->items[i].record = vfs_record_free(at);
	}
	if (changed)
		tidy(d);
	return r;
}

void directory_sort(struct directory *d)
{
	tidy(d);
}

void directory_filter(struct directory *d, bool (*keeps)(void *ctx, const struct vfs_record *r), void *ctx)
{
	size_t kept = 0;

	for (size_t i = 0; i < d->count; i++) {
		if (keeps(ctx, d->items[i].record)) {
			d->items[kept++] = d->items[i];
			continue;
		}
		set_bytes(d, d->bytes - cost_of(d->items[i].record));
		(void)vfs_record_free(d->items[i].record);
	}
	d->count = kept;
}

int directory_narrow(struct directory *d, const char *path, size_t len)
{
	size_t skip = len ? len + 1 : 0;
	bool changed = false;
	int r = 0;

	for (size_t i = 0, count = d->count; !r && i < count; i++) {
		struct vfs_record *at = d->items[i].record;
		bool below = scope_is_below(at->text, at->path_len, path, len, false);
		const char *slash = below ? memchr(at->text + skip, '/', at->path_len - skip) : NULL;
		if (below && !slash)
			continue;
		if (slash)
			r = directory_add(d, &(struct vfs_attr){.type = VFS_DIR,
								.path = at->text,
								.path_len = (size_t)(slash - at->text)});
		changed = true;
		d->items[i].record = vfs_record_free(at);
	}
	return r || !changed ? r : directory_merge(d);
}

int directory_complete(struct directory *d, struct directory *more)
{
	size_t known = d->count;
	int r = 0;

	for (size_t i = 0; !r && i < more->count; i++) {
		const struct directory sorted = {.items = d->items, .count = known};
		const struct vfs_record *at = more->items[i].record;
		if (directory_find(&sorted, at->text, at->path_len))
			continue;
		set_bytes(more, more->bytes - cost_of(at));
		r = append(d, TAKE(more->items[i].record));
	}
	if (known && known < d->count)
		tidy(d);
	return r;
}

size_t directory_after(const struct directory *d, uint64_t cookie)
{
	size_t low = 0, high = d->count;

	while (low < high) {
		size_t middle = low + (high - low) / 2;
		if (d->items[middle].cookie <= cookie)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

const struct vfs_record *directory_find(const struct directory *d, const char *path, size_t len)
{
	uint64_t cookie = directory_cookie(path, len);

	for (size_t i = directory_after(d, cookie - 1); i < d->count && d->items[i].cookie == cookie; i++)
		if (compare_path(d->items[i].record, path, len) == 0)
			return d->items[i].record;
	return NULL;
}

void directory_done(struct directory *d)
{
	for (size_t i = 0; i < d->count; i++)
		(void)vfs_record_free(d->items[i].record);
	(void)mem_free(d->items);
	set_bytes(d, 0);
	*d = (struct directory){0};
}
