/*
 * time_slice - the scheduling of threads that answer FUSE requests.
 */
#ifndef CACHE_NODE_FUSE_BASE_TIME_SLICE_H
#define CACHE_NODE_FUSE_BASE_TIME_SLICE_H

/* Readers often keep all CPUs busy. From Linux 6.12, a thread with a shorter time slice preempts them when it wakes, instead of
 * waiting for theirs to end. It gets no more CPU time for that. */
void request_short_time_slice(void);

#endif
