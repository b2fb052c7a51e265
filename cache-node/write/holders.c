#include "cache-node/write/holders.h"

#include "cache-node/write/volumes.h"
#include "common/base/mem.h"

struct walk {
	const struct extent *next; /* the blobs are visited in the order of the extents that have one */
	holder_visit_fn *visit;
	void *ctx;
};

static int visit_blob(void *walk, UNUSED struct blob_id id, const NsBlob *record,
		      UNUSED const NsTotals *totals)
{
	struct walk *w = walk;
	int r = 0;

	while (!w->next->blob.lease)
		w->next++;
	for (size_t i = 0; !r && record && i < record->n_holders; i++)
		r = w->visit(w->ctx, record->holders[i], w->next->length);
	w->next++;
	return r;
}

int volume_each_holder(struct volume *v, uint64_t inode, holder_visit_fn *visit, void *ctx)
{
	CLEANUP(content_unref) struct content *c = NULL;
	size_t count = 0;
	int r = content_fetch(v, inode, &c);

	if (r)
		return r;
	CLEANUP(mem_free) void *memory = mem_calloc(c->extents.count + 1, sizeof(struct blob_id));
	struct blob_id *ids = memory;
	if (!ids)
		return -ENOMEM;
	for (size_t i = 0; i < c->extents.count; i++)
		if (c->extents.items[i].blob.lease)
			ids[count++] = c->extents.items[i].blob;
	return blobs_locate(v, ids, count, visit_blob, &(struct walk){c->extents.items, visit, ctx});
}
