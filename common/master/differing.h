/*
 * differing - whether the replicas of the masters disagree, and what users are told then.
 */
#ifndef COMMON_MASTER_DIFFERING_H
#define COMMON_MASTER_DIFFERING_H

#include "api/larder/v1/master.pb-c.h"

#define MASTERS_DIFFER "the state differs between masters"

/* Whether the master that sent @g differs from another, in the registry or in a data group. */
static inline bool master_differs(const Larder__V1__GroupReply *g)
{
	for (size_t i = 0; i < g->n_data_groups; i++)
		if (g->data_groups[i]->differs_from)
			return true;
	return g->differs_from != 0;
}

#endif
