/*
 * The list of volumes. One is open while it has a user or a staging directory with files, or the masters name it in their replies
 * to heartbeats (docs/design/write-scale.md).
 */
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/cache/boot.h"
#include "cache-node/datasets/channel.h"
#include "cache-node/datasets/pending.h"
#include "cache-node/write/volumes.h"
#include "cache-node/write/orphans.h"
#include "cache-node/write/report.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/mem.h"
#include "common/namespace/id.h"

#define WATCH_SECONDS 2u
#define PRUNE_ROUNDS  30u
#define PRUNE_CALL_MS 2000u
#define HANDOVER_NS   (20 * NS_PER_S) /* the supervisor and larder up allow for it */
#define LINGER_NS     (60 * NS_PER_S) /* so that a series of requests opens a volume only once */

static const struct volume_hooks hooks = {
	.jobs = {[JOB_COLLECT] = volume_collect,
		 [JOB_REPAIR] = volume_repair,
		 [JOB_SCRUB] = volume_scrub_some,
		 [JOB_TIDY] = volume_tidy,
		 [JOB_REPORT_HOLDS] = holds_report,
		 [JOB_CHECKPOINT] = write_log_checkpoint,
		 [JOB_MAKE_SPARES] = write_log_make_spares,
		 [JOB_TAKE_OVER] = delegations_take_over,
		 [JOB_SPILL] = spill_wanted_files,
		 [JOB_SHED] = second_copies_shed,
		 [JOB_EVICT] = evictor_run},
	.recall = file_recall,
	.recall_locks = locks_recall,
	.answer = delegation_answer,
	.lease_end = delegation_lease_end,
	.recall_delegation = delegation_recall_own,
	.has_late_log = delegations_have_late_log,
	.import = volume_import_small,
	.describe = rights_describe_directory,
	.needs_blob = warm_needs_blob,
	.note_write = stream_note_write,
	.close_stream = stream_close,
	.await_metadata = shortage_await_metadata,
	.open_volume = volumes_get,
};

static void stop_parts(struct volume *v)
{
	v->stopping = true;
	cancel_request(&v->cancel);
	base_drain(v);
	files_close(v);
	uploader_close(v);
	mirror_close(v);
	delegations_close(v);
	volume_staging_close(v);
	client_close(v);
	(void)mem_free(v->base);
}

static void volume_free(struct volume *v)
{
	(void)datasets_unref(v->dataset);
	(void)mem_free(v);
}

static int start_parts(struct volume *v)
{
	static int (*const steps[])(struct volume *v) = {
		base_open,  client_open,   volume_staging_open, mirror_open,
		files_open, uploader_open, delegations_open,    volume_start_thread};
	int r = 0;

	for (size_t i = 0; !r && i < LENGTH(steps); i++)
		r = steps[i](v);
	return r;
}

/* Takes the reference *@d if it gets far enough. */
static int add_volume(struct volumes *all, struct node_dataset **d, struct namespace_channel *channel)
{
	int r = all->fallback.thread_count ? 0 : workqueue_init(&all->fallback, 1, "volume");
	struct volume *v = r ? NULL : mem_calloc(1, sizeof *v);

	if (!v)
		return r ? r : -ENOMEM;
	v->all = all;
	v->dataset = TAKE(*d);
	v->channel = channel;
	v->hooks = &hooks;
	const struct dataset *spec = volume_spec(v);
	v->is_cache = spec->write.mode == WRITE_CACHE && spec->write.namespace_id == channel->dataset;
	r = start_parts(v);
	if (r) {
		stop_parts(v);
		volume_free(v);
		return r;
	}
	volume_take_share(v);
	list_push_back(&all->list, &v->link);
	return 0;
}

/* Whether a volume that stops, or a salvage, is using the directories of @dataset. */
static bool is_busy(struct volumes *all, uint64_t dataset)
{
	const struct volume *old = volumes_find(all, dataset);

	return old ? old->stopping : all->salvaging == dataset;
}

static int get_named(struct volumes *all, const char *name, struct volume **ret, struct err *err)
{
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(all->config.datasets, name);
	struct namespace_channel *channel = d ? node_dataset_channel(d) : NULL;

	if (!channel)
		return err_set(err, -EROFS, "dataset %s is read-only; set spec.write", name);
	int64_t until_ns = clock_mono_ns() + STALL_TIMEOUT_NS;
	LOCK_GUARD(&all->lock);
	while (is_busy(all, channel->dataset) && clock_mono_ns() < until_ns)
		clock_cond_wait_until(&all->closed, &all->lock, until_ns);
	int r = all->salvaging == channel->dataset    ? -EAGAIN
		: volumes_find(all, channel->dataset) ? 0
						      : add_volume(all, &d, channel);
	struct volume *v = r ? NULL : volumes_find(all, channel->dataset);
	if (!v || v->stopping)
		return err_set(err, r ? r : -EAGAIN, "cannot open the staging directory of %s: %s", name,
			       err_text(r ? r : -EAGAIN));
	v->refs++;
	v->used_ns = clock_mono_ns();
	*ret = v;
	return 0;
}

