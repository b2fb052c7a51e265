/*
 * The first line is FIELD=VALUE, the rest a file of Datasets.
 *
 * Decoders: cli/up/overrides.c
 */
#include <stdint.h>
#include <string.h>

#include "cli/up/overrides.h"
#include "common/base/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(free_str) char *text = mem_strndup(size ? (const char *)data : "", size);
	CLEANUP(free_str) char *changed = NULL;
	struct overrides o = {0};
	struct err err = {0};
	char *file = text;
	const char *line = strsep(&file, "\n");

	if (!file)
		return 0;
	if (overrides_add(&o, line, &err) != 0) {
		CHECK(!o.count && *err.text);
		return 0;
	}
	CHECK(!overrides_make_writable(&o) || strstr(line, "write"));
	CHECK(!overrides_set_group(&o) || strstr(line, "access"));
	(void)documents_set_group(file, strlen(file), "default/data");
	(void)documents_opened_mount(file, strlen(file), "default/data");
	CHECK((overrides_apply(&o, "file", file, strlen(file), &changed, &err) == 0) == (changed != NULL));
	return 0;
}
