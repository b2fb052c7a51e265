/*
 * trace - OpenTelemetry spans. A NULL span is one that is not recorded, and every function accepts it.
 *
 * Threads: all calls from any thread, under any lock; a span is changed by one thread at a time. None waits for the collector.
 */
#ifndef COMMON_TRACE_TRACE_H
#define COMMON_TRACE_TRACE_H

#include "common/base/err.h"
#include "common/base/trace_context.h"

enum span_kind { SPAN_INTERNAL = 1, SPAN_SERVER, SPAN_CLIENT };
struct span;

/* Reads the OTEL_* variables, and starts exporting if they name an endpoint. Call it once, before other threads trace. A wrong
 * setting is logged and turns tracing off. @instance tells processes on one host apart, and may be NULL. */
void trace_setup(const char *service, const char *instance);

/* The parent that a W3C traceparent @header names, with this process's sampling decision. TRACE_NONE if it is NULL or invalid. */
struct trace_context trace_from_header(const char *header);

/* Starts a child of @parent, or with TRACE_NONE a new trace if the sampler says so. @name is constant. The caller ends it. */
MUST_CHECK struct span *span_start(const char *name, enum span_kind kind, struct trace_context parent);

/* @name is constant. */
void span_rename(struct span *s, const char *name);

/* These add an attribute, up to 8. @key is constant; @text is copied, cut at 1 KiB, and left out if NULL. */
void span_text(struct span *s, const char *key, const char *text);
void span_number(struct span *s, const char *key, uint64_t number);

/* Queues and frees @s. A negative @status other than -ECANCELED marks it as failed; @err may be NULL. */
void span_end(struct span *s, int status, const struct err *err);

/* The parent for children of @s; TRACE_DROPPED for NULL. */
struct trace_context span_context(const struct span *s);

static inline void trace_restore(const struct trace_context *saved)
{
	trace_current = *saved;
}

/* Makes @context the thread's current one until the end of the block. */
#define TRACE_SCOPE(context)                                                                     \
	__attribute__((cleanup(trace_restore), unused)) const struct trace_context outer_trace = \
		trace_current;                                                                   \
	trace_current = (context)

#endif
