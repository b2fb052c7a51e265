#include "cache-node/worker/directory_totals.h"

#include <string.h>

#include "cache-node/datasets/placement.h"
#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/mem.h"

#define MOMENT_NS   (NS_PER_S / 2)
#define SECONDS_MAX 3600u
#define SLICES 4u /* a directory gets this part of the time that is left, so that a large one leaves some */

struct total {
	uint64_t files, bytes, cached_bytes, staged_bytes;
	struct err problem;
	bool is_complete;
};

struct walk {
	const struct console *console;
	const struct rpc_call *call;
	struct node_dataset *dataset;
	int64_t until_ns;
	struct total totals[PAGE_ENTRIES], *current;
	struct browse batch; /* files whose cached bytes the nodes have not counted yet */
	struct total *owners[PAGE_ENTRIES];
};

static void count_batch(struct walk *w)
{
	struct browse *b = &w->batch;

	b->query.objects = (ProtobufCBinaryData){b->count * BROWSE_OBJECT_BYTES, b->objects};
	if (b->count)
		console_gather(w->console, &b->query, browse_add_report, b);
	for (size_t i = 0; i < b->count; i++)
		w->owners[i]->cached_bytes += MAX(b->entries[i].most, b->entries[i].primary);
	memset(b->entries, 0, sizeof b->entries);
	b->count = 0;
}

static int visit(void *ctx, const struct tree_attr *a)
{
	struct walk *w = ctx;
	struct manifest_found object;
	struct hash256 id;
	bool shared;

	if (clock_mono_ns() > w->until_ns || rpc_cancelled(w->call))
		return -ECANCELED;
	if (a->e.type != VFS_FILE || a->is_special)
		return a->e.type == VFS_DIR ? TREE_DESCEND : 0;
	w->current->files++;
	w->current->bytes += a->e.size;
	w->current->staged_bytes += a->is_staged ? a->e.size : 0;
	tree_describe_object(a, &object);
	if (!a->stored_size || a->is_staged ||
	    node_dataset_file_id(w->dataset, a->e.config, &object, &id, &shared) != 0)
		return 0;
	put_le64(mempcpy(w->batch.objects + w->batch.count * BROWSE_OBJECT_BYTES, &id, sizeof id), a->e.size);
	w->owners[w->batch.count++] = w->current;
	if (w->batch.count == PAGE_ENTRIES)
		count_batch(w);
	return 0;
}

static void walk_directory(struct walk *w, struct file_tree *t, ProtobufCBinaryData parent,
			   const cJSON *entry)
{
	char name[VFS_NAME_MAX + 1] = "";
	const char *hex = json_text(entry, "hex");
	CLEANUP(free_str)
	char *path =
		hex_decode(hex, (uint8_t *)name, MIN(strlen(hex) / 2, sizeof name - 1)) == 0
			? mem_printf("%.*s%s%s", (int)parent.len, parent.len ? (const char *)parent.data : "",
				     parent.len ? "/" : "", name)
			: NULL;
	struct err why = {0};
	int r = path ? tree_walk(t, path, visit, w, &why) : -ENOMEM;

	w->current->is_complete = r >= 0;
	if (r < 0 && r != -ECANCELED)
		(void)err_set(&w->current->problem, r, "%s", err_words(&why, r));
}

static bool is_directory(const struct browse_entry *e)
{
	return json_is(e->json, "type", "directory");
}

static bool put_total(cJSON *entry, const struct total *t)
{
	cJSON *total = json_make("{'files':$u,'bytes':$u,'cached_bytes':$u,'staged_bytes':$u}", t->files,
				 t->bytes, t->cached_bytes, t->staged_bytes);

	return json_put(entry, "total", total) &&
	       json_put(total, "complete", cJSON_CreateBool(t->is_complete)) &&
	       (!t->problem.code || json_put(total, "error", json_make("$s", t->problem.text)));
}

void directory_totals_add(const struct console *c, const struct rpc_call *call,
			  const Larder__V1__BrowseRequest *q, struct browse *page)
{
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(c->parts->datasets, q->dataset);
	CLEANUP(tree_close) struct file_tree *t = NULL;
	int64_t end_ns = clock_mono_ns() + (q->seconds ? MIN(q->seconds, SECONDS_MAX) * NS_PER_S : MOMENT_NS);
	uint32_t left = 0;

	for (size_t i = 0; i < page->count; i++)
		left += is_directory(&page->entries[i]);
	if (!left || !d || tree_open(c->parts->volumes, d, 0, 0, &t, NULL) != 0 ||
	    (!q->seconds && !tree_is_immutable(t)))
		return;
	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof(struct walk));
	struct walk *w = memory;
	page->failed |= !w;
	if (!w)
		return;
	w->console = c;
	w->call = call;
	w->dataset = d;
	w->batch.placement = page->placement;
	w->batch.query = page->query;
	for (size_t i = 0; i < page->count; i++) {
		if (!is_directory(&page->entries[i]))
			continue;
		w->current = &w->totals[i];
		w->until_ns = clock_mono_ns() + (end_ns - clock_mono_ns()) / MIN(left, SLICES);
		walk_directory(w, t, q->path, page->entries[i].json);
		left--;
	}
	count_batch(w);
	for (size_t i = 0; i < page->count; i++)
		page->failed |=
			is_directory(&page->entries[i]) && !put_total(page->entries[i].json, &w->totals[i]);
}
