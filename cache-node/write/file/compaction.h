/*
 * compaction - chooses the ranges of a file that are written again, so that its blobs stay close to its live bytes and its extents
 * stay few. Pure.
 */
#ifndef CACHE_NODE_WRITE_FILE_COMPACTION_H
#define CACHE_NODE_WRITE_FILE_COMPACTION_H

#include "common/base/attr.h"
#include "common/namespace/extents.h"

#define COMPACTION_SLACK_BYTES (UINT64_C(1) << 20) /* of dead data, that any file may have */
#define COMPACTION_EXTENTS_MIN UINT64_C(512)       /* that any file may have */

/* A blob that a file refers to. Arrays of them are sorted by id. */
struct blob_usage {
	struct blob_id id;
	uint32_t size, live;
};

/* What a plan may still use. Each call takes its part. */
struct compaction_budget {
	uint64_t bytes;
	size_t ranges;
};

/* These fill the empty @ret, which has room for file->count ranges. 0 or -ENOMEM. */

/* Empties the blobs with the least live data until dead data is at most a fifth of the live data. @blobs has all that @file
 * refers to, with their sizes; it sets `live`. */
MUST_CHECK int compaction_plan_space(const struct extents *file, struct blob_usage *blobs, size_t count,
				     struct compaction_budget *budget, struct extents *ret);
/* Joins the neighbors that cost the fewest bytes, with the holes between them, if @file has too many extents. */
MUST_CHECK int compaction_plan_extents(const struct extents *file, struct compaction_budget *budget,
				       struct extents *ret);

#endif
