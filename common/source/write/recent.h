/*
 * recent - the metadata of the large S3 objects that this process has just written. Any thread.
 *
 * A program that moves a finished file into a mount sets its times and mode afterwards, mostly to what they are already.
 */
#ifndef COMMON_SOURCE_WRITE_RECENT_H
#define COMMON_SOURCE_WRITE_RECENT_H

#include "common/source/write.h"

/* Remembers that @object was written with @attributes. With a NULL @object, nothing is known about @key any more. */
void recent_note(const struct source *s, const char *key, const struct source_object *object,
		 const struct source_attributes *attributes);

/* Whether that very write, known by its validator and time, had the metadata of @wanted, with an mtime within five seconds. */
bool recent_has_metadata(const struct source *s, const char *key, const struct source_object *object,
			 const struct source_attributes *wanted);

#endif
