/*
 * assembly - works out from their labels where the blobs of an orphan lie in the saved file. Pure.
 *
 * Later blobs win, and the newest label gives the size and the holes. From the first blob without positions on, the blobs
 * follow each other whole, so that none of their bytes is dropped.
 */
#ifndef CACHE_NODE_WRITE_STAGING_ASSEMBLY_H
#define CACHE_NODE_WRITE_STAGING_ASSEMBLY_H

#include "cache-node/write/staging/label_format.h"
#include "common/base/attr.h"

/* Starts as zeros. */
struct assembly {
	struct extents map; /* owned. An extent without a blob is a hole; what none covers is missing */
	size_t capacity;
	struct label newest; /* of those whose positions were used */
	bool has_unplaced;
	uint64_t unplaced_bytes; /* at the end of the file */
	uint64_t size;           /* this and the rest: after assembly_finish() */
	uint64_t fingerprint;    /* of the map */
	bool is_exact;           /* the map is that of the file when the newest label was made */
};

/* Adds the next blob in the order of the writes. @label may be NULL. 0 or -ENOMEM, like the next. */
MUST_CHECK int assembly_add(struct assembly *a, struct blob_id id, uint64_t bytes, const struct label *label);
MUST_CHECK int assembly_finish(struct assembly *a);

/* For CLEANUP(assembly). */
void cleanup_assembly(struct assembly *a);

#endif
