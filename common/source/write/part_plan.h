/*
 * part_plan - divides an object into parts that are sent and parts that the store copies from an older version. Pure.
 */
#ifndef COMMON_SOURCE_WRITE_PART_PLAN_H
#define COMMON_SOURCE_WRITE_PART_PLAN_H

#include "common/source/write.h"

#define PART_BYTES_MIN (UINT64_C(5) << 20) /* of every part but the last, in S3 */

struct planned_part {
	uint64_t offset, size;
	uint32_t index;
	bool copied;
	const struct source_original *from; /* as in its range */
	uint64_t from_offset;               /* where a copied part starts in its original */
};

/* Plans an object of @size whose sorted @ranges can be copied. @unsplit: a copied range is one part, however large. Returns the
 * number of parts, at least 1, and fills @ret with them unless it is NULL. Ranges that are too short are sent. */
size_t part_plan(uint64_t size, const struct source_range *ranges, size_t range_count, bool unsplit,
		 struct planned_part *ret);

/* The same for an object that is sent in parts of @step bytes. @size is not 0. */
size_t part_plan_even(uint64_t size, uint64_t step, struct planned_part *ret);

/* Marks those of the @count @parts as copied that lie within one of the sorted @ranges. */
void part_plan_mark_copies(struct planned_part *parts, size_t count, const struct source_range *ranges,
			   size_t range_count);

#endif
