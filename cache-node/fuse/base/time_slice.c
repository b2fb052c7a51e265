#include "cache-node/fuse/base/time_slice.h"

#include <sched.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/base/clock.h"

void request_short_time_slice(void)
{
	struct {
		uint32_t size, policy;
		uint64_t flags;
		int32_t nice;
		uint32_t priority;
		uint64_t runtime_ns, deadline_ns, period_ns;
	} attr = {0}; /* struct sched_attr */

	if (syscall(SYS_sched_getattr, 0, &attr, sizeof attr, 0) != 0 || attr.policy != SCHED_OTHER)
		return;
	attr.runtime_ns = NS_PER_MS / 4;
	(void)syscall(SYS_sched_setattr, 0, &attr, 0);
}
