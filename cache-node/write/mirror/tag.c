/*
 * Formats and parses the tags of uploads.
 */
#include "cache-node/write/mirror/tag.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/source/write/repeats.h"

void tag_format(const struct tag_fields *tag, char ret[SOURCE_TAG_MAX + 1])
{
	const char *end = ret + SOURCE_TAG_MAX + 1;

	ret += snprintf(ret, (size_t)(end - ret), "%" PRIx64 "-%" PRIx64 "-%" PRIx64 "-%" PRIx64, tag->scope,
			tag->inode, tag->version, (uint64_t)tag->began_ns);
	for (size_t i = 0; i < tag->outdated_count; i++)
		ret += snprintf(ret, (size_t)(end - ret), "!%" PRIx32, tag->outdated[i]);
	if (tag->counts_requests)
		(void)snprintf(ret, (size_t)(end - ret), "+%c", (int)('a' + tag->repeats));
}

/* Reads the number at *@at, and moves on to what follows it. */
static uint64_t take_number(const char **at)
{
	char *end = nullptr;
	uint64_t number = strtoull(*at, &end, 16);

	*at = end;
	return number;
}

static uint64_t take_field(const char **at)
{
	*at += **at != '\0';
	return take_number(at);
}

bool tag_parse(const char *text, struct tag_fields *ret)
{
	const char *at = text, *counter = tag_counter(text);
	struct tag_fields tag = {.scope = take_number(&at)};
	char canonical[SOURCE_TAG_MAX + 1];

	tag.inode = take_field(&at);
	tag.version = take_field(&at);
	tag.began_ns = (int64_t)take_field(&at);
	while (*at == '!' && tag.outdated_count < TAG_OUTDATED_MAX)
		tag.outdated[tag.outdated_count++] = (uint32_t)take_field(&at);
	tag.counts_requests = counter != nullptr;
	tag.repeats = counter ? (unsigned)(*counter - 'a') : 0;
	tag_format(&tag, canonical);
	bool is_valid = strcmp(text, canonical) == 0 && tag.began_ns <= INT64_MAX - TAG_REPEATS_MAX;

	*ret = is_valid ? tag : (struct tag_fields){};
	return is_valid;
}

uint32_t tag_object_id(const struct source_object *o)
{
	return *o->tag ? crc32c(0, o->tag, strcspn(o->tag, "+"))
		       : crc32c(0, o->validator.bytes, o->validator.len);
}
