#include "cache-node/fuse/signals.h"

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/fd.h"
#include "common/base/mem.h"

#define STATUS_BYTES (1u << 20) /* a process may be in 65,536 groups */

#define BIT_OF(signal) (UINT64_C(1) << ((signal)-1))

/* What does not end a process by default: signal(7). */
#define HARMLESS                                                                                   \
	(BIT_OF(SIGCHLD) | BIT_OF(SIGCONT) | BIT_OF(SIGURG) | BIT_OF(SIGWINCH) | BIT_OF(SIGSTOP) | \
	 BIT_OF(SIGTSTP) | BIT_OF(SIGTTIN) | BIT_OF(SIGTTOU))

static uint64_t signals(const char *status, const char *field)
{
	const char *at = strstr(status, field);

	return at ? strtoull(at + strlen(field), NULL, 16) : 0;
}

bool signal_is_fatal(pid_t thread)
{
	CLEANUP(free_str) char *status = NULL;
	char path[32];
	size_t len;

	(void)snprintf(path, sizeof path, "/proc/%d/status", (int)thread);
	if (fd_read_file(AT_FDCWD, path, STATUS_BYTES, &status, &len) != 0)
		return false;
	uint64_t pending = signals(status, "\nSigPnd:") | signals(status, "\nShdPnd:");
	uint64_t borne = signals(status, "\nSigBlk:") | signals(status, "\nSigIgn:") |
			 signals(status, "\nSigCgt:") | HARMLESS;
	return (pending & ~borne) != 0;
}
