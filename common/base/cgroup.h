/*
 * cgroup - the limits of this process's control group.
 */
#ifndef COMMON_BASE_CGROUP_H
#define COMMON_BASE_CGROUP_H

#include <stdint.h>

/* The first number in a file of the @controller, whose name differs between the versions of cgroups. UINT64_MAX: no limit. */
uint64_t cgroup_limit(const char *controller, const char *v1_file, const char *v2_file);

#endif
