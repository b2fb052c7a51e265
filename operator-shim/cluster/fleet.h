/*
 * fleet - the nodes of the cache as the masters know them, with what each has reported last.
 *
 * Threads: one.
 */
#ifndef OPERATOR_SHIM_CLUSTER_FLEET_H
#define OPERATOR_SHIM_CLUSTER_FLEET_H

#include "api/larder/v1/node.pb-c.h"
#include "common/master/masters.h"
#include "operator-shim/cluster/store.h"

struct fleet_node {
	Larder__V1__ClusterNode *member;
	Larder__V1__StatusReply *report; /* NULL: none yet */
};

/* All zero is an empty one. */
struct fleet {
	struct fleet_node *nodes; /* by name */
	size_t count, live;
	uint64_t life, turn;
	int64_t began_ns; /* since 1970: what workers counted before, a former operator has */
	bool is_known;    /* the masters have answered once */
	bool has_news;    /* of nodes; whoever deals with it takes this back */
	bool has_waited; /* one round, for the node of a report to be known: it may as well have been removed */
};

/* Frees what it holds. */
void fleet_done(struct fleet *f);

/* Asks the masters. What a change is about becomes due in @store, whose memos get the bytes that were read since. 0, or an error
 * with words. */
MUST_CHECK int fleet_refresh(struct fleet *f, struct masters *m, struct store *store, struct err *err);

/* NULL: the masters do not know it; it says nothing of that dataset. Borrowed until the next refresh. */
const struct fleet_node *fleet_find(const struct fleet *f, const char *node);
const Larder__V1__DatasetStatus *fleet_dataset(const struct fleet_node *n, const struct key *dataset);

#endif
