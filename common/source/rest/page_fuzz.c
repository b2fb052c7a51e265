/*
 * Each input is tried as a listing page of every store, a Link header, a connection string and a list of networks.
 *
 * Decoders: common/source/azure/azure_list.c common/source/gcs/gcs_generations.c common/source/rest/page.c
 */
#include <string.h>

#include "common/base/mem.h"
#include "common/source/azure/azure_auth.h"
#include "common/source/rest/version_page.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int check_version(UNUSED void *ctx, const struct source_version *v)
{
	CHECK(v->mtime_ns > 0 && v->size <= INT64_MAX && strlen(v->key) == v->key_len);
	return 0;
}

static void read_versions(const char *text, size_t size)
{
	static version_page_parser *const parsers[] = {gcs_versions_parse, azure_versions_parse};
	CLEANUP(json_free) cJSON *bucket = cJSON_Parse(text);

	for (size_t i = 0; i < LENGTH(parsers); i++) {
		struct rest_page page = {.text = text, .len = size};

		(void)parsers[i](&page, check_version, NULL, NULL);
		rest_page_clear(&page);
	}
	(void)gcs_expiry_of(bucket, "p/", 1);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static rest_page_parser *const parsers[] = {gcs_page_parse, azure_page_parse, hdfs_page_parse,
						    hf_page_parse};
	CLEANUP(free_str) char *text = mem_calloc(size + 1, 1);
	struct http_guard guard;

	CHECK(text);
	if (size)
		memcpy(text, data, size);
	for (size_t i = 0; i < 2 * LENGTH(parsers); i++) {
		struct rest_page page = {.text = text,
					 .len = size,
					 .prefix = "p/",
					 .link = text,
					 .shallow = i % 2,
					 .commit = {i % 2 ? 'c' : '\0'}};
		if (parsers[i / 2](&page, NULL) == 0)
			for (size_t j = 0; j < page.count; j++)
				CHECK(strncmp(page.entries[j].key, "p/", 2) == 0 &&
				      page.entries[j].size <= INT64_MAX);
		rest_page_clear(&page);
	}
	read_versions(text, size);
	mem_free(azure_connection_value(text, "AccountKey"));
	if (http_guard_init(&guard, text, NULL, NULL) == 0)
		CHECK(!http_guard_allows(&guard, "fe80::1"));
	return 0;
}
