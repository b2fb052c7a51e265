#include "cache-node/write/report.h"

#include <string.h>

#include "cache-node/datasets/channel.h"
#include "cache-node/datasets/pending.h"
#include "cache-node/datasets/warning.h"
#include "cache-node/peer/sick_nodes.h"
#include "cache-node/write/volumes.h"
#include "common/base/mem.h"
#include "common/dataset/writable.h"

/* Every write of another dataset changes the share of a group. Rounding keeps that from changing every Dataset's status. */
#define SHARE_STEP_BYTES (UINT64_C(32) << 20)

#define SICK_NODES_NAMED_MAX 3u
#define IDLE_REFRESH_NS      (30 * NS_PER_S)
#define QUOTA_REFRESH_NS     (3 * NS_PER_S)

static void describe_metadata(uint64_t limit, uint64_t quota, Larder__V1__WriteStatus *status)
{
	bool is_large_share = limit != quota && limit > 8 * SHARE_STEP_BYTES;

	status->metadata_allowed = is_large_share ? limit - limit % SHARE_STEP_BYTES : limit;
	status->metadata_full = limit && !status->free_files;
}

/* @status has the masters' numbers. */
static void describe_closed(struct volumes *all, Larder__V1__WriteStatus *status)
{
	const struct allowance a = volumes_allowance(all, status->namespace_id, status->staged_bytes);
	uint64_t limit =
		a.metadata_quota ? MIN(a.metadata_quota, status->metadata_allowed) : status->metadata_allowed;

	status->free_bytes = MIN(a.room, a.quota_room);
	status->free_files = (limit - MIN(limit, status->metadata_used)) / NAMESPACE_FILE_BYTES;
	describe_metadata(limit, a.metadata_quota, status);
	status->staging_full = a.room < VOLUME_IO_MAX;
	status->quota_full = a.quota_room < VOLUME_IO_MAX;
}

static void describe(struct volume *v, Larder__V1__WriteStatus *status)
{
	uint64_t used, files;

	volume_space(v, &used, &status->free_bytes, &files);
	status->staged_bytes = volume_totals(v).staged_bytes;
	status->in_use = true;
	status->free_files = volume_free_files(v);
	status->metadata_used = volume_totals(v).metadata_bytes;
	describe_metadata(volume_metadata_limit(v), client_metadata_quota(v), status);
	repair_describe(v, status);
	status->hidden_directories = volume_totals(v).hidden;
	status->quiet_conflicts = volume_totals(v).quiet_conflicts;
	status->marked_directories = volume_totals(v).markers;
	char *lost = !status->last_error[0] && volume_has_lost_predecessor(v) ? mem_strdup(VOLUME_LOST_TEXT)
									      : NULL;
	if (lost)
		status->last_error = lost;
	status->staging_full = volume_expected_room(v) < VOLUME_IO_MAX;
	status->quota_full = volume_expected_quota_room(v) < VOLUME_IO_MAX;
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

	if (!v && all && status->write)
		describe_closed(all, status->write);
	if (v)
		describe(v, status->write);
	if (status->write &&
	    strcmp(status->write->mode, write_mode_name(WRITE_CACHE)) == 0) /* it is meant to be full */
		status->write->staging_full = status->write->quota_full = status->write->metadata_full =
			false;
	if (!v)
		return;
	sick_nodes_each(all->config.peers, v->has_blamed ? SICK_FOR_WRITES : SICK_FOR_COPIES,
			SICK_NODES_NAMED_MAX, warn_of_sick_node, status);
	dataset_status_recount(status, volume_pattern_warning(v));
	dataset_status_recount(status, volume_replacement_warning(v));
	dataset_status_recount(status, temporaries_warning(v));
	if (all->config.replaced_disk && status->write->missing_blobs > status->write->away_blobs)
		dataset_status_warn(
			status,
			mem_printf(
				"%s has another file system than before, so the missing data may be on a disk that is not mounted, "
				"or beneath that mount",
				all->config.replaced_disk));
	status->written_bytes = files_written_bytes(v);
	status->read_bytes += files_read_bytes(v);
}

/* ---- fetching the masters' numbers ---- */

struct selection {
	const char *name; /* NULL: any */
	struct id_set ids;
};

