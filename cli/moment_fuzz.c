/*
 * Decoders: cli/moment.c
 */
#include "cli/moment.h"
#include "common/base/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(free_str) char *text = mem_strndup(size ? (const char *)data : "", size);
	char printed[MOMENT_TEXT_BYTES];
	struct err err = {0};
	int64_t ns;

	if (moment_parse(text, INT64_C(1799075045000000000), &ns, &err) == 0)
		CHECK(ns > 0 && *moment_format(ns, true, printed) != '-');
	else
		CHECK(*err.text);
	return 0;
}
