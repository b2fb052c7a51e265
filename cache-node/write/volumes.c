/*
 * The list of volumes. Every writable dataset has one on every node, because any node may have to take over its uploads.
 */
#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/cache/boot.h"
#include "cache-node/datasets/channel.h"
#include "cache-node/write/volumes.h"
#include "cache-node/write/orphans.h"
#include "cache-node/write/report.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/mem.h"

#define WATCH_SECONDS 2u
#define PRUNE_ROUNDS  30u
#define PRUNE_CALL_MS 2000u

static const struct volume_hooks hooks = {
	.jobs = {[JOB_COLLECT] = volume_collect,
		 [JOB_REPAIR] = volume_repair,
		 [JOB_SCRUB] = volume_scrub_some,
		 [JOB_TIDY] = volume_tidy,
		 [JOB_REPORT_HOLDS] = holds_report,
		 [JOB_CHECKPOINT] = write_log_checkpoint,
		 [JOB_MAKE_SPARES] = write_log_make_spares,
		 [JOB_TAKE_OVER] = delegations_take_over,
		 [JOB_SPILL] = spill_wanted_files},
	.format_raised = staging_note_format,
	.recall = file_recall,
	.answer = delegation_answer,
	.lease_end = delegation_lease_end,
	.recall_delegation = delegation_recall_own,
	.needs_blob = warm_needs_blob,
	.note_write = stream_note_write,
	.free_stream = stream_free,
};

static void volume_free(struct volume *v)
{
	v->stopping = true;
	base_drain(v);
	files_close(v);
	uploader_close(v);
	(void)mem_free(v->mirror);
	delegations_close(v);
	volume_staging_close(v);
	client_close(v);
	(void)mem_free(v->base);
	(void)datasets_unref(v->dataset);
	(void)mem_free(v);
}

