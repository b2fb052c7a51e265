/*
 * sizes - whether the chart's values fit a node: its disks, and the limits that keep it from its speed.
 */
#ifndef COMMON_DOCTOR_SIZES_H
#define COMMON_DOCTOR_SIZES_H

#include "common/doctor/report.h"

struct doctor_sizes {
	unsigned cpus;
	uint64_t cpu_request, cpu_limit;     /* thousandths of a CPU; 0: unknown, or none */
	uint64_t machine_bytes, limit_bytes; /* of memory: all, and what the pod may use beside a DRAM tier */
	uint64_t buffer_bytes;
	bool has_set_buffers; /* they do not follow the node */
};

/* These four are pure, and add a warning for each thing that is worth a change. */
void doctor_judge_limits(struct doctor_report *r, const struct doctor_sizes *s);

/* Of a local disk that is no tier, on a node whose disk tiers have @cache_bytes. @is_offered: it matches node.localDisks. */
void doctor_judge_unused_disk(struct doctor_report *r, const char *path, uint64_t bytes, bool is_offered,
			      uint64_t cache_bytes);

/* Of a tier of a fixed size. */
void doctor_judge_tier(struct doctor_report *r, const char *path, uint64_t bytes, uint64_t file_system_bytes);

/* Whether staged writes can fill a file system that the cache shares with the kubelet so far that pods are evicted. */
void doctor_add_keep_free(struct doctor_report *r, const char *tier, unsigned keep_free_percent);

/* Keeps a copy of the rows of @r as what is known of this node, which the other adds to a report. Any thread. */
void doctor_note_sizes(const struct doctor_report *r);
void doctor_add_sizes(struct doctor_report *r);

#endif
