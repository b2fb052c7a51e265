/*
 * rates - the limits that a Dataset sets on a source's requests and bytes. A limit delays calls, and must not make one time out.
 *
 * Threads: any. Times are CLOCK_MONOTONIC.
 */
#ifndef COMMON_SOURCE_RATES_H
#define COMMON_SOURCE_RATES_H

#include "common/source/source.h"

enum source_rate { RATE_REQUESTS, RATE_DOWNLOAD, RATE_UPLOAD, SOURCE_RATES };

/* Takes @units, and returns when they may be used: @now_ns, or later. Without limits it takes no lock. */
int64_t source_rate_take(struct source *s, enum source_rate rate, int64_t now_ns, uint64_t units);

/* How many bytes to take at once, at most @len, so that all transfers get a turn every few seconds. */
size_t source_rate_step(struct source *s, enum source_rate rate, size_t len);

/* Takes @units, and sleeps until they may be used. Returns how long that took; -ECANCELED once @is_canceled returns true. */
int64_t source_rate_wait(struct source *s, enum source_rate rate, uint64_t units,
			 bool (*is_canceled)(void *ctx), void *ctx);

/* The store works, and a limit holds its requests back until @until_ns. */
void source_note_limited(struct source *s, enum source_rate rate, int64_t until_ns);

/* The latest such time; 0 if there is none. Whoever waits for the source counts its timeout from then. */
int64_t source_limited_until_ns(const struct source *s);

/* For how long the store has answered no request, while some wait for it; 0 if none does. */
int64_t source_silence_ns(const struct source *s, int64_t now_ns);

/* Gives @s the limits of @from. */
void source_rates_copy(struct source *s, struct source *from);

#endif
