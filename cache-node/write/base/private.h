/*
 * private - the state of the part `base`.
 */
#ifndef CACHE_NODE_WRITE_BASE_PRIVATE_H
#define CACHE_NODE_WRITE_BASE_PRIVATE_H

#include "cache-node/write/base/base.h"

#define EVENT_COUNT 256u

struct volume_base {
	pthread_mutex_t lock; /* a leaf; guards the rest */

	_Atomic uint64_t signals; /* their count */
	struct event {
		pthread_cond_t wake;
		uint64_t last_signal;
	} events[EVENT_COUNT];

	pthread_cond_t wake; /* for the volume's thread */
	int64_t poll_at_ns, claim_at_ns;
	unsigned upload_count, ending_count;
	struct background_job {
		struct work_item work;
		struct volume *volume;
		enum { JOB_UNWANTED, JOB_WANTED, JOB_URGENT } demand;
		bool running;
		int64_t earliest_ns, latest_ns;
	} jobs[JOB_COUNT];

	struct log_pace warnings;
	struct err failure; /* the last one of volume_fail(), */
	int64_t failure_ns; /* and its time */
};

#endif
