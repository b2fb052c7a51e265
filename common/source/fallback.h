/*
 * fallback - records where a store has made Larder take a costlier or weaker way, for status, doctor and the log. Thread-safe.
 */
#ifndef COMMON_SOURCE_FALLBACK_H
#define COMMON_SOURCE_FALLBACK_H

#include "common/source/source.h"

enum source_fallback {
	FALLBACK_COPY,
	FALLBACK_PART_COPY,
	FALLBACK_COPY_HEADERS,
	FALLBACK_PARTS,
	FALLBACK_PATCH,
	FALLBACK_TIME_TAG,
	FALLBACK_MOVE,
	FALLBACK_MARKERS,
	FALLBACK_MARKER_MODES,
	FALLBACK_KINDS
};

struct fallback_record {
	uint64_t count, bytes;
	char response[64]; /* the status and code of the last refusal; may be empty */
};

/* The fallback has worked for an object of @bytes, after the store's @refusal, which may be NULL. The first one is logged. */
void source_note_fallback(struct source *s, enum source_fallback kind, uint64_t bytes,
			  const struct err *refusal);

/* What the store does, and what that has cost so far; owned by the caller. NULL: it never happened, or out of memory. */
MUST_CHECK char *source_fallback_text(struct source *s, enum source_fallback kind);

/* What the user can do about it. */
const char *source_fallback_remedy(enum source_fallback kind);

/* Whether an upload of the bytes may succeed where source_copy() or source_move() has failed with @code. */
bool source_refused_copy(int code);

#endif
