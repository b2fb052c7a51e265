/*
 * load_window - how much jobs may have in flight while readers fetch (docs/design/fetching.md). Pure; the owner locks.
 *
 * It learns how long the readers' fetches take beside almost no load, by origin and size. The window grows while most fetches
 * stay near that time, and shrinks otherwise.
 */
#ifndef CACHE_NODE_CACHE_FILL_LOAD_WINDOW_H
#define CACHE_NODE_CACHE_FILL_LOAD_WINDOW_H

#include <stdint.h>

#define LOAD_WINDOW_MIN (UINT64_C(1) << 20)
#define LOAD_WINDOW_COST_MIN \
	(UINT64_C(64) << 10) /* a smaller request still occupies a connection and the store */
#define LOAD_WINDOW_BASELINES 64

/* The usual time of one kind of fetch beside almost no load. */
struct load_window_baseline {
	uint64_t kind;
	int64_t took_ns;  /* the mean of recent samples */
	uint32_t samples; /* in that mean; 0: the entry is free */
};

/* Zeroed at first. */
struct load_window {
	uint64_t extra;         /* the window is this much above LOAD_WINDOW_MIN */
	uint64_t running;       /* cost of the jobs' fetches in flight */
	uint64_t peak;          /* of `running` in this round */
	int64_t round_ns;       /* when this round began */
	int32_t votes;          /* fast fetches less slow ones, in this round */
	uint32_t good_rounds;   /* in a row */
	uint32_t next_baseline; /* the entry to replace next */
	struct load_window_baseline baselines[LOAD_WINDOW_BASELINES];
};

/* A reader's fetch that succeeded. */
struct load_window_sample {
	uint64_t origin; /* equal for fetches whose times are comparable */
	uint64_t bytes;
	int64_t took_ns;
	uint64_t beside; /* load_window.running when it started */
};

/* A job's fetch of @bytes starts. Returns its cost. */
uint64_t load_window_take(struct load_window *t, uint64_t bytes);

/* A job's fetch of that @cost ended. */
void load_window_give(struct load_window *t, uint64_t cost);

/* Bytes that jobs may still start to fetch. */
uint64_t load_window_room(const struct load_window *t);

/* Adjusts the window, at most once in the time that the fetch took. */
void load_window_observe(struct load_window *t, const struct load_window_sample *s, int64_t now_ns);

#endif
