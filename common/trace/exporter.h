/*
 * exporter - posts finished spans to a collector in batches, from one thread. Spans that do not fit in the queue, or that the
 * collector does not take, are dropped and counted. There is one exporter, which lives as long as the process.
 */
#ifndef COMMON_TRACE_EXPORTER_H
#define COMMON_TRACE_EXPORTER_H

#include "api/otlp/v1/trace.pb-c.h"
#include "common/trace/settings.h"

/* Both arguments are borrowed for good. 0 or -errno. */
MUST_CHECK int exporter_start(const struct trace_settings *settings, Otlp__Resource *resource);

/* Queues a copy of @span. */
void exporter_add(const Otlp__Span *span);

/* Sends what is queued, waiting at most @timeout_ns. Does nothing if the exporter was not started. */
void exporter_flush(int64_t timeout_ns);

struct exporter_stats {
	uint64_t exported, dropped;
};

/* Spans since the process started. */
struct exporter_stats exporter_stats(void);

#endif