static void add_id(void *ids, uint64_t id)
{
	(void)!id_set_add(ids, id); /* else its numbers stay as they are */
}

static void select_dataset(void *selection, struct node_dataset *d)
{
	struct selection *s = selection;
	const struct namespace_channel *channel = node_dataset_channel(d);

	if (channel && (!s->name || strcmp(s->name, node_dataset_name(d)) == 0))
		add_id(&s->ids, channel->dataset);
}

static struct id_set writable_datasets(struct volumes *all, const char *name)
{
	struct selection s = {.name = name};

	datasets_each(all->config.datasets, select_dataset, &s);
	id_set_sort(&s.ids);
	return s.ids;
}

static bool any_shares_quota(struct volumes *all, const struct id_set *ids)
{
	for (size_t i = 0; i < ids->count; i++)
		if (volumes_share_quota(all, ids->ids[i]))
			return true;
	return false;
}

void volumes_refresh_status(struct volumes *all, const char *name)
{
	if (!all)
		return;
	CLEANUP(id_set) struct id_set ids = writable_datasets(all, name);
	bool shares_quota = any_shares_quota(all, &ids);

	(void)!volumes_add_quota_sharers(all, &ids); /* else their numbers stay as they are */
	(void)pending_refresh(all->config.datasets, ids.ids, ids.count);
	if (shares_quota)
		volumes_share_space(all);
}

static struct id_set open_datasets(struct volumes *all)
{
	struct id_set open = {0};

	LOCK_GUARD(&all->lock);
	list_for_each (l, &all->list)
		add_id(&open, LIST_ENTRY(l, struct volume, link)->channel->dataset);
	return open;
}

/* Fetches the numbers of the @reported datasets, and of all that share a quota with one, unless those are younger than @age_ns. */
static void refresh(struct volumes *all, const struct id_set *reported, int64_t age_ns)
{
	CLEANUP(id_set) struct id_set ids = {0};
	int64_t now_ns = clock_mono_ns();

	for (size_t i = 0; i < reported->count; i++)
		add_id(&ids, reported->ids[i]);
	(void)!volumes_add_quota_sharers(all, &ids); /* as in add_id() */
	uint32_t hash = ids.count ? crc32c(0, ids.ids, ids.count * sizeof *ids.ids) : 0;

	(void)pthread_mutex_lock(&all->table_lock);
	bool is_current = all->refreshed_ns && now_ns - all->refreshed_ns < age_ns && all->refreshed == hash;
	(void)pthread_mutex_unlock(&all->table_lock);
	if (is_current)
		return;
	bool are_available = pending_refresh(all->config.datasets, ids.ids, ids.count);

	LOCK_GUARD(&all->table_lock);
	all->refreshed = hash;
	all->refreshed_ns = are_available ? now_ns : 0;
}

/* Updates all->reported, and then the numbers. The ages are for a node that has a volume open, and for one that has none. */
static void refresh_reported(struct volumes *all, int64_t busy_age_ns, int64_t idle_age_ns)
{
	CLEANUP(id_set) struct id_set reported = open_datasets(all);
	int64_t age_ns = reported.count ? busy_age_ns : idle_age_ns;

	pending_each_built(all->config.datasets, add_id, &reported);
	id_set_sort(&reported);
	refresh(all, &reported, age_ns);
	LOCK_GUARD(&all->table_lock);
	const struct id_set old = all->reported;

	all->reported = reported;
	reported = old;
}

void volumes_refresh_reported(struct volumes *all, bool may_be_old)
{
	if (all)
		refresh_reported(all, 0, may_be_old ? IDLE_REFRESH_NS : 0);
}

void volumes_refresh_quotas(struct volumes *all)
{
	CLEANUP(id_set) struct id_set open = open_datasets(all);

	if (!any_shares_quota(all, &open))
		return;
	refresh_reported(all, QUOTA_REFRESH_NS, QUOTA_REFRESH_NS);
	volumes_share_space(all);
}

bool volumes_report_on(struct volumes *all, uint64_t namespace_id)
{
	if (!all)
		return true;
	LOCK_GUARD(&all->table_lock);
	return id_set_has(&all->reported, namespace_id);
}
