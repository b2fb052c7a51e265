#include "common/base/cpus.h"

#include <sched.h>
#include <stdatomic.h>

static atomic_uint configured_cpus;

unsigned cpus_available(void)
{
	unsigned configured = atomic_load(&configured_cpus);
	cpu_set_t set;

	if (configured)
		return configured;
	/* The call fails only on a machine with more CPUs than the set holds. */
	return sched_getaffinity(0, sizeof set, &set) == 0 ? (unsigned)CPU_COUNT(&set) : CPU_SETSIZE;
}

void cpus_override(unsigned count)
{
	atomic_store(&configured_cpus, count);
}

unsigned thread_number(void)
{
	static atomic_uint threads;
	static thread_local unsigned number;

	if (!number)
		number = atomic_fetch_add(&threads, 1) + 1;
	return number;
}
