/*
 * Any text as the tag of an object: what is accepted is within the limits, and what is refused names no upload.
 *
 * Decoders: cache-node/write/mirror/tag.c
 */
#include <string.h>

#include "cache-node/write/mirror/tag.h"
#include "common/source/write/repeats.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct source_object object = {.type = SOURCE_TYPE_FILE};
	struct tag_fields tag;

	if (size)
		memcpy(object.tag, data, MIN(size, (size_t)SOURCE_TAG_MAX));
	uint32_t id = tag_object_id(&object);

	if (!tag_parse(object.tag, &tag)) {
		CHECK(!tag.scope && !tag.inode && !tag.began_ns && !tag.outdated_count);
		return 0;
	}
	CHECK(tag.outdated_count <= TAG_OUTDATED_MAX && tag.repeats <= TAG_REPEATS_MAX);
	tag.repeats = TAG_REPEATS_MAX;
	tag_format(&tag, object.tag);
	CHECK(tag_object_id(&object) == id && tag_parse(object.tag, &tag));
	return 0;
}
