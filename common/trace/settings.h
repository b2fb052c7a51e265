/*
 * settings - parses the OTEL_* environment variables and the traceparent header. Pure.
 */
#ifndef COMMON_TRACE_SETTINGS_H
#define COMMON_TRACE_SETTINGS_H

#include <stddef.h>

#include "common/base/err.h"
#include "common/base/trace_context.h"

#define TRACE_PAIRS_MAX 32
#define TRACE_QUEUE_MAX 16384

/* A decoded list "key=value,key=value". It points into itself: do not copy it. */
struct trace_pairs {
	char *keys[TRACE_PAIRS_MAX], *values[TRACE_PAIRS_MAX];
	size_t count;
	char text[8192];
};

struct trace_settings {
	char url[2048]; /* "": tracing is off */
	const char *service, *ca_file, *cert_file,
		*key_file; /* borrowed from the environment; NULL: not set */
	struct trace_pairs headers, resource;
	bool follows_parent;
	double ratio;
	uint64_t timeout_ms, delay_ms, queue_size, batch_size;
};

/* @lookup is like getenv(). 0, or -EINVAL with a message that names the variable and never shows a header or a URL. */
MUST_CHECK int trace_settings_read(char *(*lookup)(const char *name), struct trace_settings *ret,
				   struct err *err);

/* 0 or -EINVAL. Values are percent-decoded; control characters are refused. */
MUST_CHECK int trace_pairs_parse(const char *text, struct trace_pairs *ret);

/* TRACE_NONE if @header is invalid. */
struct trace_context traceparent_parse(const char *header);

/* Whether a sampler with @ratio keeps the trace. It depends on the id alone, so that all nodes agree. */
bool trace_is_sampled(const struct trace_context *c, double ratio);

#endif
