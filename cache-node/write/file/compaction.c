#include "cache-node/write/file/compaction.h"

#include <errno.h>
#include <stdlib.h>

#include "common/base/mem.h"

#define LIVE_PER_DEAD    5u
#define BYTES_PER_EXTENT (UINT64_C(32) << 10)
#define EXTENTS_GOAL_MAX ((uint64_t)EXTENTS_MAX / 4 * 3)

/* A blob to empty, or an extent to join to the next. */
struct candidate {
	uint64_t cost;
	size_t index, ranges;
	bool is_chosen;
};

static int by_index(const void *left, const void *right)
{
	const struct candidate *a = left, *b = right;

	return (a->index > b->index) - (a->index < b->index);
}

static int by_cost(const void *left, const void *right)
{
	const struct candidate *a = left, *b = right;

	return a->cost != b->cost ? (a->cost > b->cost) - (a->cost < b->cost) : by_index(a, b);
}

static bool spend(struct compaction_budget *budget, uint64_t bytes, size_t ranges)
{
	if (bytes > budget->bytes || ranges > budget->ranges)
		return false;
	budget->bytes -= bytes;
	budget->ranges -= ranges;
	return true;
}

/* Ranges come in the order of their offsets, and may overlap. */
static void add_range(struct extents *ranges, uint64_t offset, uint64_t end)
{
	if (ranges->count && extent_end(&ranges->items[ranges->count - 1]) >= offset)
		offset = ranges->items[--ranges->count].offset;
	ranges->items[ranges->count++] = (struct extent){.offset = offset, .length = end - offset};
}

static size_t index_of(const struct blob_usage *blobs, size_t count, const struct extent *x)
{
	const struct blob_usage *found = bsearch(&x->blob, blobs, count, sizeof *blobs, blob_id_compare);

	CHECK(found);
	return (size_t)(found - blobs);
}

static uint32_t dead_bytes(const struct blob_usage *b)
{
	return b->size - MIN(b->size, b->live);
}

int compaction_plan_space(const struct extents *file, struct blob_usage *blobs, size_t count,
			  struct compaction_budget *budget, struct extents *ret)
{
	CLEANUP(mem_free) void *memory = mem_calloc(count + 1, sizeof(struct candidate));
	struct candidate *all = memory;
	uint64_t live = 0, dead = 0;

	if (!all)
		return -ENOMEM;
	for (size_t i = 0; i < count; i++)
		blobs[i].live = 0;
	for (const struct extent *x = file->items; x < file->items + file->count; x++) {
		if (!x->blob.lease)
			continue;
		size_t i = index_of(blobs, count, x);

		blobs[i].live += (uint32_t)x->length;
		all[i].ranges++;
	}
	for (size_t i = 0; i < count; i++) {
		all[i].index = i;
		all[i].cost = ((uint64_t)blobs[i].live << 20) / MAX(blobs[i].size, 1u);
		live += blobs[i].live;
		dead += dead_bytes(&blobs[i]);
	}
	qsort(all, count, sizeof *all, by_cost);
	for (struct candidate *c = all;
	     c < all + count && dead > live / LIVE_PER_DEAD + COMPACTION_SLACK_BYTES; c++) {
		const struct blob_usage *b = &blobs[c->index];

		c->is_chosen = dead_bytes(b) > b->live / LIVE_PER_DEAD && spend(budget, b->live, c->ranges);
		dead -= c->is_chosen ? dead_bytes(b) : 0;
	}
	qsort(all, count, sizeof *all, by_index);
	for (const struct extent *x = file->items; x < file->items + file->count; x++)
		if (x->blob.lease && all[index_of(blobs, count, x)].is_chosen)
			add_range(ret, x->offset, extent_end(x));
	return 0;
}

int compaction_plan_extents(const struct extents *file, struct compaction_budget *budget, struct extents *ret)
{
	uint64_t size = file->count ? extent_end(&file->items[file->count - 1]) : 0;
	uint64_t goal = MIN(MAX(size / BYTES_PER_EXTENT, COMPACTION_EXTENTS_MIN), EXTENTS_GOAL_MAX);

	if (file->count <= goal)
		return 0;
	size_t pairs = file->count - 1, wanted = file->count - goal + COMPACTION_EXTENTS_MIN / 2, chosen = 0;
	CLEANUP(mem_free) void *memory = mem_calloc(pairs, sizeof(struct candidate));
	struct candidate *all = memory;

	if (!all)
		return -ENOMEM;
	for (size_t i = 0; i < pairs; i++)
		all[i] = (struct candidate){.cost = extent_end(&file->items[i + 1]) - file->items[i].offset,
					    .index = i};
	qsort(all, pairs, sizeof *all, by_cost);
	/* A range as long as a blob would be two extents again. */
	while (chosen < wanted && all[chosen].cost < BLOB_BYTES_MAX && spend(budget, all[chosen].cost, 1))
		chosen++;
	qsort(all, chosen, sizeof *all, by_index);
	for (const struct candidate *c = all; c < all + chosen; c++)
		add_range(ret, file->items[c->index].offset, extent_end(&file->items[c->index + 1]));
	return 0;
}