int volumes_get(struct volumes *all, struct node_dataset *d, struct volume **ret, struct err *err)
{
	int r = get_named(all, node_dataset_name(d), ret, err);
	uint64_t id = r ? 0 : (*ret)->channel->dataset;

	/* This node has not followed the other datasets under that quota. */
	if (id && volumes_share_quota(all, id) && !volumes_report_on(all, id))
		volumes_refresh_quotas(all);
	return r;
}

bool volume_has_lost_predecessor(struct volume *current)
{
	LOCK_GUARD(&current->all->lock);
	list_for_each (l, &current->all->list) {
		struct volume *v = LIST_ENTRY(l, struct volume, link);
		if (v != current && v->refs && !v->stopping && v->replaced && client_is_forgotten(v) &&
		    strcmp(node_dataset_name(v->dataset), node_dataset_name(current->dataset)) == 0) {
			return true;
		}
	}
	return false;
}

static enum peer_result serve_peer(void *all, const struct peer_request *q, uint8_t *out, uint32_t *checksums)
{
	CLEANUP(volume_unref) struct volume *v = NULL;

	if (get_named(all, q->dataset, &v, NULL) != 0 || v->channel->dataset != q->config)
		return PEER_REFUSED;
	if (q->kind == PEER_LOG_APPEND)
		return delegations_receive(v, (struct slice){q->query, q->query_len}) == 0 ? PEER_OK
											   : PEER_FAILED;
	return replicas_serve(v, q, out, checksums);
}

/* ---- following the datasets ---- */

void volumes_note_wakeups(struct volumes *all, const uint64_t *ids, size_t count, uint32_t watched_groups)
{
	CLEANUP(id_set) struct id_set old = {0};
	uint64_t *copy = count ? mem_dup(ids, count * sizeof *ids) : NULL;

	LOCK_GUARD(&all->table_lock);
	old = all->woken;
	all->woken = (struct id_set){copy, copy ? count : 0};
	all->unwatched_groups = ~watched_groups;
}

static bool is_woken(struct volumes *all, uint64_t id)
{
	LOCK_GUARD(&all->table_lock);
	return all->unwatched_groups & 1u << (namespace_group(id) - 1) || id_set_has(&all->woken, id);
}

/* The writable datasets that have a staging directory on this node, or that the masters want open. */
struct needed {
	struct volumes *all;
	struct id_set directories;
	struct needed_dataset {
		char name[DATASET_FULL_MAX];
		bool is_woken;
	} *items; /* owned */
	size_t count;
	int error;
	bool has_unread_place;
};

/* For CLEANUP(needed). */
static void cleanup_needed(struct needed *n)
{
	cleanup_id_set(&n->directories);
	(void)mem_free(n->items);
}

static int add_directory(void *directories, uint64_t id)
{
	return id_set_add(directories, id);
}

static void add_if_needed(void *needed, struct node_dataset *d)
{
	const size_t step = 64;
	struct needed *n = needed;
	const struct namespace_channel *channel = node_dataset_channel(d);
	bool woken = channel && is_woken(n->all, channel->dataset);

	if (!channel || (!woken && !id_set_has(&n->directories, channel->dataset)))
		return;
	struct needed_dataset *items =
		n->count % step ? n->items : mem_resize(n->items, n->count + step, sizeof *items);
	if (!items) {
		n->error = -ENOMEM;
		return;
	}
	n->items = items;
	(void)snprintf(items[n->count].name, sizeof items->name, "%s", node_dataset_name(d));
	items[n->count++].is_woken = woken;
}

/* A failed disk must not hide the others, so only a lack of resources is an error. */
static void find_directories(struct needed *n)
{
	for (size_t i = 0; i <= n->all->config.layout.other_count; i++) {
		int r = staging_each_dataset(volumes_place_fd(n->all, i), add_directory, &n->directories);

		n->error = orphans_error_is_transient(r) ? r : n->error;
		n->has_unread_place |= r && r != -ENOENT;
	}
	id_set_sort(&n->directories);
}

