#include "common/source/write/part_plan.h"

struct plan {
	struct planned_part *parts;
	size_t count;
	uint64_t at, size;
};

static void mark_copied(struct planned_part *part, const struct source_range *range)
{
	part->copied = true;
	part->from = range->from;
	part->from_offset = range->from ? range->from_offset + (part->offset - range->offset) : part->offset;
}

/* Adds parts of @step bytes up to @end. A remainder that is too short joins the part before it, unless the object ends there. */
static void add_parts(struct plan *p, uint64_t end, uint64_t step, const struct source_range *copied)
{
	while (p->at < end) {
		uint64_t size = MIN(step, end - p->at);
		if (end < p->size && end - p->at - size < PART_BYTES_MIN)
			size = end - p->at;
		if (p->parts)
			p->parts[p->count] = (struct planned_part){
				.offset = p->at, .size = size, .index = (uint32_t)p->count};
		if (p->parts && copied)
			mark_copied(&p->parts[p->count], copied);
		p->count++;
		p->at += size;
	}
}

size_t part_plan(uint64_t size, const struct source_range *ranges, size_t range_count, bool unsplit,
		 struct planned_part *ret)
{
	uint64_t step = (size / (SOURCE_PARTS_MAX * SOURCE_PART_BYTES) + 1) * SOURCE_PART_BYTES;
	struct plan p = {.parts = ret, .size = size};

	for (size_t i = 0; i < range_count; i++) {
		uint64_t start = ranges[i].offset, end = MIN(start + ranges[i].length, size);
		if (start > p.at)
			start = MAX(start, p.at + PART_BYTES_MIN);
		bool is_short = end - start < MIN(PART_BYTES_MIN, size) && !(unsplit && ranges[i].from);
		if (start >= end || is_short)
			continue;
		add_parts(&p, start, step, NULL);
		add_parts(&p, end, unsplit ? UINT64_MAX : step + 3 * SOURCE_PART_BYTES, &ranges[i]);
	}
	add_parts(&p, size, step, NULL);
	if (ret && !p.count)
		*ret = (struct planned_part){0};
	return MAX(p.count, (size_t)1);
}

size_t part_plan_even(uint64_t size, uint64_t step, struct planned_part *ret)
{
	struct plan p = {.parts = ret, .size = size};

	add_parts(&p, size, step, NULL);
	return p.count;
}

void part_plan_mark_copies(struct planned_part *parts, size_t count, const struct source_range *ranges,
			   size_t range_count)
{
	for (size_t i = 0, r = 0; i < count; i++) {
		while (r < range_count &&
		       ranges[r].offset + ranges[r].length < parts[i].offset + parts[i].size)
			r++;
		if (r < range_count && ranges[r].offset <= parts[i].offset)
			mark_copied(&parts[i], &ranges[r]);
	}
}
