#include "cache-node/fuse/base/callers.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "common/base/clock.h"

#define PAUSE_NS (10 * NS_PER_S) /* after the mounter has kept a request waiting */

void fuse_name_caller(struct mounter_client *mounter, const uint8_t *session, const char *dataset,
		      uint32_t thread, bool is_writing)
{
	static _Atomic int64_t resume_ns;
	struct workload_name name = {.name = "(unknown)"};
	char text[320] = "";

	if (mounter && thread && clock_mono_ns() >= resume_ns &&
	    mounter_thread_workload(mounter, session, thread, text, sizeof text) == -ETIMEDOUT)
		resume_ns = clock_mono_ns() + PAUSE_NS;
	const char *slash = strchr(text, '/');
	if (slash && slash[1]) {
		size_t len = slash > text ? workload_owner_length(slash + 1) : strlen(slash + 1);
		(void)snprintf(name.namespace_, sizeof name.namespace_, "%.*s", (int)(slash - text), text);
		(void)snprintf(name.name, sizeof name.name, "%.*s", (int)len, slash + 1);
	}
	for (char *p = name.name; *p; p++) /* a program chooses its own name */
		if (*p < ' ' || *p > '~')
			*p = '_';
	(void)snprintf(name.dataset, sizeof name.dataset, "%.127s", dataset);
	if (!slash || !slash[1])
		workload_set_unknown_name(&name);
	else if (slash == text)
		workload_set_program_name(&name, is_writing);
	else
		workload_set_name(&name);
}
