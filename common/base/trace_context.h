/*
 * trace_context - the span on whose behalf a thread works. Log lines carry its ids; common/trace/trace.h creates spans.
 */
#ifndef COMMON_BASE_TRACE_CONTEXT_H
#define COMMON_BASE_TRACE_CONTEXT_H

#include <stdint.h>

enum trace_state {
	TRACE_NONE,    /* outside any trace: a span would start a new one */
	TRACE_DROPPED, /* inside a trace that is not sampled */
	TRACE_SAMPLED
};

struct trace_context {
	uint8_t trace_id[16], span_id[8];
	enum trace_state state;
};

/* Change it with TRACE_SCOPE(). */
extern thread_local struct trace_context trace_current;

#endif
