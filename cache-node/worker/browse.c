#include "cache-node/worker/browse.h"

#include <errno.h>
#include <string.h>

#include "cache-node/datasets/placement.h"
#include "cache-node/storage/sidecar.h"
#include "cache-node/tree/tree.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

#define HOLDERS_NAMED 8u

/* JSON cannot hold every name, so "hex" has the exact bytes. */
static void list_entry(void *ctx, const struct page_entry *e)
{
	char hex[2 * VFS_NAME_MAX + 1];
	struct browse *b = ctx;

	hex_encode((const uint8_t *)e->name, strnlen(e->name, VFS_NAME_MAX), hex);
	cJSON *json = json_make("{'name':$s,'hex':$s,'type':$s,'bytes':$u,'time_ms':$u,'nodes':[]}", e->name,
				hex, e->type, e->size, (uint64_t)(MAX(e->mtime_ns, 0) / NS_PER_MS));
	if (!json_put(cJSON_GetObjectItem(b->json, "entries"), NULL, json) ||
	    (e->staged && !cJSON_AddTrueToObject(json, "staged"))) {
		b->failed = true;
		return;
	}
	if (e->id)
		put_le64(mempcpy(b->objects + b->count * BROWSE_OBJECT_BYTES, e->id, sizeof *e->id), e->size);
	b->entries[b->count++] =
		(struct browse_entry){.json = json, .staged_inode = e->staged ? e->inode : 0};
}

static int add_holder(void *entry, const char *node, uint64_t bytes)
{
	struct browse_entry *e = entry;
	cJSON *nodes = cJSON_GetObjectItem(e->json, "nodes");

	for (cJSON *known = nodes->child; known; known = known->next) {
		if (json_is(known, "name", node))
			return json_put(known, "bytes", json_make("$u", json_number(known, "bytes") + bytes))
				       ? 0
				       : -ENOMEM;
	}
	e->holders++;
	return json_put(nodes, NULL, json_make("{'name':$s,'bytes':$u}", node, bytes)) ? 0 : -ENOMEM;
}

/* A file that has gone since the listing has none. */
static int add_holders(struct browse *b, struct volumes *volumes, struct node_dataset *d, struct err *err)
{
	int r = 0;

	for (struct browse_entry *e = b->entries; !r && e < b->entries + b->count; e++) {
		if (!e->staged_inode)
			continue;
		r = tree_each_holder(volumes, d, e->staged_inode, add_holder, e, err);
		r = r == -ESTALE || r == -ENOENT ? 0 : r;
		cJSON *nodes = cJSON_GetObjectItem(e->json, "nodes");
		while (cJSON_GetArraySize(nodes) > (int)HOLDERS_NAMED)
			cJSON_DeleteItemFromArray(nodes, HOLDERS_NAMED);
	}
	return r;
}

/* The caller frees it; NULL if memory ran out. */
static char *to_string(ProtobufCBinaryData bytes)
{
	return mem_strndup(bytes.len ? (const char *)bytes.data : "", bytes.len);
}

int browse_init(struct browse *b, const struct status_sources *parts, const Larder__V1__BrowseRequest *q,
		struct err *err)
{
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(parts->datasets, q->dataset);
	CLEANUP(free_str) char *path = to_string(q->path);
	CLEANUP(free_str) char *after = to_string(q->after);
	struct directory_page page = {
		.dataset = d, .path = path, .after = after, .add = list_entry, .ctx = b};
	struct err cause = {0};

	if (!d)
		return err_set(err, -ENOENT, "there is no dataset %.200s", q->dataset);
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(d);
	*b = (struct browse){.json = json_make("{'entries':[]}"),
			     .placement = ring ? ring->mark : 0,
			     .query = LARDER__V1__PEER_QUERY__INIT};
	int r = path && after ? directory_page_list(parts->volumes, &page, &cause) : -ENOMEM;
	if (!r)
		r = add_holders(b, parts->volumes, d, &cause);
	if (r) {
		cJSON_Delete(b->json);
		return err_set(err, r, "cannot list that path of %s: %s", node_dataset_name(d),
			       err_words(&cause, r));
	}
	b->failed |= !cJSON_AddNumberToObject(b->json, "version", (double)page.version) ||
		     !cJSON_AddBoolToObject(b->json, "more", page.more);
	b->query.dataset = q->dataset;
	b->query.objects = (ProtobufCBinaryData){b->count * BROWSE_OBJECT_BYTES, b->objects};
	return 0;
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
		if (bytes && e->json && e->holders++ < HOLDERS_NAMED)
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

static void count_object(struct cache *cache, const struct ring *ring,
			 const uint8_t object[BROWSE_OBJECT_BYTES], Larder__V1__PeerReport *report)
{
	uint64_t *cached = &report->cached_bytes[report->n_cached_bytes++];
	uint64_t *primary = &report->primary_bytes[report->n_primary_bytes++];
	struct hash256 file;
	uint64_t size = get_le64(object + sizeof file);
	struct ring_order order;

	if (!size || size > SIDECAR_SIZE_MAX)
		return;
	memcpy(&file, object, sizeof file);
	for (uint64_t i = 0; (ring || size > CACHE_STRIPE_BYTES) && i < stripe_count(size); i++) {
		const struct hash256 id = stripe_id(&file, size, i);
		uint64_t bytes = cache_peek(cache, &id, stripe_bytes(size, i));
		*cached += bytes;
		if (!bytes || !ring)
			continue;
		ring_rank(ring, &file, i, &order);
		*primary += ring_is_primary(&order) ? bytes : 0;
	}
	uint64_t whole = cache_peek(cache, &file, size);
	*cached = MAX(*cached, whole);
}

int browse_count(const struct status_sources *parts, const Larder__V1__PeerQuery *q,
		 Larder__V1__PeerReport *report)
{
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(parts->datasets, q->dataset);
	size_t count = q->objects.len / BROWSE_OBJECT_BYTES;

	if (!d || count > PAGE_ENTRIES)
		return -EINVAL;
	CLEANUP(ring_unref) struct ring *ring = node_dataset_ring(d);
	report->placement = ring ? ring->mark : 0;
	report->cached_bytes = mem_calloc(PAGE_ENTRIES, sizeof *report->cached_bytes);
	report->primary_bytes = mem_calloc(PAGE_ENTRIES, sizeof *report->primary_bytes);
	if (!report->cached_bytes || !report->primary_bytes)
		return -ENOMEM;
	for (size_t i = 0; i < count; i++)
		count_object(parts->cache, ring, q->objects.data + i * BROWSE_OBJECT_BYTES, report);
	return 0;
}
