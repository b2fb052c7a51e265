/*
 * empty - a source without objects, for cache objects that are filled in another way.
 */
#ifndef COMMON_SOURCE_EMPTY_H
#define COMMON_SOURCE_EMPTY_H

#include "common/source/source.h"

/* It lives as long as the process. Every read fails at once with -ENOENT; it can neither list nor stat. */
struct source *source_empty(void);

#endif
