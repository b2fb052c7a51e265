/*
 * load - clients that read and write registers (clients.c), nodes that beat and watch (fleet.c), a builder (heads.c).
 * What they find is printed as JSON. Times are those of CLOCK_MONOTONIC, which all processes of a machine share.
 */
#ifndef BENCH_LOAD_LOAD_H
#define BENCH_LOAD_LOAD_H

#include <signal.h>

#include "bench/load/channel.h"
#include "bench/load/dialect.h"
#include "common/base/clock.h"

#define SERVERS_MAX 8u
#define SWEEP_NS    (5 * NS_PER_MS) /* between two looks at who waits */

/* As common/master does. */
#define TRY_MS       2000u
#define PAUSE_MIN_NS (20 * NS_PER_MS)
#define PAUSE_MAX_NS (500 * NS_PER_MS)

struct load {
	struct wires wires;
	const volatile sig_atomic_t *ends;    /* set when it shall come to its end */
	const char *servers[SERVERS_MAX + 1]; /* who leads should be the first; ended by NULL */
	const char *identity;
	uint32_t server_count;
	uint64_t seed;
	uint64_t try_ms; /* for one answer */

	const struct dialect *dialect;
	const char *space;
	uint64_t clients, connections; /* the second to each server */
	uint64_t hot, cold;            /* keys; where there are hot ones, they get half of all */
	uint64_t reads;                /* percent of all */
	uint64_t bytes;                /* of a value */
	uint64_t rate;                 /* a second, of all; 0: no limit */
	uint64_t ms, count;            /* it ends after so long, or so many; 0: no limit */
	bool in_order;                 /* cold keys one after the other */
	bool anywhere;                 /* reads go to any server */
	const char *history;           /* a file for it (docs/design/master-tests.md); NULL: none */

	uint64_t nodes, heads;
	const char *authority, *domain; /* as identity_of_nodes() takes them */
};

/* Each client asks, waits for the answer and asks again. A write is sent until it is acknowledged, a read once. With a history all
 * keys are read at the end. Prints one line. 0, or a negative code with words. */
MUST_CHECK int clients_run(struct load *l, struct err *err);

/* Each node has its own certificate and connections; it registers, beats, and watches datasets, jobs and quotas. A version whose
 * `config` is the time at which it was asked for tells how long it took to come. Prints a line four times a second. As above. */
MUST_CHECK int fleet_run(struct load *l, struct err *err);

/* Makes the first versions of the dataset k0, as a node; their `config` is as the nodes above want it. As above. */
MUST_CHECK int heads_run(const struct load *l, struct err *err);

#endif
