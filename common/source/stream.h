/*
 * stream - reads one object from start to end with blocking calls, in one request and with little memory.
 *
 * Errors are those of source.h. A stream belongs to one thread at a time.
 */
#ifndef COMMON_SOURCE_STREAM_H
#define COMMON_SOURCE_STREAM_H

#include "common/base/cancel.h"
#include "common/source/write.h"

struct source_stream;

/* Starts to read the first @length bytes of @object. @cancel may be NULL. The caller frees *ret. 0 or -ENOMEM. */
MUST_CHECK int source_stream_open(struct source *s, const struct source_original *object, uint64_t length,
				  struct cancel_token *cancel, struct source_stream **ret);

/* Fills @buffer with the next @len bytes, which must be within the length. */
MUST_CHECK int source_stream_read(struct source_stream *s, void *buffer, size_t len, struct err *err);

/* Cancels the request and waits for its end. Accepts NULL; returns NULL. */
struct source_stream *source_stream_free(struct source_stream *s);
DEFINE_CLEANUP(struct source_stream *, source_stream_free)

#endif
