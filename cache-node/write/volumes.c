/*
 * The list of volumes. Every writable dataset has one on every node, because any node may have to take over its uploads.
 */
#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "cache-node/cache/boot.h"
#include "cache-node/datasets/channel.h"
#include "cache-node/write/file.h"
#include "cache-node/write/orphans.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/base/mem.h"

#define WATCH_SECONDS 2u
#define PRUNE_ROUNDS  30u

static void volume_free(struct volume *v)
{
	struct blocking_pool *pools[] = {&v->watcher, &v->refreshes,  &v->chores, &v->uploads,
					 &v->tasks,   &v->blob_syncs, &v->parts,  &v->transfers};

	for (size_t i = 0; i < LENGTH(pools); i++)
		blocking_pool_done(pools[i]);
	files_free(v);
	journals_drop_spares(v);
	unfinished_drop(v, INT64_MAX);
	volume_free_lifetimes(v);
	lease_cache_done(&v->cache);
	staging_close(&v->staging);
	(void)mem_free(v->size_limits);
	(void)datasets_unref(v->dataset);
	(void)mem_free(v);
}

static void init_volume(struct volume *v)
{
	struct workqueue *fallback = &v->all->fallback;

	(void)pthread_mutex_init(&v->lock, NULL);
	batcher_init(&v->batcher, v->channel);
	lease_cache_init(&v->cache);
	(void)pthread_rwlock_init(&v->listeners_lock, NULL);
	list_init(&v->listeners);
	v->in_contact_since_ns = clock_mono_ns();
	clock_cond_init(&v->wake);
	clock_cond_init(&v->changed);
	list_init(&v->imports);
	list_init(&v->claims);
	for (size_t i = 0; i < FILE_BUCKETS; i++)
		list_init(&v->buckets[i].files);
	blocking_pool_init(&v->watcher, 1, fallback);
	blocking_pool_init(&v->refreshes, 8, fallback);
	blocking_pool_init(&v->chores, 3, fallback);
	blocking_pool_init(&v->uploads, UPLOADS_MAX, fallback);
	blocking_pool_init(&v->tasks, 16, fallback);
	blocking_pool_init(&v->blob_syncs, 8, fallback);
	blocking_pool_init(&v->parts, 16, fallback);
	blocking_pool_init(&v->transfers, 64, fallback);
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
	init_volume(v);
	r = staging_open(&v->staging, all->config.disk_fd, channel->dataset, &all->space);
	v->staging.guaranteed_bytes = all->config.has_tenants ? 0 : UINT64_MAX;
	v->staging.sibling_bytes = all->space.bytes; /* the worst case, until the next round */
	v->metadata_quota = volume_spec(v)->write.metadata_limit;
	if (!r) {
		orphans_label(v);
		r = volume_start_thread(v);
	}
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
		if (v != current && v->refs && !v->stopping && v->replaced && v->unanswered && !v->deleted &&
		    strcmp(node_dataset_name(v->dataset), node_dataset_name(current->dataset)) == 0) {
			return true;
		}
	}
	return false;
}

int volumes_place_fd(const struct volumes *all, size_t place)
{
	return place ? all->space.layout.other_fds[place - 1] : all->config.disk_fd;
}

struct volume *volume_unref(struct volume *v)
{
	if (v)
		v->refs--;
	return NULL;
}

static enum peer_result serve_peer(void *all, const struct peer_request *q, uint8_t *out, uint32_t *checksums)
{
	CLEANUP(volume_unref) struct volume *v = NULL;

	return get_named(all, q->dataset, &v, NULL) == 0 && v->channel->dataset == q->config
		       ? replicas_serve(v, q, out, checksums)
		       : PEER_REFUSED;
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
static bool is_deleted(void *ctx, uint64_t id)
{
	struct volumes *all = ctx;
	struct dataset_channel channel = datasets_open_channel(all->config.datasets, id);
	struct namespace_usage usage;
	struct err err = {0};

	(void)pthread_mutex_lock(&all->lock);
	bool running = find_volume(all, id) != NULL;
	(void)pthread_mutex_unlock(&all->lock);
	return !running && namespace_get_usage(&channel.base, 2000, &usage, &err) == -ENOENT;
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
		     (round < 3 || round % PRUNE_ROUNDS == 0) && i <= all->space.layout.other_count; i++)
			staging_prune(volumes_place_fd(all, i), is_deleted, all);
		/* After the pruning, or the files of a dataset that was just deleted would count. */
		if (atomic_exchange(&all->orphans_changed, false) || round < PRUNE_ROUNDS ||
		    round % PRUNE_ROUNDS == 0)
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
	all->space.bytes_max = config->bytes_max;
	all->space.layout = config->layout;
	all->space.has_tenants = config->has_tenants;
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
