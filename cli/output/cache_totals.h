/*
 * cache_totals - the hit ratio and the evictions of a Cache volume, as both status commands show them.
 */
#ifndef CLI_OUTPUT_CACHE_TOTALS_H
#define CLI_OUTPUT_CACHE_TOTALS_H

#include <stdio.h>

#include "api/larder/v1/types.pb-c.h"

/* Indented lines; none for totals that are 0. */
void cache_totals_print(FILE *out, const Larder__V1__WriteStatus *w);

#endif
