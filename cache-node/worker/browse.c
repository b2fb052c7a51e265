#include "cache-node/worker/browse.h"

#include <errno.h>
#include <string.h>

#include "cache-node/datasets/channel.h"
#include "cache-node/datasets/placement.h"
#include "cache-node/vfs/dataset.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

#define HOLDERS_NAMED 8u

typedef void entry_fn(void *ctx, const struct vfs_entry *entry);

/* Visits the entries of a page, or the file that @q names. 1 if another page follows, 0 if not, or -errno. */
static int visit_page(struct vfs_tree *tree, const Larder__V1__BrowseRequest *q, entry_fn *visit, void *ctx)
{
	struct vfs_entry entry = {.e.ref = 0};

	if (q->path.len > VFS_PATH_MAX || q->after.len > VFS_NAME_MAX)
		return -ENAMETOOLONG;
	int r = vfs_resolve(tree, q->path.len ? (const char *)q->path.data : "", q->path.len, &entry);
	if (!r && entry.e.type != VFS_DIR)
		visit(ctx, &entry);
	if (r || entry.e.type != VFS_DIR)
		return r;
	uint64_t dir = entry.e.ref, from = dir + 1;
	if (q->after.len) {
		r = vfs_lookup(tree, dir, (const char *)q->after.data, q->after.len, &entry);
		from = entry.e.end;
	}
	if (r)
		return r;
	memset(&entry, 0, sizeof entry);
	for (size_t n = 0; (r = vfs_readdir(tree, dir, from, &entry)) == 0; n++) {
		if (n == BROWSE_ENTRIES)
			return 1;
		from = entry.e.end;
		visit(ctx, &entry);
	}
	return r == -ENOENT ? 0 : r;
}

/* JSON cannot hold every name, so "hex" has the exact bytes. */
static void list_entry(void *ctx, const struct vfs_entry *entry)
{
	static const char *const types[] = {
		[VFS_FILE] = "file", [VFS_DIR] = "directory", [VFS_SYMLINK] = "symlink"};
	const char *slash = strrchr(entry->e.path, '/'), *name = slash ? slash + 1 : entry->e.path;
	char hex[2 * VFS_NAME_MAX + 1];
	struct browse *b = ctx;

	hex_encode((const uint8_t *)name, strnlen(name, VFS_NAME_MAX), hex);
	cJSON *json = json_make("{'name':$s,'hex':$s,'type':$s,'bytes':$u,'time_ms':$u,'nodes':[]}", name,
				hex, types[entry->e.type], entry->e.size,
				(uint64_t)(MAX(entry->e.mtime_ns, 0) / NS_PER_MS));
	if (json_put(cJSON_GetObjectItem(b->json, "entries"), NULL, json))
		b->entries[b->count++].json = json;
	else
		b->failed = true;
}

int browse_init(struct browse *b, const struct status_sources *parts, Larder__V1__PeerQuery *q,
		struct err *err)
{
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(parts->datasets, q->browse->dataset);
	CLEANUP(vfs_tree_close) struct vfs_tree *tree = NULL;

	if (!d)
		return err_set(err, -ENOENT, "there is no dataset %.200s", q->browse->dataset);
	int r = vfs_dataset_tree(d, 0, &tree, err);
	if (r)
		return node_dataset_channel(d)
			       ? err_set(err, r, "a writable dataset can be listed only in a mount")
			       : r;
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(d);
	q->version = tree->version.number;
	*b = (struct browse){.json = json_make("{'version':$u,'entries':[]}", q->version),
			     .placement = ring ? ring->mark : 0};
	r = visit_page(tree, q->browse, list_entry, b);
	b->failed |= !cJSON_AddBoolToObject(b->json, "more", r > 0);
	if (r >= 0)
		return 0;
	cJSON_Delete(b->json);
	return err_set(err, r, "cannot list that path of %s: %s", node_dataset_name(d), err_text(r));
}

void browse_add_report(void *browse, const char *node, const Larder__V1__PeerReport *report)
{
	struct browse *b = browse;

	if (!report || report->n_cached_bytes != b->count || report->n_primary_bytes != b->count)
		return;
	for (size_t i = 0; i < b->count; i++) {
		struct browse_entry *e = &b->entries[i];
		uint64_t bytes = report->cached_bytes[i];
		e->most = MAX(e->most, bytes);
		e->primary += report->placement == b->placement ? report->primary_bytes[i] : 0;
		if (bytes && e->holders++ < HOLDERS_NAMED)
			b->failed |= !json_put(cJSON_GetObjectItem(e->json, "nodes"), NULL,
					       json_make("{'name':$s,'bytes':$u}", node, bytes));
	}
}

/* Neither figure counts a byte twice, so the larger one is a lower bound. */
cJSON *browse_finish(struct browse *b)
{
	for (const struct browse_entry *e = b->entries; e < b->entries + b->count; e++)
		b->failed |=
			!cJSON_AddNumberToObject(e->json, "cached_bytes", (double)MAX(e->most, e->primary)) ||
			!cJSON_AddNumberToObject(e->json, "node_count", (double)e->holders);
	if (!b->failed)
		return b->json;
	cJSON_Delete(b->json);
	return NULL;
}

struct counter {
	struct cache *cache;
	struct vfs *fs;
	const struct ring *ring;
	Larder__V1__PeerReport *report;
};

static void count_entry(void *ctx, const struct vfs_entry *entry)
{
	const struct counter *c = ctx;
	CLEANUP(cache_put) struct cache_object *o = NULL;
	uint64_t *cached = &c->report->cached_bytes[c->report->n_cached_bytes++];
	uint64_t *primary = &c->report->primary_bytes[c->report->n_primary_bytes++];
	uint64_t size = entry->e.size;
	struct ring_order order;

	if (entry->e.type != VFS_FILE || !size || vfs_open(c->fs, entry, VFS_INSPECT, &o, NULL))
		return;
	for (uint64_t i = 0; c->ring && i < stripe_count(size); i++) {
		const struct hash256 id = stripe_id(cache_object_hash(o), size, i);
		uint64_t bytes = cache_peek(c->cache, &id, stripe_bytes(size, i));
		if (!bytes)
			continue;
		ring_rank(c->ring, cache_object_hash(o), i, &order);
		*cached += bytes;
		*primary += ring_is_primary(&order) ? bytes : 0;
	}
	*cached = MAX(*cached, cache_object_cached_bytes(o));
}

int browse_count(const struct status_sources *parts, const Larder__V1__PeerQuery *q,
		 Larder__V1__PeerReport *report)
{
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(parts->datasets, q->browse->dataset);
	CLEANUP(vfs_tree_close) struct vfs_tree *tree = NULL;
	struct vfs_dataset backend;

	int r = d ? vfs_dataset_tree(d, q->version, &tree, NULL) : -ENOENT;
	if (r)
		return r;
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(d);
	report->placement = ring ? ring->mark : 0;
	report->cached_bytes = mem_calloc(BROWSE_ENTRIES, sizeof *report->cached_bytes);
	report->primary_bytes = mem_calloc(BROWSE_ENTRIES, sizeof *report->primary_bytes);
	if (!report->cached_bytes || !report->primary_bytes)
		return -ENOMEM;
	r = visit_page(tree, q->browse, count_entry,
		       &(struct counter){parts->cache, vfs_dataset_init(&backend, d), ring, report});
	return MIN(r, 0);
}