static int start_parts(struct volume *v)
{
	static int (*const steps[])(struct volume * v) = {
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
	r = start_parts(v);
	if (r)
		volume_free(v);
	else
		list_push_back(&all->list, &v->link);
	return r;
}

static struct volume *find_volume(struct volumes *all, uint64_t id)
{
	ASSERT_LOCKED(&all->lock);
	list_for_each (l, &all->list)
		if (LIST_ENTRY(l, struct volume, link)->channel->dataset == id)
			return LIST_ENTRY(l, struct volume, link);
	return NULL;
}

static int get_named(struct volumes *all, const char *name, struct volume **ret, struct err *err)
{
	CLEANUP(datasets_unref) struct node_dataset *d = datasets_find(all->config.datasets, name);
	struct namespace_channel *channel = d ? node_dataset_channel(d) : NULL;

	if (!channel)
		return err_set(err, -EROFS, "dataset %s is read-only; set spec.write", name);
	LOCK_GUARD(&all->lock);
	int r = find_volume(all, channel->dataset) ? 0 : add_volume(all, &d, channel);
	struct volume *v = r ? NULL : find_volume(all, channel->dataset);
	if (!v || v->stopping)
		return err_set(err, r ? r : -EAGAIN, "cannot open the staging directory of %s: %s", name,
			       err_text(r ? r : -EAGAIN));
	v->refs++;
	*ret = v;
	return 0;
}

int volumes_get(struct volumes *all, struct node_dataset *d, struct volume **ret, struct err *err)
{
	return get_named(all, node_dataset_name(d), ret, err);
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

struct names {
	char *items[CACHE_DATASETS_MAX];
	size_t count;
};

static void add_if_writable(void *ctx, struct node_dataset *d)
{
	struct names *n = ctx;

	if (node_dataset_channel(d) && n->count < LENGTH(n->items) &&
	    (n->items[n->count] = mem_strdup(node_dataset_name(d))))
		n->count++;
}

static void start_missing(struct volumes *all)
{
	struct names writable;

	writable.count = 0;
	datasets_each(all->config.datasets, add_if_writable, &writable);
	for (size_t i = 0; i < writable.count; i++) {
		CLEANUP(volume_unref) struct volume *v = NULL;
		(void)get_named(all, writable.items[i], &v, NULL); /* a mount reports the error */
		(void)mem_free(writable.items[i]);
	}
}

bool volumes_may_have_orphans(struct volumes *all)
{
	struct names writable;
	bool unsorted = false;

	if (!all)
		return false;
	if (orphans_bytes(all)) /* many orphans take long to count, and a discard counts them again */
		return true;
	writable.count = 0;
	datasets_each(all->config.datasets, add_if_writable, &writable);
	for (size_t i = 0; i < writable.count; i++) {
		CLEANUP(volume_unref) struct volume *v = NULL;
		int r = get_named(all, writable.items[i], &v, NULL);
		unsorted = unsorted ||
			   (r ? r == -EAGAIN || orphans_error_is_transient(r) : orphans_await_sorting(v));
		(void)mem_free(writable.items[i]);
	}
	return unsorted || orphans_count(all) != 0 || orphans_bytes(all);
}

int volumes_scrub(struct volumes *all, volumes_scrub_fn *report, void *ctx)
{
	struct names writable;
	int r = 0;

	if (!all)
		return 0;
	writable.count = 0;
	datasets_each(all->config.datasets, add_if_writable, &writable);
	for (size_t i = 0; i < writable.count; i++) {
		CLEANUP(volume_unref) struct volume *v = NULL;

		if (!r && (r = get_named(all, writable.items[i], &v, NULL)) == 0)
			r = volume_scrub(v, report, ctx);
		(void)mem_free(writable.items[i]);
	}
	return r;
}

static struct volume *stop_one_deleted(struct volumes *all)
{
	LOCK_GUARD(&all->lock);
	list_for_each (l, &all->list) {
		struct volume *v = LIST_ENTRY(l, struct volume, link);
		CLEANUP(datasets_unref)
		struct node_dataset *d = datasets_find(all->config.datasets, node_dataset_name(v->dataset));
		const struct namespace_channel *current = d ? node_dataset_channel(d) : NULL;
		v->replaced = !current || current->dataset != v->channel->dataset;
		if (!v->refs && (d != v->dataset || v->replaced)) {
			v->stopping = true;
			return v;
		}
	}
	return NULL;
}

static bool remove_deleted(struct volumes *all)
{
	bool any = false;

	for (struct volume *v; (v = stop_one_deleted(all)); any = true) {
		uint64_t staged_bytes, limit;
		volumes_usage(all, &staged_bytes, &limit);
		all->unpruned_bytes = staged_bytes;
		volume_poll_soon(v, -NS_PER_S);
		(void)pthread_join(v->thread, NULL);
		(void)pthread_mutex_lock(&all->lock);
		list_remove(&v->link);
		(void)pthread_mutex_unlock(&all->lock);
		volume_free(v);
	}
	return any;
}

/* Staged data is deleted only on the masters' word. */
static bool is_deleted(void *ctx, uint64_t id, int64_t *ret_restored_ns)
{
	struct volumes *all = ctx;
	struct dataset_channel channel = datasets_open_channel(all->config.datasets, id);
	CLEANUP(ns_reply_free) NsReply *reply = NULL;
	struct namespace_usage usage;
	struct err err = {0};

	(void)pthread_mutex_lock(&all->lock);
	bool running = find_volume(all, id) != NULL;
	(void)pthread_mutex_unlock(&all->lock);
	if (running || namespace_get_usage(&channel.base, PRUNE_CALL_MS, &usage, &err) != -ENOENT)
		return false;
	int r = ns_call(&channel.base, &(NsRequest){NS_REQUEST(LAST_RESTORE)}, PRUNE_CALL_MS, &reply, &err);

	*ret_restored_ns = r ? 0 : reply->oldest_ns;
	return !r || r == -ENOENT || r == -EOPNOTSUPP; /* older formats do not keep that time */
}

static void *watch_datasets(void *arg)
{
	struct volumes *all = arg;

	(void)pthread_setname_np(pthread_self(), "volumes");
	for (unsigned round = 0;; round++) {
		if (remove_deleted(all))
			round = 0;
		start_missing(all);
		volumes_share_space(all);
		for (size_t i = 0;
		     (round < 3 || round % PRUNE_ROUNDS == 0) && i <= all->config.layout.other_count; i++)
			staging_prune(volumes_place_fd(all, i), is_deleted, all);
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
