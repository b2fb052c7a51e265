#include "cache-node/write/report.h"

#include "cache-node/datasets/warning.h"
#include "cache-node/peer/sick_nodes.h"
#include "cache-node/write/volumes.h"
#include "common/base/mem.h"

/* Every write of another dataset changes the share of a group. Rounding keeps that from changing every Dataset's status. */
#define SHARE_STEP_BYTES (UINT64_C(32) << 20)

#define SICK_NODES_NAMED_MAX 3u

static void describe_metadata(struct volume *v, Larder__V1__WriteStatus *status)
{
	uint64_t limit = volume_metadata_limit(v);
	bool is_large_share = limit != client_metadata_quota(v) && limit > 8 * SHARE_STEP_BYTES;

	status->free_files = volume_free_files(v);
	status->metadata_used = volume_totals(v).metadata_bytes;
	status->metadata_allowed = is_large_share ? limit - limit % SHARE_STEP_BYTES : limit;
	status->metadata_full = limit && !status->free_files;
}

static void describe(struct volume *v, Larder__V1__WriteStatus *status)
{
	uint64_t used, files;

	volume_space(v, &used, &status->free_bytes, &files);
	status->staged_bytes = volume_totals(v).staged_bytes;
	describe_metadata(v, status);
	repair_describe(v, status);
	status->hidden_directories = volume_totals(v).hidden;
	status->quiet_conflicts = volume_totals(v).quiet_conflicts;
	status->marked_directories = volume_totals(v).markers;
	char *lost = !status->last_error[0] && volume_has_lost_predecessor(v) ? mem_strdup(VOLUME_LOST_TEXT)
									      : NULL;
	if (lost)
		status->last_error = lost;
	status->staging_full = staging_room(volume_blobs(v)) < VOLUME_IO_MAX;
	status->quota_full = volume_quota_room(v) < VOLUME_IO_MAX;
}

static void warn_of_sick_node(void *status, const struct sick_node *node)
{
	dataset_status_warn(status, mem_printf("node %s %s; %s", node->name, node->symptom, node->remedy));
}

static struct volume *find(struct volumes *all, uint64_t namespace_id)
{
	LOCK_GUARD(&all->lock);
	list_for_each (l, &all->list) {
		struct volume *v = LIST_ENTRY(l, struct volume, link);
		if (v->channel->dataset == namespace_id && !v->stopping) {
			v->refs++;
			return v;
		}
	}
	return NULL;
}

void volumes_describe(struct volumes *all, Larder__V1__DatasetStatus *status)
{
	CLEANUP(volume_unref)
	struct volume *v = all && status->write ? find(all, status->write->namespace_id) : NULL;

	if (!v)
		return;
	describe(v, status->write);
	sick_nodes_each(all->config.peers, SICK_FOR_WRITES, SICK_NODES_NAMED_MAX, warn_of_sick_node, status);
	dataset_status_recount(status, volume_pattern_warning(v));
	dataset_status_recount(status, volume_replacement_warning(v));
	if (all->config.replaced_disk && status->write->missing_blobs > status->write->away_blobs)
		dataset_status_warn(
			status,
			mem_printf(
				"%s has another file system than before, so the missing data may be on a disk that is not mounted, "
				"or beneath that mount",
				all->config.replaced_disk));
	status->written_bytes = files_written_bytes(v);
}
