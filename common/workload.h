/*
 * workload - counts what each workload causes on this node (docs/design/tenants.md).
 *
 * A thread that serves a request names its caller by a number, which costs one store. Only a request that reaches a store or a
 * peer, or that writes, claims an entry for that caller, and only then is its name looked up. The tables have fixed sizes.
 *
 * Threads: any, under any lock.
 */
#ifndef COMMON_WORKLOAD_H
#define COMMON_WORKLOAD_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/attr.h"

#define WORKLOAD_ROWS_MAX 256u /* beyond, the one that has been idle longest becomes part of WORKLOAD_OTHER */
#define WORKLOAD_NAMESPACES_MAX 128u /* with totals of their own */
#define WORKLOAD_OTHER          "(other)"

enum workload_counter {
	WORKLOAD_STORE_BYTES, /* also those that a peer fetched for it */
	WORKLOAD_STORE_REQUESTS,
	WORKLOAD_PEER_BYTES,
	WORKLOAD_PEER_REQUESTS,
	WORKLOAD_WRITTEN_BYTES,
	WORKLOAD_COUNTERS
};

struct workload_name {
	char namespace_[64]; /* of the pod or the access key; "": it has none */
	char name[80];
	char dataset[128]; /* namespace/name */
};

struct workload_row {
	struct workload_name of;
	uint64_t counters[WORKLOAD_COUNTERS];
};

/* For whom this thread works: a number for the pair of a caller and a dataset; 0: nobody. */
extern thread_local uint64_t workload_current;
/* The caller whose name this thread should look up. Only workload.c uses it; the simulator needs its address. */
extern thread_local uint64_t workload_unnamed;

static inline void workload_restore(const uint64_t *outer)
{
	workload_current = *outer;
}

/* Sets workload_current until the end of the block. */
#define WORKLOAD_SCOPE(caller)                                                                               \
	__attribute__((cleanup(workload_restore), unused)) const uint64_t outer_workload = workload_current; \
	workload_current = (caller)

/* Returns workload_current, which is about to cause work. */
uint64_t workload_claim(void);

/* Whether the current caller was claimed on this thread and needs workload_set_name(). True once, and again every few seconds,
 * because thread ids are reused. */
MUST_CHECK bool workload_needs_name(void);
void workload_set_name(const struct workload_name *name);

/* In its place, for the name of a process, which exec() may be about to change. The next few claims ask for it again,
 * until it changes or the process writes. */
void workload_set_program_name(const struct workload_name *name, bool is_writing);

/* In its place, if the name could not be found. One that was found a moment ago stays. */
void workload_set_unknown_name(const struct workload_name *name);

/* Does nothing for the caller 0. */
void workload_charge(uint64_t caller, enum workload_counter counter, uint64_t amount);

/* Copies the rows, or the totals of the namespaces, which never fall. A row without a namespace counts for that of its dataset.
 * They return how many there are. */
size_t workload_rows(struct workload_row ret[WORKLOAD_ROWS_MAX]);
size_t workload_namespaces(struct workload_row ret[WORKLOAD_NAMESPACES_MAX]);

/* The length of a pod's name without what its controller has appended: "train-5d8f7c9b6d-x7k2p" and "train-3" are both "train".
 * Pure. */
size_t workload_owner_length(const char *pod);

#endif
