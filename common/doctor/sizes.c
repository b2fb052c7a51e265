#include "common/doctor/sizes.h"

#include <string.h>

#include "common/base/lock.h"
#include "common/base/quantity.h"

#define MIB              (UINT64_C(1) << 20)
#define GIB              (UINT64_C(1) << 30)
#define LARGE_CPUS       32u
#define BUSY_CPUS        8u /* that Larder can use on a fast network */
#define LARGE_DISK_BYTES (100 * GIB)
#define NOTED_MAX        12u

static struct {
	pthread_mutex_t lock;
	struct doctor_row rows[NOTED_MAX];
	size_t count;
} noted = {.lock = PTHREAD_MUTEX_INITIALIZER};

static void judge_buffers(struct doctor_report *r, const struct doctor_sizes *s)
{
	uint64_t wanted = MIN(MIN(s->cpus, 256u) * (32 * MIB), s->machine_bytes / 16);
	char remedy[sizeof r->rows->remedy], size[16];

	if (wanted < 512 * MIB || s->buffer_bytes > wanted / 2 ||
	    (!s->has_set_buffers && s->limit_bytes / 4 >= wanted))
		return;
	bytes_format(s->buffer_bytes, size);
	if (s->has_set_buffers)
		(void)snprintf(remedy, sizeof remedy, "set node.buffers to auto or %lluMi",
			       (unsigned long long)(wanted / MIB));
	else
		(void)snprintf(remedy, sizeof remedy, "set node.memory to %lluGi",
			       (unsigned long long)((4 * wanted + GIB - 1) / GIB));
	(void)doctor_add(r, DOCTOR_SIZES, DOCTOR_WARNING, remedy,
			 "this node has %u CPUs, but only %s of buffers, which slows cold reads", s->cpus,
			 size);
}

void doctor_judge_limits(struct doctor_report *r, const struct doctor_sizes *s)
{
	char remedy[sizeof r->rows->remedy];

	judge_buffers(r, s);
	if (s->cpu_limit && s->cpu_limit < MIN(s->cpus, BUSY_CPUS) * UINT64_C(1000))
		(void)doctor_add(r, DOCTOR_SIZES, DOCTOR_WARNING, "remove node.resources.limits.cpu",
				 "a CPU limit of %llum throttles reads on this node with %u CPUs",
				 (unsigned long long)s->cpu_limit, s->cpus);
	if (s->cpus < LARGE_CPUS || !s->cpu_request || s->cpu_request >= 1000)
		return;
	(void)snprintf(
		remedy, sizeof remedy,
		"set node.cpu to %u and node.buffers to %lluMi, in node.pools if other nodes are smaller",
		MIN(s->cpus / 16, BUSY_CPUS), (unsigned long long)(s->buffer_bytes / MIB));
	(void)doctor_add(
		r, DOCTOR_SIZES, DOCTOR_WARNING, remedy,
		"Larder requests only %llum of this node's %u CPUs, so reads slow down while pods keep them busy",
		(unsigned long long)s->cpu_request, s->cpus);
}

void doctor_judge_unused_disk(struct doctor_report *r, const char *path, uint64_t bytes, bool is_offered,
			      uint64_t cache_bytes)
{
	char remedy[sizeof r->rows->remedy], size[16];
	int len = (int)strlen(path), stem = len;

	bytes_format(bytes, size);
	if (is_offered) {
		(void)doctor_add(r, DOCTOR_SIZES, DOCTOR_WARNING,
				 "if this lasts, see the log of this node's larder-node",
				 "the local disk %s (%s) matches node.localDisks, but is not in use", path,
				 size);
		return;
	}
	if (!cache_bytes ||
	    bytes < MIN(LARGE_DISK_BYTES, cache_bytes)) /* a node without disks is so on purpose */
		return;
	/* The disks of a machine differ in a number. The first directory cannot have a wildcard. */
	while (strchr(path + 1, '/') && strchr("0123456789", path[stem - 1]))
		stem--;
	(void)snprintf(remedy, sizeof remedy, "to cache on it, set node.localDisks to %.*s%s", MIN(stem, 200),
		       path, stem < len ? "*" : "");
	(void)doctor_add(r, DOCTOR_SIZES, DOCTOR_WARNING, remedy, "the local disk %s (%s) is unused", path,
			 size);
}

void doctor_judge_tier(struct doctor_report *r, const char *path, uint64_t bytes, uint64_t file_system_bytes)
{
	char size[16], whole[16];

	bytes_format(bytes, size);
	bytes_format(file_system_bytes, whole);
	if (file_system_bytes >= 5 * LARGE_DISK_BYTES && bytes < file_system_bytes / 10)
		(void)doctor_add(r, DOCTOR_SIZES, DOCTOR_WARNING, "set its size in node.disks to 50%",
				 "the cache in %.200s has only %s of a file system of %s", path, size, whole);
}

void doctor_note_sizes(const struct doctor_report *r)
{
	LOCK_GUARD(&noted.lock);
	noted.count = MIN(r->row_count, NOTED_MAX);
	memcpy(noted.rows, r->rows, noted.count * sizeof *r->rows);
}

void doctor_add_sizes(struct doctor_report *r)
{
	LOCK_GUARD(&noted.lock);
	for (const struct doctor_row *row = noted.rows; row < noted.rows + noted.count; row++)
		(void)doctor_add(r, row->step, row->finding, row->remedy, "%s", row->detail);
}

/* Staging leaves three quarters of keepFree, and a kubelet evicts below 15% if images are on the same file system. */
void doctor_add_keep_free(struct doctor_report *r, const char *tier, unsigned keep_free_percent)
{
	if (keep_free_percent < 20)
		(void)doctor_add(
			r, DOCTOR_SIZES, DOCTOR_WARNING, "set node.keepFree to 20 or more",
			"%.200s is on the kubelet's file system, and with keepFree %u Larder can cause pods to be evicted",
			tier, keep_free_percent);
}
