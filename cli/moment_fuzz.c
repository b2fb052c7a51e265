/*
 * Decoders: cli/moment.c cli/when.c
 */
#include <string.h>

#include "cli/when.h"
#include "common/base/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	CLEANUP(free_str) char *text = mem_strndup(size ? (const char *)data : "", size);
	char printed[MOMENT_TEXT_BYTES];
	struct err err = {0};
	struct dataset_ref ref;
	Larder__V1__When when;
	struct path_at at;
	int64_t ns;

	if (moment_parse(text, INT64_C(1799075045000000000), &ns, &err) == 0)
		CHECK(ns > 0 && *moment_format(ns, true, printed) != '-' &&
		      strchr(moment_format_utc(ns, printed), 'Z'));
	else
		CHECK(*err.text);
	if (dataset_ref_parse_at(text, &ref, NULL) == 0 &&
	    when_parse(ref.when, INT64_C(1799075045000000000), &when, NULL) == 0)
		CHECK(!!when.version + !!when.time_ns + !!*when.name + !!*when.tag + !!*when.snapshot <= 1);
	/* A relative time would be printed. */
	if (dataset_ref_parse_at(text, &ref, NULL) == 0 && !moment_is_relative(ref.when) &&
	    path_at_init(&at, &ref, NULL) == 0)
		CHECK(!at.request.when == !*ref.when);
	return 0;
}
