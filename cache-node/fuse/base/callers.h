/*
 * callers - tells common/workload.h who has sent a FUSE request.
 */
#ifndef CACHE_NODE_FUSE_BASE_CALLERS_H
#define CACHE_NODE_FUSE_BASE_CALLERS_H

#include "common/workload.h"
#include "csi-driver/mounter_client.h"

/* For workload_current. Linux has at most 2^22 thread ids. */
static inline uint64_t fuse_caller(const uint8_t session[MOUNTER_SESSION_BYTES], uint32_t thread)
{
	uint64_t id;

	__builtin_memcpy(&id, session, sizeof id);
	return (id | 1) << 22 ^ thread;
}

/* Asks the mounter for the name of the current caller, @thread, and sets it. It may take a second, so no lock may be held. */
void fuse_name_caller(struct mounter_client *mounter, const uint8_t *session, const char *dataset,
		      uint32_t thread, bool is_writing);

#endif