static void find_needed(struct needed *n)
{
	find_directories(n);
	datasets_each(n->all->config.datasets, add_if_needed, n);
}

static bool may_hold_data(void *needed, uint64_t id)
{
	const struct needed *n = needed;

	return n->has_unread_place || id_set_has(&n->directories, id) || is_woken(n->all, id);
}

bool volumes_find_staged(struct volumes *all, struct datasets *datasets, bool or_mounted,
			 char ret[DATASET_FULL_MAX])
{
	CLEANUP(needed) struct needed n = {.all = all, .has_unread_place = !all};

	if (all)
		find_directories(&n);
	return pending_find_staged(datasets, or_mounted, may_hold_data, &n, ret);
}

static bool is_open(struct volumes *all, const char *name)
{
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(all->config.datasets, name);
	const struct namespace_channel *channel = d ? node_dataset_channel(d) : NULL;

	return channel && volumes_has_open(all, channel->dataset);
}

/* Each open volume has a directory, which is therefore no reason to keep it. */
static void open_needed(struct volumes *all)
{
	CLEANUP(needed) struct needed n = {.all = all};

	find_needed(&n);
	for (size_t i = 0; i < n.count; i++) {
		CLEANUP(volume_unref) struct volume *v = NULL;

		if (n.items[i].is_woken || !is_open(all, n.items[i].name))
			(void)get_named(all, n.items[i].name, &v, NULL); /* a mount reports the error */
	}
}

bool volumes_may_have_orphans(struct volumes *all)
{
	CLEANUP(needed) struct needed n = {.all = all};

	if (!all)
		return false;
	if (orphans_bytes(all)) /* many orphans take long to count, and a discard counts them again */
		return true;
	find_needed(&n);
	bool unsorted = n.error != 0;
	for (size_t i = 0; !unsorted && i < n.count; i++) {
		CLEANUP(volume_unref) struct volume *v = NULL;
		int r = get_named(all, n.items[i].name, &v, NULL);

		unsorted = r ? r == -EAGAIN || orphans_error_is_transient(r) : orphans_await_sorting(v);
	}
	return unsorted || orphans_count(all) != 0 || orphans_bytes(all);
}

int volumes_scrub(struct volumes *all, volumes_scrub_fn *report, void *ctx)
{
	CLEANUP(needed) struct needed n = {.all = all};

	if (!all)
		return 0;
	find_needed(&n);
	int r = n.error;
	for (size_t i = 0; !r && i < n.count; i++) {
		CLEANUP(volume_unref) struct volume *v = NULL;

		if ((r = get_named(all, n.items[i].name, &v, NULL)) == 0)
			r = volume_scrub(v, report, ctx);
	}
	return r;
}

/* The open volumes, which include all that hold staged data, and then NULL. The caller releases each, and frees the array. */
static struct volume **open_volumes(struct volumes *all)
{
	size_t count = 0;

	LOCK_GUARD(&all->lock);
	list_for_each (l, &all->list)
		count++;
	struct volume **open = mem_calloc(count + 1, sizeof(struct volume *));
	count = 0;
	list_for_each (l, &all->list) {
		struct volume *v = LIST_ENTRY(l, struct volume, link);
		if (open && !v->stopping && !v->replaced) {
			v->refs++;
			open[count++] = v;
		}
	}
	return open;
}

void volumes_hand_over(struct volumes *all, volumes_left_fn *report, void *ctx)
{
	int64_t deadline_ns = clock_mono_ns() + HANDOVER_NS;
	struct volume **open = all ? open_volumes(all) : NULL;

	for (size_t i = 0; open && open[i]; i++)
		repair_begin_handover(open[i]);
	for (size_t i = 0; open && open[i]; i++) {
		uint64_t bytes = repair_await_handover(open[i], deadline_ns);
		if (bytes)
			report(ctx, node_dataset_name(open[i]->dataset), bytes);
		(void)volume_unref(open[i]);
	}
	(void)mem_free(open);
}

/* Finds a volume without users that is idle, or whose dataset is gone. */
static struct volume *stop_one_unused(struct volumes *all, bool *ret_is_deleted)
{
	int64_t now_ns = clock_mono_ns();

	LOCK_GUARD(&all->lock);
	list_for_each (l, &all->list) {
		struct volume *v = LIST_ENTRY(l, struct volume, link);
		CLEANUP(datasets_unref)
		struct node_dataset *d = datasets_find(all->config.datasets, node_dataset_name(v->dataset));
		const struct namespace_channel *current = d ? node_dataset_channel(d) : NULL;
		v->replaced = !current || current->dataset != v->channel->dataset;
		*ret_is_deleted = d != v->dataset || v->replaced;
		if (v->refs) {
			v->used_ns = now_ns;
		} else if (*ret_is_deleted || (v->is_idle && now_ns - v->used_ns >= LINGER_NS)) {
			v->stopping = true;
			cancel_request(&v->cancel);
			return v;
		}
	}
	return NULL;
}

