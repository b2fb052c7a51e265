/*
 * key_range - the part of a store's keys that one chain of pages lists, and guesses of where it could be split. Pure.
 *
 * Both bounds are keys that the store has returned. A guess is only used to ask the store for such a key.
 */
#ifndef CACHE_NODE_SYNC_KEY_RANGE_H
#define CACHE_NODE_SYNC_KEY_RANGE_H

#include "common/source/source.h"

#define KEY_RANGE_BYTES 1026 /* the longest key of the stores that are split, a slash and a NUL */

/* All zero: all keys. Keys of directory markers have their slash. */
struct key_range {
	char last[KEY_RANGE_BYTES]; /* it has listed all of its keys up to this one */
	char end[KEY_RANGE_BYTES];  /* its last key; "": it has no end */
	size_t page_depth;          /* about how many leading bytes the keys of one page share */
	bool is_finished;           /* it has seen its end, or a key beyond */
	bool is_unordered;          /* the store has broken the order, so the other fields mean nothing */
};

/* Writes the key of @e. False if it is too long. */
bool key_range_key_of(const struct source_entry *e, char ret[KEY_RANGE_BYTES]);

/* Notes the next entries of its listing. Returns how many of them, from the first on, lie within the range. */
size_t key_range_advance(struct key_range *r, const struct source_entry *entries, size_t count);

/* Whether @key lies strictly within what @r has yet to list. */
bool key_range_is_ahead(const struct key_range *r, const char *key);

/* Moves the keys after @key, which must be ahead, from @r to *ret. */
void key_range_split(struct key_range *r, const char *key, struct key_range *ret);

/* Writes the first @len bytes of @key, with the last one raised by one. False if that would not be printable ASCII. */
bool key_range_guess(const char *key, size_t len, char ret[KEY_RANGE_BYTES]);

#endif
