/*
 * signals - what /proc says about the signals of a caller, which FUSE does not name. Threads: any.
 */
#ifndef CACHE_NODE_FUSE_SIGNALS_H
#define CACHE_NODE_FUSE_SIGNALS_H

#include <stdbool.h>
#include <sys/types.h>

/* Whether a signal is pending that will end the process of @thread. False also where that cannot be seen. */
bool signal_is_fatal(pid_t thread);

#endif
