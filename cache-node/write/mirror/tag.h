/*
 * tag - the text by which an uploaded object names its upload (docs/formats/namespace.md).
 */
#ifndef CACHE_NODE_WRITE_MIRROR_TAG_H
#define CACHE_NODE_WRITE_MIRROR_TAG_H

#include "common/source/write.h"

constexpr size_t TAG_OUTDATED_MAX = 3; /* a database has no more logs */

struct tag_fields {
	uint64_t scope, inode, version;
	int64_t began_ns;
	uint32_t outdated[TAG_OUTDATED_MAX]; /* tag_object_id() of the objects that do not match this one */
	size_t outdated_count;
	bool counts_requests; /* see repeats.h */
	unsigned repeats;     /* requests without an answer before the one that had this tag */
};

/* @tag has at most TAG_OUTDATED_MAX ids, and TAG_REPEATS_MAX repeats. */
void tag_format(const struct tag_fields *tag, char ret[SOURCE_TAG_MAX + 1]);

/* False, with zeros in @ret, unless tag_format() makes exactly @text. */
bool tag_parse(const char *text, struct tag_fields *ret);

/* Tells @o from the other versions at its key, even from one with the same bytes. A copy that keeps the tag has the same id. */
uint32_t tag_object_id(const struct source_object *o);

#endif
