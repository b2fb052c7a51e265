/*
 * way_back - what people must type when their masters have no majority any more
 * (docs/design/masters.md). Pure.
 */
#ifndef COMMON_MASTER_WAY_BACK_H
#define COMMON_MASTER_WAY_BACK_H

#include <stdint.h>

#include "api/larder/v1/master.pb-c.h"

#define WAY_BACK_MAX 2048u

/* Of the masters that were seen so far, the one to go on from. Zeroed at first. */
struct way_best {
	bool any;
	uint64_t logged, logged_term;
};

/* Whether the master that said @g has a log that is more up to date (Ongaro and Ousterhout, "In Search of an Understandable
 * Consensus Algorithm", 5.4.1) than those before it; it is the best then. What it knows to be committed says less: a follower
 * hears of that after the client. */
bool way_back_is_better(const Larder__V1__GroupReply *g, struct way_best *best);

/* The words by which the group goes on from the disk of the master that said @g. Each command stands in brackets. */
void way_back(const Larder__V1__GroupReply *g, char out[WAY_BACK_MAX]);

/* The same for master @number with its state in @folder, where the others are not known. Returns @out. */
const char *way_back_from(uint64_t number, const char *folder, char out[WAY_BACK_MAX]);

#endif
