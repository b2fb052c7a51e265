/*
 * weights - watches the reads of large files, and detects when a program has begun to load tensors. Loaders read them in any
 * order, so read-ahead cannot follow; datasets/prefetch/model_load.c fetches the model instead. In a file that is recognized by its
 * name or first bytes, any read beyond the metadata counts. In another, reads count while they fill their gaps (coverage.h).
 *
 * Threads: any.
 */
#ifndef CACHE_NODE_CACHE_TABLE_WEIGHTS_H
#define CACHE_NODE_CACHE_TABLE_WEIGHTS_H

#include "cache-node/cache/cache.h"

#define WEIGHTS_FILE_BYTES_MIN \
	(UINT64_C(16) << 20)                      /* read-ahead covers a smaller file in a few round trips */
#define WEIGHTS_START_BYTES   (UINT64_C(2) << 20) /* of tensors, from which on a file is being loaded */
#define WEIGHTS_HEADERS_AHEAD 8u                  /* shards whose headers are fetched together */

struct weights;

/* Starts to watch @o if it is large. Under no lock. */
void weights_watch(struct cache_object *o, const char *path);
void weights_free(struct weights *w); /* NULL is fine */

/* Shows it the first bytes of @o. Under no lock. */
void weights_note_start(struct cache_object *o, const uint8_t *start, size_t length);

/* What is known of a file. Its strings live as long as the object. */
struct weights_state {
	struct cache_object_spec file; /* its id, size, key, validator, dataset and route */
	const char *path;              /* NULL: it is not watched */
	uint64_t
		read_bytes; /* that readers asked for, without metadata; a passed-through open counts as all of it */
	uint64_t reported_bytes; /* of those, which caused the last report */
	uint64_t header_end;     /* of a shard: up to about here its header was read */
	bool is_recognized;      /* as a weights file */
	uint64_t offset;         /* of the last such read */
	uint32_t waits;          /* opens that have waited for all of it */
	bool is_streamed;        /* this node keeps no copy */
};

/* Under no lock. */
struct weights_state weights_state_of(struct cache_object *o);

/* Reads of @o cause no report before @until_ns (CLOCK_MONOTONIC). Under no lock. */
void weights_mute(struct cache_object *o, int64_t until_ns);

/* For the cache: note a reader's read, which was cached if @hit, or an open that waits. Under object.lock. If they return true, the
 * caller calls prefetcher_report() after unlocking. */
bool weights_note_read(struct cache_object *o, const struct cache_read *r, bool hit);
bool weights_note_wait(struct cache_object *o);

/* Likewise. True if that read has raised header_end, which it does at most twice, and only in shards 1, 9, 17 and so on. */
bool weights_note_header(struct cache_object *o, const struct cache_read *r);

/* A reader was given the complete file. Under no lock. */
void weights_note_passthrough(struct cache_object *o);

/* For datasets/prefetch/model_warm.c, under no lock. The first returns false while an earlier call has not been ended. */
bool weights_begin_warming(struct cache_object *o);
void weights_end_warming(struct cache_object *o);
bool weights_is_open(const struct cache_object *o);
uint64_t weights_header_bytes(struct cache_object *o); /* at most; 0 if it is not recognized */

#endif
