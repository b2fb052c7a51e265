/*
 * cpus - how many CPUs this process may run on, for sizing thread pools and sharding locks.
 */
#ifndef COMMON_BASE_CPUS_H
#define COMMON_BASE_CPUS_H

#define CPUS_MAX 1024u

/* The CPUs in the affinity mask, unless cpus_override() set another number. */
unsigned cpus_available(void);

/* Makes cpus_available() return @count, or with 0 the real number. Call it before any thread pool starts. */
void cpus_override(unsigned count);

/* A number that is fixed for the calling thread, to choose a shard with. Threads are numbered in the order of their first call. */
unsigned thread_number(void);

#endif
