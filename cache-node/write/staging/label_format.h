/*
 * label_format - what a blob records about its file, for the user who finds it as an orphan (docs/formats/staging.md). Nothing
 * else may depend on it. Pure.
 */
#ifndef CACHE_NODE_WRITE_STAGING_LABEL_FORMAT_H
#define CACHE_NODE_WRITE_STAGING_LABEL_FORMAT_H

#include "common/namespace/extents.h"

#define BLOB_LABEL_MAX   3032u
#define LABEL_PATH_MAX   2047u
#define LABEL_RANGES_MAX 187u

/* As it is stored and sent. */
struct blob_label {
	uint32_t len; /* 0: there is none */
	uint8_t bytes[BLOB_LABEL_MAX];
};

/* A file at the moment when one of its blobs is sealed. */
struct labeled_file {
	const char *path;
	uint64_t size;
	uint64_t sequence;             /* of its last write */
	const struct extents *extents; /* all of them. NULL: not known */
};

/* A decoded label. */
struct label {
	char path[LABEL_PATH_MAX + 1];
	uint64_t size, sequence, fingerprint;
	bool has_positions;
	size_t extent_count, hole_count;
	struct extent
		ranges[LABEL_RANGES_MAX]; /* the blob's extents, then holes of the file, which have no blob */
};

/* The share of @x in a file's fingerprint, which is the sum over its extents. Splitting an extent does not change that. */
uint64_t label_fingerprint(const struct extent *x);

/* It has all of the blob's extents or none, and as many of the file's holes as fit. */
void label_encode(const struct labeled_file *file, struct blob_id id, struct blob_label *ret);

/* False if it is malformed, or refers to more than the @blob_bytes that the blob @id has. */
bool label_decode(const struct blob_label *stored, struct blob_id id, uint64_t blob_bytes, struct label *ret);

#endif
