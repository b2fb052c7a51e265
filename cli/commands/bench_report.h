/*
 * bench_report - the lines of `larder bench`, and what its steps say about the bottleneck. Pure.
 */
#ifndef CLI_COMMANDS_BENCH_REPORT_H
#define CLI_COMMANDS_BENCH_REPORT_H

#include <stddef.h>

#include "api/larder/v1/node.pb-c.h"

#define BENCH_TEXT_BYTES   768
#define BENCH_FINDINGS_MAX 5

struct bench_finding {
	const char *topic;           /* "cold reads", "warm reads", "disk", "peer" or "measurement" */
	const char *bottleneck;      /* "store", "cpu", "buffers", "disk", "network", "latency" or "none" */
	char text[BENCH_TEXT_BYTES]; /* what was seen, and the setting to change */
};

/* Describes the progress or the result of @step in one line. */
void bench_step_text(const Larder__V1__BenchStep *step, char ret[BENCH_TEXT_BYTES]);

/* Interprets the finished @steps. Returns the number of findings. */
size_t bench_findings(Larder__V1__BenchStep *const *steps, size_t count,
		      struct bench_finding ret[BENCH_FINDINGS_MAX]);

#endif
