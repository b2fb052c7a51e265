/*
 * A header and an entry, on two lines. What is accepted must be written as a line that is read the same way.
 *
 * Decoders: cache-node/snapshot/index.c
 */
#include <string.h>

#include "cache-node/snapshot/index.h"
#include "common/base/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_header(const struct snapshot_header *h)
{
	CLEANUP(free_str) char *line = snapshot_header_format(h);
	struct snapshot_header again;

	if (strlen(line) > SNAPSHOT_HEADER_MAX)
		return;
	CHECK(snapshot_header_parse(line, strlen(line), &again, NULL) == 0);
	CLEANUP(free_str) char *second = snapshot_header_format(&again);
	CHECK(strcmp(line, second) == 0);
}

static void check_entry(const struct snapshot_entry *e)
{
	CLEANUP(free_str) char *line = snapshot_entry_format(e);
	struct snapshot_entry again;

	CHECK(*e->path != '/' && !strstr(e->path, "/../") && (!e->key || !strstr(e->key, "/../")));
	if (strlen(line) > SNAPSHOT_LINE_MAX)
		return;
	CHECK(snapshot_entry_parse(line, strlen(line), &again, NULL) == 0);
	CLEANUP(free_str) char *second = snapshot_entry_format(&again);
	CHECK(strcmp(line, second) == 0);
	snapshot_entry_done(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const char *text = size ? (const char *)data : "", *end = memchr(text, '\n', size);
	size_t first = end ? (size_t)(end - text) + 1 : size;
	struct snapshot_header h;
	struct snapshot_entry e;
	bool has_header = snapshot_header_parse(text, first, &h, NULL) == 0;

	if (has_header)
		check_header(&h);
	if (snapshot_entry_parse(text + first, size - first, &e, NULL) == 0 && has_header &&
	    snapshot_entry_check(&h, &e, NULL) == 0)
		check_entry(&e);
	snapshot_entry_done(&e);
	return 0;
}
