/*
 * shuffle - recognizes a reader that opens cold files in random order, and which part of the listing it draws from. Pure; the owner
 * locks.
 */
#ifndef CACHE_NODE_DATASETS_PREFETCH_SHUFFLE_H
#define CACHE_NODE_DATASETS_PREFETCH_SHUFFLE_H

#include <stdint.h>

#include "common/base/clock.h"

#define SHUFFLE_RECENT    16u  /* opens that the next one is compared with */
#define SHUFFLE_OPENS_MIN 32u  /* random opens of cold files before a shuffle is believed ... */
#define SHUFFLE_SAMPLE    128u /* ... which must be at least one in so many of the entries that they span */
#define SHUFFLE_IDLE_NS   (10 * NS_PER_S) /* without an open, after which it has ended */
#define SHUFFLE_KEY_BYTES 256u            /* of a key that are compared */

/* Zeroed at first. */
struct shuffle {
	uint64_t recent[SHUFFLE_RECENT]; /* a ring of ordinals */
	uint64_t opens;
	uint64_t evidence;    /* random opens of cold files, less those in order */
	uint64_t first, last; /* the least and the greatest ordinal of the random ones */
	int64_t opened_ns;
	char directory
		[SHUFFLE_KEY_BYTES]; /* that has the files of the evidence: "" or with a slash at its end */
	/* Where files have no ordinals; then `evidence` counts all cold opens. */
	uint64_t descents; /* of those, with a key before the older milestone */
	uint64_t needed;   /* evidence, if more than SHUFFLE_OPENS_MIN; the owner may raise it */
	uint16_t source;
	char milestones[2][SHUFFLE_KEY_BYTES]; /* keys of some opens ago, the older first */
};

/* Notes an open of the file at @path. Returns whether the reads are shuffled. */
bool shuffle_note(struct shuffle *s, uint64_t ordinal, const char *path, bool cold, int64_t now_ns);

/* The same for a dataset without a listing, by the file's path @key and the number of its source. */
bool shuffle_note_key(struct shuffle *s, uint16_t source, const char *key, bool cold, int64_t now_ns);

/* The entries [*ret_from, *ret_end) that a recognized shuffle probably draws from. They may reach beyond its directory,
 * and beyond the listing. */
void shuffle_span(const struct shuffle *s, uint64_t *ret_from, uint64_t *ret_end);

#endif
