#include "cache-node/worker/sizing.h"

#include <stdlib.h>

#include "common/base/cgroup.h"
#include "common/base/cpus.h"
#include "common/base/disk_size.h"
#include "common/base/escape.h"
#include "common/base/mem.h"
#include "common/base/meminfo.h"
#include "common/doctor/sizes.h"
#include "common/message.h"

#define QUOTA_US_PER_MILLICPU 100 /* with the kubelet's period of 100 ms */

static void judge_limits(struct doctor_report *report, const struct node_config *c)
{
	uint64_t quota_us = cgroup_limit("cpu", "cpu.cfs_quota_us", "cpu.max");
	const char *request = getenv("LARDER_CPU_REQUEST");

	doctor_judge_limits(
		report, &(struct doctor_sizes){
				.cpus = cpus_available(),
				.cpu_request = request ? strtoull(request, nullptr, 10) : 0,
				.cpu_limit = quota_us == UINT64_MAX ? 0 : quota_us / QUOTA_US_PER_MILLICPU,
				.machine_bytes = meminfo_total(),
				.limit_bytes = c->memory_limit,
				.buffer_bytes = c->memory_bytes,
				.has_set_buffers = c->has_set_memory});
}

/* Returns the size of all. */
static uint64_t judge_tiers(struct doctor_report *report, const struct node_config *c, const int *tier_fds)
{
	bool has_local_disk = false;
	uint64_t bytes = 0;

	for (size_t i = 0; i < c->disk_count; i++) {
		const struct node_disk *d = &c->disks[i];

		has_local_disk |= d->own_path != nullptr;
		bytes += node_config_disk_bytes(c, i, tier_fds[i]);
		if (!d->percent && !has_local_disk)
			doctor_judge_tier(report, d->path, d->bytes_max,
					  disk_size_resolve(0, 100, tier_fds[i]));
	}
	return bytes;
}

bool sizing_look(const struct node_config *c, const int *tier_fds, struct mounter_client *mounter)
{
	CLEANUP(mem_free)
	void *report = node_config_seeks_disks(c) ? mem_calloc(1, sizeof(struct doctor_report)) : nullptr;
	struct mounter_disk disks[MOUNTER_DISKS_MAX];
	bool has_news = false;

	if (!report)
		return false;
	judge_limits(report, c);
	uint64_t cache_bytes = judge_tiers(report, c, tier_fds);
	for (int i = 0, count = mounter_disks(mounter, disks); i < count; i++) {
		bool is_wanted = node_config_wants_disk(c, disks[i].path);

		if (node_config_find_disk(c, disks[i].path) < c->disk_count)
			continue;
		doctor_judge_unused_disk(report, disks[i].path, disks[i].bytes, is_wanted, cache_bytes);
		has_news |= is_wanted && disks[i].is_offered;
	}
	doctor_note_sizes(report);
	return has_news;
}

bool sizing_needs_fallback(const struct node_config *c, struct cache *cache)
{
	bool has_fallback = false;

	for (size_t i = 0; c->shrinks_fallback && i < c->disk_count; i++) {
		struct cache_tier_stats stats;

		cache_tier_stats_get(cache, i, &stats);
		if (c->disks[i].own_path && !stats.failed && !stats.read_only)
			return false;
		has_fallback |= c->disks[i].is_fallback;
	}
	return has_fallback;
}

void sizing_describe(Larder__V1__NodeStatus *status)
{
	CLEANUP(mem_free) void *memory = mem_alloc(sizeof(struct doctor_report));
	struct doctor_report *report = memory;

	if (!report)
		return;
	report->row_count = 0;
	doctor_add_sizes(report);
	status->advice =
		report->row_count ? mem_calloc(report->row_count, sizeof(Larder__V1__Advice *)) : nullptr;
	for (size_t i = 0; status->advice && i < report->row_count; i++) {
		Larder__V1__Advice advice = LARDER__V1__ADVICE__INIT;

		advice.message = escape_printable(report->rows[i].detail);
		advice.remedy = escape_printable(report->rows[i].remedy);
		status->advice[status->n_advice] = message_copy(&advice.base);
		status->n_advice += status->advice[status->n_advice] != nullptr;
	}
}
