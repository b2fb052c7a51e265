/*
 * top - the overview in a terminal, for `larder top` and `kubectl larder top`.
 */
#ifndef CLI_CONSOLE_TOP_H
#define CLI_CONSOLE_TOP_H

#include "cli/console/source.h"
#include "common/access_keys.h"

struct top_options {
	uint64_t interval_ms, count; /* count 0: until interrupted */
	bool json;
	struct access_key scope; /* the datasets to show; zeroed: all, and the cluster */
};

/* Takes the values of --interval and --count, each NULL if not given. 0, or -EINVAL with a message. */
MUST_CHECK int top_options_parse(const char *interval, const char *count, struct top_options *o,
				 struct err *err);

/* Prints a frame after each interval. 0, or the error of @source: without a count, only that of the first call. */
MUST_CHECK int top_run(const struct console_source *source, const struct top_options *o, struct err *err);

/* Prints @json on one line. 0 or -ENOMEM. */
MUST_CHECK int top_print_json(const cJSON *json);

#endif