/* It stays in the list meanwhile, so that no successor opens its directories. */
static void close_volume(struct volume *v)
{
	struct volumes *all = v->all;

	volume_poll_soon(v, -NS_PER_S);
	(void)pthread_join(v->thread, NULL);
	stop_parts(v);
	for (size_t i = 0; i <= all->config.layout.other_count; i++)
		staging_remove_if_empty(volumes_place_fd(all, i), v->channel->dataset);
	(void)pthread_mutex_lock(&all->lock);
	list_remove(&v->link);
	(void)pthread_cond_broadcast(&all->closed);
	(void)pthread_mutex_unlock(&all->lock);
	volume_free(v);
}

bool volumes_tend(struct volumes *all)
{
	bool any_deleted = false, is_deleted;

	for (struct volume *v; (v = stop_one_unused(all, &is_deleted)); any_deleted |= is_deleted) {
		uint64_t staged_bytes, limit;

		volumes_usage(all, &staged_bytes, &limit);
		if (is_deleted)
			all->unpruned_bytes = staged_bytes;
		close_volume(v);
	}
	open_needed(all);
	return any_deleted;
}

/* Staged data is deleted only on the masters' word. */
static bool is_deleted(void *ctx, uint64_t id, int64_t *ret_restored_ns)
{
	struct volumes *all = ctx;
	struct dataset_channel channel = datasets_open_channel(all->config.datasets, id);
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct namespace_usage usage;
	struct err err = {0};

	if (volumes_has_open(all, id) ||
	    namespace_get_usage(&channel.base, PRUNE_CALL_MS, &usage, &err) != -ENOENT)
		return false;
	int r = ns_call(&channel.base, &(NsRequest){NS_REQUEST(LAST_RESTORE)}, PRUNE_CALL_MS, &reply, &err);

	*ret_restored_ns = r ? 0 : reply->oldest_ns;
	if (*ret_restored_ns && write_log_is_left(all, id, *ret_restored_ns) &&
	    write_log_retire(all, id) != 0)
		return false;
	return !r || r == -ENOENT || r == -EOPNOTSUPP; /* older formats do not keep that time */
}

void volumes_prune(struct volumes *all)
{
	for (size_t i = 0; i <= all->config.layout.other_count; i++)
		staging_prune(volumes_place_fd(all, i), is_deleted, all);
}

static void *watch_datasets(void *arg)
{
	struct volumes *all = arg;

	(void)pthread_setname_np(pthread_self(), "volumes");
	for (unsigned round = 0;; round++) {
		if (volumes_tend(all))
			round = 0;
		volumes_share_space(all);
		volumes_refresh_quotas(all);
		if (round < 3 || round % PRUNE_ROUNDS == 0)
			volumes_prune(all);
		all->unpruned_bytes = 0;
		/* After the pruning, or the files of a dataset that was just deleted would count. */
		if (orphans_have_changed(all) || round < PRUNE_ROUNDS || round % PRUNE_ROUNDS == 0)
			(void)orphans_count(all);
		(void)sleep(WATCH_SECONDS);
	}
	return NULL;
}

int volumes_new(const struct volumes_config *config, struct volumes **ret)
{
	uint8_t boot[SIDECAR_BOOT_BYTES];
	int r = boot_id_read(boot);
	struct volumes *all = r ? NULL : mem_calloc(1, sizeof *all);

	if (!all)
		return r ? r : -ENOMEM;
	all->config = *config;
	all->space = staging_space_new(config);
	if (!all->space) {
		(void)mem_free(all);
		return -ENOMEM;
	}
	all->boot = crc32c(0, boot, sizeof boot);
	(void)pthread_mutex_init(&all->lock, NULL);
	(void)pthread_mutex_init(&all->table_lock, NULL);
	(void)pthread_mutex_init(&all->salvage_lock, NULL);
	clock_cond_init(&all->closed);
	list_init(&all->list);
	if (config->peers)
		peers_set_blob_handler(config->peers, serve_peer, all);
	*ret = all;
	return 0;
}

int volumes_start(struct volumes *all)
{
	pthread_t thread;

	all->started = true;
	int r = pthread_create(&thread, NULL, watch_datasets, all);
	return r ? -r : -pthread_detach(thread);
}
