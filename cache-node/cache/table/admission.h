/*
 * admission - decides how reads keep an object: whole, in stripes, as a spare copy, or not at all.
 */
#ifndef CACHE_NODE_CACHE_TABLE_ADMISSION_H
#define CACHE_NODE_CACHE_TABLE_ADMISSION_H

#include "cache-node/cache/table/object.h"

/* Sets the route of @o, and whether it is streamed or spare, by @spec. After object_lookup(), under no lock. */
void admission_apply(struct cache_object *o, const struct cache_object_spec *spec);

/* Remembers how much was read of an object that stops being live. Under table.lock. */
void admission_note_reads(struct cache_object *o);

/* Whether an absent object would take only free space, or space whose content is long unused. */
bool admission_is_free(struct cache_object *o);

#endif
