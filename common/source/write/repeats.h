/*
 * repeats - tells a writer that the store may yet carry out an earlier request of a call that has succeeded.
 *
 * A tag that ends with "+a" counts the requests of its call: one that follows a request without an answer has the next letter, up
 * to "z". So an object shows which request has written it.
 */
#ifndef COMMON_SOURCE_WRITE_REPEATS_H
#define COMMON_SOURCE_WRITE_REPEATS_H

#include <stdint.h>
#include <string.h>

#define TAG_REPEATS_MAX ('z' - 'a')

/* How many calls of this thread have repeated a request that had got no answer. */
uint64_t source_count_repeats(void);

/* The letter of @tag, or NULL if it counts no requests. */
static inline const char *tag_counter(const char *tag)
{
	const char *plus = strrchr(tag, '+');

	return plus && plus[1] >= 'a' && plus[1] <= 'z' && !plus[2] ? plus + 1 : nullptr;
}

/* Whether an object with the tag @found was written by any request of the call that was given @tag. */
static inline bool tag_is_of_call(const char *found, const char *tag)
{
	const char *counter = tag_counter(tag);

	return counter ? tag_counter(found) && strncmp(found, tag, (size_t)(counter - tag)) == 0
		       : strcmp(found, tag) == 0;
}

#endif
