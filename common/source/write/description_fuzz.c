/*
 * Each input is tried as a tag set, an ACL, a listing, and lines of response headers.
 *
 * Decoders: common/source/write/description.c common/source/s3/s3_plain_files.c common/source/posix_metadata.c
 */
#include <string.h>

#include "common/base/mem.h"
#include "common/base/text.h"
#include "common/source/s3/s3_plain_files.h"
#include "common/source/write/description.h"

static void check_key(void *text, const char *key, UNUSED const struct etag *etag)
{
	CHECK(strlen(key) < strlen(text));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static struct source_description d, copy;
	CLEANUP(free_str) char *text = mem_calloc(size + 1, 1);

	CHECK(text);
	if (size)
		memcpy(text, data, size);
	(void)!s3_plain_files(text, check_key, text);
	description_init(&d);
	if (description_add_tags(&d, text) && d.attributes.field[SOURCE_TAGS])
		CHECK(!strpbrk(d.attributes.field[SOURCE_TAGS], "\r\n "));
	/* No response may add a header of its choice to a request. */
	if (description_add_grants(&d, text))
		for (const char *line = d.attributes.field[SOURCE_GRANTS]; line && *line;
		     line = strchr(line, '\n') + 1)
			CHECK(text_after(line, "x-amz-grant-"));
	for (char *rest = text; rest;) {
		char *value = strsep(&rest, "\n"), *name = strsep(&value, ":");
		posix_metadata_add(&(struct posix_metadata){0}, name, value ? value : "");
		description_add_header(&d, name, value ? value : "");
	}
	description_copy(&copy, &d.attributes);
	CHECK(!copy.overflows && attributes_equal(&copy.attributes, &d.attributes));
	for (size_t i = 0; i < d.attributes.metadata_count; i++)
		CHECK(attributes_metadata(&copy.attributes, d.metadata[i].name));
	return 0;
}
