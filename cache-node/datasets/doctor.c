#include "cache-node/datasets/doctor.h"

#include <stdlib.h>
#include <sys/stat.h>

#include "cache-node/datasets/internal.h"
#include "cache-node/peer/sick_nodes.h"
#include "common/base/json.h"
#include "common/base/fd.h"
#include "common/base/lock.h"
#include "common/base/mem.h"
#include "common/base/quantity.h"
#include "common/cache_options.h"
#include "common/doctor/kernel.h"
#include "common/doctor/sizes.h"
#include "common/doctor/steps.h"

#define RUNS_MAX             4u
#define SICK_NODES_NAMED_MAX 3u

struct run {
	struct node_dataset *dataset;
	const struct source_caller *client;
	struct doctor_report report;
};

static bool is_unwanted(void *ctx)
{
	const struct run *run = ctx;

	return run->client->has_given_up(run->client->ctx) || dataset_is_stopped(run->dataset);
}

static const struct source_set *current_set(struct node_dataset *d)
{
	LOCK_GUARD(&d->lock);
	return d->set;
}

static void add_zones(struct run *run, const struct dataset *spec)
{
	uint64_t bytes = peers_cross_zone_bytes(run->dataset->all->config.peers, run->dataset->number);
	char text[16];

	if (!bytes)
		return;
	bytes_format(bytes, text);
	(void)doctor_add(&run->report, DOCTOR_ZONES, DOCTOR_WARNING,
			 spec->write.enabled ? "run the pods that share files in one zone"
					     : "set cache.placement: Zone, and run a cache node in each zone",
			 "this node has read %s from other zones, which clouds bill", text);
}

static void add_sick_node(void *report, const struct sick_node *node)
{
	(void)doctor_add(report, DOCTOR_PEERS, DOCTOR_WARNING, node->remedy, "node %s %s", node->name,
			 node->symptom);
}

/* The kubelet keeps a pod's /etc/hosts in its own directory. */
static bool is_on_kubelet_disk(struct cache *cache, size_t tier)
{
	struct stat hosts, file;
	CLEANUP(fd_close)
	int fd = getenv("KUBERNETES_SERVICE_HOST") ? cache_tier_test_file(cache, tier, &(uint64_t){0}) : -1;

	return fd >= 0 && fstat(fd, &file) == 0 && stat("/etc/hosts", &hosts) == 0 &&
	       file.st_dev == hosts.st_dev;
}

static void add_sizes(struct run *run)
{
	struct cache *cache = run->dataset->all->config.cache;
	struct cache_tier_stats tier;

	for (size_t i = 0; i < cache_tier_count(cache); i++) {
		cache_tier_stats_get(cache, i, &tier);
		if (tier.kind == CACHE_TIER_DISK && is_on_kubelet_disk(cache, i))
			doctor_add_keep_free(&run->report, tier.name,
					     run->dataset->all->config.options->keep_free_percent);
	}
	doctor_add_sizes(&run->report);
}

static void try_source(struct run *run, const struct source_set *set, size_t i)
{
	const struct dataset *spec = set->spec;
	const struct source_caller caller = {is_unwanted, run, 0};
	const struct doctor_target target = {.source = &spec->sources[i],
					     .writes = spec->write.enabled ? &spec->write.defaults : NULL,
					     .queue = spec->sync.queue,
					     .caller = &caller,
					     .has_snapshots = spec->snapshot_count != 0,
					     .gets_events = dataset_follows_events(spec)};
	CLEANUP(source_free) struct source *source = NULL;
	CLEANUP(source_free) struct source *queue = NULL;
	struct doctor_report *report = &run->report;
	struct err err = {0};

	report->source = i;
	report->row_count = 0;
	dataset_full_name(spec, report->dataset);
	(void)dataset_source_text(target.source, report->text, sizeof report->text);
	int r = sources_make_private(run->dataset, set, i, report->text, &source, &queue, &err);
	if (r)
		(void)doctor_add(report, DOCTOR_SETTINGS, DOCTOR_FAILED, "see the Dataset's status", "%s",
				 err_words(&err, r));
	else
		doctor_try_source(source, queue, &target, report);
	if (i == 0) {
		add_zones(run, spec);
		add_sizes(run);
		sick_nodes_each(run->dataset->all->config.peers, SICK_FOR_READS | SICK_FOR_WRITES,
				SICK_NODES_NAMED_MAX, add_sick_node, report);
	}
	const char *advice = node_dataset_sharing_advice(run->dataset);
	if (advice && !dataset_source_is_shared(spec, target.source, getenv))
		(void)doctor_add(report, DOCTOR_SHARING, DOCTOR_WARNING, advice,
				 "each node fetches for itself");
	if (i == 0 && !doctor_failed(report))
		doctor_add_kernel(report);
}

static int try_sources(struct node_dataset *d, const struct source_caller *caller, const char *leftovers,
		       cJSON **ret, struct err *err)
{
	const struct source_set *set = current_set(d);
	CLEANUP(json_free) cJSON *reports = cJSON_CreateArray();
	CLEANUP(mem_free) void *memory = mem_calloc(1, sizeof(struct run));
	struct run *run = memory;

	if (!run)
		return -ENOMEM;
	if (!set->spec->source_count)
		return err_set(
			err, -EINVAL, "a %s dataset has no store to check%s",
			set->spec->write.mode == WRITE_CACHE ? "Cache" : "Scratch",
			set->spec->snapshot_count
				? ""
				: "; without spec.snapshots, nothing can bring back its deleted files");
	run->dataset = d;
	run->client = caller;
	for (size_t i = 0; i < set->spec->source_count; i++) {
		if (is_unwanted(run))
			return -ECANCELED;
		try_source(run, set, i);
		if (leftovers)
			(void)doctor_add(
				&run->report, DOCTOR_CLEANUP, DOCTOR_WARNING,
				"if their writer is gone, remove them with larder leftovers --remove", "%s",
				leftovers);
		if (!json_put(reports, NULL, doctor_report_json(&run->report)))
			return -ENOMEM;
	}
	*ret = TAKE(reports);
	return 0;
}

int node_dataset_doctor(struct node_dataset *d, const struct source_caller *caller, const char *leftovers,
			cJSON **ret, struct err *err)
{
	static atomic_uint runs;

	int r = runs++ < RUNS_MAX
			? try_sources(d, caller, leftovers, ret, err)
			: err_set(err, -EBUSY, "too many checks are running on this node; try again later");
	runs--;
	return r;
}
