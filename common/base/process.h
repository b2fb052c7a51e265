/*
 * process - ending a process that is named by a pidfd, so that a recycled pid is never hit; and what a server does to its own.
 */
#ifndef COMMON_BASE_PROCESS_H
#define COMMON_BASE_PROCESS_H

#include <sys/types.h>

#include "common/base/attr.h"

/* A descriptor of process @pid, close-on-exec, owned by the caller; -errno, -ESRCH when there is none. */
MUST_CHECK int process_open(pid_t pid);

/* Sends SIGTERM, waits up to @timeout_ms, then kills and waits. Takes @pidfd. 0, also when it had ended already; -ETIMEDOUT when
 * even SIGKILL did not end it within some seconds; -errno. A child of the caller is not reaped. */
MUST_CHECK int process_stop(int pidfd, int timeout_ms);

/* As many descriptors as it may have, no core file (keys and tokens must not land on a disk), no new privileges. */
void process_limit(void);

/* That, and SIGPIPE is ignored, SIGTERM and SIGINT are blocked: before any thread is made. Returns a descriptor that tells those
 * two. */
MUST_CHECK int process_become_server(void);

#endif
