/*
 * profiled - names FUSE requests for `larder profile`.
 */
#ifndef CACHE_NODE_FUSE_BASE_PROFILED_H
#define CACHE_NODE_FUSE_BASE_PROFILED_H

#include "cache-node/profile/profile.h"

struct fuse_in_header;

/* Whether @in is a call of a program to a dataset that is being recorded. Test profile_is_on first. */
bool fuse_is_profiled(const char *dataset, const struct fuse_in_header *in);

/* Makes such a request, whose node has @path, the thread's current operation. Its name, if any, follows @arg_bytes. */
void fuse_profile_begin(const char *dataset, const struct fuse_in_header *in, size_t arg_bytes,
			const char *path);

#endif
