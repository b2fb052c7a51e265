/*
 * admission - rate limit of the certificate port, whose callers are not yet authenticated. Pure; the caller serializes calls.
 *
 * All callers share one token bucket. When it is empty, a second one admits each address once per ADMISSION_QUIET_NS, so that a
 * caller that floods the port cannot lock out the others.
 */
#ifndef METADATA_CA_ADMISSION_H
#define METADATA_CA_ADMISSION_H

#include <stdint.h>

#define ADMISSION_BURST_S  10 /* a bucket holds this many seconds of its rate */
#define ADMISSION_QUIET_NS INT64_C(5000000000)
#define ADMISSION_HOSTS    512 /* remembered addresses */

/* Zero-initialize and set .per_second. */
struct admission {
	uint32_t per_second;
	int64_t shared_ns, reserve_ns; /* theoretical arrival times (GCRA, ITU-T I.371) */
	struct admission_host {
		uint64_t id;
		int64_t quiet_until_ns;
	} hosts[ADMISSION_HOSTS];
};

/* Whether to handle a request from @host, a hash of the caller's address without its port. */
bool admission_allows(struct admission *a, uint64_t host, int64_t now_ns);

#endif
