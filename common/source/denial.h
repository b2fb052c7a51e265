/*
 * denial - whether a store is denying a source's requests now, as opposed to how often it has (source_stats.denied).
 */
#ifndef COMMON_SOURCE_DENIAL_H
#define COMMON_SOURCE_DENIAL_H

#include <stdint.h>

struct source;

/* The monotonic time of the latest denial; 0 if there was none, or an operation has been granted since. Any thread. */
int64_t source_denied_ns(struct source *s);

/* Forgets that denial, because the credentials have changed. Any thread. */
void source_denial_forget(struct source *s);

#endif
